"""The descriptors that a server keeps for its files, so that a flood of sockets cannot look like a failed disk.

    0 ............................................ | ...... | .................. limit
    files, and the sockets of clients                peers    only files, and the sockets that the server dials
                                                   |<--------- the reserve --------->|

The system always hands out the lowest free descriptor.  So nothing is counted: a new socket is closed if the next
descriptor would be in the reserve.  A process without a reserve, such as a simulation, refuses nothing.
"""

import logging
import math
import ssl
import time
from dataclasses import dataclass, field
from typing import Any

from serving.open_files import allow_many_files
from serving.system import lowest_free_descriptor

logger = logging.getLogger("serving")

WARN_EVERY_S = 60
STAYS_FULL_S = 1.0
"""A socket is checked a moment after it has got its descriptor.  If a lower one is free by then, it would pass for that one,
and in a flood such sockets would fill the reserve.  So one refusal holds for this long."""


@dataclass
class Reserve:
    """The highest `size` of the `limit` descriptors of this process."""

    limit: int = 0
    size: int = 0
    _warned_at: float = -math.inf
    _full_at: dict[bool, float] = field(default_factory=dict)  # when there last was no room, for peers and for clients

    def keep(self, size: int) -> None:
        """Raise the limit as far as the system allows, and reserve `size` descriptors, but at most half of all."""
        self.limit = allow_many_files()
        self.size = min(size, self.limit // 2)

    def is_reached(self, beyond: int = 0) -> bool:
        """Return whether the next descriptor would be in the reserve, apart from its first `beyond` ones."""
        if not self.size:
            return False
        lowest_free = lowest_free_descriptor()
        return lowest_free is None or lowest_free >= self.limit - self.size + beyond

    def admits_socket(self, is_peer: bool = False) -> bool:
        """Return whether a new connection may stay.  The other nodes of a cluster may use a quarter of the reserve."""
        if not self.size:
            return True
        now = time.monotonic()
        if self.is_reached(beyond=self.size // 4 if is_peer else 0):
            self._full_at[is_peer] = now
        if now - self._full_at.get(is_peer, -math.inf) >= STAYS_FULL_S:
            return True

        if now - self._warned_at >= WARN_EVERY_S:
            self._warned_at = now
            logger.warning(
                "New connections are closed, because the last %d of %d open files are kept for the data.  "
                "Look for a client that leaks connections, or raise `ulimit -n`",
                self.size,
                self.limit,
            )
        return False

    def guard_handshakes(self, context: ssl.SSLContext, is_peer: bool = False) -> None:
        """Let a handshake fail if there is no room for its socket.  The server itself would see it only afterwards."""
        reserve = self
        base: Any = context.sslobject_class  # a server may have a class of its own

        class GuardedTls(base):  # type: ignore[misc]
            def do_handshake(self) -> None:
                if self.server_side and not reserve.admits_socket(is_peer):
                    raise ssl.SSLError("too many open files")
                super().do_handshake()

        if self.size:
            context.sslobject_class = GuardedTls


reserve = Reserve()
"""The reserve of this process.  The `main` of a server calls `keep`."""
