"""What a crash would lose under the present settings, in words.  The server logs this at its start."""

from miniredis.settings.typed_settings import RedisSettings

LOSS = {
    "always": "nothing acknowledged",
    "everysec": "the writes of about one second plus the time of one fsync",
    "no": "the writes that the kernel has not synced yet",
}


def kept_by(settings: RedisSettings) -> str:
    """Return a line for the log that says what a crash would lose."""
    where = settings.dir
    policy = settings.appendfsync
    if settings.appendonly:
        return f"Every write is kept in {where}; with appendfsync {policy} a power failure loses {LOSS[policy]}"
    if settings.save:
        points = ", ".join(f"{changes} changes in {seconds} s" for seconds, changes in settings.save)
        return (
            f"Snapshots are kept in {where}, after {points}; a crash loses the writes since the last one "
            "(--appendonly yes keeps every write)"
        )
    if settings.replicaof:
        return "At most the snapshot of the last full resync is kept: there are neither save points nor an append-only file"
    return "Nothing is kept: neither save points nor an append-only file"
