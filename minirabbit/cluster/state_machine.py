"""How quorum queues are replicated: each node has a copy of them, and changes it only as the Raft log says.

    a client publishes ──▶ its node proposes an entry ──▶ a majority stores it ──▶ `apply`, on every node
                                                                                    └─▶ the client's node confirms

Subscriptions and acknowledgements take the same way.  Each is a *command* (commands.py), and an entry has a batch of them:

    entry    the log's time u64 | node u8 | incarnation u64 | sequence u64 | a batch of commands

Each start of a node is a new *incarnation*, whose entries have the *sequence numbers* 0, 1, 2, ...  A leader may lose an
entry, so the node sends it again until it sees it applied (proposals.py).  The log may thus have an entry twice, or too
early.  One rule keeps the order and removes the duplicates: only the next entry in the sequence counts.

    node  sequence  commands     what every node does                    and then
    1     0                      notes that node 1 has joined
    1     1         publish "a"  appends "a" to its copy of the queue    node 1 confirms to the publisher
    1     1         publish "a"  nothing, since this is a duplicate
    2     0                      notes that node 2 has joined
    2     1         consume      gives "a" to the new consumer           node 2 writes "a" to that consumer's socket
    2     2         settle       removes "a", which is acknowledged

So every node knows which consumer holds which message, and a new leader has nothing to recover.  For that, `apply` must be
deterministic: it uses the time in the entry, and no clock, random number or setting of its own node.

Source: RabbitMQ's `rabbit_fifo`, the state machine of one quorum queue, numbers the messages of each publisher like this.
Next: queue_server.py carries out the commands.  The queue is that of a single node (queues/quorum_queue.py), and knows
nothing of Raft.  replica.py adds the members, the time and the definitions.
"""

import logging
import struct
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Mapping
from typing import Any

from minirabbit.cluster.commands import Event, unpack
from minirabbit.cluster.proposals import SENDER
from minirabbit.cluster.queue_server import Origin, QueueServer
from minirabbit.queues.entry import ENTRY_BYTES
from raft.frames import NEWER, UnknownEntry

logger = logging.getLogger("minirabbit")

TIME = struct.Struct(">Q")
"""The first field of an entry.  SENDER is the format of the next three: the node, the incarnation and the sequence number."""
LEADER = 0
"""The node of an entry that the leader makes itself.  Such an entry has no sequence number, but a kind (replica.py)."""
JOIN = 0
"""The sequence number of an incarnation's first entry.  It has no commands, but joins the cluster."""


class Sender(Origin):
    """One incarnation of a node, as the sender of entries.  `events` takes the confirms and deliveries for its clients."""

    def __init__(self, id: int, events: deque[Event]) -> None:
        super().__init__(events)
        self.id = id  # a random number that the node chose
        self.last_sequence = JOIN  # of its last entry that was applied
        self.is_up = True  # False once it has left, or the leader has declared it down


class StateMachine(QueueServer, ABC):
    """Applies each entry of the log once.  The base class has the queues, and its `run` carries out commands on them."""

    # The subclass in replica.py initializes these.
    incarnations: Mapping[int, Sender]  # for each node, the incarnation with which it has last joined
    proposer: int  # the node whose entry is being applied
    applied: int  # the index of the last entry that was applied
    bytes_since_snapshot: int  # decides when the next snapshot is due

    # -- the rule ---------------------------------------------------------------------------------------------------

    def _apply_batch(self, incarnation: int, sequence: int, batch: Any) -> None:
        """Run an entry's commands if it is the next one of its proposer.  Ignore it if it is repeated, early or stale."""
        sender = self.incarnations.get(self.proposer)
        if sender is not None and sender.id == incarnation:
            if sender.is_up and sequence == sender.last_sequence + 1:
                self.check_commands_are_known(batch)
                sender.last_sequence = sequence
                self.run(sender, batch)
        elif sequence == JOIN:
            settings, first_changes = batch
            self._join(incarnation, settings, first_changes)

    # -- from the log to the rule -----------------------------------------------------------------------------------

    def apply(self, index: int, data: bytes) -> None:
        """Apply one committed entry.  Each node calls this for each entry, in the order of the log."""
        self.applied = index
        self.bytes_since_snapshot += len(data) + ENTRY_BYTES  # its bytes, and a fixed overhead
        try:
            self._apply_entry(data)
        except Exception as error:
            self._log_or_raise(index, error)

        # No dead letter may be on its way between two entries, because a snapshot would miss it.
        while self.services.dead_letters or self.services.to_forward:
            self._publish_dead_letters(index)

    def _apply_entry(self, data: bytes) -> None:
        """Let the time pass up to that of an entry.  Then decode the entry, and carry it out."""
        (entry_ms,) = TIME.unpack_from(data)
        self._advance_time(entry_ms)

        self.proposer, incarnation, sequence_or_kind = SENDER.unpack_from(data, TIME.size)
        content = unpack(memoryview(data)[TIME.size + SENDER.size :])
        if self.proposer == LEADER:
            self._apply_leaders_entry(kind=sequence_or_kind, content=content)
        else:
            self._apply_batch(incarnation, sequence=sequence_or_kind, batch=content)

    # -- errors -----------------------------------------------------------------------------------------------------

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

    # -- what replica.py adds ---------------------------------------------------------------------------------------

    @abstractmethod
    def _advance_time(self, entry_ms: int) -> None:
        """Run the timers of the queues that are due at this time, such as the expiry of messages."""

    @abstractmethod
    def _join(self, incarnation: int, settings: dict[str, Any], first_changes: bytes) -> None:
        """Enter a new incarnation of the proposer in `incarnations`."""

    @abstractmethod
    def _apply_leaders_entry(self, kind: int, content: Any) -> None:
        """Apply a decision of the leader, such as that a node is down."""
