"""Detects a port in use by connecting to it, since a successful bind does not prove that it is free.

On macOS, a server can bind 127.0.0.1:6379 while Docker listens on 0.0.0.0:6379, and would then get Docker's local clients.
"""

import asyncio
import errno
import os
import socket
from contextlib import suppress

from serving.system import BINDS_BESIDE_A_LISTENER

TIMEOUT_SECONDS = 0.5
LOOPBACK_OF = {"0.0.0.0": "127.0.0.1", "::": "::1"}


def is_answered(host: str, port: int) -> bool:
    """Return whether something accepts connections at an address of this machine.  No other machine is dialled."""
    try:
        found = socket.getaddrinfo(host or None, port, type=socket.SOCK_STREAM)
    except OSError:
        return False
    for family, _, _, _, address in found:
        own = LOOPBACK_OF.get(str(address[0]), address[0])
        with suppress(OSError), socket.socket(family) as probe:
            probe.settimeout(TIMEOUT_SECONDS)
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind((own, 0, *address[2:]))  # this fails for the address of another machine
            if probe.getsockname()[1] != port:  # or the probe would answer itself
                probe.connect((own, *address[1:]))
                return True
    return False


def check_port(host: str, port: int) -> None:
    """Raise OSError with EADDRINUSE if `bind` would overlook a listener.  Call this on the loop, before binding."""
    is_simulated = hasattr(asyncio.get_running_loop(), "network")
    if BINDS_BESIDE_A_LISTENER and port and not is_simulated and is_answered(host, port):
        raise OSError(errno.EADDRINUSE, os.strerror(errno.EADDRINUSE))
