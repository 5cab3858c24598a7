"""`mini learn merkle`: two nodes of kvstore/ find the one key in which they differ."""

from collections.abc import AsyncIterator, Iterator, Mapping
from typing import Any
from unittest.mock import patch

from chaos.kv.simulated_cluster import BUCKET, SimulatedCluster
from kvstore.encoding import decode
from kvstore.repair.merkle import fan_out_at, hashes_at
from kvstore.replica import Change
from kvstore.wire.peer import DIGESTS, HASHES, Message

from ..picture import Part, Strips, Tone
from .harness import NO_ANTI_ENTROPY, perform

KEYS = 10_000
CHANGED = "key-7"
LEVELS = ("root", "32 groups", "32 of 1,024 partitions", "16 of 16,384 branches", "16 of 262,144 leaves")
LEGEND: dict[str, tuple[Tone, str]] = {"e": ("green", "equal"), "X": ("red", "different"), ".": ("none", "no keys")}

OPENING = f"""\
n1 and n2 hold the same {KEYS:,} keys.  Then n2 misses one write of {CHANGED}.
To find it, the two compare their Merkle trees.  Each branch of such a tree has
one hash for all keys and values below it.

A row is one level of the tree, and a letter is one branch that was compared.
Each row shows only the children of the X in the row above."""
CLOSING = """\
An equal hash settles all keys below it at once.  So the work grows with the
number of differences, and hardly with the number of keys."""


def letter(ours: Mapping[Any, int], theirs: Mapping[Any, int], name: object) -> str:
    """Return how two nodes' hashes of one branch or key compare."""
    if ours.get(name) != theirs.get(name):
        return "X"
    return "e" if name in ours else "."


def indented(rows: Mapping[str, str]) -> dict[str, str]:
    """Return the rows with blanks before them, so that each stands under the X of the row above."""
    width = max(map(len, rows.values()))
    placed = {}
    parent = width // 2
    for label, row in rows.items():
        placed[label] = " " * max(0, min(parent - len(row) // 2, width - len(row))) + row
        parent = placed[label].index("X")
    return placed


async def merkle(cluster: SimulatedCluster) -> AsyncIterator[Part]:
    """Let two nodes differ in one key, and listen to the real comparison of their trees."""
    n1 = cluster.nodes["n1"]
    n2 = cluster.nodes["n2"]
    for number in range(KEYS):  # the replicas are filled directly, which is quicker than through a client
        key = BUCKET + b"key-%d" % number
        n2.replica.merge(key, n1.replica.make_version(key, Change(b"old", {}), 0)[0])
    changed = BUCKET + CHANGED.encode()
    n1.replica.make_version(changed, Change(b"new", {}, overwrite=True), 0)
    yield OPENING

    # Each reply of n2 with hashes or digests becomes one row.
    rows: dict[str, str] = {}
    ask = n1.peers.ask

    async def ask_and_draw(name: str, message: Message, *arguments: Any, version: int) -> Any:
        theirs = await ask(name, message, *arguments, version=version)
        if message is HASHES:
            _, depth, (parent,) = arguments
            ours = hashes_at(n1.replica.trees.values(), depth, [parent])
            width = fan_out_at(depth - 1) if depth else 1
            rows[LEVELS[depth]] = "".join(letter(ours, theirs, parent * width + child) for child in range(width))
        elif message is DIGESTS:
            rows["keys"] = "".join(letter({key: n1.replica.digest(key)}, theirs, key) for key in theirs)
        return theirs

    with patch.object(n1.peers, "ask", ask_and_draw):
        sent = await cluster.world.spawn("n1", n1.anti_entropy.exchange("n2", n1.view.version))
    yield Strips(f"The path to the one key of {KEYS:,} that differs", indented(rows), LEGEND, parent="X")

    compared = sum(len(row) - row.count(".") for row in rows.values())
    (sibling,) = decode(n2.replica.read(changed)).siblings
    roots = "equal" if n1.anti_entropy.root("n2") == n2.anti_entropy.root("n1") else "different"
    yield (
        f"{compared} hashes were compared in {len(rows)} round trips, and {sent} key was sent.\n"
        f"n2 now holds {(sibling.value or b'').decode()!r}, and the roots are {roots}."
    )
    yield CLOSING


def lesson() -> Iterator[Part]:
    """Play `merkle` on two nodes, which compare their trees only when the lesson says so."""
    yield from perform(merkle, nodes=2, options=NO_ANTI_ENTROPY)
