"""The demo backends as child processes of `mini up`.  Their program is demo_backend.py."""

from pathlib import Path

from lab.processes.child import our_program
from lab.processes.lb import http_status


def demo_command(port: int, directory: Path, number: int) -> list[str]:
    """Return the command of one backend of the demo service.  `port` is the first backend's."""
    return our_program("cli.main", "lb", "demo", str(port + number - 1), "--name", f"demo-{number}")


def demo_answers(port: int) -> bool:
    """Return whether a demo backend on that port is healthy."""
    return http_status(port, "/health") == 200
