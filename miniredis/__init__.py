"""A Redis server: RESP2 and RESP3, Redis 7.4's commands, RDB and AOF files that the real one reads.

learn/1-redis.md explains it, and docs/miniredis.md is the reference.  The process begins in main.py.
"""

REDIS_VERSION = "7.2.4"
"""The version of Redis that HELLO and INFO report, unless `redis-version` chooses another."""

REPORTED_VERSIONS = {"7.2": REDIS_VERSION, "7.4": "7.4.7"}
"""The values of the setting `redis-version`, and the number that each reports.  Clients choose features by it."""
