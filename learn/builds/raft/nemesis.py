"""A random run: timeouts, requests and restarts, on a network that loses, delays, duplicates and shortens messages.

Each run draws its own rates.  Some bugs need a storm of elections, and others need a leader that lasts.
"""

from collections.abc import Callable
from random import Random

from .cluster import Cluster, Level
from .progress import calm
from .protocol import Message, Write

CLIENTS = ("ann", "bob", "eve")
KEYS = ("x", "y")


class Nemesis:
    def __init__(self, cluster: Cluster, random: Random) -> None:
        self.cluster = cluster
        self.random = random
        self.isolated: list[int] = []  # these nodes reach only each other
        self.writes: list[Write] = []
        self.loss_rate = random.choice([0, 0.05, 0.2])
        self.shortening_rate = random.choice([0, 0.4])
        self.reordering = random.choice([1, 4, 12])  # the next message is one of so many oldest ones
        actions: list[tuple[Callable[[], None], Level, list[float]]] = [
            # the action, the first stage that has it, and the weights of which a run draws one
            (self.deliver, Level.VOTES, [100]),
            (self.deliver_old, Level.VOTES, [2, 12]),
            (self.time_out, Level.VOTES, [0.5, 2, 5]),
            (self.partition, Level.VOTES, [1, 3]),
            (self.heartbeat, Level.ELECTION, [6, 12]),
            (self.write, Level.REPLICATION, [3, 8]),
            (self.restart, Level.RESTARTS, [0, 1, 3]),
            (self.retry, Level.CLIENTS, [1, 3]),
            (self.read, Level.CLIENTS, [1, 4]),
            (self.compact, Level.SNAPSHOTS, [1, 6]),
        ]
        self.weights = {action: random.choice(weights) for action, level, weights in actions if level <= cluster.level}

    def run(self, steps: int) -> None:
        """Take random steps, and then ask a bare majority for progress.  Raises Violation."""
        while len(self.cluster.steps) < steps:
            (action,) = self.random.choices(list(self.weights), list(self.weights.values()))
            action()
        calm(self.cluster, self.random.sample(self.cluster.all, self.cluster.judge.majority))

    def any_node(self) -> int:
        return self.random.choice(self.cluster.all)

    def leaders(self) -> list[int]:
        return [node.id for node in self.cluster.nodes if node.role == "leader"]

    def likely_leader(self) -> int:
        """Return mostly a node that thinks that it leads."""
        if self.leaders() and self.random.random() < 0.85:
            return self.random.choice(self.leaders())
        return self.any_node()

    # -- The network

    def deliver(self) -> None:
        in_flight = self.cluster.in_flight
        if in_flight:
            self.transmit(in_flight.pop(self.random.randrange(min(len(in_flight), self.reordering))))
        elif not self.leaders():
            self.time_out()

    def deliver_old(self) -> None:
        """Deliver a message that was sent a while ago.  It is a duplicate, or else it was delayed and not lost."""
        age = self.random.choice([10, 60, 400])
        if self.cluster.sent:
            self.transmit(self.random.choice(self.cluster.sent[-age:]))

    def transmit(self, message: Message) -> None:
        is_cut = (message.source in self.isolated) != (message.target in self.isolated)
        if is_cut or self.random.random() < self.loss_rate:
            return
        if self.random.random() < self.shortening_rate:
            message = message.shortened(self.random.randint(0, len(message.entries)))
        self.cluster.deliver(message)

    def partition(self) -> None:
        leader = self.likely_leader()
        self.isolated = self.random.choice([[], [leader], [self.any_node()], [leader, self.any_node()]])

    # -- The nodes

    def time_out(self) -> None:
        for _ in range(self.random.choice([1, 1, 2, 3])):
            self.cluster.step(self.any_node(), "election_timeout")

    def heartbeat(self) -> None:
        self.cluster.step(self.likely_leader(), "heartbeat_timeout")

    def restart(self) -> None:
        self.cluster.step(self.any_node(), "start")

    def compact(self) -> None:
        self.cluster.step(self.any_node(), "compact")

    # -- The clients

    def write(self) -> None:
        write = self.cluster.write(self.likely_leader(), self.random.choice(CLIENTS), self.random.choice(KEYS))
        self.writes.append(write)

    def retry(self) -> None:
        if self.writes:
            self.cluster.retry(self.likely_leader(), self.random.choice(self.writes[-4:]))

    def read(self) -> None:
        self.cluster.read(self.likely_leader(), self.random.choice(KEYS))
