"""The hosts of a simulated test: who runs where, and what can be done to them."""

import bdb
import inspect
import signal
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import NoReturn

import pytest

from chaos.simulated_servers import Servers
from mini_infra.testing.simulating.checks import failed_check
from mini_infra.testing.simulating.databases import DATABASES
from mini_infra.testing.simulating.processes import Processes
from mini_infra.testing.simulating.story import Story
from simulation.process import OUTSIDE, Process
from simulation.world import Host, World

RESTART_S = 1.0
GRACE_S = 30.0
STEADY_S = 10.0
CRASH_LOOP = 3
ENDS_THE_TEST = pytest.skip.Exception, pytest.exit.Exception, KeyboardInterrupt, bdb.BdbQuit
Path = tuple[str, str]


@dataclass
class Lives:
    """The starts and crashes of one host of the application."""

    starts: int = 0
    started_at: float = 0.0
    crashes: int = 0
    longest_s: float = 0.0  # from a start to its crash
    last_error: str = ""


class Hosts:
    """The application's hosts and the servers'.  `fail` ends the run with an exception."""

    def __init__(self, world: World, story: Story, fail: Callable[[BaseException], NoReturn]) -> None:
        self.world = world
        self._story = story
        self.fail = fail
        self.applications: list[str] = []
        self.on_added: Callable[[str], None] = lambda name: None
        self.lives: dict[str, Lives] = {}
        self._stopped: set[Process] = set()  # they have got SIGTERM
        self.clusters: dict[str, Servers] = {}
        self._cuts: Counter[Path] = Counter()  # two faults may cut the same path
        self.processes = Processes()
        world.is_failed_check = failed_check
        world.loop.process_exited = lambda process, leaving: self._ended(process.host, leaving)

    @property
    def names(self) -> list[str]:
        return [*self.applications, *(name for cluster in self.clusters.values() for name in cluster.hosts)]

    def add(self, name: str, main: Callable[[], Awaitable[object]]) -> None:
        """Run `main` on a new host."""
        self.applications.append(name)
        self.lives[name] = Lives()
        self.on_added(name)
        self.world.start(name, partial(self._supervise, main))

    async def _supervise(self, main: Callable[[], Awaitable[object]], host: Host) -> None:
        """Run one process of the application."""
        self.processes.begin(host.process)
        self.lives[host.name].starts += 1
        self.lives[host.name].started_at = self.world.loop.now
        try:
            if not inspect.isawaitable(running := main()):
                self.fail(TypeError(f"the host {host.name} needs an `async def` function, but got {running!r} from it"))
            await running
        except ENDS_THE_TEST as error:
            self.fail(error)
        except BaseException as error:
            self._ended(host.name, error)
        else:
            self._ended(host.name, None)

    def _ended(self, name: str, error: BaseException | None) -> None:
        """Clean up after a process that has ended by itself.  After an error, start it again as a supervisor would."""
        was_stopped = self.world.host(name).process in self._stopped
        is_clean = not (error.code if isinstance(error, SystemExit) else error)
        if name not in self.applications and not (was_stopped and is_clean):
            self.fail(RuntimeError(f"the server {name} has ended by itself: {error!r}"))
        if check := failed_check(error):
            self.fail(check)
        self.kill(name)

        # A shutdown often ends with an exit code or a cancellation.  Those are no `Exception`.
        has_crashed = isinstance(error, Exception) if was_stopped else not is_clean
        if has_crashed:
            lives = self.lives[name]
            lives.crashes, lives.last_error = lives.crashes + 1, repr(error)
            lives.longest_s = max(lives.longest_s, self.world.loop.now - lives.started_at)
            self._story.warn(name, f"crashes, and starts again: {error!r}", type(error))
            self.world.network.call_later(RESTART_S, partial(self._restart, name, self.world.host(name).process))

    def _restart(self, name: str, crashed: object) -> None:
        if self.world.host(name).process is crashed:
            self.start(name)

    def not_going(self) -> Iterator[tuple[str, str]]:
        """Yield each host that has never run, or has crashed soon after each start, with a sentence that says which."""
        for name, lives in self.lives.items():
            is_young = self.world.host(name).running and self.world.loop.now - lives.started_at <= lives.longest_s
            will_crash = is_young and lives.crashes >= CRASH_LOOP
            if not lives.starts:
                yield name, "it has never run."
            elif lives.crashes + will_crash >= lives.starts and lives.longest_s < STEADY_S:
                yield name, f"it crashes at each start, with {lives.last_error}"

    def is_awake(self, name: str) -> bool:
        host = self.world.host(name)
        return host.running and not host.process.paused

    def kill(self, name: str) -> None:
        self.world.kill(name)
        DATABASES.host_died(name)

    def keep_down(self, name: str) -> None:
        """Kill a host.  If it has just crashed, cancel its restart."""
        self.kill(name)
        host = self.world.host(name)
        host.process = type(host.process)(name, host.oscillator, alive=False)

    def stop(self, name: str) -> None:
        """Send SIGTERM to a host.  Kill it if it has no handler, or has not ended after GRACE_S."""
        process = self.world.host(name).process

        def kill_if_alive() -> None:
            if process.alive:
                self._story.add_fault(f"{name} is killed, {GRACE_S:g} s after SIGTERM.")
                self.kill(name)

        self._stopped.add(process)
        if signal.SIGTERM in process.signal_handlers:
            self.world.signal(name, signal.SIGTERM)
            self.world.network.call_later(GRACE_S, kill_if_alive)
        else:
            self.kill(name)

    def is_stopping(self, name: str) -> bool:
        host = self.world.host(name)
        return host.running and host.process in self._stopped

    def start(self, name: str) -> None:
        if self.is_stopping(name):
            self.kill(name)
        if not self.world.host(name).running:
            self.world.start(name)

    def peers_of(self, name: str) -> list[str]:
        """Return the nodes of a server's cluster.  For any other host, return all hosts."""
        clusters = [cluster.hosts for cluster in self.clusters.values() if len(cluster.hosts) > 1]
        return next((hosts for hosts in clusters if name in hosts), self.everybody)

    @property
    def everybody(self) -> list[str]:
        return [*self.names, OUTSIDE]

    def cut(self, paths: Iterable[Path]) -> None:
        for path in paths:
            self._cuts[path] += 1
            self.world.network.cut(*path)

    def undo_cut(self, paths: Iterable[Path]) -> None:
        """Undo one `cut` of these paths."""
        self._cuts -= Counter(paths)
        if whole := sorted(self.world.network.cut_paths - set(self._cuts)):
            self.world.network.heal(*whole)

    def heal(self, names: list[str]) -> None:
        """End all cuts and delays of these hosts."""
        self.undo_cut([path for path in self._cuts.elements() if set(path) & set(names)])
        for path in [path for path in self.world.network.slowness_s if set(path) & set(names)]:
            self.world.network.slow(*path, 0)


def between(side: list[str], others: list[str]) -> list[Path]:
    """Return the paths between the hosts of `side` and those `others` that are not among them, in both directions."""
    return [path for one in side for other in others if other not in side for path in ((one, other), (other, one))]
