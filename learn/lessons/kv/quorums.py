"""`mini learn quorums`: which R and W prevent stale reads on five nodes of kvstore/, and what a network partition does."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from itertools import permutations, product

from chaos.kv.scenario import NODES, N
from chaos.kv.simulated_cluster import SimulatedCluster
from chaos.redis.wire import ReplyError

from ..picture import Bars, Cell, Part, Table, Tone
from .harness import NO_ANTI_ENTROPY, perform

TRIALS = 50
OUTCOMES: dict[str, Tone] = {"fresh": "green", "stale": "red", "write failed": "orange", "read failed": "orange"}

OPENING = f"""\
Five nodes keep each key on N = {N} owners.  A put waits for W of them, and a get
for R.  A client writes a new key through one node, and reads it at once through
any node.  The read is stale if it does not find the key.
Each pair of W and R is tried {TRIALS} times, while one link in three is slow."""
SPLIT = f"""\
If R + W > N, the read asks at least one node that has the write.  Smaller
quorums are often right too, but only by luck.

Now a network partition separates n1 and n2 from n3, n4 and n5.  {TRIALS} keys are
written through n1, and read through n5.  A sloppy quorum lets other nodes
stand in for unreachable owners.  A strict one counts only owners: that is
what PW and PR mean."""
CLOSING = """\
No read can see the write, since nothing reaches its side.  Sloppy quorums take
every write, and give stale reads although R + W > N.  (A read fails if it finds
too few owners, and their fallbacks know nothing.)  Strict quorums are never
stale, but only one of the two sides can have two of a key's three owners."""


async def outcome(cluster: SimulatedCluster, key: str, put: tuple[str, str, int], get: tuple[str, str, int]) -> str:
    """Write a key, read it, and return one of OUTCOMES.  `put` and `get` are a node and a quorum, such as "W", 2."""
    step = "write"
    try:
        await cluster.call(put[0], "KV.PUT", key, "new", *put[1:])
        step = "read"
        _, values = await cluster.call(get[0], "KV.GET", key, *get[1:])
    except ReplyError:
        return f"{step} failed"
    return "fresh" if values else "stale"


async def quorums(cluster: SimulatedCluster) -> AsyncIterator[Part]:
    """Count stale reads for each R and W, and then during a network partition."""
    network = cluster.world.network
    random = cluster.world.random("links")
    yield OPENING
    pairs = {f"W={w} R={r}, sum {'above' if r + w > N else 'up to'} N": (w, r) for w, r in product((1, 2, 3), repeat=2)}
    stale = dict.fromkeys(pairs, 0)
    for trial in range(TRIALS):
        for source, target in permutations(NODES, 2):
            network.slow(source, target, random.choice((0.0, 0.0, 0.05)))
        tries = [
            outcome(cluster, f"{label} {trial}", (random.choice(NODES), "W", w), (random.choice(NODES), "R", r))
            for label, (w, r) in pairs.items()
        ]
        for label, result in zip(pairs, await asyncio.gather(*tries), strict=True):
            if result != "fresh":
                stale[label] += 1
    yield Bars(f"Stale reads, of {TRIALS}", stale, tones=dict.fromkeys(pairs, "red"))

    yield SPLIT
    network.partition(NODES[:2], NODES[2:])
    await asyncio.sleep(10)  # each side notices that the other is away
    rows: list[list[Cell | str | int]] = []
    for label, write, read in (("sloppy: W=2 R=2", "W", "R"), ("strict: PW=2 PR=2", "PW", "PR")):
        tries = [outcome(cluster, f"{label} {trial}", ("n1", write, 2), ("n5", read, 2)) for trial in range(TRIALS)]
        counts = Counter(await asyncio.gather(*tries))
        rows.append([label, *(Cell(counts[name], tone if counts[name] else "none") for name, tone in OUTCOMES.items())])
    yield Table("A write and a read on opposite sides of a network partition", ["quorums", *OUTCOMES], rows)
    yield CLOSING


def lesson() -> Iterator[Part]:
    """Play `quorums` on five nodes."""
    # As in Riak, a replica answers before its fsync.  Otherwise the other replicas would often catch up during that wait.
    yield from perform(quorums, options=(*NO_ANTI_ENTROPY, "--sync", "everysec"))
