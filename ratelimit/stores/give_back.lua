-- Undo a hit.  This does what `give_back` does in algorithms/*.py.
--
--   KEYS  the key of one ask
--   ARGV  algorithm, cost, R, P, capacity
--   reply 1, or 0 if the key has no state
--
-- The key keeps its TTL, since the new state never expires later than the old one.

local call, floor, min, max = redis.call, math.floor, math.min, math.max
local key, algorithm = KEYS[1], ARGV[1]
local cost, rate, period_ms, capacity = tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4]), tonumber(ARGV[5])

local ttl_ms = call('PTTL', key)
if ttl_ms <= 0 then return 0 end
if algorithm == 'sliding_window_log' then
  call('LTRIM', key, 0, -cost - 1)
  return 1
end

local first, second, third = string.match(call('GET', key), '^(%d+):(%d+):?(%d*)$')
if algorithm == 'gcra' then
  local ms = floor(cost * period_ms / rate)
  local remainder = second - (cost * period_ms - ms * rate)
  if remainder < 0 then  -- borrow a millisecond
    ms = ms + 1
    remainder = remainder + rate
  end
  first = max(0, first - ms)
  second = remainder
elseif algorithm == 'token_bucket' then
  second = min(capacity * period_ms, second + cost * period_ms)
elseif algorithm == 'leaking_bucket' then
  second = max(0, second - cost * period_ms)
elseif algorithm == 'fixed_window' then
  second = max(0, second - cost)
else
  third = max(0, third - cost)
end
call('SET', key, string.format(third ~= '' and '%d:%d:%d' or '%d:%d', first, second, third), 'PX', ttl_ms)
return 1
