"""What surrounds each entry that the state machine applies: the index, the entry's errors, and its dead letters.

Read state_machine.py first.  `services` is what the queues of this copy share.  Its `dead_letters` wait to be published,
and its `to_forward` are the queues that hold dead letters which are due.
"""

import logging

from minirabbit.cluster.log_entries import TIME
from minirabbit.cluster.state_machine import StateMachine
from minirabbit.queues.entry import ENTRY_BYTES
from raft.frames import NEWER, UnknownEntry

logger = logging.getLogger("minirabbit")


class Applier(StateMachine):
    """Takes the committed entries from Raft, and decides which errors stop the node."""

    # The subclass in replica.py initializes these.
    applied: int  # the index of the last entry that was applied
    proposer: int  # the node whose entry is being applied; some commands need it, as to own an exclusive queue
    bytes_since_snapshot: int  # decides when the next snapshot is due

    def apply(self, index: int, data: bytes) -> None:
        """Apply one committed entry.  Each node calls this for each entry, in the order of the log."""
        self.applied = index
        self.bytes_since_snapshot += len(data) + ENTRY_BYTES  # its bytes, and a fixed overhead
        try:
            self.proposer = data[TIME.size]  # the byte after the time
            self.apply_entry(data)
        except Exception as error:
            self._log_or_raise(index, error)

        # No dead letter may be on its way between two entries, because a snapshot would miss it.
        while self.services.dead_letters or self.services.to_forward:
            self._publish_dead_letters(index)

    def _log_or_raise(self, index: int, error: Exception) -> None:
        """Log an error that all nodes get alike.  Raising it would stop them all, at every start.

        Raise an error that this node may get alone: if the node went on, its state would differ from that of the others.
        """
        if isinstance(error, UnknownEntry):  # a later release has written the entry
            self.applied = index - 1  # or the next start would assume that this entry's dead letters were sent
            raise UnknownEntry(f"entry {index} of the log has {error}, which is unknown.  {NEWER}") from None
        if isinstance(error, MemoryError):
            raise error
        logger.exception("Entry %d of the log failed", index)

    def _publish_dead_letters(self, index: int) -> None:
        """Publish the dead letters that an entry has caused.  An error is logged, unless it is a MemoryError."""
        try:
            self.services.publish_dead_letters()
        except MemoryError:
            raise
        except Exception:
            logger.exception("A dead letter of entry %d failed", index)
