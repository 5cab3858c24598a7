"""A dimension that a user can grow, and the meter that measures what it costs a server.

A dimension's function starts a new server, prepares it, and does the job inside the meter's block:

    def keys(n: int, meter: Meter) -> None:
        with Redis() as server, connect(server) as client, connect(server) as other:
            with meter(server, probe=other.ping):
                ...  # write n keys, and check the responses
"""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from threading import Event

from bench.machine import Descendant, Process, cpu_seconds, peak_mb, resident_mb

LINEAR = 15
"""How many times the cost may grow for ten times the work."""
CONSTANT = 3
"""How many times the cost of the same work may grow beside ten times the data."""
PROBE_SECONDS = 0.02  # a shorter pause would add the cost of many probes to that of the job

Probe = Callable[[], object]
"""Sends a small request on a connection of its own, and waits for the response."""


@dataclass(frozen=True)
class Dimension:
    key: str  # for --only
    text: str  # the job, in terms of n
    n: int
    run: Callable[[int, Meter], None]
    bound: float = LINEAR


@dataclass
class Meter:
    """What one job has cost."""

    cpu_ms: float = 0
    memory_mb: float = 0  # how far the resident memory has risen
    wait_ms: float | None = None  # the longest wait of a probe
    busy_ms: float | None = None  # the most CPU time that the server has spent during one wait

    @contextmanager
    def __call__(self, server: Process, probe: Probe | None = None) -> Iterator[None]:
        """Measure the block.  If it restarts the server, the new process is measured from its start; give no probe then."""
        pid = server.pid
        done = Event()
        cpu, resident, peak = (cpu_seconds(server), resident_mb(server), peak_mb(server)) if pid else (0, 0, 0)
        with ThreadPoolExecutor(1) as thread:
            # A fixture asks its launcher for the pid, which only one thread may do.
            probing = thread.submit(self._keep_probing, Descendant(pid), probe, done) if probe and pid else None
            try:
                yield
            finally:
                done.set()
        if probing:
            probing.result()
        if server.pid != pid:
            cpu = resident = peak = 0
        self.cpu_ms = 1000 * (cpu_seconds(server) - cpu)
        highest = peak_mb(server) if peak_mb(server) > peak else resident_mb(server)  # an older peak is not the job's
        self.memory_mb = max(0, highest - resident)

    def _keep_probing(self, server: Process, probe: Probe, done: Event) -> None:
        while True:
            began = time.perf_counter()
            cpu = cpu_seconds(server)
            probe()
            self.busy_ms = max(self.busy_ms or 0, 1000 * (cpu_seconds(server) - cpu))
            self.wait_ms = max(self.wait_ms or 0, 1000 * (time.perf_counter() - began))
            if done.wait(PROBE_SECONDS):
                return
