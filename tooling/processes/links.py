"""The network between the nodes of one cluster, or from the user's commands to servers.  It can be cut and slowed down.

    kv-1 ── relay ──▶ kv-2's port "peer"         Each node has a relay of its own to each port that it dials.
    kv-2 ── relay ──▶ kv-1's port "peer"         So a relay knows both ends of its link.

Other clients connect to the nodes directly, and so they reach both sides of a network partition.
Call all methods on a running event loop.
"""

from collections.abc import Callable, Collection, Mapping
from itertools import count

from tooling.processes.relays import Relay

Dial = Callable[[int, str], int]
"""What the command of a node is given.  For the number of any node and the name of one of its ports, it returns the port
that this node must dial.  For a node that the cluster cannot have, it returns 0."""


class Links:
    """The relays between some nodes.

    relayed      if false, nodes dial directly, and no link can fail
    of_clients   whether the nodes that dial are clients of those that listen, and not their peers
    """

    def __init__(
        self, relayed: bool = True, on_lack_of_files: Callable[[], None] = lambda: None, *, of_clients: bool = False
    ) -> None:
        self.relayed = relayed
        self._of_clients = of_clients
        self._on_lack_of_files = on_lack_of_files
        self.sides: dict[str, int] = {}  # the nodes that are isolated; those with the same number reach each other
        self.delays_ms: dict[str, int] = {}
        self._ports: dict[str, Mapping[str, int]] = {}
        self._running: set[str] = set()
        self._held: set[tuple[str, str]] = set()  # single links, each as its source and its target
        self._relays: dict[tuple[str, str, str], Relay] = {}
        self._forwards: dict[Relay, str] = {}  # the further ports for clients, each with its node
        self._side_numbers = count(1)

    def place(self, node: str, ports: Mapping[str, int]) -> None:
        """Note the ports of a node by their names, before it starts."""
        self._ports[node] = ports

    def dial(self, source: str, target: str, port_name: str) -> int:
        """Return the port at which `source` reaches the named port of `target`.  Raises OSError.

        A target may be placed later.  Its relay exists from now on; without relays, the result is 0.
        """
        if source == target or not self.relayed:
            return self._ports.get(target, {}).get(port_name, 0)
        link = source, target, port_name
        if link not in self._relays:
            relay = Relay(0)
            relay.is_between_nodes = not self._of_clients
            relay.source = source
            relay.on_lack_of_files = self._on_lack_of_files
            relay.bind()
            self._relays[link] = relay
            self._adjust(*link)
        return self._relays[link].port

    def has_relay(self, source: str, target: str) -> bool:
        return any(link[:2] == (source, target) for link in self._relays)

    def is_cut(self, source: str, target: str) -> bool:
        return self.sides.get(source) != self.sides.get(target) or (source, target) in self._held

    def delay_ms(self, source: str, target: str) -> int:
        return max(self.delays_ms.get(source, 0), self.delays_ms.get(target, 0))

    def forward(self, port: int, node: str, port_name: str) -> None:
        """Lead clients from a further port to the named port of a node.  No network fault touches it.  Raises OSError."""
        relay = Relay(self._ports[node][port_name])
        relay.port = port
        relay.is_between_nodes = False
        relay.on_lack_of_files = self._on_lack_of_files
        relay.bind()
        self._forwards[relay] = node
        self._adjust_all()

    def set_running(self, node: str, running: bool) -> None:
        """Note that a node has started or ended.  The relays to a dead node refuse connections, as its own port does."""
        (self._running.add if running else self._running.discard)(node)
        self._adjust_all()

    def cut(self, nodes: Collection[str]) -> None:
        """Cut these nodes off from all others, silently.  They still reach each other."""
        self.sides |= dict.fromkeys(nodes, next(self._side_numbers))
        self._adjust_all()

    def hold(self, source: str, target: str) -> None:
        """Let nothing pass on the connections that `source` opens to `target`, until one of the two is healed."""
        self._held.add((source, target))
        self._adjust_all()

    def slow(self, nodes: Collection[str], delay_ms: int) -> None:
        """Delay all that these nodes send and receive.  Between two slow nodes, the longer delay counts."""
        self.delays_ms |= dict.fromkeys(nodes, delay_ms)
        self._adjust_all()

    def heal(self, nodes: Collection[str]) -> None:
        """End the cuts and delays of these nodes.  The bytes that were held arrive now."""
        for node in nodes:
            self.sides.pop(node, None)
            self.delays_ms.pop(node, None)
            self._held = {link for link in self._held if node not in link}
        self._adjust_all()

    def close(self) -> None:
        """Close all relays."""
        while self._relays:
            self._relays.popitem()[1].close()
        while self._forwards:
            self._forwards.popitem()[0].close()

    def _adjust_all(self) -> None:
        for link in self._relays:
            self._adjust(*link)
        for relay, node in self._forwards.items():
            if node in self._running:
                relay.listen()
            else:
                relay.refuse()

    def _adjust(self, source: str, target: str, port_name: str) -> None:
        """Bring one relay in line with the state of its two nodes."""
        relay = self._relays[source, target, port_name]
        relay.target_port = self._ports.get(target, {}).get(port_name, 0)
        relay.delay_s = self.delay_ms(source, target) / 1000
        is_cut = self.is_cut(source, target)
        relay.hold() if is_cut else relay.release()
        # Across a network partition, nobody can tell a dead node from a living one.
        relay.listen() if target in self._running or (is_cut and relay.target_port) else relay.refuse()
