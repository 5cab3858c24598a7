"""A Redis server: RESP2 and RESP3, the commands of Redis 8 without modules, RDB and AOF files that the real one reads.

learn/1-redis.md explains it, and docs/miniredis.md is the reference.  The process begins in main.py.
"""

REDIS_VERSION = "8.2.13"
"""The version of Redis that HELLO and INFO report, unless `redis-version` chooses another.

Clients would expect more of a later one, such as atomic slot migration.  No stored format depends on this number.
"""

REPORTED_VERSIONS = {"7.2": "7.2.4", "7.4": "7.4.7", "8.2": REDIS_VERSION}
"""The values of the setting `redis-version`, and the number that each reports.  Clients choose features by it."""
