"""What a named point does inside a service.  harness.py puts the calls into a copy of the application."""

import os
import signal
from contextlib import suppress


def die_at(point: str) -> None:
    """Kill this process if the chaos test has armed `point`.  Only one process can delete the file, so only one dies."""
    with suppress(FileNotFoundError):
        os.unlink(f"{os.environ['MINI_DATA']}/die-at-{point}")
        os.kill(os.getpid(), signal.SIGKILL)
