"""The process that runs the workers of one chaos test, and the relays between them and their servers.

A worker starts again when it exits.  When the test's process ends, even by SIGKILL, the supervisor kills all workers.
"""

import asyncio
import signal
import sys
import time
from collections import Counter
from typing import Any

from mini_infra.testing.chaos.relay import WatchedRelay, WatchedSide
from mini_infra.testing.chaos.worker import Worker
from mini_infra.testing.network import Network, on_a_thread
from mini_infra.testing.remote import answer_requests

RESTART_S = 0.25
RESPONSE_DELAY_S = 0.02
"""During faults, each response reaches a worker that much later, so that a short load lasts for many faults."""


class Supervisor(Network):
    """The test process calls the public methods by name, and the relays call those that begin with `on_`."""

    def __init__(self) -> None:
        super().__init__()
        self.protocols: dict[str, str] = {}  # of the nodes that the test has passed to `via`
        self._workers: dict[str, Worker] = {}
        self._connected: dict[str, object] = {}  # the last process of each worker that has connected
        self._exits: Counter[str] = Counter()
        self._began = time.monotonic()
        self._timeline: list[tuple[float, str]] = []
        self._victims: list[str] = []
        self._aims: dict[str, list[int]] = {}
        self._reset_aims()

    # -- servers ------------------------------------------------------------------------------------------------------

    def watch(self, node: str, protocol: str) -> None:
        self.protocols[node] = protocol

    def add_postgres(self, host: str, port: int) -> int:
        """Put a relay in front of a PostgreSQL, and return the relay's port."""
        if (node := f"postgres:{port}") not in self.protocols:
            self.watch(node, "postgres")
            self.add_relay(node, 0, port)
            self._for_clients[node].target_host = host
            self._for_clients[node].listen()
        return self._for_clients[node].port

    def _new_relay(self, node: str, target_port: int) -> WatchedRelay:
        return WatchedRelay(self, node, target_port)

    # -- workers ------------------------------------------------------------------------------------------------------

    def add_worker(self, name: str, command: list[str], env: dict[str, str], cwd: str) -> None:
        worker = Worker(name, command, env, cwd)
        worker.start()
        self._workers[name] = worker
        self._supervise(worker)

    def worker(self, name: str, method: str, *arguments: object) -> Any:
        """Call a method of a worker, and pass on the bytes that a healed partition has held."""
        result = getattr(self._workers[name], method)(*arguments)
        for side in self._sides_of(self._workers[name]):
            side.pass_on()
        return result

    def kill_workers(self) -> None:
        for worker in self._workers.values():
            worker.kill()

    def _supervise(self, worker: Worker) -> None:
        asyncio.get_running_loop().call_later(RESTART_S, self._supervise, worker)
        if worker.process and (code := worker.process.poll()) is not None:
            if not worker.is_stopping:
                self._exits[worker.name] += 1
                self.tell(f"{worker.name} exits with code {code}, and starts again.")
            self._replace(worker)

    def _replace(self, worker: Worker) -> None:
        """Kill what is left of a worker.  Start it again, unless it was told to stop."""
        stays_down = worker.is_stopping
        worker.kill()
        try:
            if not stays_down:
                worker.start()
        except OSError as error:
            self.tell(str(error))

    def _sides_of(self, worker: Worker) -> set[WatchedSide]:
        sides = {each for relay in self._for_clients.values() for side in relay.sides for each in (side, side.other)}
        return {side for side in sides if isinstance(side, WatchedSide) and side.worker is worker}

    # -- aimed kills --------------------------------------------------------------------------------------------------

    def aim(self, victims: list[str], aims: dict[str, list[int]]) -> None:
        """Kill one of `victims` for each number in `aims`.  The number says how often its moment passes first."""
        self._victims, self.response_delay_s = victims, RESPONSE_DELAY_S
        self._aims = {moment: self._aims.get(moment) or passes for moment, passes in aims.items()}

    def disarm(self) -> dict[str, object]:
        """End the aimed kills and the delay, and return the last state."""
        state = self.state()
        self._reset_aims()
        return state

    def _reset_aims(self) -> None:
        self._victims, self._aims, self.response_delay_s = [], {}, 0.0
        self._seen: set[str] = set()
        self._hit: list[str] = []
        self._unreadable: dict[str, str] = {}
        self._activity = 0

    def on_connection(self, source_port: int, target_port: int) -> Worker | None:
        """Return the worker that has opened a connection, or None for another client."""
        for name, worker in self._workers.items():
            if worker.owns(source_port, target_port):
                self._connected[name] = worker.process
                return worker
        return None

    def on_moment(self, worker: Worker, moment: str) -> None:
        when, _, operation = moment.partition(" ")
        self._activity += when == "after"
        if worker.name not in self._victims or worker.is_cut or worker.is_paused:
            return
        self._seen.add(operation)
        if not (passes := self._aims.get(moment)):
            return
        if passes[0]:
            passes[0] -= 1
            return
        del passes[0]
        self._replace(worker)
        for side in self._sides_of(worker):
            side.is_dropping = True
        self._hit.append(moment)
        self.tell(f"{worker.name} is killed just {moment}.")

    def on_unreadable(self, node: str, reason: str) -> None:
        self._activity += 1
        self._unreadable[self.protocols[node]] = reason

    # -- what has happened --------------------------------------------------------------------------------------------

    def tell(self, sentence: str) -> None:
        self._timeline.append((time.monotonic() - self._began, sentence))

    def timeline(self) -> list[tuple[float, str]]:
        return list(self._timeline)

    def state(self) -> dict[str, object]:
        """Return the fields of `State` in hosts.py."""
        running = {name: worker for name, worker in self._workers.items() if worker.process}
        return {
            "running": list(running),
            "starting": [name for name, worker in running.items() if self._connected.get(name) is not worker.process],
            "unconnected": {name: self._exits[name] for name in self._workers if name not in self._connected},
            "aims": {moment: list(passes) for moment, passes in self._aims.items() if passes},
            "seen": list(self._seen),
            "hit": list(self._hit),
            "unreadable": dict(self._unreadable),
            "activity": self._activity,
        }


def main(owner: str) -> None:
    """Run the supervisor on a thread, and answer requests until SIGTERM comes or the process `owner` is gone."""
    ask = on_a_thread(Supervisor())
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    try:
        answer_requests(int(owner), ask)
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        ask("kill_workers")


if __name__ == "__main__":
    main(*sys.argv[1:])
