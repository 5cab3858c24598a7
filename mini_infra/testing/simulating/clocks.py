"""Clocks and entropy that follow the simulation, even in a module that has kept them.

simulation/machine.py replaces `time.monotonic` while a world runs.  A module that has said `from time import monotonic`
would keep the real function.  So before anything is imported, the worker puts a forwarder in each function's place.
Outside the test, the forwarders read SETUP_CLOCK.  So imports, fixtures and the test share one timeline.
"""

import ctypes
import datetime
import gc
import os
import random
import sys
import threading
import time
import uuid
from collections.abc import Callable
from functools import update_wrapper
from importlib import import_module
from typing import Any

EPOCH_S = 1_700_000_000  # as in simulation/machine.py, which cannot be imported this early
SPIN_READS = 100_000
SPIN_S = 0.1
REAL_WAITS = {"threading": "_time", "queue": "time", "subprocess": "_time"}
"""The modules in which a fixture waits for something real, and their names for time.monotonic.  They keep the real one."""
MAC_ADDRESS = 0x02_00_00_00_00_01


class SetupClock:
    """The virtual time before and after the test.  It moves only if the main thread sleeps, or waits in a busy loop."""

    def __init__(self) -> None:
        self.seconds = 0.0
        self._reads = 0
        self._sleep = time.sleep

    def read(self) -> float:
        self._reads += 1
        if self._reads % SPIN_READS == 0:
            self.seconds += SPIN_S
        return self.seconds

    def sleep(self, seconds: float) -> None:
        self._sleep(seconds)
        # How often `subprocess` polls a child depends on the machine, and must not change the run.
        is_polling = sys._getframe(2).f_globals.get("__name__") in REAL_WAITS
        if threading.current_thread() is threading.main_thread() and not is_polling:
            self.seconds += seconds


SETUP_CLOCK = SetupClock()
CLOCKS: dict[str, Callable[..., float]] = {
    "time": lambda: EPOCH_S + SETUP_CLOCK.read(),
    "monotonic": SETUP_CLOCK.read,
    "perf_counter": SETUP_CLOCK.read,
    "clock_gettime": lambda clock: SETUP_CLOCK.read() + (EPOCH_S if clock == time.CLOCK_REALTIME else 0),
    "process_time": lambda: 0.0,
}


class Forwarder:
    """Calls the simulation's function of its name, or else `outside`.  It does not become a method inside a class."""

    def __init__(self, module: Any, name: str, outside: Callable[..., Any]) -> None:
        self._module = module
        self._name = name
        self._outside = outside
        update_wrapper(self, getattr(module, name))

    def __call__(self, *args: Any) -> Any:
        current = getattr(self._module, self._name)
        is_simulated = getattr(current, "__module__", "").startswith(("simulation.", "mini_infra.", "random"))
        return (current if is_simulated else self._outside)(*args)

    def __deepcopy__(self, memo: object) -> Forwarder:
        return self


def install() -> None:
    """Make the modules time, datetime, os, random and uuid follow the simulation."""

    def in_nanoseconds(read: Callable[..., float]) -> Callable[..., int]:
        return lambda *args: int(read(*args) * 1_000_000_000)

    monotonic = time.monotonic
    vars(os)["urandom"] = vars(random)["_urandom"] = Forwarder(os, "urandom", os.urandom)
    vars(time)["sleep"] = Forwarder(time, "sleep", SETUP_CLOCK.sleep)
    for name, read in CLOCKS.items():
        vars(time)[name] = Forwarder(time, name, read)
        vars(time)[f"{name}_ns"] = Forwarder(time, f"{name}_ns", in_nanoseconds(read))
    for module, name in REAL_WAITS.items():
        setattr(import_module(module), name, monotonic)
    import_module("asyncio").BaseEventLoop.time = lambda self: monotonic()  # for asyncio.run in a fixture
    vars(uuid).update(_generate_time_safe=None, _node=MAC_ADDRESS)  # uuid1 then uses the modules time and random

    # Without an argument, these functions would ask the operating system directly.
    def of_now(real: Callable[[float], Any]) -> Any:
        return staticmethod(lambda seconds=None: real(time.time() if seconds is None else seconds))

    strftime = time.strftime
    asctime = time.asctime
    seed = random.Random.seed
    vars(time).update({name: of_now(getattr(time, name)) for name in ("gmtime", "localtime", "ctime")})
    vars(time)["strftime"] = lambda layout, moment=None: strftime(layout, moment or time.localtime())
    vars(time)["asctime"] = lambda moment=None: asctime(moment or time.localtime())
    random.Random.seed = lambda self, a=None, version=2: seed(self, os.urandom(16) if a is None else a, version)  # type: ignore[method-assign]
    _add_class_method(datetime.datetime, "now", lambda cls, tz=None: cls.fromtimestamp(time.time(), tz))
    _add_class_method(datetime.datetime, "utcnow", lambda cls: cls.now(datetime.UTC).replace(tzinfo=None))
    _add_class_method(datetime.date, "today", lambda cls: cls.fromtimestamp(time.time()))


def _add_class_method(kind: type, name: str, function: Callable[..., object]) -> None:
    """Change a class that is written in C.  A subclass in its place would break `type(value) is datetime` in libraries."""
    (attributes,) = gc.get_referents(vars(kind))
    attributes[name] = classmethod(function)
    ctypes.pythonapi.PyType_Modified(ctypes.py_object(kind))
