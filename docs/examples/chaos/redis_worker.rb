# A worker that takes payments from a list, and books each in a hash.
require "redis"
require "securerandom"

VARIANT = ENV.fetch("VARIANT")
redis = Redis.new(url: ENV.fetch("REDIS_URL"))

loop do
  # A payment stays in the processing list until it is booked.  What a crash has left there must be recovered.
  payment = redis.lindex("processing", 0) unless VARIANT == "loses"
  payment ||= redis.blmove("payments", "processing", "LEFT", "RIGHT", timeout: 1)
  next unless payment

  key = VARIANT == "correct" ? payment : SecureRandom.uuid
  redis.hset("ledger", key, payment)
  redis.lrem("processing", 1, payment)
end
