"""Nodes of the key-value store as real processes, and a small blocking client of their HTTP ports."""

import json
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack
from email.message import Message
from http.client import HTTPConnection, HTTPException, IncompleteRead, RemoteDisconnected
from pathlib import Path
from typing import Any, NamedTuple

from tooling.http_requests import request
from tooling.processes.child import POLL_S, Child, ChildError, our_program, reserved_port
from tooling.processes.links import Dial

START_S = 60.0
NODES_MAX = 9  # `mini start` can grow a lab's cluster to this size
SMALL_FILES = "--file-size=2mb"  # only full files are merged, so small ones keep a lab's folder small


class Response(NamedTuple):
    status: int
    headers: Message
    body: bytes

    def json(self) -> Any:
        return json.loads(self.body)

    def values(self) -> list[bytes]:
        """Return the value of a key, or the values of its siblings if they came as multipart/mixed."""
        if self.status != 300:
            return [self.body] if self.status == 200 else []
        parts = self.body.split(f"\r\n--{self.headers.get_boundary()}".encode())[1:-1]
        halves = [part.split(b"\r\n\r\n", 1) for part in parts]
        return [value for head, value in halves if b"\r\nX-Riak-Deleted:" not in head]


def http(
    address: tuple[str, int],
    method: str,
    path: str,
    body: bytes = b"",
    headers: Mapping[str, str] | None = None,
    timeout_s: float | None = 30.0,
    on_connected: Callable[[], None] = lambda: None,
    meanwhile: Callable[[], None] | None = None,
) -> Response:
    """Send one request as `request` does, and return the response.  Raises only OSError."""
    connection = HTTPConnection(*address, timeout=timeout_s)
    try:
        return Response(*request(connection, method, path, body or None, headers, on_connected, meanwhile))
    except RemoteDisconnected, IncompleteRead:
        raise OSError("the connection was closed") from None
    except HTTPException:
        raise OSError("the answer is not HTTP") from None


def stats_at(port: int, timeout_s: float = 2.0) -> dict[str, Any] | None:
    """Return `/stats` of the node with that HTTP port, or None if no node answers there."""
    try:
        stats = dict(http(("127.0.0.1", port), "GET", "/stats", timeout_s=timeout_s).json())
    except OSError, ValueError, TypeError:
        return None
    return stats if "ring_members" in stats else None


def is_member(port: int) -> bool:
    """Return whether the node with that HTTP port has joined a ring."""
    return (stats := stats_at(port)) is not None and stats["nodename"] in stats["ring_members"]


class Ports(NamedTuple):
    http: int
    resp: int
    peer: int


def node_command(name: str, folder: Path, ports: Ports, seeds: Iterable[int], options: Sequence[str] = ()) -> list[str]:
    """Return the command of one node.  `seeds` are peer ports."""
    listeners = [f"--{option}={port}" for option, port in ports._asdict().items()]
    joins = [f"--join={port}" for port in seeds]
    return our_program("cli.main", "kv", "start", f"--name={name}", f"--dir={folder}", *listeners, *joins, *options)


def kv_command(
    port: int,
    directory: Path,
    number: int = 1,
    *,
    resp: int,
    peer: int,
    nodes: int,
    options: Sequence[str] = (),
    dial: Dial | None = None,
) -> list[str]:
    """Return the command of node `number` in a cluster of `nodes` on neighbouring ports.  The ports are the first node's."""
    ports = Ports(*(first + number - 1 for first in (port, resp, peer)))
    seeds, dialled = ((), dialling(number, nodes, dial)) if dial else (range(peer, peer + nodes), [])
    return node_command(directory.name, directory, ports, seeds, [*dialled, SMALL_FILES, *options])


def dialling(number: int, nodes: int, dial: Dial) -> list[str]:
    """Return the options that tell the node kv-`number` its seeds, and where to dial all nodes that there may ever be."""
    peers = {each: dial(each, "peer") for each in range(1, max(nodes, NODES_MAX) + 1)}
    seeds = [f"--join={peers[each]}" for each in range(1, nodes + 1)]
    return seeds + [f"--dial=kv-{each}={port}" for each, port in peers.items() if port and each != number]


kv_answers = is_member


class Cluster:
    """The nodes n1, n2, ... on free ports.  `with` starts them, waits until they are one ring, and kills them."""

    def __init__(self, folder: Path, count: int, options: Sequence[str] = (), prefix: str = "n") -> None:
        self._reserved = ExitStack()
        free = [reserved_port(self._reserved) for _ in range(3 * count)]
        self.folder = folder
        self.ports = {f"{prefix}{index + 1}": Ports(*free[index::count]) for index in range(count)}
        seeds = [ports.peer for ports in self.ports.values()]
        self.children = {
            name: Child(name, node_command(name, folder / name, ports, seeds, options), folder / f"{name}.log")
            for name, ports in self.ports.items()
        }

    def __enter__(self) -> Cluster:
        try:
            for child in self.children.values():
                child.start()
            self.wait_formed()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for child in self.children.values():
            child.kill()
        self._reserved.close()

    def stats(self, name: str) -> dict[str, Any] | None:
        return stats_at(self.ports[name].http)

    def wait_formed(self) -> None:
        """Return when every node sees all nodes up in a stable ring.  Raises ChildError."""
        deadline = time.monotonic() + START_S
        for name in self.children:
            while not ((stats := self.stats(name)) and stats["ring_stable"] and stats["up"] == sorted(self.children)):
                for child in self.children.values():
                    if not child.running or time.monotonic() > deadline:
                        raise ChildError(f"the nodes form no ring; the log of {child.name}:\n{child.last_lines()}")
                time.sleep(POLL_S)

    def tracebacks(self) -> list[str]:
        """Return the first exception in the log of each node that has one."""
        found = {name: child.log.read_text().partition("Traceback")[2] for name, child in self.children.items()}
        return [f"{name} has logged an exception{text[:2000]}" for name, text in found.items() if text]
