"""What grpclib lacks on a port whose client gives up often: a cancelled call frees all that it holds.

Envoy cancels every check that takes too long.  If the reset arrives in the same read as its call, grpclib cancels a task
that has not begun, so the `finally` that releases the stream never runs.  The call's bytes are then missing from the
connection's flow-control window for good.  Once that window is used up, no call arrives any more, and all limits are off.

So the stream is released by a callback of the task, which runs however the task ends.  This needs private names of grpclib,
and pyproject.toml therefore allows only the versions that are tested.

Sources: vmagamedov/grpclib, issue 217; gRPC's "Status codes and their use".
"""

import asyncio
from collections.abc import Callable

from grpclib import protocol
from grpclib.const import Status
from grpclib.exceptions import GRPCError
from grpclib.server import Handler, Server, Stream


class _ReleasingHandler(Handler):
    """Runs the calls of one connection, and releases each when its task has ended."""

    def accept(
        self, stream: protocol.Stream, headers: list[tuple[str, str]], release_stream: Callable[[], object]
    ) -> None:
        def release(task: asyncio.Task[None]) -> None:
            release_stream()
            self._tasks.pop(stream, None)
            self._cancelled.discard(task)
            if stream.wrapper is not None:
                stream.wrapper._error = None  # its traceback is a reference cycle that holds the received bytes

        # grpclib fails a call whose binary metadata is not Base64, and the limiter reads no metadata.
        text_headers = [(name, value) for name, value in headers if not name.endswith("-bin")]
        super().accept(stream, text_headers, lambda: None)
        self._tasks[stream].add_done_callback(release)

    def cancel(self, stream: protocol.Stream) -> None:
        if stream in self._tasks:  # grpclib may have dropped a task that is done, whose callback has not run yet
            super().cancel(stream)


class ReleasingServer(Server):
    """grpclib's server, with a `_ReleasingHandler` for each connection."""

    def _protocol_factory(self) -> protocol.H2Protocol:
        self.__gc_step__()  # forgets the handlers of closed connections
        handler = _ReleasingHandler(self._mapping, self._codec, self._status_details_codec, self.__dispatch__)
        self._handlers.add(handler)
        # A proxy may copy an end user's bytes into the metadata.  With grpclib's ASCII, one of them ends the connection.
        self._h2_config.header_encoding = "latin-1"
        return protocol.H2Protocol(handler, self._config, self._h2_config)


async def only_message[Question, Answer](stream: Stream[Question, Answer]) -> Question:
    """Return the message of a unary call.  Raises GRPCError for a client's mistake, where grpclib would log a traceback."""
    try:
        message = await stream.recv_message()
    except NotImplementedError:
        raise GRPCError(Status.UNIMPLEMENTED, "compressed messages are not supported") from None
    except AssertionError:  # grpclib has no other exception for this
        raise GRPCError(Status.INVALID_ARGUMENT, "the call ends in the middle of its message") from None
    if message is None:
        raise GRPCError(Status.UNIMPLEMENTED, "the call has no message")
    return message
