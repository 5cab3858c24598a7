"""The settings with which our servers reply before their fsync, as the originals do by default.

The fixtures and `mini run` have them, because their folders are thrown away.  So do the benchmarks that compare a server with
its original.  A write still survives kill -9 with them, but a power failure can lose it.
"""

FAST_SETTINGS = {
    "redis": {"appendfsync": "everysec"},
    "kafka": {"log.flush.interval.messages": str(2**63 - 1)},
    "kv": {"sync": "everysec"},
}

REDIS_SERVER_DEFAULTS = {"appendonly": "no", **FAST_SETTINGS["redis"]}
"""For a miniredis that stands in for the user's own redis-server.  It has no log unless its configuration asks for one."""


def fast_arguments(server: str) -> list[str]:
    """Return the fast settings of a server as words of its command line."""
    return [word for name, value in FAST_SETTINGS[server].items() for word in (f"--{name}", value)]


def variable_of(server: str, setting: str) -> str:
    """Return the name of the environment variable for a setting, such as MINI_KV_SYNC."""
    return f"MINI_{server}_{setting}".upper().replace(".", "_")
