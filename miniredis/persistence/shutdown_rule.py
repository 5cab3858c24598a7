"""Whether a shutdown may end the server, and what becomes of its log.

    the shutdown                                   a crash log   if dump.rdb was replaced under the server, a start loads
    has saved a snapshot                           is deleted    the new snapshot; the replaced one is set aside
    is a NOSAVE                                    is deleted    that file
    saves nothing, as there are no save points     stays         that file
    is a NOSAVE, and no other way to stop is left  stays         what it loads after a crash
    has failed to save                             stays         the log; without a whole log, the shutdown is refused

So a graceful shutdown usually leaves the folder as Redis does: with only the snapshot, which users copy, replace or delete.
The log of `appendonly yes` always stays.

Source: Redis 7.2 `server.c`, finishShutdown.
"""

from enum import Enum, auto
from typing import NamedTuple

from miniredis.process.host import ShutdownOptions


class Ending(Enum):
    REFUSE = auto()
    DROP_CRASH_LOG = auto()
    PREFER_SNAPSHOT = auto()
    KEEP_LOG = auto()


class Facts(NamedTuple):
    """The state of the files after a shutdown has tried to save, if it should.

    is_saved        the snapshot has all the data
    save_failed     the shutdown should have saved, and could not
    log_suffices    the log has every acknowledged write, and a start would load it
    has_no_choice   a script is busy, the disk fails, or the snapshot lacks a full resync
    """

    is_saved: bool = False
    save_failed: bool = False
    log_suffices: bool = False
    has_no_choice: bool = False


def ending(options: ShutdownOptions, facts: Facts) -> Ending:
    """Return how a shutdown with these options ends."""
    if facts.is_saved:
        return Ending.DROP_CRASH_LOG

    if facts.save_failed:
        # The log may be the very reason why the snapshot has found no room.  But SHUTDOWN SAVE asks for that file itself.
        needs_no_snapshot = facts.log_suffices and options.save is None
        return Ending.KEEP_LOG if needs_no_snapshot or options.force else Ending.REFUSE

    if options.save is None:  # the save points were switched off, as before a restore
        return Ending.PREFER_SNAPSHOT

    # If NOSAVE is the only way to stop, it does not say that the user wants to drop the writes since the last snapshot.
    return Ending.KEEP_LOG if facts.has_no_choice else Ending.DROP_CRASH_LOG
