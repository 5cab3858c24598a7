"""How much memory this process holds, as the kernel counts it."""

import resource
import sys
from pathlib import Path


def resident_bytes() -> int:
    """Return the resident memory of this process.  On a system without /proc, return its peak so far."""
    try:
        return int(Path("/proc/self/statm").read_text().split()[1]) * resource.getpagesize()
    except OSError:
        peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        return peak if sys.platform == "darwin" else peak * 1024  # macOS counts bytes, and the others KiB
