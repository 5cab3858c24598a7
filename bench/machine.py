"""What the system says about the machine, and about the CPU time and the memory of a server.

A rate alone can mislead, because a server, its load and the kernel compete for the cores.  So the benchmarks also report
the CPU time of the server itself.
"""

import os
import platform
import sysconfig
from collections.abc import Callable, Collection
from typing import Any, NamedTuple, Protocol

from serving.system import cpu_model, memory_bytes, process_cpu_seconds


class Process(Protocol):
    """Anything that has a process id, such as a `Child`."""

    @property
    def pid(self) -> int | None: ...


class Descendant(NamedTuple):
    pid: int


def facts() -> dict[str, Any]:
    """Return the CPU and the Python.  A Python that was built with profile-guided optimisation is clearly faster."""
    # Debian optimises its Python, although the recorded options of the build do not say so.
    is_debians = "deb_system" in sysconfig.get_scheme_names()
    return {
        "cpu": cpu_model(),
        "machine": platform.machine(),
        "cores": os.cpu_count(),
        "python": platform.python_version(),
        "optimised": is_debians or "--enable-optimizations" in (sysconfig.get_config_var("CONFIG_ARGS") or ""),
    }


def family_of(child: Process) -> list[Process]:
    """Return a process and all its descendants."""
    return [child, *(Descendant(each.pid) for each in _inspected(child).children(recursive=True))]


def cpu_seconds(child: Process) -> float:
    """Return the user and system time of a process."""
    return process_cpu_seconds(_pid_of(child))


def _inspected(child: Process) -> Any:
    import psutil  # only here, because a command that measures nothing may import this module

    return psutil.Process(_pid_of(child))


def _pid_of(child: Process) -> int:
    assert child.pid is not None, "the process was never started"
    return child.pid


def with_cpu[Result](children: Collection[Process], work: Callable[[], Result]) -> tuple[Result, float]:
    """Call `work`.  Return its result, and the CPU seconds that the processes have spent meanwhile."""
    before = sum(map(cpu_seconds, children))
    return work(), sum(map(cpu_seconds, children)) - before


def memory_mb(child: Process, kind: str) -> float:
    """Return the MB of a process.  `kind` is "Rss", "Pss", "Private" or "Peak"; on macOS, all of them are "Rss"."""
    return memory_bytes(_pid_of(child), kind) / 2**20


def peak_mb(child: Process) -> float:
    """Return the most resident memory that a process has ever had, in MB."""
    return memory_mb(child, "Peak")


def resident_mb(child: Process) -> float:
    """Return the resident memory of a process, in MB."""
    return memory_mb(child, "Rss")
