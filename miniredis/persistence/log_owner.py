"""The owner of the log: it opens the log, rewrites it, moves it, and switches it on and off.

A log is of use only with a *base*, the snapshot that has the data from before its commands.  The commands follow in
*increments* (aof_manifest.py).  A *rewrite* writes a new base, which replaces the old base and the commands after it.

    when                                 the base is written   the increment with the new commands joins the log
    the log has grown, or BGREWRITEAOF   by a child            at once, so a failed rewrite loses nothing
    the log was just switched on         by a child            with the base: the log is *incomplete* until then
    an fsync has failed                  by a child            with the base, likewise
    a start has loaded no log            while clients wait    with the base
    the log moves, or DEBUG RELOAD       while clients wait    with the base
    a replica gets a full resync         by the master         with the base

Only this file opens and closes the log, and begins and cancels its rewrites.  files.py writes and syncs it in each turn.
aof_repair.py has the table of its states, schedule.py says when a rewrite is due, and aof_folder.py exchanges the files.

Source: Redis 7.2 `aof.c`.
"""

import errno
import logging
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from functools import partial
from posixpath import join
from typing import TYPE_CHECKING

from durable.disk import DiskError
from durable.replace_file import NO_ROOM
from miniredis.persistence import schedule
from miniredis.persistence.aof_folder import UNFINISHED_BASE, LogFolder
from miniredis.persistence.aof_manifest import ManifestError, Note
from miniredis.persistence.aof_repair import RepairableLog
from miniredis.persistence.child import RETRY_MS, Child, snapshot_bytes
from miniredis.persistence.pairing import Pairing
from miniredis.persistence.starting import LoadFailed
from miniredis.persistence.temporary_files import remove_temporary, temporary_name, write_all
from miniredis.rdb.snapshots import Progress
from miniredis.settings.typed_settings import RedisSettings

if TYPE_CHECKING:
    from miniredis.engine import Engine

logger = logging.getLogger("miniredis")

CANNOT_SWITCH_ON = "Unable to turn on AOF. Check server logs."


class LogOwner:
    """Decides which files one log consists of, and whether the engine's changes go into it."""

    def __init__(self, engine: Engine, log: RepairableLog, pairing: Pairing, child: Child) -> None:
        self.engine = engine
        self.settings = engine.settings
        self.log = log
        self.pairing = pairing
        self.disk = pairing.disk
        self.state = child.state
        self._child = child
        self._size_minus_offset = 0  # the offsets begin at 0 in each process, and go on after a rewrite
        self._rewrite_after_ms = 0  # the end of the delay after failed rewrites
        self._repair_after_ms = 0  # a broken log has a shorter delay of its own, because all writes wait for it
        self.short_of_room = False  # the log or a rewrite could not be written, and no rewrite has begun since

    @property
    def folder(self) -> LogFolder:
        return self.pairing.folder

    # -- the start ------------------------------------------------------------------------------------------------

    def open_at_start(self, was_loaded: bool) -> Iterator[None]:
        """Log all changes from now on: to the log that `was_loaded`, or else to a new one.  Raises LoadFailed.

        A new base is written a little at each `next`.  If the disk does not allow that, the server still serves reads.
        """
        self.engine.propagate_to = self.log.append
        try:
            if was_loaded:
                self._continue_log()
            else:
                yield from self._rewrite_in_steps()
        except OSError as error:
            if self.pairing.log_is_requested and error.errno not in NO_ROOM:
                raise LoadFailed(f"cannot write the append-only file: {error}") from error
            self.log.fail_to_open(error)

    def _continue_log(self) -> None:
        """Append to the log that was loaded.  Raises OSError."""
        pairing = self.pairing
        folder = self.folder
        self.log.open(folder.open_last())
        folder.is_written = True
        folder.remove_superseded_mark()
        pairing.try_to_write_note(pairing.note())

        # Growth counts from the base alone.  Otherwise frequent restarts could postpone every rewrite.
        base = folder.manifest.base
        base_size = self.disk.size(folder.path_of(base)) if base else 0
        self.measure_size(base_size)

        if pairing.log_is_requested:
            with suppress(ValueError):  # our own starts find the log under its second name too
                self._take_usual_name()

    # -- a rewrite by a child -------------------------------------------------------------------------------------

    def begin_rewrite(self) -> bool:
        """Start a child that writes a new base, and return whether it has started.  Commands go to a new increment."""
        if self._child.running:
            return False
        state = self.state
        state.rewrite_scheduled = False
        state.rewrites += 1
        self.short_of_room = False

        try:
            # A server without a log has not claimed the log's name, so BGREWRITEAOF could replace that of another.
            if self.pairing.names.is_in_use(self.folder) and not self.log.is_on:
                raise DiskError(errno.EBUSY, "another miniredis writes it", self.folder.claim)
            self.disk.mkdir(self.folder.path)
            if self.log.incomplete:  # the old files lack data, so the new increment joins only the new base
                self.log.open_incomplete(self.folder.open_waiting())
            elif self.log.is_open:
                self.log.flush_now()
                self.log.open(self.folder.open_next())
        except OSError as error:
            if state.last_rewrite_ok or not self._is_broken():  # a read-only folder would fill the server's log
                logger.error("cannot begin to rewrite the append-only file: %s", error)
            self._rewrite_failed()
            return False

        path = join(self.folder.path, temporary_name(self.engine, UNFINISHED_BASE))
        done = partial(self._rewrite_ended, self.log.is_open, self.log.incomplete)
        if not self._child.begin("aof", path, done):
            self._rewrite_failed()
            return False
        return True

    def _rewrite_ended(self, is_open: bool, incomplete: bool, error: str | None) -> None:
        """Put the new base in place.  `is_open` and `incomplete` describe the log when the rewrite began."""
        state = self.state
        path = self._child.path
        state.last_rewrite_seconds = self._child.ended()
        if error is None:
            kept = 1 if is_open and not incomplete else 0  # the increment that `begin_rewrite` has added
            try:
                self.folder.commit(path, self.pairing.note(), kept=kept, waiting=incomplete)
            except OSError as failure:
                error = str(failure)
                remove_temporary(self.disk, path)
        if error is not None:
            logger.error("rewriting the append-only file failed: %s", error)
            self._rewrite_failed()
            return

        logger.info("the append-only file begins with %s now", self.folder.manifest.files[0].name)
        state.last_rewrite_ok = True
        state.rewrite_failures = 0
        self._rewrite_after_ms = 0
        self._repair_after_ms = 0
        if incomplete:
            self.log.mark_complete()
        if is_open:
            self.measure_size()

    def _rewrite_failed(self) -> None:
        """Count a failure, and set the delay before the next try."""
        state = self.state
        state.last_rewrite_ok = False
        state.rewrite_failures += 1
        # A rewrite may fit once most of the data is deleted, so `can_free_room` then skips the delay.  But if that was
        # already so for this one, another try at once would fail as well.
        self.short_of_room = not self._is_mostly_dead()

        delay_ms = schedule.rewrite_delay_ms(state.rewrite_failures)
        if self._is_broken():
            self._repair_after_ms = self.engine.monotonic_ms() + RETRY_MS
        elif delay_ms is not None:
            self._rewrite_after_ms = self.engine.monotonic_ms() + delay_ms

    def cancel_rewrite(self) -> None:
        """Stop the child, if it is rewriting the log."""
        self._child.cancel("aof")

    def postpone_rewrite(self) -> None:
        """Stop the running rewrite, and let a later tick begin it again."""
        self.cancel_rewrite()
        self.state.rewrite_scheduled = True

    # -- a rewrite without a child --------------------------------------------------------------------------------

    def rewrite_now(self) -> None:
        """Begin a new log while all clients wait.  Raises OSError, as `adopt` does."""
        for _ in self._rewrite_in_steps():
            pass

    def _rewrite_in_steps(self) -> Iterator[None]:
        """Do the work of `rewrite_now`, a little at each `next`.  The data must not change meanwhile."""
        self.cancel_rewrite()  # it writes to a file of the same name
        return self._write_base(self.folder, then=self.adopt)

    def _write_base(self, folder: LogFolder, then: Callable[[str], None]) -> Iterator[None]:
        """Write all data to a durable file, a chunk at each `next`.  `then` makes that file the base.  Raises OSError."""
        path = join(folder.path, temporary_name(self.engine, UNFINISHED_BASE))
        try:
            self.disk.mkdir(folder.path)
            with closing(self.disk.open(path, "w")) as file:
                for chunk in snapshot_bytes(self.engine, Progress(), base=True):
                    write_all(file, [chunk])
                    yield
                file.fsync_now()
            then(path)
        except OSError:
            remove_temporary(self.disk, path)
            raise
        self.state.rewrite_scheduled = False
        logger.info("the append-only file begins with %s now", folder.manifest.files[0].name)

    def adopt(self, path: str) -> None:
        """Begin a new log whose base is the durable snapshot at `path`.

        Raises OSError.  Then the old log is still on the disk, and a rewrite completes it if that is necessary.
        """
        self.cancel_rewrite()  # its older base would replace this one
        self.log.open_incomplete(self.folder.open_waiting())
        self.folder.commit(path, self.pairing.note(), kept=0, waiting=True)
        self.log.mark_complete()
        self.measure_size()

    # -- switching the log on and off -----------------------------------------------------------------------------

    def follow_appendonly(self, settings: RedisSettings) -> None:
        """Apply CONFIG SET appendonly.  `yes` also makes a crash log stay.  Raises ValueError for the client."""
        pairing = self.pairing
        if self.log.is_on and not settings.appendonly:
            self.cancel_rewrite()
            self._switch_off()
        elif settings.appendonly and not self.log.is_on:
            self._switch_on()

        if pairing.log_is_requested:
            self._take_usual_name()
            pairing.make_log_lasting()
            if self.log.is_complete:
                pairing.try_to_write_note(pairing.note())

    def _switch_on(self) -> None:
        """Log changes from now on, and let a rewrite add the base with the present data.  Raises ValueError."""
        self.cancel_rewrite()  # a rewrite that began while the log was off would lack the changes since then
        try:
            self.log.open_incomplete(self.folder.open_waiting())
        except OSError as error:
            logger.error("cannot switch the append-only file on: %s", error)
            self.state.rewrite_scheduled = False
            raise ValueError(CANNOT_SWITCH_ON) from None
        self.engine.propagate_to = self.log.append
        self.engine.keep_pending_from_log()  # the base will have the earlier changes of this transaction

        if self._child.running:  # it writes a snapshot
            self.state.rewrite_scheduled = True
        elif not self.begin_rewrite():
            self._switch_off()
            raise ValueError(CANNOT_SWITCH_ON)

    def _switch_off(self) -> None:
        """Make the queued changes durable, and stop logging.  The files stay on the disk."""
        self.make_durable()
        self.engine.propagate_to = None
        self.log.switch_off()
        self.state.rewrite_scheduled = False

    # -- the shutdown ---------------------------------------------------------------------------------------------

    def make_durable(self) -> None:
        """Block until the queued changes are durable.  A failure is logged."""
        try:
            self.log.flush_now()
        except OSError as error:
            logger.error("the end of the append-only file may be missing: %s", error)

    def delete_log(self) -> None:
        """Stop logging, and delete the files.  A failure is logged."""
        self._switch_off()
        try:
            self.folder.delete()
        except OSError as error:
            logger.warning("cannot delete the append-only file: %s", error)

    def complete_log(self) -> None:
        """Write the base that an incomplete log lacks, because the next start may read that log.  A failure is logged."""
        text = "the append-only file stays incomplete, so a start with appendonly yes will lack data: %s"
        if self.engine.interrupted:
            logger.error(text, "a script has made only a part of its changes")
            return
        try:
            self.rewrite_now()
        except OSError as error:
            logger.error(text, error)

    # -- the size of the log, and when a rewrite is due -----------------------------------------------------------

    def measure_size(self, base_size: int | None = None) -> None:
        """Read the size from the disk.  Growth counts from `base_size`, or else from this size.  Raises OSError."""
        size = self.folder.size()
        self._size_minus_offset = size - self.log.flushed_offset
        self.state.log_base_size = size if base_size is None else base_size
        self.update_size()

    def update_size(self) -> None:
        """Add what was written since `measure_size`.  The log's offsets say how much, so the disk is not asked."""
        self.state.log_size = self._size_minus_offset + self.log.flushed_offset
        self.state.log_buffered = self.log.queued_bytes

    def may_rewrite(self, now_ms: int) -> bool:
        """Return False while the delay after failed rewrites lasts.  `now_ms` is monotonic."""
        due_ms = self._repair_after_ms if self._is_broken() else self._rewrite_after_ms
        return now_ms >= due_ms

    def has_grown(self) -> bool:
        """Return whether the log has grown enough for a rewrite since the last one."""
        state = self.state
        settings = self.settings
        if not schedule.has_grown(state.log_size, state.log_base_size, settings.auto_aof_rewrite_percentage):
            return False
        return state.log_size > settings.auto_aof_rewrite_min_size or self._crowds_the_disk()

    def _crowds_the_disk(self) -> bool:
        """Return whether a log that nobody has asked for would soon fill the disk."""
        if self.pairing.log_is_requested or self.log.error is not None:
            return False
        try:
            free_bytes = self.disk.free_bytes(self.folder.path)
        except OSError:
            return False
        return free_bytes is not None and schedule.crowds_the_disk(self.state.log_size, free_bytes)

    def shorten(self) -> None:
        """Begin the rewrite of a log that has grown, and decide whether a BGSAVE may cancel it."""
        state = self.state
        logger.info("the append-only file has grown from %d to %d bytes", state.log_base_size, state.log_size)
        if not self.begin_rewrite():
            return
        # Without `appendonly yes`, Redis has no rewrite that could refuse a BGSAVE.
        is_optional = self.log.is_complete and not self.pairing.log_is_requested
        is_overdue = schedule.is_overdue(len(self.folder.manifest.increments))
        state.child_yields = is_optional and not is_overdue

    # -- a disk that fails ----------------------------------------------------------------------------------------

    def note_failure(self, fsync_failed: bool) -> None:
        """Note that a write or an fsync of the log has failed, perhaps because the disk is full."""
        self.short_of_room = True
        if fsync_failed:
            self.folder.note_failed_fsync()

    def abandon_file(self) -> None:
        """Give up the file that cannot be written, and its queued bytes, unless a rewrite has begun a new file."""
        if self.state.child != "aof":
            self.log.abandon_file()

    def schedule_repair(self) -> None:
        """Schedule a rewrite if the log is incomplete.  Nothing else completes a log that broke or was just switched on."""
        if self.log.incomplete and not self._child.running:
            self.state.rewrite_scheduled = True

    def _is_broken(self) -> bool:
        """Return whether all writes are refused until a rewrite succeeds, as after a failed fsync."""
        return self.log.incomplete and self.log.error is not None

    def can_free_room(self) -> bool:
        """Return whether the disk was short of room, and a rewrite would now give back much of it.

        Redis waits until the log has grown.  But on a full disk it cannot grow, however much of its data is deleted.
        """
        is_allowed = self.settings.auto_aof_rewrite_percentage != 0 and self.log.error is None
        return self.short_of_room and is_allowed and self._is_mostly_dead()

    def _is_mostly_dead(self) -> bool:
        return schedule.is_mostly_dead(self.state.log_size, self.engine.eviction.used())

    # -- moving the log -------------------------------------------------------------------------------------------

    def move_to(self, other: Pairing) -> None:
        """Go on with the files of `other`, in a new `dir`.  If the log is on, write all data there.  Raises OSError."""
        if self.log.is_on:
            self._rewrite_into(other.folder, other.note())
        self.pairing.move_to(other)

    def _take_usual_name(self) -> None:
        """Move a log from its second name (log_names.py) to the usual one, now that `appendonly yes` asks for it.

        Redis looks only there, and our next start would prefer an older log of that name.  If another server has that
        name, the log keeps its own.  Raises ValueError.
        """
        pairing = self.pairing
        old_folder = self.folder
        if old_folder.prefix == pairing.names.usual:
            return
        try:
            usual = pairing.free_usual_log()
            if usual is None or not self.engine.data_folder.claim(usual.claim):
                pairing.names.make_usual(old_folder.prefix)
                return
            self.cancel_rewrite()  # it writes to a file of the same name
            self._rewrite_into(usual, pairing.note())
        except (ManifestError, OSError) as error:
            raise ValueError(f"cannot move the append-only file to its usual name: {error}") from None

        pairing.folder = usual
        self.settings.appendfilename = usual.prefix
        delete_moved(old_folder)
        with suppress(OSError):
            self.measure_size()

    def _rewrite_into(self, folder: LogFolder, note: Note) -> None:
        """Begin a new log in another folder.  After an OSError, the old log is still in use.

        Clients wait meanwhile.  With a child, they would get replies to writes that are in no whole log.
        """

        def adopt_there(path: str) -> None:
            increment = folder.open_waiting()
            try:
                folder.commit(path, note, kept=0, waiting=True)
            except OSError:
                increment.close()
                raise
            self.log.open_incomplete(increment)  # this drops the queued changes, which are in the base
            self.log.mark_complete()

        for _ in self._write_base(folder, then=adopt_there):
            pass
        self.engine.keep_pending_from_log()  # the base has the earlier changes of this transaction


def delete_moved(folder: LogFolder) -> None:
    """Delete the old files of a log that has moved.  A failure is only logged."""
    try:
        folder.delete()
    except OSError as error:
        logger.warning("cannot delete the old append-only file: %s", error)
