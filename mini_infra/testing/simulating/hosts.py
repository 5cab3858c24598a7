"""The hosts of a simulated test: who runs where, and what can be done to them."""

import bdb
import inspect
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from typing import NoReturn

import pytest

from lab.faults.simulated_servers import Servers
from mini_infra.testing.simulating.checks import failed_check
from mini_infra.testing.simulating.databases import DATABASES
from mini_infra.testing.simulating.processes import Processes
from mini_infra.testing.simulating.story import Story
from simulation.process import OUTSIDE
from simulation.world import Host, World

RESTART_S = 1.0
ENDS_THE_TEST = pytest.skip.Exception, pytest.exit.Exception, KeyboardInterrupt, bdb.BdbQuit
Path = tuple[str, str]


class Hosts:
    """The application's hosts and the servers'.  `fail` ends the run with an exception."""

    def __init__(self, world: World, story: Story, fail: Callable[[BaseException], NoReturn]) -> None:
        self.world, self._story, self.fail = world, story, fail
        self.applications: list[str] = []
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
        self.world.start(name, partial(self._supervise, main))

    async def _supervise(self, main: Callable[[], Awaitable[object]], host: Host) -> None:
        """Run one process of the application."""
        self.processes.begin(host.process)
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
        if name not in self.applications:
            self.fail(RuntimeError(f"the server {name} has ended by itself: {error!r}"))
        if check := failed_check(error):
            self.fail(check)
        self.kill(name)
        if error.code if isinstance(error, SystemExit) else error:
            self._story.warn(name, f"crashes, and starts again: {error!r}", type(error))
            self.world.network.call_later(RESTART_S, partial(self._restart, name, self.world.host(name).process))

    def _restart(self, name: str, crashed: object) -> None:
        if self.world.host(name).process is crashed:
            self.start(name)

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

    def start(self, name: str) -> None:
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

    def mend(self, paths: Iterable[Path]) -> None:
        """Undo one `cut` of these paths."""
        self._cuts -= Counter(paths)
        if whole := sorted(self.world.network.cut_paths - set(self._cuts)):
            self.world.network.heal(*whole)

    def heal(self, names: list[str]) -> None:
        """End all cuts and delays of these hosts."""
        self.mend([path for path in self._cuts.elements() if set(path) & set(names)])
        for path in [path for path in self.world.network.slowness_s if set(path) & set(names)]:
            self.world.network.slow(*path, 0)


def between(side: list[str], others: list[str]) -> list[Path]:
    """Return the paths between the hosts of `side` and those `others` that are not among them, in both directions."""
    return [path for one in side for other in others if other not in side for path in ((one, other), (other, one))]
