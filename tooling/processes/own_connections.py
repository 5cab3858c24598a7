"""The connections that this process has opened to servers: its probes, and its relays between nodes.

`mini run` subtracts them from those that the servers have accepted.  The rest came from clients.
"""

import socket
from collections import deque

opened: deque[tuple[int, int]] = deque(maxlen=20_000)
"""The server's port and our port of each recent connection."""


def connect(host: str, port: int, timeout_s: float) -> socket.socket:
    """Return a new connection, and remember it.  Raises OSError."""
    connection = socket.create_connection((host, port), timeout_s)
    opened.append((port, connection.getsockname()[1]))
    return connection
