"""`mini learn hashing`: the textbook's claims about consistent hashing, measured with hashring/."""

from collections import Counter
from collections.abc import Iterator

from hashring import Ring, position_of
from tooling.plurals import words_for

from ..picture import Bars, Part, Rings, Tone

KEYS = [b"key-%d" % number for number in range(10_000)]
POINTS: dict[int, Tone] = {1: "orange", 16: "sky", 256: "blue"}

NAMED_KEYS = ("stock", "name", "theme", "coat")
NODES: dict[str, Tone] = {"a": "blue", "b": "orange", "c": "green", "d": "purple"}

OPENING = """\
The hashes from 0 to 2**64 form a circle, the ring.  Each node has two points on
it, and a key belongs to the node of the next point.  Then the node d joins.
The terminal shows each ring cut open at 0."""
MANY_KEYS = f"""\
Only a key before one of d's points has moved.

Now {len(KEYS):,} keys are spread over some nodes, and then one more node joins.
"modulo" gives a key to the node with the number hash(key) % n.  "ring" gives it
to the node of the next point on a circle of hashes.
A bar is the share of the keys that now belong to another node."""
VIRTUAL_NODES = """\
With modulo, a new node moves nearly all keys.  On a ring, the nth node moves
about 1/n of them, which is its own share.

Those rings had 256 points for each node, which are called virtual nodes.
Now five nodes get 1, 16 or 256 points each.  A fair share is 20%."""
CLOSING = """\
With one point, a node's share is the length of one random arc.  With many, it
is the sum of many arcs, and long and short ones even out.  The fullest node
decides when a cluster is full, so rings use virtual nodes."""


def by_modulo(nodes: int) -> list[str]:
    """Return the node of each key."""
    return [f"n{1 + position_of(key) % nodes}" for key in KEYS]


def by_ring(nodes: int, points: int = 256) -> list[str]:
    """Return the node of each key."""
    ring = Ring({f"n{number}": 1 for number in range(1, nodes + 1)}, points)
    return [ring.owners(key, 1)[0] for key in KEYS]


def small_rings() -> Rings:
    """Return a ring of three nodes with a few keys, before and after a fourth node joins."""
    points = {}
    owners = {}
    for label, names in (("a, b and c", "abc"), ("d has joined", "abcd")):
        ring = Ring(dict.fromkeys(names, 1), 2)
        points[label] = {position / 2**64: node for position, node in zip(ring.positions, ring.nodes, strict=True)}
        owners[label] = {key: ring.owners(key.encode(), 1)[0] for key in NAMED_KEYS}
    keys = {key: position_of(key.encode()) / 2**64 for key in NAMED_KEYS}
    return Rings("A key belongs to the node of the next point", points, keys, owners, NODES)


def lesson() -> Iterator[Part]:
    """Draw a small ring, let a node join under both rules, and then count the shares of five nodes."""
    yield OPENING
    yield small_rings()
    yield MANY_KEYS
    moved: dict[str, float] = {}
    tones: dict[str, Tone] = {}
    for nodes in (2, 5, 10, 20):
        for rule, place in (("modulo", by_modulo), ("ring", by_ring)):
            label = f"{nodes - 1} to {nodes} nodes, {rule}"
            moved[label] = sum(old != new for old, new in zip(place(nodes - 1), place(nodes), strict=True)) / len(KEYS)
            tones[label] = "green" if rule == "ring" else "red"
    yield Bars("Keys that move when a node joins", moved, "{:.0%}", full=1, tones=tones)

    yield VIRTUAL_NODES
    shares: dict[str, float] = {}
    for points, tone in POINTS.items():
        for name, count in sorted(Counter(by_ring(5, points)).items()):
            label = f"{points} {words_for(points, 'points')}, {name}"
            shares[label] = count / len(KEYS)
            tones[label] = tone
    yield Bars("The share of the keys that each node holds", shares, "{:.0%}", tones=tones)
    yield CLOSING
