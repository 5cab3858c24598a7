"""Signal handlers that last for one block.

A closed uvloop leaves its handlers installed.  The program that has run it would ignore Ctrl-C and SIGTERM from then on.
"""

import asyncio
import signal
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager

Handlers = Mapping[signal.Signals, Callable[[], object]]

SUPERVISED_VARIABLE = "MINI_SUPERVISED"
"""A server with this environment variable goes on with its graceful shutdown after a second SIGTERM.

When the machine shuts down, a server of `mini up` gets one SIGTERM from the system, and one from its supervisor.  That
supervisor sends SIGKILL if the shutdown takes too long.
"""


@contextmanager
def handling_signals(handlers: Handlers) -> Iterator[None]:
    """Let the running loop call `handlers` during the block, and restore the previous handlers afterwards."""
    loop = asyncio.get_running_loop()
    previous = {number: signal.getsignal(number) for number in handlers}
    for number, handler in handlers.items():
        loop.add_signal_handler(number, handler)
    try:
        yield
    finally:
        for number in handlers:
            loop.remove_signal_handler(number)
            signal.signal(number, previous[number] or signal.SIG_DFL)
