"""Gives each host its own handler of SIGTERM, also if it uses the module `signal`, as uvicorn does, and not the loop."""

import signal
from collections.abc import Callable
from contextvars import copy_context
from typing import Any

from simulation.process import RUNNING, Process

ARGUMENTS = signal.SIGTERM, None  # of a handler: the signal and the frame


def install(terminate: Callable[[str], None]) -> None:
    """Replace three functions of the module `signal`.  `terminate` sends SIGTERM to a host."""
    _replace("getsignal", _get_handler)
    _replace("signal", _set_handler)
    _replace("raise_signal", lambda process: terminate(process.host))


def _get_handler(process: Process) -> Any:
    """Return the handler in the form that `signal.signal` takes, so that a library can put it back."""
    if signal.SIGTERM not in process.signal_handlers:
        return signal.SIG_DFL
    callback, args, _ = process.signal_handlers[signal.SIGTERM]
    return callback if args == ARGUMENTS else lambda number, frame: callback(*args)


def _set_handler(process: Process, handler: Any) -> Any:
    previous = _get_handler(process)
    if handler == signal.SIG_DFL:
        process.signal_handlers.pop(signal.SIGTERM, None)
    else:
        callback = (lambda number, frame: None) if handler == signal.SIG_IGN else handler
        process.signal_handlers[signal.SIGTERM] = callback, ARGUMENTS, copy_context()
    return previous


def _replace(name: str, on_a_host: Callable[..., object]) -> None:
    real = getattr(signal, name)

    def function(signalnum: int, *args: object, **options: object) -> object:
        if signalnum == signal.SIGTERM and (process := RUNNING.get()):
            return on_a_host(process, *args, **options)
        return real(signalnum, *args, **options)

    setattr(signal, name, function)
