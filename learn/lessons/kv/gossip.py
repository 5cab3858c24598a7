"""`mini learn gossip`: how fast news spreads, and how the nodes of kvstore/ tell a dead node from other faults."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from random import Random

from chaos.kv.simulated_cluster import SimulatedCluster
from chaos.story import logged_in
from kvstore.cluster.membership import ALIVE, STATUS_NAMES, Membership

from ..picture import Curves, Part, Strips, Tone
from .harness import perform

SIZES = (8, 32, 128)
ROUNDS = 6
ROUND_S = 0.5
LEGEND: dict[str, tuple[Tone, str]] = {
    "a": ("green", "alive"),
    "s": ("orange", "suspect"),
    "d": ("red", "dead"),
    "L": ("purple", "its link to n1 is broken"),
    "F": ("sky", "it is frozen"),
    "K": ("grey", "it was killed"),
}

OPENING = """\
In each round of gossip, every node pings one other node, and the two exchange
what they know.  At first, one node has some news.  The figures are the share of
the nodes that know it after each round, in clusters of three sizes."""
FAILURES = f"""\
Every node that knows the news passes it on.  So a cluster of four times the
size needs only about one round more.

Gossip also finds dead nodes.  Five nodes run a round every {ROUND_S} s, and n3 has
three faults, one after the other.  The first strip shows its fault.  The
others show what each node believes of n3, with one letter for each round."""
CLOSING = """\
A broken link raises no suspicion, because n1 asks others to ping n3 for it.
The frozen node is suspected, but it wakes in time, and refutes the rumour with
a higher incarnation.  Only a node that stays silent is declared dead.  If the
freeze had lasted longer, nobody could have told it from a death."""


def spread(size: int) -> list[float]:
    """Return the share of `size` nodes that know some news, at first and after each round.  No network is needed."""
    names = [f"n{number}" for number in range(size)]
    random = Random(1)
    nodes = {name: Membership(name, random, ROUNDS, lambda *change: None) for name in names}
    for node in nodes.values():
        node.hear({name: (1, ALIVE, ("", 0)) for name in names if name not in node.table}, names)
    nodes["n0"].hear({"n0": (5, ALIVE, ("", 0))}, names)  # the news is that n0 raises its incarnation
    shares = []
    for _ in range(ROUNDS + 1):
        shares.append(sum(node.table["n0"].incarnation > 1 for node in nodes.values()) / size)
        for node in nodes.values():
            target = nodes[node.next_round() or ""]
            target.hear(node.table, names)
            node.hear(target.table, names)
    return shares


async def faults(cluster: SimulatedCluster) -> AsyncIterator[Part]:
    """Break one link of n3, freeze it for a moment, and kill it."""
    world = cluster.world
    began = cluster.world.loop.now
    script: list[tuple[str, int, Callable[[], object]]] = [  # a letter, its seconds, and what begins it
        ("L", 5, lambda: world.network.partition(["n1"], ["n3"])),
        (" ", 5, world.network.heal),
        ("F", 3, lambda: world.pause("n3")),
        (" ", 5, lambda: world.resume("n3")),
        ("K", 9, lambda: world.kill("n3")),
    ]
    rows = {"n3": ""}
    observers = sorted(cluster.nodes.keys() - {"n3"})
    with logged_in(world) as logged:
        for letter, seconds, begin in script:
            begin()
            for _ in range(round(seconds / ROUND_S)):
                await asyncio.sleep(ROUND_S)
                rows["n3"] += letter
                for name in observers:
                    belief = STATUS_NAMES[cluster.nodes[name].view.membership.table["n3"].status]
                    rows[f"{name} believes"] = rows.get(f"{name} believes", "") + belief[0]
    end_s = sum(seconds for _, seconds, _ in script)
    yield Strips("What the others believe of n3", rows, LEGEND, [f"{end_s * part // 3} s" for part in range(4)])
    lines = [f"{line.time - began:6.1f} s  {line.text.partition('says: ')[2]}" for line in logged]
    yield "\n".join(["The nodes have logged this:", *lines])


def lesson() -> Iterator[Part]:
    """Spread some news in clusters of several sizes, and then play `faults` on five nodes."""
    yield OPENING
    curves = {f"{size} nodes": spread(size) for size in SIZES}
    yield Curves("Nodes that know the news", curves, "round", [str(each) for each in range(ROUNDS + 1)], "{:.0%}")
    yield FAILURES
    yield from perform(faults)
    yield CLOSING
