"""When the server begins a snapshot or a rewrite by itself.  There is only one child for both, so the most urgent one wins.

A *save point* is a pair of the setting `save`: after so many seconds, save if there were so many changes (`engine.dirty`).

Source: Redis 7.2 `server.c`, serverCron.
"""

import logging

from miniredis.persistence.misconf import SNAPSHOT_FAILED
from miniredis.persistence.rewriting import Rewriter
from miniredis.persistence.saving import Saver

logger = logging.getLogger("miniredis")


def start_what_is_due(saver: Saver, rewriter: Rewriter, disk_stalls: bool) -> None:
    """Start a snapshot or a rewrite, if one is due.  No child may be running."""
    engine = saver.engine
    state = saver.state
    log = rewriter.log
    now_ms = engine.monotonic_ms()
    may_rewrite = rewriter.may_try(now_ms)
    may_save = saver.may_try(now_ms)

    # A rewrite that was asked for comes first, and so does one that frees a full disk.
    if (state.rewrite_scheduled and may_rewrite) or (log.is_open and rewriter.can_free_room()):
        rewriter.begin()
        return

    # A save point is reached when both its time has passed and its number of changes were made.
    unsaved_ms = now_ms - saver.saved_ms
    for seconds, changes in engine.settings.save:
        if may_save and engine.dirty >= changes and unsaved_ms > seconds * 1000:
            logger.info("%d changes in %d seconds: saving", changes, seconds)
            saver.begin()
            return

    # While writes are refused, the changes that a save point waits for cannot come.
    if may_save and (state.save_scheduled or engine.write_error == SNAPSHOT_FAILED):
        saver.begin()
        return

    # A rewrite begins with a blocking fsync.  During a stall, that would silence the server, and cause a failover.
    if may_rewrite and log.is_open and rewriter.log_has_grown() and not disk_stalls:
        logger.info("the append-only file has grown from %d to %d bytes", state.log_base_size, state.log_size)
        if rewriter.begin():
            # Without `appendonly yes`, Redis has no rewrite that could refuse a BGSAVE.
            state.child_yields = log.is_complete and not rewriter.pairing.log_is_requested and not rewriter.is_overdue()
