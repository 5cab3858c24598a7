"""Notes the ports of a server's first connections, so that `mini run` can tell whether any client has come.

All servers of a run append to the file that the variable MINI_CONNECTION_LOG names.  Without it, nothing is written.
"""

import asyncio
import logging

from serving.log_handlers import LogFile

VARIABLE = "MINI_CONNECTION_LOG"
CONNECTIONS_MAX = 1000
"""Later connections are not noted, so the file stays small and a busy server pays nothing."""

logger = logging.getLogger("connections")
logger.propagate = False


def start(path: str) -> None:
    """Append to this file from now on.  Raises OSError."""
    logger.addHandler(LogFile(path))
    logger.setLevel(logging.INFO)


def note(transport: asyncio.BaseTransport) -> None:
    """Write a line with the server's port and the client's port of a new TCP connection."""
    if not logger.handlers:
        return
    own = transport.get_extra_info("sockname")
    peer = transport.get_extra_info("peername")
    if isinstance(own, tuple) and isinstance(peer, tuple):
        _, own_port, *_ = own
        _, peer_port, *_ = peer
        logger.info("%d %d", own_port, peer_port)
