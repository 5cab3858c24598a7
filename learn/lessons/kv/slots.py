"""`mini learn slots`: the same keys on a ring, and in the slots of Redis Cluster."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping

from hashring import Ring
from miniredis.keyspace.slots import SLOTS, key_slot

from ..picture import Bars, Part, Strips, Tone

KEYS = [b"user:%d" % number for number in range(10_000)]
REQUESTS = {key: 1 / rank for rank, key in enumerate(KEYS, 1)}
"""The nth most popular key gets 1/n of the requests of the first one (Zipf's law)."""
NODES: dict[str, Tone] = {"a": "blue", "b": "orange", "c": "green", "d": "purple"}
COLUMNS = 48

OPENING = f"""\
Redis Cluster hashes a key to one of {SLOTS:,} slots, and a table says which node
has each slot.  Three nodes share them.  Then the node d joins."""
UNEVEN = """\
Joining has moved nothing.  Somebody must give d its slots: here, a quarter of
each node's.  On a ring, the hashes decide that, and nobody is asked.

Now some keys are far more popular than others.  A bar is the share of all
requests that the busiest of the four nodes gets.  A fair share is 25%."""
CLOSING = """\
Both schemes spread keys evenly, but not requests.  With a table, you can move
the busy slots.  But a slot is never split, so keys with one hash tag stay on
one node, however busy it is."""


def resharded(table: list[str], new: str) -> list[str]:
    """Return the table after each node has given the first quarter of its slots to the node `new`."""
    firsts = {node: table.index(node) for node in set(table)}
    sizes = Counter(table)
    return [new if slot - firsts[node] < sizes[node] // 4 else node for slot, node in enumerate(table)]


def summed[Owner](requests: Mapping[bytes, float], owner_of: Callable[[bytes], Owner]) -> dict[Owner, float]:
    """Return the load of each node, or of each slot."""
    loads: dict[Owner, float] = defaultdict(float)
    for key, load in requests.items():
        loads[owner_of(key)] += load
    return loads


def by_slots(table: list[str], requests: Mapping[bytes, float]) -> dict[str, float]:
    """Return the load of each node."""
    return summed(requests, lambda key: table[key_slot(key)])


def balanced(table: list[str], requests: Mapping[bytes, float]) -> tuple[list[str], int]:
    """Return the table after moving slots from the busiest node to the idlest while that helps, and their number."""
    table, loads, of_slot, moved = list(table), by_slots(table, requests), summed(requests, key_slot), 0
    for slot in sorted(of_slot, key=lambda slot: -of_slot[slot])[:100]:
        idlest, *_, busiest = sorted(loads, key=lambda node: loads[node])
        if table[slot] == busiest and 2 * of_slot[slot] < loads[busiest] - loads[idlest]:
            table[slot], moved = idlest, moved + 1
            loads[busiest] -= of_slot[slot]
            loads[idlest] += of_slot[slot]
    return table, moved


def lesson() -> Iterator[Part]:
    """Draw the table while a node joins, and then compare the load of the busiest node."""
    yield OPENING
    three = ["abc"[3 * slot // SLOTS] for slot in range(SLOTS)]
    four = resharded(three, "d")
    tables = {"a, b and c": three, "d has joined": three, "resharded": four}
    rows = {label: "".join(table[SLOTS // COLUMNS // 2 :: SLOTS // COLUMNS]) for label, table in tables.items()}
    legend = {node: (tone, f"node {node}") for node, tone in NODES.items()}
    yield Strips("The node of each slot", rows, legend, axis=("0", f"{SLOTS - 1:,}"))

    yield UNEVEN
    ring = Ring(dict.fromkeys(NODES, 1), 256)
    tagged = {b"{shop}" + key if rank % 2 else key: load for rank, (key, load) in enumerate(REQUESTS.items())}
    better, moved = balanced(four, REQUESTS)
    loads = {
        "a ring": summed(REQUESTS, lambda key: ring.owners(key, 1)[0]),
        "equal numbers of slots": by_slots(four, REQUESTS),
        f"{moved} busy slots moved": by_slots(better, REQUESTS),
        "half of the keys in one slot": by_slots(balanced(four, tagged)[0], tagged),
    }
    shares = {label: max(each.values()) / sum(each.values()) for label, each in loads.items()}
    tones: dict[str, Tone] = {label: "green" if share < 0.26 else "red" for label, share in shares.items()}
    yield Bars("The requests of the busiest node", shares, "{:.0%}", tones=tones)
    yield CLOSING
