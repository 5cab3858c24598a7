"""One node of kvstore between two of another release.  They join, write, lose a node, repair, and let one leave."""

import asyncio
import json
from contextlib import AsyncExitStack
from itertools import permutations

from chaos.planted import Change
from kvstore import keys
from kvstore.wire.peer import FrameReader
from tests.contracts.releases.cases import History, Misread, both_ways
from tests.contracts.releases.nodes import Tap, start, until
from tooling.processes.child import free_port
from tooling.processes.kv import Ports, http, is_member, node_command, stats_at

NAMES = ("a", "b", "c")
OPTIONS = ("--n-val=2", "--virtual-nodes=16", "--request-timeout=1", "--failure-timeout=1", "--gossip-interval=0.2")
OPTIONS += ("--hint-interval=0.5", "--anti-entropy-interval=0")
CARTS = "/buckets/carts"
HEADERS = {"Accept": "multipart/mixed, */*", "Content-Type": "application/json", "X-Riak-Meta-Colour": "red"}


class Ring:
    """The three nodes.  Each key has two owners, so the third node forwards its writes, or holds its hints.

    acknowledged   the values that each key must have
    """

    def __init__(self, sources, folder):
        self.sources, self.folder = dict(zip(NAMES, sources, strict=True)), folder
        self.ports = {name: Ports(free_port(), free_port(), free_port()) for name in NAMES}
        self.taps = {(dialler, target): Tap(self.ports[target].peer) for dialler, target in permutations(NAMES, 2)}
        self.children, self.acknowledged = {}, {}

    def start(self, name):
        dials = [f"--dial={target}={tap.port}" for (dialler, target), tap in self.taps.items() if dialler == name]
        seeds = [] if name == "a" else [self.taps[name, "a"].port]
        command = node_command(name, self.folder / name, self.ports[name], seeds, [*OPTIONS, *dials])
        self.children[name] = start(
            self.sources[name], name, command, self.folder, lambda: is_member(self.ports[name].http)
        )

    def until_all(self, names, condition):
        until(lambda: all((stats := stats_at(self.ports[name].http)) and condition(stats) for name in names))

    def until_stable(self, names):
        self.until_all(names, lambda stats: stats["ring_stable"] and stats["up"] == list(names))

    def ask(self, name, method, path, body=b"", condition=()):
        """Return the response to a request.  It is repeated while a busy machine lets it time out."""

        def attempt():
            response = http(("127.0.0.1", self.ports[name].http), method, path, body, HEADERS | dict(condition))
            assert response.status != 500, f"{name} fails at {method} {path}"
            return response.status != 503 and response

        return until(attempt)

    def write(self, names, prefix):
        """Write through each of the nodes.  Each key of the bucket CARTS gets one sibling from each."""
        for number in range(4):
            cart = f"{CARTS}/keys/{prefix}-{number}"
            for name in names:
                for path in (cart, f"/buckets/plain/keys/{prefix}-{name}-{number}"):
                    assert self.ask(name, "PUT", path, name.encode()).status == 204
                    self.acknowledged.setdefault(path, set()).add(name.encode())

    def create(self, names):
        """Check that each node refuses to create a key that exists, whichever release its first owner runs."""
        for path in self.acknowledged:
            for name in names:
                assert self.ask(name, "PUT", path, b"again", {"If-None-Match": "*"}).status == 412

    def delete(self, names):
        for number, path in enumerate(list(self.acknowledged)[::3]):
            assert self.ask(names[number % len(names)], "DELETE", f"{path}?r=all").status in (204, 404)
            self.acknowledged[path] = set()

    def check(self, names):
        """Check that each node returns what was acknowledged, and that the owners hold equal copies."""
        for name in names:
            until(lambda name=name: None not in self.ask(name, "POST", "/admin/repair").json()["repaired"].values())
        for path, values in self.acknowledged.items():
            copies = {name: self.ask(name, "GET", f"{path}/copy").json() for name in names}
            held = [(copies[name]["vector"], copies[name]["siblings"]) for name in copies["a"]["owners"]]
            assert held[0] == held[1] or not values, f"the owners of {path} differ"
            for name in names:
                assert set(self.ask(name, "GET", f"{path}?r=all").values()) == values, (
                    f"{name} has other values at {path}"
                )
        carts = sorted(
            path.rpartition("/")[2] for path, values in self.acknowledged.items() if values and CARTS in path
        )
        for name in names:
            until(lambda name=name: sorted(self.ask(name, "GET", f"{CARTS}/keys?keys=true").json()["keys"]) == carts)

    def messages(self):
        """Return the messages that have gone from one release to the other."""
        crossing = [tap for (dialler, target), tap in self.taps.items() if "a" in (dialler, target)]
        frames = [
            frame for tap in crossing for stream in tap.streams for _, frame in FrameReader().receive(bytes(stream))
        ]
        return {f"message {name}" for frame in frames for _, name, _, _ in frame}


def play(ring):
    # The first node begins alone, and the others get their ranges from it.
    ring.start("a")
    properties = json.dumps({"props": {"allow_mult": True}}).encode()
    assert ring.ask("a", "PUT", f"{CARTS}/props", properties).status == 204
    ring.write("a", "alone")
    for name in "bc":
        ring.start(name)
    ring.until_stable("abc")
    ring.write("abc", "together")
    ring.check("abc")
    ring.create("abc")

    # While a node is frozen and then dead, the others hold its hints.
    ring.children["c"].pause()
    ring.until_stable("ab")
    ring.children["c"].kill()
    ring.write("ab", "hinted")
    ring.start("c")
    ring.until_stable("abc")
    ring.until_all("abc", lambda stats: not stats["hints"])

    # All members must agree before a tombstone is removed.
    ring.delete("abc")
    ring.until_all("abc", lambda stats: not stats["tombstones"])
    assert ring.ask("c", "POST", "/admin/leave").status == 202
    until(lambda: not ring.children["c"].running)
    ring.until_stable("ab")
    ring.check("ab")


async def run_with_taps(ring):
    async with AsyncExitStack() as stack:
        for tap in ring.taps.values():
            await stack.enter_async_context(tap)
        await asyncio.to_thread(play, ring)
    return ring.messages()


def run(first, second, folder):
    return asyncio.run(run_with_taps(Ring((first, second, second), folder)))


LEFT_OUT = {"message large": "A node sends it only after a pull has timed out, as in tests/kvstore/test_slow_links.py."}
HISTORIES = both_ways("the {} node is the claimant", History(run, covers=("message *",), left_out=LEFT_OUT))
PLANTED_BUGS = {
    "a key ends with a zero byte": Misread(
        "the new node is the claimant",
        (Change(keys.key_of, "bucket_prefix + name", "bucket_prefix + name + bytes(1)"),),
        "the owners of .* differ|has other values",
    )
}
