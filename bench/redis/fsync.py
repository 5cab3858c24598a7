"""`mini bench redis-fsync`: SETs with `appendfsync always` on both servers, which is miniredis's default.

A lone client waits for one fsync with each SET.  Clients that write at the same time share an fsync.
A second table shows what that costs miniredis, beside `appendfsync everysec`.
"""

from contextlib import ExitStack
from functools import partial

from bench.machine import with_cpu
from bench.printer import RATIOS, Aim, compared, heading, judged, medians, table
from bench.redis.replication import REAL, SERVERS
from bench.redis.rows import CLIENTS, redis_benchmark
from bench.runner import Note, collect
from tooling.processes.peer import Peer

ALWAYS = ("--appendonly", "yes", "--appendfsync", "always")
EVERYSEC = ("--appendonly", "yes", "--appendfsync", "everysec")
FAST = "everysec"  # the name of a second miniredis, which has that setting
ROWS = {f"SET from {CLIENTS} clients": CLIENTS, "SET from one client": 1}
AIM = Aim("rates", 0.75, at_least=True, against=REAL)


def measure(peer: Peer, clients: int, requests_each: int) -> dict[str, float]:
    """Return the SETs a second, and the server's CPU time for each."""
    requests = clients * requests_each
    load = partial(redis_benchmark, peer.port, "-c", str(clients), "-n", str(requests), "-t", "set")
    rate, cpu_s = with_cpu([peer.child], load)
    return {"rates": rate, "cpu_us": 1e6 * cpu_s / requests}


def run(rounds: int, requests_each: int, note: Note) -> list[str]:
    """Measure the servers, and return the report.  Each client sends `requests_each` SETs in a round."""
    with ExitStack() as stack:
        peers = {name: stack.enter_context(start(*ALWAYS)) for name, start in SERVERS.items()}
        peers[FAST] = stack.enter_context(SERVERS["mini"](*EVERYSEC))
        found = collect(rounds, ROWS, peers, partial(measure, requests_each=requests_each), note)

    beside_redis = {}
    beside_everysec = {}
    for title, measured in found.items():
        synced = {name: measured[name] for name in SERVERS}
        beside_redis[title] = compared(synced, "rates", REAL) | medians(synced, "cpu_us", "µs") | judged(synced, AIM)
        ours = {name: measured[name] for name in (FAST, "mini")}
        beside_everysec[title] = compared(ours, "rates", FAST)
    return (
        heading(f"Medians of {rounds} interleaved rounds of redis-benchmark. {RATIOS}")
        + table("-P 1, persistence always: requests a second, and the CPU time for each.", beside_redis)
        + table(
            "The price of the default: miniredis with everysec, and with always. Requests a second.", beside_everysec
        )
    )
