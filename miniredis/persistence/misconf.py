"""When writes are refused with the error MISCONF, because the disk would not keep them.

    what has failed   writes are refused                       unless
    a snapshot        until one succeeds                       there are no save points, or `stop-writes-on-bgsave-error no`
    the log           until it is written to or is rewritten   `stop-writes-on-bgsave-error no`, and no `appendonly yes`

That setting says that writes matter more than the disk.  In Redis it covers only snapshots, but there its user has no log.

Source: Redis 7.2 `server.c`, writeCommandsGetDiskErrorMessage.
"""

import errno

from miniredis.settings.typed_settings import RedisSettings

READ_ONLY = (errno.EROFS, errno.EACCES, errno.EPERM)
IN_MEMORY = '. To keep writes only in memory, start the server with --save "" --appendonly no'
IN_MEMORY_NOW = '. To keep writes only in memory, send CONFIG SET save "" appendonly no'

SNAPSHOT_FAILED = (
    "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. Commands that "
    "may modify the data set are disabled, because this instance is configured to report errors during writes if RDB "
    "snapshotting fails (stop-writes-on-bgsave-error option). Please check the Redis logs for details about the RDB "
    "error."
)


def writes_without_log(settings: RedisSettings) -> bool:
    """Return whether writes go on while the log fails."""
    return not settings.stop_writes_on_bgsave_error and not settings.is_given("appendonly")


def write_error(settings: RedisSettings, last_save_ok: bool, log_error: OSError | None, log_exists: bool) -> str | None:
    """Return the error that each write gets, or None if writes are allowed."""
    if settings.save and settings.stop_writes_on_bgsave_error and not last_save_ok:
        return SNAPSHOT_FAILED
    if log_error is None or writes_without_log(settings):
        return None

    error = f"MISCONF Errors writing to the AOF file: {log_error.strerror}"
    if log_error.errno in READ_ONLY:
        error += IN_MEMORY_NOW if log_exists else IN_MEMORY  # a start with these flags reads no log
    return error
