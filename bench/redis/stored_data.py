"""`mini bench redis-data`: what it costs to log an application's data, to load the log, and to move a large value.

Each dataset of datasets.py takes these steps on a new server.  The figure of each is the server's CPU time.

    writes       a pipeline stores the data, with an append-only file
    replay       a start from the append-only file, less the start of an empty server

The last table moves one large value with MIGRATE.  Nobody is served while the source encodes it.
"""

from collections.abc import Sequence
from functools import partial
from random import Random

from bench.machine import cpu_seconds, with_cpu
from bench.printer import Aim, compared, heading, judged, table
from bench.redis.datasets import DATASETS, Dataset, Request, large_json
from bench.redis.replication import REAL, SERVERS, Start, client_of, longest_wait_until_loaded
from bench.runner import Note, collect
from tooling.processes.child import ChildError
from tooling.processes.peer import Peer

ROWS = (*DATASETS, "migrate")
PIPELINE = 100  # requests
MIGRATED_BYTES = 25_000_000
MIGRATE_TIMEOUT_MS = 60_000
STEPS = {
    "writes_s": f"Writes in pipelines of {PIPELINE}, with an append-only file",
    "replay_s": "A start from the append-only file",
}
MIGRATE_AIM = Aim("source_s", 0.3)


def write(peer: Peer, requests: Sequence[Request]) -> None:
    with client_of(peer) as client:
        for first in range(0, len(requests), PIPELINE):
            pipeline = client.pipeline(transaction=False)
            for request in requests[first : first + PIPELINE]:
                pipeline.execute_command(*request)
            pipeline.execute()


def start_cpu_s(peer: Peer) -> float:
    """Stop a server, and start it again.  Return its CPU seconds when it has loaded its data."""
    peer.child.stop()
    peer.child.start()
    longest_wait_until_loaded(peer)
    return cpu_seconds(peer.child)


def digest_of(peer: Peer) -> object:
    with client_of(peer) as client:
        return client.execute_command("DEBUG DIGEST")


def store_and_load(start: Start, requests: Sequence[Request]) -> dict[str, float]:
    """Take one dataset through the STEPS on a new server.  Raises ChildError if a start has changed the data."""
    figures = {}
    with start("--appendonly", "yes", "--auto-aof-rewrite-percentage", "0", "--enable-debug-command", "yes") as peer:
        empty_s = start_cpu_s(peer)
        _, figures["writes_s"] = with_cpu([peer.child], partial(write, peer, requests))
        written = digest_of(peer)
        figures["replay_s"] = max(start_cpu_s(peer) - empty_s, 0)
        if digest_of(peer) != written:
            raise ChildError(f"{peer.child.name} has other data after a start")
    return figures


def migrate(start: Start, text: str) -> dict[str, float]:
    """Move `text` between two new servers, and return the CPU seconds of each."""
    with start() as source, start() as target, client_of(source) as client:
        client.set("large", text)
        move = partial(client.migrate, "127.0.0.1", target.port, "large", 0, MIGRATE_TIMEOUT_MS)
        before_s = cpu_seconds(target.child)
        _, source_s = with_cpu([source.child], move)
        return {"source_s": source_s, "target_s": cpu_seconds(target.child) - before_s}


def requests_of(dataset: Dataset, share: float) -> tuple[str, list[Request]]:
    """Return the title of a row, and the requests that write a `share` of its dataset."""
    count = max(round(dataset.size * share), 1)
    return f"{count:,} {dataset.title}", list(dataset.requests(Random(1), count))


def run(names: Sequence[str], rounds: int, note: Note, share: float = 1.0) -> list[str]:
    """Measure the ROWS with these names on both servers.  Return the report."""
    datasets = [name for name in names if name in DATASETS]
    rows = dict(requests_of(DATASETS[name], share) for name in datasets)
    found = collect(rounds, rows, SERVERS, store_and_load, note)
    out = heading(f"Medians of {rounds} interleaved rounds. A start does not count what an empty server needs for it.")
    for figure, caption in STEPS.items():
        lines = {title: compared(measured, figure, REAL) for title, measured in found.items()}
        out += table(f"{caption}: CPU seconds.", lines)
    if "migrate" in names:
        text = large_json(round(MIGRATED_BYTES * share))
        measured = collect(rounds, {"MIGRATE": text}, SERVERS, migrate, note)["MIGRATE"]
        lines = {
            "the source": compared(measured, "source_s", REAL) | judged(measured, MIGRATE_AIM),
            "the target": compared(measured, "target_s", REAL),
        }
        out += table(f"MIGRATE of one JSON text of {len(text) / 1e6:.0f} MB: CPU seconds.", lines)
    return out
