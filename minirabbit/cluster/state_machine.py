"""How quorum queues are replicated: each node has a copy of them, and changes it only as the Raft log says.

    a client publishes ──▶ its node proposes an entry ──▶ a majority stores it ──▶ every node applies it
                                                                                    └─▶ the client's node confirms

Subscriptions and acknowledgements take the same way.  Each is a *command* (commands.py), and an entry has a batch of them:

    the log's time u64 | node u8 | incarnation u64 | sequence u64 | content

A leader may lose an entry, so the node sends it again until it sees it applied (proposals.py).  The log may thus have an
entry twice, or too early.  So a node gives its entries the *sequence numbers* 0, 1, 2, ...  One rule then keeps the order
and removes the duplicates: only the next entry in the sequence counts.

After a restart, or after it was declared down, a node counts from 0 again.  It is then a new *incarnation*, with a random id.
Entry 0 is its *join*.  That has the node's settings, and its *first changes*, such as the default user of its configuration.

    node  incarnation  sequence  content      what every node does                   and then
    1     71           0         join         notes that node 1 has joined
    1     71           1         publish "a"  appends "a" to its copy of the queue   node 1 confirms to the publisher
    1     71           1         publish "a"  nothing, since this is a duplicate
    2     38           0         join         notes that node 2 has joined
    2     38           1         consume      gives "a" to the new consumer          node 2 writes "a" to its socket
    2     95           0         join         requeues "a": node 2 has restarted
    2     38           2         settle "a"   nothing, since incarnation 38 is over

The leader also makes entries of its own, such as "node 2 is down".  Their node is 0.  They have no sequence number,
and use that field for the kind of decision.

So every node knows which consumer holds which message, and a new leader has nothing to recover.  For that, `apply_entry`
must be deterministic: it uses the time in the entry, and no clock, random number or setting of its own node.

Source: RabbitMQ's `rabbit_fifo`, the state machine of one quorum queue, numbers the messages of each publisher like this.
Next: queue_server.py carries out the commands.  The queue is that of a single node (queues/quorum_queue.py), and knows
nothing of Raft.  applier.py handles the errors of an entry.  replica.py adds the members, the time and the definitions.
"""

import struct
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Mapping
from typing import Any

from minirabbit.cluster.commands import Event, unpack
from minirabbit.cluster.proposals import SENDER
from minirabbit.cluster.queue_server import Origin, QueueServer

TIME = struct.Struct(">Q")
"""The first field of an entry.  SENDER is the format of the next three: the node, the incarnation and the sequence number."""
LEADER = 0
"""The node of an entry that the leader makes itself."""
JOIN = 0
"""The sequence number of an incarnation's first entry."""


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
    proposer: int  # the node whose entry is being applied; some commands need it, as to own an exclusive queue

    def apply_entry(self, data: bytes) -> None:
        """Decode a committed entry, and carry it out.  Each node does this for each entry, in the order of the log."""
        (entry_ms,) = TIME.unpack_from(data)
        self._advance_time(entry_ms)

        node, incarnation, sequence = SENDER.unpack_from(data, TIME.size)
        self.proposer = node
        content = unpack(memoryview(data)[TIME.size + SENDER.size :])
        if node == LEADER:
            self._apply_leaders_entry(kind=sequence, content=content)
        else:
            self._apply_nodes_entry(node, incarnation, sequence, content)

    def _apply_nodes_entry(self, node: int, incarnation: int, sequence: int, content: Any) -> None:
        """Run an entry's commands if it is the next one of its node.  Ignore it if it is repeated, early or stale."""
        sender = self.incarnations.get(node)
        if sender is not None and sender.id == incarnation:
            if sender.is_up and sequence == sender.last_sequence + 1:
                self.check_commands_are_known(content)  # raises if a later release has written them
                sender.last_sequence = sequence
                self.run(sender, content)
        elif sequence == JOIN:  # the node has started again, so this incarnation replaces its earlier one
            settings, first_changes = content
            self._join(node, incarnation, settings, first_changes)

    # -- what replica.py adds ---------------------------------------------------------------------------------------

    @abstractmethod
    def _advance_time(self, entry_ms: int) -> None:
        """Run the timers of the queues that are due at this time, such as the expiry of messages."""

    @abstractmethod
    def _join(self, node: int, incarnation: int, settings: dict[str, Any], first_changes: bytes) -> None:
        """Requeue the deliveries of the node's earlier incarnation, enter this one, and apply its first changes.

        Ids have no order, so a very late join of an earlier start replaces the present one too.  That acts like a crash:
        the node sees the entry, closes its clients, and joins again.
        """

    @abstractmethod
    def _apply_leaders_entry(self, kind: int, content: Any) -> None:
        """Apply a decision of the leader, such as that a node is down."""
