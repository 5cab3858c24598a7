"""What a process of the application has for itself, although all hosts share one interpreter.

    started with            name, pid, tasks    modules of its packages    environment
    a function              its own             the test's                 the test's
    "shop.worker:main"      its own             imported afresh            a copy of the test's

Late imports, pickle and type hints look a module up in `sys.modules`.  So a process's own modules are swapped in for each
of its callbacks, as a kernel swaps page tables at a context switch.
"""

import asyncio
import os
import sys
from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Any

from mini_infra.testing.simulating import identity
from mini_infra.testing.simulating.story import is_the_users
from simulation.process import RUNNING, Process
from simulation.tasks import Callback, Timer
from simulation.transport import SimulatedTransport

ENTRY_POINTS = (Callback, "_run"), (Timer, "_run"), (SimulatedTransport, "_read")
"""The methods through which the simulation calls the code of a process."""
NAMES_MAX = 3
STALE = "The test or a conftest.py imports {}, but sees no host's copy of it.  Pass shared objects as arguments."
SURVIVING = """The globals of {} have survived a restart, unlike those of a real process.
To import them afresh, write sim.start(name, "package.module:function", fresh=[other packages])."""


class Memory:
    """The modules and the environment of one process.  While that runs, this object holds the test's instead."""

    def __init__(self, packages: Collection[str]) -> None:
        self._packages = packages
        self._modules: dict[str, Any] = {}
        self._environment = dict(os.environb)
        self._names: dict[str, None] = {}
        self._module_count = 0

    def swap(self) -> None:
        if len(sys.modules) != self._module_count:  # something has been imported since the last swap
            self._names |= {name: None for name in sys.modules if name.partition(".")[0] in self._packages}
        others = {name: sys.modules.pop(name) for name in self._names if name in sys.modules}
        sys.modules.update(self._modules)
        self._modules, self._module_count = others, len(sys.modules)
        environment = self._environment
        self._environment = vars(os.environ)["_data"]
        vars(os.environ)["_data"] = vars(os.environb)["_data"] = environment


class Processes:
    """All processes of the application.  A dead one's memory is kept, because a kill runs no finalizers."""

    def __init__(self) -> None:
        self._identities: dict[Process | None, identity.Identity] = {}
        self._memories: dict[Process, Memory] = {}
        self._current: Memory | None = None
        self._packages: dict[str, Sequence[str]] = {}  # for each host with a program; the program's own comes first
        identity.running = lambda: self._identities.get(RUNNING.get())

    def isolate(self, host: str, packages: Sequence[str]) -> None:
        """Let each process of `host` import `packages` afresh.  Only a test that asks for this pays for the switches."""
        if not self._packages:
            for kind, name in ENTRY_POINTS:
                setattr(kind, name, self._switching(getattr(kind, name)))
        self._packages[host] = packages

    def begin(self, process: Process) -> None:
        """Set up a new process, from its first callback."""
        pid = identity.FIRST_PID + len(self._identities)
        self._identities[process] = identity.Identity(process.host, pid, partial(_owns, process))
        if process.host in self._packages:
            self._memories[process] = Memory(self._packages[process.host])
            self._switch(self._memories[process])

    def leave(self) -> None:
        """Give the interpreter back to the test, because a run may end in the middle of a host's callback."""
        self._switch(None)
        identity.running = lambda: None

    def stale_imports(self, test_module: str) -> list[str]:
        """Return a sentence if the test has imported modules of which hosts have their own copies."""
        fresh = {name for packages in self._packages.values() for name in packages}
        stale = [name for name in self._shared(test_module) if name.partition(".")[0] in fresh] if fresh else []
        return [STALE.format(", ".join(stale[-NAMES_MAX:]))] if stale else []

    def surviving_state(self, test_module: str) -> list[str]:
        """Return a sentence that names the user's packages whose globals have survived a restart, if there are any."""
        has_restarted = len(self._identities) > len({each.host for each in self._identities.values()})
        kept = {name.partition(".")[0] for name in self._shared(test_module)}.difference(*self._packages.values())
        return [SURVIVING.format(", ".join(sorted(kept)))] if kept and has_restarted else []

    def _shared(self, test_module: str) -> list[str]:
        """Return the user's modules that the test sees, except those which pytest has needed to collect it."""
        programs = {packages[0] for packages in self._packages.values()}
        files = {name: getattr(module, "__dict__", {}).get("__file__") for name, module in list(sys.modules.items())}
        return [
            name
            for name, file in sorted(files.items())
            if (file and is_the_users(file)) or name.partition(".")[0] in programs
            if not (f"{test_module}.".startswith(f"{name}.") or name.endswith("conftest"))
        ]

    def _switching(self, method: Callable[[Any], None]) -> Callable[[Any], None]:
        def in_its_process(owner: Any) -> None:
            previous = self._current
            self._switch(self._memories.get(owner.process))
            try:
                method(owner)
            finally:
                self._switch(previous)

        return in_its_process

    def _switch(self, memory: Memory | None) -> None:
        if memory is not self._current:
            for each in filter(None, (self._current, memory)):
                each.swap()
            self._current = memory


def _owns(process: Process, task: asyncio.Task[Any]) -> bool:
    return task.get_context().get(RUNNING) is process  # libraries also make tasks without `create_task`
