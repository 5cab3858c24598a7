"""What Linux says about the machine, and about the CPU time and the memory of a server.

A rate alone can mislead, because a server, its load and the kernel compete for the cores.  So the benchmarks also report
the CPU time of the server itself.
"""

import os
import platform
import re
import sysconfig
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Any, TypeVar

from lab.processes.child import Child

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
Result = TypeVar("Result")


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


def cpu_seconds(child: Child) -> float:
    """Return the user and system time of a process.  /proc/PID/stat has it in fields 14 and 15, in clock ticks."""
    fields = Path(f"/proc/{child.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / TICKS_PER_SECOND


def with_cpu(children: Collection[Child], work: Callable[[], Result]) -> tuple[Result, float]:
    """Call `work`.  Return its result, and the CPU seconds that the processes have spent meanwhile."""
    before = sum(map(cpu_seconds, children))
    return work(), sum(map(cpu_seconds, children)) - before


def memory_mb(child: Child, kind: str) -> float:
    """Return the MB of a process that /proc/PID/smaps_rollup lists as `kind`: "Rss" or "Private"."""
    sizes = re.findall(rf"^{kind}\w*: +(\d+)", Path(f"/proc/{child.pid}/smaps_rollup").read_text(), re.M)
    return sum(map(int, sizes)) / 1024


def resident_mb(child: Child) -> float:
    """Return the resident memory of a process, in MB."""
    return memory_mb(child, "Rss")
