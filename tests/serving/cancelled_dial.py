"""A connection whose dialling is cancelled just after it was made, as by a timeout that runs out at that moment."""

import asyncio
import socket
from contextlib import asynccontextmanager


@asynccontextmanager
async def cancelled_dial(protocol):
    """Dial with `protocol`, and run the block after the cancellation.  No callback may raise until the block ends.

    uvloop closes such a connection without `connection_lost`, and its transport's `is_closing` stays false.
    """
    loop = asyncio.get_running_loop()
    failures = []
    loop.set_exception_handler(lambda _, context: failures.append(context["message"]))
    connection_made = protocol.connection_made

    def made_too_late(transport):
        connection_made(transport)
        dialling.cancel()

    protocol.connection_made = made_too_late
    with socket.create_server(("127.0.0.1", 0)) as peer:
        dialling = loop.create_task(loop.create_connection(lambda: protocol, *peer.getsockname()))
        await asyncio.wait([dialling])
        assert dialling.cancelled()
        yield
    assert failures == []
