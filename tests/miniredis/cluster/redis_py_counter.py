"""redis-py as the client of counting.py."""

import select
import sys
import time

import redis
from redis.exceptions import RedisClusterException

client, keys = redis.RedisCluster("127.0.0.1", int(sys.argv[1])), sys.argv[2:]
rounds = errors = 0
while True:
    for key in keys:
        while True:
            try:
                client.incr(key)
                break
            except redis.RedisError, RedisClusterException:
                errors += 1
                time.sleep(0.1)
    rounds += 1
    if select.select([sys.stdin], [], [], 0)[0]:
        input()
        print(rounds, errors, flush=True)
        input()
