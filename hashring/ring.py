"""Consistent hashing: a hash ring with virtual nodes.  It has no clock and does no I/O.

    0 ──── b ──── a ── key ──▶ c ──── c ──── a ──── b ──── 2**64, which is 0 again

Every node has many points on a circle, which are its virtual nodes.  A key belongs to the node of the next point, and its
replicas to the next other nodes: c, a, b above.  If a node leaves, only the keys before its points move, and they spread
over all other nodes.

Sources: Karger et al., "Consistent Hashing and Random Trees" (1997); DeCandia et al., "Dynamo" (2007), §4.2 and §4.3.
"""

from bisect import bisect_left
from collections.abc import Generator, Iterator, Mapping

from xxhash import xxh64_intdigest

POSITION_BITS = 64
ARC_BITS = 6
"""The circle is sorted in 2**ARC_BITS arcs, one after the other, so that no step of building a large ring takes long."""


def position_of(key: bytes) -> int:
    """Return the position of `key` on the circle, from 0 to 2**64 - 1.  It is the same in every process."""
    return xxh64_intdigest(key)


def nodes_after(positions: list[int], nodes: list[str], position: int, count: int) -> list[str]:
    """Return the first `count` different nodes whose points lie at or after `position`, in that order.

    `positions` is sorted, and `nodes` has the node of each.  The ring must have at least `count` different nodes.
    """
    index = bisect_left(positions, position)
    found: dict[str, None] = {}  # a set that keeps its order
    while len(found) < count:
        found[nodes[index % len(nodes)]] = None
        index += 1
    return list(found)


class Ring:
    """An immutable ring.  Equal weights give equal rings, in whatever order the nodes are named.

    weights   the name of each node and its weight; a node of weight 0 owns nothing
    points    points for each unit of weight; the shares of equal nodes differ by about 1 / sqrt(points)
    """

    def __init__(self, weights: Mapping[str, int], points: int = 160) -> None:
        """Raises ValueError if a weight is negative or `points` is less than 1."""
        for _ in self._place(weights, points):  # run all steps without a pause
            pass

    @classmethod
    def in_steps(cls, weights: Mapping[str, int], points: int) -> Generator[None, None, Ring]:
        """Build a ring and return it.  Yields between short steps, so that a server can do other work meanwhile."""
        ring = cls({})
        yield from ring._place(weights, points)
        return ring

    def _place(self, weights: Mapping[str, int], points: int) -> Iterator[None]:
        """Hash each node's points onto the ring, and sort them.  It yields now and then, so that other work can run."""
        if points < 1 or any(weight < 0 for weight in weights.values()):
            raise ValueError("a ring needs 1 or more points, and weights of 0 or more")

        # Put each point into its arc.  The first bits of a position are the number of that arc.
        arcs: list[list[tuple[int, str]]] = [[] for _ in range(2**ARC_BITS)]
        for node, weight in weights.items():
            for number in range(weight * points):
                position = position_of(f"{node}#{number}".encode())
                arc_number = position >> (POSITION_BITS - ARC_BITS)
                arcs[arc_number].append((position, node))
            yield

        # The arcs are in order, so sorting each of them sorts the whole circle.
        self.positions: list[int] = []
        self.nodes: list[str] = []
        for arc in arcs:
            arc.sort()
            self.positions += [position for position, _ in arc]
            self.nodes += [node for _, node in arc]
            yield
        self._node_count = sum(1 for weight in weights.values() if weight > 0)

    def owners(self, key: bytes, count: int) -> list[str]:
        """Return the first `count` distinct nodes after `key`, or all nodes if the ring has fewer."""
        return self.after(position_of(key), count)

    def after(self, position: int, count: int) -> list[str]:
        """Return the first `count` distinct nodes from `position` on, or all nodes if the ring has fewer."""
        if count < 0:
            raise ValueError("a count of nodes cannot be negative")
        return nodes_after(self.positions, self.nodes, position, min(count, self._node_count))

    def walk(self, position: int) -> Iterator[str]:
        """Yield every node once, in the order in which their points follow `position`.

        Most callers stop at the first node.  So only one is looked up at first, and then four times as many each time.
        """
        yielded = 0
        count = 1
        while yielded < self._node_count:
            first_nodes = nodes_after(self.positions, self.nodes, position, count)
            yield from first_nodes[yielded:]
            yielded = count
            count = min(4 * count, self._node_count)
