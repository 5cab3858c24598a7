"""The process that runs the workers of one chaos test, and the relays between them and their servers.

A worker starts again when it exits.  When the test's process ends, even by SIGKILL, the supervisor kills all workers.
"""

import asyncio
import pickle
import signal
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress

import psutil

from mini_infra.testing.chaos import bypasses
from mini_infra.testing.chaos.moments import Moment, When
from mini_infra.testing.chaos.protocols import parser_of
from mini_infra.testing.chaos.protocols.frames import Event, Member
from mini_infra.testing.chaos.relay import Watched, WatchedRelay, WatchedSide
from mini_infra.testing.chaos.state import Kills, State
from mini_infra.testing.chaos.steps import TCP, Aim, Fault, Passage, Sighting
from mini_infra.testing.chaos.worker import Worker, is_alive
from mini_infra.testing.network import Network, on_a_thread
from mini_infra.testing.remote import answer_requests

RESTART_S = 0.25
RESPONSE_DELAY_S = 0.02
"""During `faults()`, each response reaches a worker that much later, so that a short load lasts for many faults."""
STOP_HOLD_S = 1.0
"""A graceful stop holds a request for so long, so that the worker gets its SIGTERM in the middle of the job."""


class Supervisor(Network):
    """The test process calls the public methods through hosts.py, and the relays call those that begin with `on_`."""

    _for_clients: dict[str, WatchedRelay]  # type: ignore[assignment]

    def __init__(self) -> None:
        super().__init__()
        self._servers: dict[str, Watched] = {}  # of each node
        self._workers: dict[str, Worker] = {}
        self._connected: dict[str, object] = {}  # the last process of each worker that has connected
        self._used: set[str] = set()
        self._unreadable: dict[str, str] = {}
        self._exits: Counter[str] = Counter()
        self._began = time.monotonic()
        self._timeline: list[tuple[float, str]] = []

        self._kills = Kills()
        self.response_delay_s = 0.0

        self._sightings: list[Sighting] | None = None  # a list only during `explore()`
        self._aim: Aim | None = None
        self._hold_timer: asyncio.TimerHandle | None = None  # only while a write is held, or a worker is frozen
        self._due_at_release: tuple[WatchedSide, Sighting] | None = None
        self._bypasses: set[tuple[str, str]] = set()
        self._bypass_watchers: list[asyncio.Task[None]] = []
        self._members: dict[Member, WatchedSide] = {}
        self._kafka_logins: dict[str, dict[str, str]] = {}
        self._leaving: set[asyncio.Task[None]] = set()

    def call(self, pickled: str) -> str:
        """Call a method, whose name, arguments and result are pickled so that they keep their types."""
        method, arguments = pickle.loads(bytes.fromhex(pickled))
        return pickle.dumps(getattr(self, method)(*arguments)).hex()

    # -- servers ------------------------------------------------------------------------------------------------------

    def watch(self, name: str, nodes: list[str], protocol: str) -> None:
        """Follow the workers' connections to the nodes of a server."""
        if protocol != TCP:
            parser_of(protocol)  # its import must not delay a connection
        server = Watched(name, protocol, {})
        for node in nodes:
            self._servers[node] = self._for_clients[node].server = server

    def add_service(self, name: str, protocol: str, host: str, port: int) -> int:
        """Put a relay in front of a server that is not ours, and return the relay's port."""
        node = f"service {name}"  # one of our nodes may have the same name
        self.add_relay(node, 0, port)
        self.watch(name, [node], protocol)
        relay = self._for_clients[node]
        relay.target_host = host
        relay.listen()
        return relay.port

    def _new_relay(self, node: str, target_port: int) -> WatchedRelay:
        relay = WatchedRelay(self, target_port)
        relay.server = self._servers.get(node)
        return relay

    def _relays_of(self, server: str) -> list[WatchedRelay]:
        return [relay for relay in self._for_clients.values() if relay.server and relay.server.name == server]

    def _sides(self) -> Iterator[WatchedSide]:
        """Yield both directions of each open connection of a worker."""
        sides = {each for relay in self._for_clients.values() for side in relay.sides for each in (side, side.other)}
        return (side for side in sides if isinstance(side, WatchedSide))

    # -- workers ------------------------------------------------------------------------------------------------------

    def add_worker(self, name: str, command: list[str], env: dict[str, str], cwd: str) -> None:
        worker = Worker(name, command, env, cwd)
        worker.start()
        self._workers[name] = worker
        self._supervise(worker)

    def start_copy(self, original: str) -> str:
        """Run a worker's command a second time, and return the name of that copy."""
        name = f"{original} (copy)"
        if name not in self._workers:
            self._workers[name] = self._workers[original].copy(name)
            self._supervise(self._workers[name])
        self._workers[name].start()
        self.record(f"{name} starts.")
        return name

    def apply(self, name: str, verb: str, *delay_ms: float) -> None:
        """Apply a verb of hosts.py to a worker, and pass on the bytes that a healed partition has held."""
        getattr(self._workers[name], verb)(*delay_ms)
        for side in self._sides():
            side.pass_on()

    def crash(self, name: str) -> None:
        """Kill a worker, and start it again.  What it has sent and no server has got is lost."""
        for side in self._sides():
            if side.worker.name == name:
                side.drop()
        self._replace(self._workers[name])

    def kill_workers(self) -> None:
        for worker in self._workers.values():
            worker.kill()

    def _supervise(self, worker: Worker) -> None:
        asyncio.get_running_loop().call_later(RESTART_S, self._supervise, worker)
        if worker.process and (code := worker.process.poll()) is not None:
            if worker.is_stopping:
                for sentence in worker.abandoned():
                    self.record(sentence)
            else:
                self._exits[worker.name] += 1
                self.record(f"{worker.name} exits with code {code}, and starts again.")
            self._replace(worker)
        self._end_dead_sessions()

    def _replace(self, worker: Worker) -> None:
        """Kill what is left of a worker.  Start it again, unless it was told to stop."""
        stays_down = worker.is_stopping
        worker.kill()
        for side in self._sides():
            # A request that came after the next start would be a second fault.
            if side.worker is worker and side.is_held:
                side.drop()
        try:
            if not stays_down:
                worker.start()
        except OSError as error:
            self.record(str(error))

    # -- what the relays report ---------------------------------------------------------------------------------------

    def on_connection(self, relay: WatchedRelay, source_port: int) -> tuple[Worker, psutil.Process] | None:
        """Return the worker that has opened a connection, and which of its processes.  Return None for another client."""
        assert relay.server
        for name, worker in self._workers.items():
            if owner := worker.owner_of(source_port, relay.port):
                self._connected[name] = worker.process
                self._used.add(relay.server.name)
                return worker, owner
        return None

    def on_event(self, side: WatchedSide, event: Event) -> None:
        match event:
            case Moment():
                self._on_moment(side.worker, event)
            case Passage():
                self._on_passage(side, event)
            case Member():
                self._members[event] = side

    def on_unreadable(self, server: Watched, reason: str) -> None:
        self._kills.activity += 1
        self._kills.unreadable[server.protocol] = self._unreadable[server.name] = reason

    # -- the aimed kills of faults() ----------------------------------------------------------------------------------

    def aim_kills(self, victims: list[str], aims: dict[Moment, list[int]]) -> None:
        """Kill one of `victims` for each number in `aims`.  A moment whose kills are still to come keeps those."""
        self._kills.victims = victims
        self.response_delay_s = RESPONSE_DELAY_S
        self._kills.aims = aims | self._kills.aims

    def disarm(self) -> Kills:
        """End the aimed kills and the delay, and return what they have done."""
        kills = self._kills
        self._kills = Kills()
        self.response_delay_s = 0.0
        return kills

    def _on_moment(self, worker: Worker, moment: Moment) -> None:
        if moment.when is When.AFTER:
            self._kills.activity += 1
        is_victim = worker.name in self._kills.victims and not worker.is_cut and not worker.is_paused
        if is_victim and self._kills.is_due(moment):
            self.crash(worker.name)
            self.record(f"{worker.name} is killed just {moment}.")

    # -- the trials of explore() --------------------------------------------------------------------------------------

    def begin_exploring(self, kafka_logins: dict[str, dict[str, str]]) -> None:
        """Record what passes, and end the sessions of dead Kafka consumers."""
        self._sightings = []
        self._kafka_logins = kafka_logins

    def end_exploring(self) -> None:
        self.aim(None)
        self.release()
        self._sightings = None
        self._kafka_logins = {}

    def watch_for_bypasses(self) -> None:
        """Look for connections that pass no relay, until `take_bypasses`.  No worker may be frozen meanwhile."""
        ports = {relay.port for relay in self._for_clients.values() if relay.server}
        self._bypasses = set()
        for worker in self._workers.values():
            self._bypass_watchers.append(asyncio.create_task(bypasses.watch(worker, ports, self._bypasses)))

    def take_bypasses(self) -> set[tuple[str, str]]:
        """Stop looking, and return the worker and the address of each connection that was found."""
        while self._bypass_watchers:
            self._bypass_watchers.pop().cancel()
        return self._bypasses

    def take_sightings(self) -> list[Sighting]:
        sightings = self._sightings
        self._sightings = []
        return sightings or []

    def aim(self, aim: Aim | None) -> None:
        """Inject a fault once, when its step comes next.  None withdraws it."""
        self._aim = aim
        self._due_at_release = None

    def freeze(self, workers: list[str], limit_s: float) -> None:
        """Freeze these workers until `release`, or for `limit_s`."""
        for name in workers:
            self._workers[name].pause()
        self._release_after(limit_s)

    def is_holding(self) -> bool:
        return self._hold_timer is not None

    def release(self) -> None:
        """Pass on the held writes, and resume the frozen workers.  A fault whose step has come meanwhile hits now."""
        if self._hold_timer:
            self._hold_timer.cancel()
            self._hold_timer = None
        target, seen = self._due_at_release or (None, None)
        for side in self._sides():
            meets_fault_first = side is target and seen and seen.when is When.BEFORE
            if not meets_fault_first:
                side.release()
        if target and seen:
            self._hit(target, seen)
        for worker in self._workers.values():
            if worker.is_paused:
                worker.resume()

    def _release_after(self, limit_s: float) -> None:
        """Limit a hold, because the test's process cannot end it while its `done` waits for the held worker."""
        if self._hold_timer:
            self._hold_timer.cancel()
        self._hold_timer = asyncio.get_running_loop().call_later(limit_s, self.release)

    def set_outage(self, server: str, is_down: bool) -> None:
        """Reset the workers' connections, and refuse all new ones.  The test's own clients keep those that they have."""
        for relay in self._relays_of(server):
            relay.refuse() if is_down else relay.listen()
        if is_down:
            self.reset_connections(server)

    def reset_connections(self, server: str) -> None:
        """Reset each connection of a worker to a server."""
        for side in self._sides():
            if side.server.name == server:
                side.reset()

    def _on_passage(self, side: WatchedSide, passage: Passage) -> None:
        if side.server.protocol == "http":  # `faults()` aims nothing there, but it must know that there is work
            self._kills.activity += 1
            self._kills.unreadable["http"] = "has a protocol without moments"
        if self._sightings is None:
            return
        seen = Sighting(side.worker.name, side.server.name, side.is_of_child, *passage)
        if self._aim and self.is_holding():  # a worker with parallel handlers goes on to the next jobs of a batch
            if self._aim.piles_up(seen):
                side.hold()
            if self._aim.is_due(seen) and not self._due_at_release:
                self._due_at_release = (side, seen)
        elif self._aim and self._aim.is_due(seen):
            self._hit(side, seen)
            return
        self._sightings.append(seen)

    def _hit(self, side: WatchedSide, seen: Sighting) -> None:
        """Inject the aimed fault on a connection."""
        aim = self._aim
        assert aim and self._sightings is not None
        self.aim(None)
        self._sightings.append(seen._replace(is_hit=True))
        match aim.fault:
            case Fault.KILL_BEFORE | Fault.KILL_AFTER:
                self.crash(side.worker.name)
            case Fault.RESET_BEFORE | Fault.RESPONSE_LOST:
                side.reset()
            case Fault.CHILD_KILL_BEFORE | Fault.CHILD_KILL_AFTER:
                with suppress(psutil.Error):
                    side.owner.kill()
                for each in self._sides():
                    if each.owner == side.owner:
                        each.drop()
            case Fault.STALL:  # the test's process decides how it ends
                side.hold()
                self._release_after(aim.hold_s)
            case Fault.STOP:
                side.hold()
                side.worker.stop()
                asyncio.get_running_loop().call_later(STOP_HOLD_S, side.release)

    def _end_dead_sessions(self) -> None:
        for member, side in list(self._members.items()):
            if (login := self._kafka_logins.get(side.server.name)) is not None and not is_alive(side.owner):
                from mini_infra.testing.chaos.sessions import end_session  # only a test with Kafka pays for the import

                del self._members[member]
                ports = [relay.target_port for relay in self._relays_of(side.server.name)]
                self._leaving.add(task := asyncio.create_task(end_session(member, ports, login)))
                task.add_done_callback(self._leaving.discard)

    # -- what has happened --------------------------------------------------------------------------------------------

    def record(self, sentence: str) -> None:
        self._timeline.append((time.monotonic() - self._began, sentence))

    def timeline(self) -> list[tuple[float, str]]:
        return self._timeline

    def output_size(self, worker: str) -> int:
        return self._workers[worker].output_size()

    def lines_from(self, worker: str, position: int) -> list[str]:
        return self._workers[worker].lines_from(position)

    def last_lines(self, worker: str) -> list[str]:
        return self._workers[worker].last_lines()

    def state(self) -> State:
        running = {name: worker.process for name, worker in self._workers.items() if worker.process}
        return State(
            running={name: process.pid for name, process in running.items()},
            starting=[name for name, process in running.items() if self._connected.get(name) is not process],
            unconnected={name: self._exits[name] for name in self._workers if name not in self._connected},
            used=self._used,
            unreadable=self._unreadable,
            is_closing=any(side.is_dropping for side in self._sides()),
            kills=self._kills,
        )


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
