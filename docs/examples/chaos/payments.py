"""A worker that must count each payment once.  With VARIANT=wrong, it first marks one as seen, and then counts it."""

import os

from redis import Redis

redis = Redis.from_url(os.environ["REDIS_URL"], decode_responses=True)

while True:
    # A payment stays in `processing` until it is finished, so the worker finds it again after a crash.
    payment = redis.lindex("processing", 0) or redis.blmove("payments", "processing", timeout=1)
    if not payment:
        continue
    print("payment", payment)
    if os.environ["VARIANT"] == "wrong":
        if redis.set(f"seen:{payment}", 1, nx=True):
            redis.rpush("paid", payment)
    elif not redis.exists(f"seen:{payment}"):
        redis.pipeline().set(f"seen:{payment}", 1).rpush("paid", payment).execute()  # one transaction
    redis.lrem("processing", 1, payment)
