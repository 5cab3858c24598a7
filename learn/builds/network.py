"""The links between the nodes.  A node reaches each other one through a relay, which can hold or delay bytes."""

from collections.abc import Sequence
from contextlib import ExitStack
from itertools import permutations

from tooling.processes.relays import Relay


class Network:
    """Change the fields, and then call `adjust`.  A link is the set of its two nodes.  Clients use no relay."""

    def __init__(self, ports: Sequence[int], cleanup: ExitStack) -> None:
        self.running: set[int] = set()
        self.cut: set[frozenset[int]] = set()
        self.delays_s: dict[frozenset[int], float] = {}
        self.relays = {(source, target): Relay(ports[target]) for source, target in permutations(range(len(ports)), 2)}
        for relay in self.relays.values():
            relay.bind()
            cleanup.callback(relay.close)

    def adjust(self) -> None:
        for (source, target), relay in self.relays.items():
            link = frozenset((source, target))
            relay.delay_s = self.delays_s.get(link, 0)
            relay.hold() if link in self.cut else relay.release()
            # Across a network partition, nobody can tell a dead node from a living one.
            relay.listen() if target in self.running or link in self.cut else relay.refuse()
