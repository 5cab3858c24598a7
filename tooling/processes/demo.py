"""The demo backends as child processes of `mini up`.  Their program is demo_backend.py."""

from pathlib import Path

from tooling.processes.child import our_program
from tooling.processes.demo_faults import FAULTS, Faults, order
from tooling.processes.lb import accepts


def demo_command(port: int, directory: Path, number: int) -> list[str]:
    """Return the command of one backend of the demo service.  `port` is the first backend's."""
    options = ("--name", f"demo-{number}", "--faults", str(directory / FAULTS))
    return our_program("cli.main", "lb", "demo", str(port + number - 1), *options)


def order_faults(directory: Path, cut: bool = False, slow_ms: int = 0) -> None:
    """Tell the backend with this folder which faults to play from now on.  Raises OSError."""
    order({directory: Faults(cut, slow_ms)})


def demo_answers(port: int) -> bool:
    """Return whether a demo backend listens on that port.  A request would wait while the backend plays a fault."""
    return accepts(port)
