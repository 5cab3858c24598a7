"""Switching the log on and off: at the start, by CONFIG SET appendonly, and at a shutdown.

A log is of use only with a base that has the data from before it.  So switching it on includes a rewrite (rewriting.py),
unless the start has just loaded this very log.
"""

import logging
from collections.abc import Iterator
from contextlib import suppress

from durable.replace_file import NO_ROOM
from miniredis.persistence.child import Child
from miniredis.persistence.moving import Mover
from miniredis.persistence.rewriting import Rewriter
from miniredis.persistence.starting import LoadFailed
from miniredis.settings.typed_settings import RedisSettings

logger = logging.getLogger("miniredis")

CANNOT_SWITCH_ON = "Unable to turn on AOF. Check server logs."


class LogSwitch:
    """Connects the engine to the log of `rewriter`, and disconnects it."""

    def __init__(self, rewriter: Rewriter, mover: Mover, child: Child) -> None:
        self.engine = rewriter.engine
        self.log = rewriter.log
        self.pairing = rewriter.pairing
        self.state = child.state
        self._rewriter = rewriter
        self._mover = mover
        self._child = child

    def open_at_start(self, was_loaded: bool) -> Iterator[None]:
        """Log all changes from now on: to the log that `was_loaded`, or else to a new one.  Raises LoadFailed.

        A new base is written a little at each `next`.  If the disk does not allow that, the server still serves reads.
        """
        self.engine.propagate_to = self.log.append
        try:
            if was_loaded:
                self._continue_log()
            else:
                yield from self._rewriter.rewrite_in_steps()
        except OSError as error:
            if self.pairing.log_is_requested and error.errno not in NO_ROOM:
                raise LoadFailed(f"cannot write the append-only file: {error}") from error
            self.log.fail_to_open(error)

    def _continue_log(self) -> None:
        """Append to the log that was loaded.  Raises OSError."""
        pairing = self.pairing
        folder = pairing.folder
        self.log.open(folder.open_last())
        folder.is_written = True
        folder.remove_superseded_mark()
        pairing.try_to_write_note(pairing.note())
        base = folder.manifest.base
        self._rewriter.size.measure(folder, pairing.disk.size(folder.path_of(base)) if base else 0)
        if pairing.log_is_requested:
            with suppress(ValueError):  # our own starts find the log under its second name too
                self._mover.take_usual_name()

    def follow_appendonly(self, settings: RedisSettings) -> None:
        """Apply CONFIG SET appendonly.  `yes` also makes a crash log stay.  Raises ValueError for the client."""
        pairing = self.pairing
        if self.log.is_on and not settings.appendonly:
            self._child.cancel("aof")
            self.switch_off()
        elif settings.appendonly and not self.log.is_on:
            self._switch_on()

        if pairing.log_is_requested:
            self._mover.take_usual_name()
            pairing.make_log_lasting()
            if self.log.is_complete:
                pairing.try_to_write_note(pairing.note())

    def _switch_on(self) -> None:
        """Log changes from now on, and let a rewrite add the base with the present data.  Raises ValueError."""
        self._child.cancel("aof")  # a rewrite that began while the log was off would lack the changes since then
        try:
            self.log.open_incomplete(self.pairing.folder.open_waiting())
        except OSError as error:
            logger.error("cannot switch the append-only file on: %s", error)
            self.state.rewrite_scheduled = False
            raise ValueError(CANNOT_SWITCH_ON) from None
        self.engine.propagate_to = self.log.append
        self.engine.keep_pending_from_log()

        self.state.rewrite_scheduled = True
        if not self._child.running and not self._rewriter.begin():
            self.switch_off()
            raise ValueError(CANNOT_SWITCH_ON)

    def make_durable(self) -> None:
        """Block until the queued changes are durable.  A failure is logged."""
        try:
            self.log.flush_now()
        except OSError as error:
            logger.error("the end of the append-only file may be missing: %s", error)

    def switch_off(self) -> None:
        """Make the queued changes durable, and stop logging.  The files stay on the disk."""
        self.make_durable()
        self.engine.propagate_to = None
        self.log.switch_off()
        self.state.rewrite_scheduled = False

    def delete_log(self) -> None:
        """Stop logging, and delete the files.  A failure is logged."""
        self.switch_off()
        try:
            self.pairing.folder.delete()
        except OSError as error:
            logger.warning("cannot delete the append-only file: %s", error)

    def complete_log(self) -> None:
        """Write the base that an incomplete log lacks, because the next start may read that log.  A failure is logged."""
        if self.engine.interrupted:
            reason = "a script has made only a part of its changes"
        else:
            try:
                self._rewriter.rewrite_now()
                return
            except OSError as error:
                reason = str(error)
        logger.error("the append-only file stays incomplete, so a start with appendonly yes will lack data: %s", reason)
