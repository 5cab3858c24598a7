"""Fairness between connections: no client keeps the event loop for more than a moment.

The loop reads a ready socket up to 32 times, 256 KB each, before it looks at the next socket.  That can be a million
pipelined requests, and all other clients would wait for seconds.  So a connection works in slices, and then yields:

    one read ──▶ slice, slice, slice ──▶ TURN_SECONDS are used ──▶ the rest waits in the backlog, and reading pauses
                   ▲                                                        │
                   └───────────── after the other connections were read and answered

A connection yields (`give_way`) only between two requests.  So a transaction or a script stays whole, however long it takes.

The connection then skips two turns of the loop.  In the first, the loop reads the requests that have arrived meanwhile.
In the second, the server writes their replies.  If the connection went on earlier, those replies would be ready, and still
wait for all of its next TURN_SECONDS.  A turn in which nothing happens takes only microseconds.
But busy clients would fill each skipped turn, and leave the connection a third of its share.  Beside them it skips none.

Yielding has one danger.  A client may send everything and close without reading its replies.  Then our first replies
break the connection while requests still wait.  These requests were received, so they are still carried out: those in
the backlog, and those that the kernel holds (unless they are encrypted).

`Link` in connection.py does all this.  This module has the limits, and a transport for a connection that has broken.
Redis reads 16 KB from each client in a turn (networking.c, PROTO_IOBUF_LEN).
"""

import asyncio

SLICE_BYTES = 32 * 1024
"""The size of a connection's first slice.  Even the smallest requests of this much input take only milliseconds."""
TURN_SECONDS = 0.004
"""How long one connection may work before it gives way.  Shorter turns would make the batches of a log too small."""
SLICE_BYTES_MAX = 128 * 1024
"""The size of the largest slice.  Cutting large values into small slices would halve their rate.  The price is one
long turn, of some tens of milliseconds, if tiny requests follow large ones."""


class BrokenTransport(asyncio.Transport):
    """Stands in for the transport of a broken connection while its last requests are carried out.  Output is dropped."""

    def __init__(self, broken: asyncio.Transport, error: Exception | None) -> None:
        super().__init__({name: broken.get_extra_info(name) for name in ("peername", "sockname")})
        self.error = error

    def is_closing(self) -> bool:
        return True

    def get_write_buffer_size(self) -> int:
        return 0

    def _ignore(self, *arguments: object, **keywords: object) -> None:
        pass

    write = writelines = set_write_buffer_limits = close = abort = _ignore
