"""Quorum queues: each node has a copy of the queues, and changes it only as the Raft log says.

    a client publishes ──▶ its node proposes an entry ──▶ a majority stores it ──▶ every node applies it
                                                                                    └─▶ the client's node confirms

Each copy is an ordinary queue (queues/queue.py), which knows nothing of Raft.  The copies stay equal because they get
the same commands in the same order.  Subscriptions and acknowledgements are commands too.  So every node knows which
consumer holds which message, and a new leader has nothing to recover.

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

from dataclasses import dataclass
from typing import Protocol

from minirabbit.cluster.log_entries import Batch, Down, Join, JoinSettings, NodesDown
from minirabbit.cluster.queue_server import Origin, QueueServer


@dataclass(slots=True)
class Incarnation:
    """One life of a node."""

    id: int
    settings: JoinSettings  # the node's own settings, as its join gives them to all nodes
    clients: Origin  # the channels of the node's clients, with their consumers and their unacknowledged messages
    last_sequence: int = 0  # of its last batch that was applied
    is_up: bool = True


class StateMachine:
    """Decides which entries of the log count, and applies those to this node's copy of the queues.

    queues     has that copy, and carries out commands on it
    listener   is the rest of this node, which is told when an incarnation begins or ends
    """

    def __init__(self, queues: QueueServer, listener: Listener) -> None:
        self.incarnations: dict[int, Incarnation] = {}  # the latest one of each node
        self._queues = queues
        self._listener = listener

    def apply(self, entry: Join | Batch | NodesDown) -> None:
        """Carry out a committed entry.  Each node does this for each entry, in the order of the log.

        All copies must stay equal.  So nothing here may use a clock, a random number or a setting of its own node.
        """
        match entry:
            case Batch():
                self._apply_batch(entry)
            case Join():
                self._apply_join(entry)
            case NodesDown():
                for down in entry.nodes:
                    self._apply_down(down)

    def _apply_join(self, join: Join) -> None:
        """Begin a new incarnation of a node, and end its earlier one.

        The last join in the log wins, even if it is an old one that was delayed.  The node then simply joins again.
        """
        earlier = self.incarnations.get(join.node)
        if earlier is not None and earlier.id == join.incarnation_id:
            return  # a duplicate
        if earlier is not None and earlier.is_up:
            self.end(earlier)
            self._listener.on_replaced(join)

        clients = self._listener.new_clients(join.node, join.incarnation_id)
        self.incarnations[join.node] = Incarnation(join.incarnation_id, join.settings, clients)
        self._listener.on_joined(join)

    def _apply_batch(self, batch: Batch) -> None:
        """Run a batch of commands, such as publish, consume and ack, if it is the next one of its node."""
        incarnation = self.incarnations.get(batch.node)
        if incarnation is None or incarnation.id != batch.incarnation_id or not incarnation.is_up:
            return  # its incarnation has not joined yet, or is over
        if batch.sequence <= incarnation.last_sequence:
            return  # a duplicate
        if batch.sequence > incarnation.last_sequence + 1:
            return  # an earlier batch was lost.  The node sends both again

        self._queues.check_commands_are_known(batch.commands)  # raises if a later release has written them
        incarnation.last_sequence = batch.sequence
        self._queues.run(incarnation.clients, batch.commands)

    def _apply_down(self, down: Down) -> None:
        """End an incarnation that the leader has declared down, because it has fallen silent."""
        incarnation = self.incarnations[down.node]
        if incarnation.id != down.incarnation_id:
            return  # the node has joined again since
        if incarnation.is_up:
            self.end(incarnation)
            self._listener.on_down(down)

    def end(self, incarnation: Incarnation) -> None:
        """End an incarnation, and close its clients' channels.  What their consumers hold is requeued for other consumers."""
        incarnation.is_up = False
        clients = incarnation.clients
        self._queues.close(clients, clients.channels)


class Listener(Protocol):
    """The rest of a node.  It keeps what else comes and goes with an incarnation, such as its transient queues."""

    def new_clients(self, node: int, incarnation_id: int) -> Origin:
        """Return the `clients` of a new incarnation.  Only their own node sends them confirms and messages."""

    def on_joined(self, join: Join) -> None:
        """Take note that an incarnation has begun."""

    def on_replaced(self, join: Join) -> None:
        """Take note that this join has ended the node's earlier incarnation."""

    def on_down(self, down: Down) -> None:
        """Take note that the leader has ended an incarnation."""
