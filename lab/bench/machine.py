"""What Linux says about the machine, and about the CPU time and the memory of a server.

A rate alone can mislead, because a server, its load and the kernel compete for the cores.  So the benchmarks also report
the CPU time of the server itself.
"""

import os
import platform
import re
import sysconfig
from collections.abc import Callable, Collection
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple, Protocol, TypeVar

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
Result = TypeVar("Result")


class Process(Protocol):
    """Anything that has a process id, such as a `Child`."""

    @property
    def pid(self) -> int | None: ...


class Descendant(NamedTuple):
    pid: int


def facts() -> dict[str, Any]:
    """Return the CPU and the Python.  A Python that was built with profile-guided optimisation is clearly faster."""
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    # Debian optimises its Python, although the recorded options of the build do not say so.
    is_debians = "deb_system" in sysconfig.get_scheme_names()
    return {
        "cpu": model[1] if model else platform.machine(),
        "machine": platform.machine(),
        "cores": os.cpu_count(),
        "python": platform.python_version(),
        "optimised": is_debians or "--enable-optimizations" in (sysconfig.get_config_var("CONFIG_ARGS") or ""),
    }


def family_of(child: Process) -> list[Process]:
    """Return a process and all its descendants.  Field 4 of /proc/PID/stat is the parent."""
    parents = {}
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            parents[int(stat.parent.name)] = int(stat.read_text().rpartition(")")[2].split()[1])
    family = [child]
    for each in family:
        family += [Descendant(pid) for pid, parent in parents.items() if parent == each.pid]
    return family


def cpu_seconds(child: Process) -> float:
    """Return the user and system time of a process.  /proc/PID/stat has it in fields 14 and 15, in clock ticks."""
    fields = Path(f"/proc/{child.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / TICKS_PER_SECOND


def with_cpu(children: Collection[Process], work: Callable[[], Result]) -> tuple[Result, float]:
    """Call `work`.  Return its result, and the CPU seconds that the processes have spent meanwhile."""
    before = sum(map(cpu_seconds, children))
    return work(), sum(map(cpu_seconds, children)) - before


def memory_mb(child: Process, kind: str) -> float:
    """Return the MB of a process that /proc/PID/smaps_rollup lists as `kind`: "Rss", "Pss" or "Private"."""
    sizes = re.findall(rf"^(?!Pss_){kind}\w*: +(\d+)", Path(f"/proc/{child.pid}/smaps_rollup").read_text(), re.M)
    return sum(map(int, sizes)) / 1024


def peak_mb(child: Process) -> float:
    """Return the most resident memory that a process has ever had, in MB."""
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{child.pid}/status").read_text())[0]) / 1024


def resident_mb(child: Process) -> float:
    """Return the resident memory of a process, in MB."""
    return memory_mb(child, "Rss")
