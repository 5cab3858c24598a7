"""Quorum queues: each node has a copy of the queues, and changes it only as the Raft log says.

    a client publishes ──▶ its node proposes an entry ──▶ a majority stores it ──▶ every node applies it
                                                                                    └─▶ the client's node confirms

Subscriptions and acknowledgements take the same way.  So every node knows which consumer holds which message, and a new
leader has nothing to recover.

A leader may lose an entry, so a node sends it again until it sees it applied.  The log may thus have an entry twice, or too
early.  So each node numbers its entries, and only the next one in its sequence counts.  After a restart, a node counts from
the beginning.  Each such life of a node is an *incarnation*, which has a random id, and begins with a *join*.

    node  incarnation  entry            what every node does                 the queue afterwards
    1     71           join
    1     71           1: publish "a"   appends "a"; node 1 confirms it      "a" is ready
    1     71           1: publish "a"   nothing, since this is a duplicate
    2     38           join
    2     38           1: consume       delivers "a"; node 2 sends it        a consumer on node 2 holds "a"
    2     95           join             ends 38, since node 2 has restarted  "a" is ready again
    2     38           2: ack "a"       nothing, since 38 is over

Source: RabbitMQ's `rabbit_fifo`, the state machine of one quorum queue, numbers the messages of each publisher like this.
"""

from abc import abstractmethod
from collections import deque
from collections.abc import Callable

from minirabbit.cluster.commands import Event
from minirabbit.cluster.log_entries import TIME, Batch, Down, Housekeeping, Join, JoinSettings, NodesDown, decode_entry
from minirabbit.cluster.queue_server import Origin, QueueServer
from minirabbit.services import Services


class Incarnation(Origin):
    """One life of a node.  As the origin of commands, it has `channels`: its clients' consumers, and what those hold."""

    def __init__(self, id: int, settings: JoinSettings, events: deque[Event]) -> None:
        super().__init__(events)
        self.id = id
        self.settings = settings
        self.last_sequence = 0  # of its last batch that was applied
        self.is_up = True


class StateMachine(QueueServer):
    """Applies the log to this node's copy of the queues.  The base class has those, and `run` carries out commands on them.

    events_for   returns where the confirms and deliveries of an incarnation go.  Only its own node keeps them
    """

    def __init__(self, services: Services, events_for: Callable[[int, int], deque[Event]]) -> None:
        super().__init__(services)
        self.incarnations: dict[int, Incarnation] = {}  # the latest one of each node
        self._events_for = events_for

    def apply_entry(self, data: bytes) -> None:
        """Carry out a committed entry.  Each node does this for each entry, in the order of the log.

        All copies must stay equal.  So nothing here may use a clock, a random number or a setting of its own node.
        """
        (entry_ms,) = TIME.unpack_from(data)
        self.advance_time(entry_ms)

        entry = decode_entry(data)
        match entry:
            case Batch():
                self._apply_batch(entry)
            case Join():
                self._apply_join(entry)
            case NodesDown():
                self._apply_nodes_down(entry)
            case Housekeeping():
                self.apply_housekeeping(entry)

    # -- clients use the queues ---------------------------------------------------------------------------------------

    def _apply_batch(self, batch: Batch) -> None:
        """Run a batch of commands, such as publish, consume and ack, if it is the next one of its node."""
        incarnation = self.incarnations.get(batch.node)
        if incarnation is None or incarnation.id != batch.incarnation_id or not incarnation.is_up:
            return  # its incarnation has not joined yet, or is over
        if batch.sequence <= incarnation.last_sequence:
            return  # a duplicate
        if batch.sequence > incarnation.last_sequence + 1:
            return  # an earlier batch was lost.  The node sends both again

        self.check_commands_are_known(batch.commands)  # raises if a later release has written them
        incarnation.last_sequence = batch.sequence
        self.run(incarnation, batch.commands)

    # -- nodes come and go --------------------------------------------------------------------------------------------

    def _apply_join(self, join: Join) -> None:
        """Let a node join, unless this entry is a duplicate."""
        latest = self.incarnations.get(join.node)
        if latest is None or latest.id != join.incarnation_id:
            self.bring_up(join)

    def bring_up(self, join: Join) -> None:
        """Begin a new incarnation of a node, in place of its earlier one."""
        # Ids have no order.  In the example, a late copy of the join of 38 would thus end 95.  Node 2 then joins once more.
        if join.node in self.incarnations:
            self.take_down(join.node, cause=join)
        self.add_incarnation(join.node, join.incarnation_id, join.settings)

    def add_incarnation(self, node: int, id: int, settings: JoinSettings) -> None:
        self.incarnations[node] = Incarnation(id, settings, self._events_for(node, id))

    def _apply_nodes_down(self, entry: NodesDown) -> None:
        """End the incarnations that the leader has declared down, because they have fallen silent."""
        for down in entry.nodes:
            if self.incarnations[down.node].id == down.incarnation_id:  # otherwise the node has joined again since
                self.take_down(down.node, cause=down)

    def take_down(self, node: int, cause: Join | Down | None) -> None:
        """End a node's incarnation, and give its messages to other consumers.  Only the subclass looks at the `cause`."""
        incarnation = self.incarnations[node]
        if incarnation.is_up:
            incarnation.is_up = False
            self.close(incarnation, incarnation.channels)  # ends their consumers, and requeues what those hold

    # -- left to the subclass in replica.py ---------------------------------------------------------------------------

    @abstractmethod
    def advance_time(self, entry_ms: int) -> None:
        """Run the timers of the queues that are due at this time, such as the expiry of messages."""

    @abstractmethod
    def apply_housekeeping(self, entry: Housekeeping) -> None:
        """Apply another decision of the leader, such as an upgrade of the log's format."""
