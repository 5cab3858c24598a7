"""`mini bench redis-replication`: what a replica costs its master, and how long a million keys or members take to arrive."""

import socket
import time
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack, suppress
from functools import partial
from random import Random

from redis import Redis

from bench.printer import MINI, Aim, compared, heading, judged, table
from bench.redis.rows import BENCHMARK_DEADLINE_S, CLIENTS, Test, measure
from bench.runner import Note, collect
from bench.with_and_without import kept_line
from tooling.processes.child import ChildError
from tooling.processes.peer import Peer
from tooling.processes.redis import mini_redis, redis_server

Start = Callable[..., AbstractContextManager[Peer]]

REAL = "redis-server"
SERVERS: dict[str, Start] = {REAL: redis_server, MINI: mini_redis}
DIRECTIVES = ("--repl-diskless-sync-delay", "0", "--enable-debug-command", "yes")
KEPT_MIN = {1: 0.75, 16: 0.55}  # by the depth of the pipeline
TIMES_MAX = 6
TURNS = 10
TIMES = {
    "copy_s": "a full resync, seconds",
    "copy_cpu_s": "a full resync, CPU seconds of both",
    "start_s": "a start, seconds",
    "start_cpu_s": "a start, CPU seconds",
}
WAITS = {"wait_ms": "longest wait during the copy, ms", "start_wait_ms": "longest wait during the start, ms"}


def client_of(peer: Peer) -> Redis:
    return Redis(port=peer.port, protocol=2, socket_timeout=BENCHMARK_DEADLINE_S)


def cpu_s(client: Redis) -> float:
    """Return the CPU seconds of a server and of its ended children."""
    used = client.info("cpu")
    return float(sum(used[f"used_cpu_{kind}"] for kind in ("sys", "user", "sys_children", "user_children")))


def longest_wait_until_copied(master: Redis, replica: Redis) -> float:
    """Ask both servers in turn until the replica has its copy.  Return the longest wait for a reply, in seconds."""
    longest = 0.0
    deadline = time.monotonic() + BENCHMARK_DEADLINE_S
    while time.monotonic() < deadline:
        for server in (master, replica):
            began = time.monotonic()
            link = server.info("replication").get("master_link_status")
            longest = max(longest, time.monotonic() - began)
        if link == "up":
            return longest
        time.sleep(0.01)
    raise ChildError("the replica did not get its copy")


def cost_of_a_replica(start: Start, depth: int, requests: int) -> dict[str, float]:
    """Measure the CPU time for a SET on a master that is alone, and on one whose replica is a redis-server.

    The two take many short turns, because the speed of a shared machine drifts within seconds.
    """
    with start(*DIRECTIVES) as alone, start(*DIRECTIVES) as master, redis_server() as replica:
        with client_of(master) as to_master, client_of(replica) as to_replica:
            to_replica.replicaof("127.0.0.1", master.port)
            longest_wait_until_copied(to_master, to_replica)
        count = max(requests * (5 if depth > 1 else 1) // TURNS, CLIENTS * depth)
        turns = [[measure(peer, Test("SET"), depth, count)[1] for peer in (alone, master)] for _ in range(TURNS)]
    alone_us, feeding_us = map(sum, zip(*turns, strict=True))
    return {"without_us": alone_us / TURNS, "with_us": feeding_us / TURNS}


def longest_wait_until_loaded(peer: Peer) -> float:
    """Ask a server that has just been started until it is ready.  Return the longest wait after its first reply."""
    peer.child.wait_ready(lambda: _replies(peer), BENCHMARK_DEADLINE_S)
    with client_of(peer) as client:
        longest, deadline = 0.0, time.monotonic() + BENCHMARK_DEADLINE_S
        while (began := time.monotonic()) < deadline:
            loading = client.info("persistence")["loading"]
            longest = max(longest, time.monotonic() - began)
            if not loading:
                return longest
            time.sleep(0.01)
    raise ChildError("the server did not load its snapshot")


def _replies(peer: Peer) -> bool:
    """Return whether a server replies to PING, be it with LOADING."""
    with suppress(OSError), socket.create_connection(("127.0.0.1", peer.port), BENCHMARK_DEADLINE_S) as connection:
        connection.sendall(b"PING\r\n")
        return bool(connection.recv(64))
    return False


def fill_a_sorted_set(client: Redis, members: int) -> None:
    score = Random(1).random
    for first in range(0, members, 1000):
        client.zadd("large", {f"member:{number}": score() for number in range(first, min(first + 1000, members))})


def copy_and_start(start: Start, keys: int, as_members: bool) -> dict[str, float]:
    """Time a full resync between two servers of one kind, and then the loading of the same data at a start.

    With `as_members`, the data is one sorted set of `keys` members.
    """
    with ExitStack() as stack:
        peers = [stack.enter_context(start(*DIRECTIVES, save="3600 1")) for _ in range(2)]
        master, replica = (stack.enter_context(client_of(peer)) for peer in peers)
        if as_members:
            fill_a_sorted_set(master, keys)
        else:
            master.execute_command("DEBUG", "POPULATE", keys)
        began, used = time.monotonic(), cpu_s(master) + cpu_s(replica)
        replica.replicaof("127.0.0.1", peers[0].port)
        figures = {"wait_ms": 1000 * longest_wait_until_copied(master, replica)}
        figures |= {"copy_s": time.monotonic() - began, "copy_cpu_s": cpu_s(master) + cpu_s(replica) - used}
        # The replica has kept the snapshot as its own, and loads it at its next start.
        for peer in peers:
            peer.child.kill()
        began = time.monotonic()
        peers[1].child.start()
        figures["start_wait_ms"] = 1000 * longest_wait_until_loaded(peers[1])
        with client_of(peers[1]) as restarted:
            figures |= {"start_s": time.monotonic() - began, "start_cpu_s": cpu_s(restarted)}
            if (found := restarted.zcard("large") if as_members else restarted.dbsize()) != keys:
                raise ChildError(f"{found} of {keys} keys have arrived")
    return figures


def run(rounds: int, requests: int, keys: int, note: Note) -> list[str]:
    """Measure both servers, and return the report."""
    depths = {f"-P {depth}": depth for depth in KEPT_MIN}
    costs = collect(rounds, depths, SERVERS, partial(cost_of_a_replica, requests=requests), note)
    kept = {title: kept_line(measured, KEPT_MIN[depths[title]]) for title, measured in costs.items()}
    kinds = {f"{keys:,} short keys.": False, f"One sorted set of {keys:,} members.": True}
    copies = collect(rounds, kinds, SERVERS, lambda start, as_members: copy_and_start(start, keys, as_members), note)
    out = heading(f"Medians of {rounds} interleaved rounds.")
    out += table(
        "A master's CPU time for a SET without a replica and with one, and the share of its rate that it keeps.", kept
    )
    for caption, measured in copies.items():
        times = {
            title: compared(measured, figure, REAL) | judged(measured, Aim(figure, TIMES_MAX, against=REAL))
            for figure, title in TIMES.items()
        }
        out += table(caption, times | {title: compared(measured, figure, REAL) for figure, title in WAITS.items()})
    return out
