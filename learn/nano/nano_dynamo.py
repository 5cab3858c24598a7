"""Dynamo in one file: consistent hashing, sloppy quorums, vector clocks, gossip, hinted handoff and Merkle trees.

    python nano_dynamo.py    starts five nodes, and prints what to type

The idea.  No node is a leader, so there is no failover to wait for.  Each key has N = 3 *owners*.  Any node coordinates
a request: it asks N nodes, and answers when W have stored the write, or R have answered the read.  If an owner is down,
a *fallback node* stands in for it.  So both sides of a network partition can take writes, and the copies can differ.
Concurrent writes are all kept as *siblings*, and the client that reads them decides.

Three mechanisms make the copies equal again.  All three just send versions to a node, which calls `merge`.

    read repair       a read has met different copies
    hinted handoff    a fallback node returns what it has kept for others
    anti-entropy      two owners compare Merkle trees in the background

Guarantee.  An acknowledged write is on the disks of W nodes.  It survives kills, freezes and network partitions, and is
replaced only by a write whose client has read it, or by a delete.  When the faults end, all owners get it.

Since R + W > N, a read usually meets a node that has the last write.  But during a fault the two may use different fallback
nodes, so a read may be stale or find nothing.  A write that has waited at a frozen node may appear a second time, even
after it was replaced or deleted.  Data is lost if W disks are lost before a repair.

Left out, and where the full server has it:
    nodes that join and leave                      kvstore/cluster/
    strict quorums, last write wins                kvstore/requests/
    data larger than memory, compaction            kvstore/storage/
    stored Merkle trees, removal of tombstones     kvstore/repair/
    vector clocks that do not grow at restarts     kvstore/replica.py
    the whole HTTP API of Riak, a Dynamo clone     kvstore/api/
"""

import argparse
import asyncio
import base64
import hashlib
import json
import logging
import os
import random
import re
import secrets
import shlex
import signal
import socket
import subprocess
import sys
import time
from asyncio import StreamReader, StreamWriter
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from pathlib import Path
from typing import Any, TypedDict
from urllib.parse import parse_qsl, unquote

say = logging.getLogger(__name__).info  # prints what the node decides

HOST = "127.0.0.1"
N = 3  # the copies of each key
R = 2  # the nodes that must answer a read
W = 2  # the nodes that must store a write; a request may choose its own R or W, as in ?w=3
VIRTUAL_NODES = 32
CALL_TIMEOUT = 1.0  # seconds
GOSSIP_INTERVAL = 0.3
FAILURE_TIMEOUT = 4.0
REPAIR_INTERVAL = 1.0
MAX_VALUE_LENGTH = 1_000_000
MAX_BODY_BYTES = 64 * 1024 * 1024  # a call between nodes may carry many values


class Unavailable(Exception):
    """A node gave no answer, or too few nodes did.  The request may still have had its effect."""


# ---- 1. Consistent hashing: which nodes have a key


def digest(value: object) -> str:
    """Return a hash in hex digits that is the same on every node."""
    text = json.dumps(value, sort_keys=True)
    return hashlib.sha256(text.encode()).hexdigest()[:16]


class Ring:
    """Nodes and keys are hashed onto one circle.  A key belongs to the next nodes clockwise.

    A new node would take keys only from its neighbours; with `hash % len(nodes)`, almost all keys would move.  Each node
    has many points on the circle, called virtual nodes, which evens out the shares.
    """

    def __init__(self, nodes: list[str]) -> None:
        self.points: list[tuple[str, str]] = []  # a position on the circle, and its node
        for node in nodes:
            for number in range(VIRTUAL_NODES):
                self.points.append((digest([node, number]), node))
        self.points.sort()

    def preference_list(self, key: str) -> list[str]:
        """Return all nodes, each once, in the order in which a walk from the key meets them."""
        start = bisect_left(self.points, (digest(key), ""))  # the first point at or after the key
        clockwise = self.points[start:] + self.points[:start]
        return list(dict.fromkeys(node for _, node in clockwise))  # a dict drops repetitions, and keeps the order

    def owners(self, key: str) -> list[str]:
        return self.preference_list(key)[:N]


# ---- 2. Vector clocks: which write replaces which
#
# A read returns a vector clock with the values, and the client sends it back with its next write.
#
#     Ann writes "milk"                              version A:1 has seen {}
#     Ann and Bob both read, and get {A: 1}
#     Ann writes "milk, eggs"                        version A:2 has seen {A: 1}          replaces A:1
#     Bob writes "milk, tea"                         version B:1 has seen {A: 1}          a sibling of A:2
#     Ann reads both, writes "milk, eggs, tea"       version A:3 has seen {A: 2, B: 1}    replaces both
#
# A and B are the nodes that numbered the writes, not the clients.  A version's own number is kept apart from what it has
# seen.  So Bob's write would be a sibling even if A had numbered it too.  This form is called a dotted version vector.

VectorClock = dict[str, int]  # {A: 2} stands for all writes of this key that A has numbered, up to its second


class Version(TypedDict):
    value: str | None  # None is a tombstone.  If a delete left nothing, a repair would bring the value back.
    actor: str  # who has numbered this write: a node, under a name that `new_version` explains
    counter: int
    seen: VectorClock  # what its client had read


def dot_of(version: Version) -> tuple[str, int]:
    """Return the dot of a write, which is its unique number, such as A:2."""
    return version["actor"], version["counter"]


def replaces(new: Version, old: Version) -> bool:
    """Return whether the client that wrote `new` had seen `old`."""
    return new["seen"].get(old["actor"], 0) >= old["counter"]


def merge(*copies: list[Version]) -> list[Version]:
    """Return the versions that no other replaces.  Order and repetition do not matter, so all replicas converge."""
    by_dot = {}
    for copy in copies:
        for version in copy:
            by_dot[dot_of(version)] = version
    versions = [by_dot[dot] for dot in sorted(by_dot)]  # sorted, so that equal copies are equal lists
    return [old for old in versions if not any(replaces(new, old) for new in versions)]


def clock_of(versions: list[Version]) -> VectorClock:
    """Return the clock that covers these versions and all that they have replaced."""
    clock: VectorClock = {}
    for version in versions:
        for actor, counter in [*version["seen"].items(), dot_of(version)]:
            clock[actor] = max(clock.get(actor, 0), counter)
    return clock


# ---- 3. One node's copies


class Store:
    """The versions of each key, in memory.  Every change goes to the journal on the disk first."""

    def __init__(self, name: str, folder: Path) -> None:
        self.name = name
        self.journal = Journal(folder / "data.jsonl")
        latest = dict(self.journal.recover())  # the last record of a key counts
        self.data: dict[str, list[Version]] = {key: versions for key, versions in latest.items() if versions}
        self.actors: dict[str, str] = {}  # by key; see `new_version`

    def read(self, key: str) -> list[Version]:
        return self.data.get(key, [])

    def write(self, key: str, versions: list[Version]) -> None:
        merged = merge(self.read(key), versions)
        if merged != self.read(key):
            self.journal.append([key, merged])
            self.data[key] = merged

    def new_version(self, key: str, value: str | None, seen: VectorClock) -> list[Version]:
        """Number a client's write and store it.  Return it together with its siblings."""
        # A node that has dropped the key or lost its disk counts from 1 again, and old clocks would cover its new writes.
        # So it counts under a random name, which it forgets when it drops the key or restarts.
        actor = self.actors.setdefault(key, f"{self.name}.{secrets.token_hex(4)}")
        counter = clock_of(self.read(key)).get(actor, 0) + 1
        version = Version(value=value, actor=actor, counter=counter, seen=seen)
        self.write(key, [version])
        # Siblings must travel together.  If A:1 and A:2 are siblings, a client that read only A:2 would replace both.
        return self.data[key]

    def drop(self, key: str) -> None:
        """Forget a key after its handoff.  Unlike a delete, this leaves no tombstone."""
        self.journal.append([key, []])
        del self.data[key]
        self.actors.pop(key, None)


# ---- 4. Gossip: which nodes are up


class Membership:
    """Each node counts up its own heartbeat, and swaps all counters that it knows with a random peer.

    A node whose counter stands still is taken for down.  That may be wrong, so it only decides whom we ask first.
    Silence is counted in our own rounds of gossip, so a node that was frozen does not take all others for down.
    """

    def __init__(self, name: str, nodes: list[str]) -> None:
        self.name = name
        self.heartbeats = dict.fromkeys(nodes, 0)
        self.rounds = 0
        self.advanced_at = dict.fromkeys(nodes, self.rounds)  # the round in which each node's heartbeat last rose
        self.down: set[str] = set()

    def beat(self) -> None:
        """Begin a round: raise our own heartbeat, and decide which nodes are down."""
        self.rounds += 1
        self.absorb({self.name: self.heartbeats[self.name] + 1})
        down = set()
        for node, last_round in self.advanced_at.items():
            silent_seconds = (self.rounds - last_round) * GOSSIP_INTERVAL
            if silent_seconds > FAILURE_TIMEOUT:
                down.add(node)
        changed = down ^ self.down
        for node in sorted(changed):
            say(f"gossip: {node} is {'down' if node in down else 'up'}")
        self.down = down

    def absorb(self, heartbeats: dict[str, int]) -> dict[str, int]:
        """Keep the higher counter of each node, and return all.  A restarted node learns its own counter this way."""
        for node, heartbeat in heartbeats.items():
            if heartbeat > self.heartbeats[node]:
                self.heartbeats[node] = heartbeat
                self.advanced_at[node] = self.rounds
        return self.heartbeats


# ---- 5. Merkle trees: which keys differ between two nodes
#
# A key is in the leaf that is named by the first two hex digits of its hash.  The parent of leaf "a7" is "a", and the root
# is "".  If two nodes have the same hash for a branch, they need not compare anything below it.

TREE_DEPTH = 2
ROOT = ""


def leaf_of(key: str) -> str:
    return digest(key)[:TREE_DEPTH]


def children_of(branch: str) -> list[str]:
    return [branch + digit for digit in "0123456789abcdef"]


def merkle_tree(data: dict[str, list[Version]]) -> dict[str, str]:
    """Return the hash of every branch.  A leaf hashes its keys and versions, and a parent hashes its children's hashes."""
    leaves: dict[str, dict[str, list[Version]]] = defaultdict(dict)
    for key, versions in data.items():
        leaves[leaf_of(key)][key] = versions
    tree: dict[str, str] = {}

    def build(branch: str) -> str:
        if len(branch) == TREE_DEPTH:
            tree[branch] = digest(leaves[branch])
        else:
            tree[branch] = digest([build(child) for child in children_of(branch)])
        return tree[branch]

    build(ROOT)
    return tree


# ---- 6. A node: it coordinates requests, and repairs in the background


class Node:
    def __init__(self, name: str, folder: Path, ports: dict[str, int]) -> None:
        self.name = name
        self.ports = ports
        self.others = [node for node in ports if node != name]
        self.ring = Ring(list(ports))
        self.store = Store(name, folder)
        self.membership = Membership(name, list(ports))
        self.tasks: set[asyncio.Task[Any]] = set()
        self.procedures: dict[str, Callable[..., Any]] = {  # all that one node can ask of another
            "read": self.store.read,
            "write": self.store.write,
            "new_version": self.store.new_version,
            "gossip": self.membership.absorb,
            "hashes": self.hashes,
            "leaf": self.leaf,
        }

    async def put(self, key: str, value: str | None, seen: VectorClock, w: int) -> None:
        """Let the first node that answers number the write, and then replicate it.  A failed write is not rolled back."""
        _, versions = await self.call_first(self.candidates(key), "new_version", key, value, seen)
        stored = await self.quorum(w, "write", key, versions)  # for the numbering node, this changes nothing
        say(f"put {key!r}: its owners are {self.ring.owners(key)}, and {list(stored)} were the first to store it")

    async def get(self, key: str, r: int) -> list[Version]:
        """Return the merge of the first `r` copies, and repair the owners among them that are stale."""
        copies = await self.quorum(r, "read", key)
        versions = merge(*copies.values())
        for node, copy in copies.items():
            if copy != versions and node in self.ring.owners(key):
                say(f"read repair: {node} has a stale copy of {key!r}")
                self.in_background(self.call(node, "write", key, versions))
        return versions

    def candidates(self, key: str) -> list[str]:
        """Return the preference list, with the nodes that seem to be down moved to its end."""
        return sorted(self.ring.preference_list(key), key=lambda node: node in self.membership.down)

    async def quorum(self, needed: int, procedure: str, key: str, *arguments: object) -> dict[str, Any]:
        """Call N nodes at once, and return the first `needed` answers by node.  The slower calls go on in the background.

        This is a sloppy quorum: if a call fails, the next candidate is asked, even if it is no owner of the key.
        """
        unasked = self.candidates(key)  # the N calls share this list, so no node is asked twice
        calls = [self.in_background(self.call_first(unasked, procedure, key, *arguments)) for _ in range(N)]
        while True:
            results = [call.result() for call in calls if call.done()]  # (node, answer), or None if no node was left
            answers = dict(result for result in results if result is not None)
            if len(answers) >= needed:
                return answers
            running = [call for call in calls if not call.done()]
            if not running:
                raise Unavailable(f"{needed} nodes must answer, and {len(answers)} did")
            await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)

    async def call_first(self, unasked: list[str], procedure: str, *arguments: object) -> tuple[str, Any]:
        """Take nodes off the list until one answers.  Return that node and its answer."""
        while unasked:
            node = unasked.pop(0)
            with suppress(Unavailable):
                return node, await self.call(node, procedure, *arguments)
        raise Unavailable("no node is left to ask")

    async def call(self, node: str, procedure: str, *arguments: object) -> Any:
        """Run one of `procedures` on a node, which may be this one.  Raises Unavailable."""
        if node == self.name:
            return self.procedures[procedure](*arguments)
        return await post_json(self.ports[node], f"/peer/{procedure}", arguments)

    def in_background(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        """Start a task.  Its result is None if the work raises Unavailable."""

        async def attempt() -> Any:
            with suppress(Unavailable):
                return await work

        task = asyncio.create_task(attempt())
        self.tasks.add(task)  # asyncio keeps only a weak reference to a task
        task.add_done_callback(self.tasks.discard)
        return task

    async def gossip(self) -> None:
        """Do one round of gossip: swap heartbeats with a random peer."""

        async def swap_with(peer: str) -> None:
            theirs = await self.call(peer, "gossip", self.membership.heartbeats)
            self.membership.absorb(theirs)

        self.membership.beat()
        self.in_background(swap_with(random.choice(self.others)))  # a frozen peer must not delay our next heartbeat

    async def hand_off(self) -> None:
        """Hinted handoff: send each key that we keep as a fallback to all its owners, and then drop it.

        In Dynamo's paper, a hint beside the copy names the node that it is meant for.  Here the ring tells us that.
        """
        for key, versions in list(self.store.data.items()):
            owners = self.ring.owners(key)
            if self.name not in owners and self.membership.down.isdisjoint(owners):
                for owner in owners:
                    await self.call(owner, "write", key, versions)  # if this raises, we keep the key for the next round
                if self.store.read(key) == versions:  # otherwise a write has come in, which the owners may lack
                    self.store.drop(key)
                    say(f"hinted handoff: {key!r} is back at {owners}")

    async def anti_entropy(self) -> None:
        """Walk down a random peer's Merkle tree where it differs from ours, and pull the keys of those leaves."""
        peer = random.choice(self.others)
        ours = merkle_tree(self.shared_with(peer))
        branches = [ROOT]
        for _level in range(TREE_DEPTH + 1):
            theirs = await self.call(peer, "hashes", self.name, branches)
            differing = [branch for branch in branches if theirs[branch] != ours[branch]]
            if not differing:
                return
            branches = [child for branch in differing for child in children_of(branch)]

        say(f"anti-entropy: the leaves {differing} differ from those of {peer}")
        for leaf in differing:
            copies = await self.call(peer, "leaf", self.name, leaf)
            for key, versions in copies.items():
                self.store.write(key, versions)

    def shared_with(self, peer: str) -> dict[str, list[Version]]:
        """Return our copies of the keys for which both nodes are owners."""
        both = {self.name, peer}
        return {key: copy for key, copy in self.store.data.items() if both.issubset(self.ring.owners(key))}

    def hashes(self, peer: str, branches: list[str]) -> dict[str, str]:
        """Tell a peer our hashes of some branches of the Merkle tree."""
        tree = merkle_tree(self.shared_with(peer))
        return {branch: tree[branch] for branch in branches}

    def leaf(self, peer: str, leaf: str) -> dict[str, list[Version]]:
        """Give a peer our copies of the keys in one leaf."""
        return {key: copy for key, copy in self.shared_with(peer).items() if leaf_of(key) == leaf}


async def repeat(job: Callable[[], Awaitable[None]], interval: float) -> None:
    while True:
        await asyncio.sleep(interval)
        with suppress(Unavailable):
            await job()


# ---- 7. The HTTP API.  Paths and headers are Riak's.  A bucket is only a prefix of the key.


@dataclass
class Response:
    status: HTTPStatus
    body: str = ""
    headers: dict[str, str] = field(default_factory=dict)


async def handle(node: Node, method: str, target: str, headers: dict[str, str], body: str) -> Response:
    """Answer a call of another node, or a client's request for a key."""
    path, _, query = target.partition("?")
    procedure = node.procedures.get(path.removeprefix("/peer/"))
    if method == "POST" and procedure:
        arguments = json.loads(body)
        return Response(HTTPStatus.OK, json.dumps(procedure(*arguments)))
    if path == "/local":  # lets you look at this node's own copies
        return Response(HTTPStatus.OK, json.dumps(node.store.data, indent=2) + "\n")
    if not re.fullmatch(r"/buckets/[^/]+/keys/[^/]+", path):
        return Response(HTTPStatus.NOT_FOUND, "the paths are /buckets/BUCKET/keys/KEY and /local\n")

    key = unquote(path, errors="strict")
    options = dict(parse_qsl(query))
    r = int(options.pop("r", R))
    w = int(options.pop("w", W))
    if options or not (1 <= r <= N and 1 <= w <= N):
        raise ValueError(f"the options are r and w, from 1 to {N}")
    if len(body) > MAX_VALUE_LENGTH:
        raise ValueError(f"a value has at most {MAX_VALUE_LENGTH} characters")
    seen = decode_clock(headers["x-riak-vclock"]) if "x-riak-vclock" in headers else None

    match method:
        case "GET":
            return show(await node.get(key, r))
        case "PUT":
            await node.put(key, body, seen or {}, w)
        case "DELETE":
            if seen is None:  # without a clock, it deletes what a read finds now
                seen = clock_of(await node.get(key, r))
            await node.put(key, None, seen, w)
        case _:
            return Response(HTTPStatus.METHOD_NOT_ALLOWED, "", {"Allow": "GET, PUT, DELETE"})
    return Response(HTTPStatus.NO_CONTENT)


def show(versions: list[Version]) -> Response:
    """Return the response to a read: nothing, one value, or the siblings as a JSON list."""
    values = sorted({version["value"] for version in versions if version["value"] is not None})
    headers = {"X-Riak-Vclock": encode_clock(clock_of(versions))}
    if not values:
        return Response(HTTPStatus.NOT_FOUND, "not found\n", headers)
    if len(values) == 1:
        return Response(HTTPStatus.OK, values[0], headers)
    return Response(HTTPStatus.MULTIPLE_CHOICES, json.dumps(values) + "\n", headers)


def encode_clock(clock: VectorClock) -> str:
    return base64.b64encode(json.dumps(clock).encode()).decode()


def decode_clock(header: str) -> VectorClock:
    clock = json.loads(base64.b64decode(header))
    if not isinstance(clock, dict) or not all(isinstance(counter, int) for counter in clock.values()):
        raise ValueError("X-Riak-Vclock must come from a read")
    return clock


# ---- 8. The disk and the wire


class Journal:
    """An append-only file with one line of JSON for each record."""

    def __init__(self, path: Path) -> None:
        self.path = path
        path.touch()
        if os.name == "posix":  # Windows cannot open a folder
            folder = os.open(path.parent, os.O_RDONLY)
            os.fsync(folder)  # a file's own fsync does not make its name durable
            os.close(folder)

    def recover(self) -> list[Any]:
        """Return all records.  Cut off a last line that a crash has torn: nobody got a reply for that one."""
        data = self.path.read_bytes()
        whole = data[: data.rfind(b"\n") + 1]
        os.truncate(self.path, len(whole))
        return [json.loads(line) for line in whole.splitlines()]

    def append(self, record: object) -> None:
        try:
            with self.path.open("a") as file:
                file.write(json.dumps(record) + "\n")
                file.flush()  # from this process to the kernel
                os.fsync(file)  # from the kernel to the disk
        except OSError as error:  # going on would append good lines behind a torn one
            say(f"cannot write to the disk: {error}")
            os._exit(1)


async def read_http(reader: StreamReader) -> tuple[str, dict[str, str], str]:
    """Read a request or a response, and return its first line, headers and body.  The body must be text in UTF-8."""
    head = await reader.readuntil(b"\r\n\r\n")
    first, *lines = head.decode("latin-1").removesuffix("\r\n\r\n").split("\r\n")
    headers = {}
    for line in lines:
        name, value = line.split(":", 1)
        headers[name.lower()] = value.strip()
    length = int(headers.get("content-length", 0))
    if "transfer-encoding" in headers or length > MAX_BODY_BYTES:
        raise ValueError(f"a body needs a Content-Length of at most {MAX_BODY_BYTES}")
    body = await reader.readexactly(length)
    return first, headers, body.decode()


def encode_http(first: str, headers: dict[str, str], body: str) -> bytes:
    usual = {"Content-Type": "text/plain; charset=utf-8", "Content-Length": len(body.encode()), "Connection": "close"}
    lines = "".join(f"{name}: {value}\r\n" for name, value in (usual | headers).items())
    return f"{first}\r\n{lines}\r\n{body}".encode()


async def post_json(port: int, path: str, value: object) -> Any:
    """Call another node.  We cannot tell a dead node from a slow or partitioned one, so all three raise Unavailable."""
    try:
        async with asyncio.timeout(CALL_TIMEOUT):
            reader, writer = await asyncio.open_connection(HOST, port)
            with closing(writer):
                writer.write(encode_http(f"POST {path} HTTP/1.1", {"Host": HOST}, json.dumps(value)))
                _, _, body = await read_http(reader)
                return json.loads(body)  # the text of an error response is not JSON
    except (OSError, EOFError, ValueError) as error:
        raise Unavailable(f"port {port}: {error!r}") from None


async def serve(node: Node, reader: StreamReader, writer: StreamWriter) -> None:
    """Answer one request of a client or a peer, and close the connection."""
    with closing(writer), suppress(OSError, EOFError):
        try:
            first, headers, body = await read_http(reader)
            method, target, _version = first.split(" ")
            response = await handle(node, method, target, headers, body)
        except Unavailable as error:
            response = Response(HTTPStatus.SERVICE_UNAVAILABLE, f"unavailable: {error}\n")
        except (ValueError, TypeError, KeyError, asyncio.LimitOverrunError) as error:
            response = Response(HTTPStatus.BAD_REQUEST, f"bad request: {error}\n")
        status_line = f"HTTP/1.1 {response.status} {response.status.phrase}"
        writer.write(encode_http(status_line, response.headers, response.body))


# ---- 9. Starting

TRY_IT = """
The nodes are called n1, n2 and so on, in this order.  Try, in another terminal:
    curl -X PUT -d milk 127.0.0.1:{0}/buckets/carts/keys/ann
    curl -X PUT -d eggs 127.0.0.1:{1}/buckets/carts/keys/ann
    curl -i 127.0.0.1:{2}/buckets/carts/keys/ann
    curl 127.0.0.1:{0}/local
Neither write has seen the other, so you get siblings.  A PUT with the read's X-Riak-Vclock header replaces both.
Then kill an owner of the key, write again, and restart the node.  Or delete its folder before the restart.
"""


async def run_node(port: int, folder: Path, peers: list[int]) -> None:
    listener = socket.create_server((HOST, port))  # first, so that a second start fails before it touches the files
    folder.mkdir(parents=True, exist_ok=True)
    ports = {f"n{number}": peer_port for number, peer_port in enumerate(peers, 1)}
    name = f"n{peers.index(port) + 1}"
    node = Node(name, folder, ports)
    await asyncio.start_server(lambda reader, writer: serve(node, reader, writer), sock=listener)
    say(f"ready as {node.name}")
    await asyncio.gather(
        repeat(node.gossip, GOSSIP_INTERVAL),
        repeat(node.hand_off, REPAIR_INTERVAL),
        repeat(node.anti_entropy, REPAIR_INTERVAL),
    )


def run_cluster(folder: Path, peers: list[int]) -> None:
    """Run each node as a process, until Ctrl-C or until one of them exits with an error."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with ExitStack() as cleanup, suppress(KeyboardInterrupt):
        nodes = []
        for port in peers:
            arguments = ["--port", port, "--dir", folder / f"dynamo-{port}", "--peers", *peers]
            command = [sys.executable, sys.argv[0], *map(str, arguments)]
            process = subprocess.Popen(command)
            nodes.append(process)
            cleanup.callback(process.kill)
            print(f"[{port}] to kill: kill -9 {process.pid}    to restart: {shlex.join(command)}")
        print(TRY_IT.format(*peers), flush=True)
        while all(node.poll() != 1 for node in nodes):  # a node that you kill has another exit code
            time.sleep(0.2)
        sys.exit(1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--port", type=int, help="run only the node with this port")
    parser.add_argument("--dir", type=Path, help="the folder for the data")
    parser.add_argument("--peers", type=int, nargs="+", help="the ports of all nodes; in the same order for each node")
    options = parser.parse_args()
    peers = options.peers or [8421, 8422, 8423, 8424, 8425]
    has_duplicates = len(set(peers)) < len(peers)
    if has_duplicates or len(peers) < 3 or options.port not in (None, *peers):
        parser.error("--peers needs at least 3 different ports, and --port must be one of them")
    if options.port is None:
        return run_cluster(options.dir or Path("nano-data"), peers)
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # there is no graceful shutdown: every stop is a crash
    logging.basicConfig(stream=sys.stdout, level=logging.INFO, format=f"[{options.port}] %(message)s")
    try:
        asyncio.run(run_node(options.port, options.dir or Path(f"nano-data/dynamo-{options.port}"), peers))
    except (OSError, OverflowError, ValueError) as error:
        sys.exit(f"[{options.port}] cannot start: {error}")


if __name__ == "__main__":
    main()
