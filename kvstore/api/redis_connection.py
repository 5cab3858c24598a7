"""The connection of one Redis client.

Its commands run one after the other, also in a pipeline.  If they ran at once, a GET could overtake the SET before it.
A long pipeline gives way to the other connections after TURN_SECONDS, and is carried out even if its sender has gone.
"""

from typing import Any

from serving.connection import Connection, Limits
from serving.fairness import TURN_SECONDS
from serving.kernel_buffers import input_left_in
from serving.open_connections import OpenConnections

from ..errors import KvError
from ..wire.resp import ProtocolError, RequestReader, encode, encode_error, single_request
from .redis_commands import Keyspace, Session

COMMANDS_PER_TURN = 200
READ_AHEAD_BYTES = 256 * 1024
LIMITS = Limits(slow_reader_bytes=0, crowded_bytes=64 * 1024 * 1024)
"""With `crowded_bytes` of unread replies, the connection `is_crowded` and runs no command.  0 turns the other limit off."""


class RedisConnection(Connection):
    """Reads requests, hands them to a Session, and writes its replies."""

    half_closable = True  # `printf ... | nc` ends its direction before the replicas have answered

    def __init__(self, connections: OpenConnections, keyspace: Keyspace) -> None:
        super().__init__(connections, LIMITS)
        self._reader = RequestReader()
        self._session = Session(keyspace, self._on_result)
        self._is_waiting = False  # whether a command has begun, and has no result yet
        self._is_working = False  # whether `_work` is running, so that a result must not call it again
        self._gives_way = False  # whether `_work` has paused for other connections, and is scheduled to go on
        self._sender_is_gone = False  # whether the client has disconnected, and has left commands to run
        self._has_work = False  # whether `_work` must go on after the current command
        self._unread = 0  # the bytes that have come since the reader last had no whole request

    def data_received(self, data: bytes) -> None:
        # The fast path: an idle connection has received exactly one short request.
        if not (self._has_work or self._is_waiting or self.is_crowded):
            request = single_request(data)
            if request:
                self._is_waiting = True
                self._session.execute(request)
                return

        self._reader.receive(data)
        self._unread += len(data)
        self._work()
        if self._unread > READ_AHEAD_BYTES:
            self.hold("read ahead", deaf=True)  # backpressure: pause reading until these commands have run

    def half_closed(self) -> None:
        """Run the remaining commands of a client that will send no more, and then close."""
        self._work()

    def relieved(self) -> None:
        """Go on with the commands, now that the client has read enough of its replies."""
        self._work()

    def drain(self) -> None:
        """Finish the current command and close, for a graceful shutdown."""
        self._session.is_ending = True
        self._work()

    def lost(self, why: Exception | str | None) -> None:
        """Run the rest of a pipeline whose client has disconnected."""
        if self._has_work and not isinstance(why, str):  # a text would mean that this node has closed the connection
            self._sender_is_gone = True
            self._reader.receive(input_left_in(self.transport))
            self._work()

    def _next_commands(self) -> None:
        """Go on with a pipeline after the other connections have had their turn."""
        self._gives_way = False
        self._work()

    def _work(self) -> None:
        """Run commands until one must wait for other nodes, none is left, or the client does not read its replies."""
        if self._gives_way:
            return
        self._is_working = True
        self._has_work = True
        turn_ends = self.loop.time() + TURN_SECONDS
        try:
            for _ in range(COMMANDS_PER_TURN):
                if self._sender_is_gone:  # nobody reads the replies, so only a shutdown stops the commands
                    must_stop = self.connections.stopping
                else:
                    must_stop = self.is_crowded or self.closing
                if self._is_waiting or must_stop:
                    return

                request = None if self._session.is_ending else self._reader.next_request()
                if request is None:
                    self._on_no_request()
                    return
                self._is_waiting = True
                self._session.execute(request)
                if self._is_waiting:  # the result comes later, and `_on_result` will go on
                    return
                if self.loop.time() >= turn_ends:
                    break

            self._gives_way = True
            self.loop.call_soon(self._next_commands)
        except ProtocolError as error:
            self.write(encode_error("ERR", f"Protocol error: {error}"))
            self.close("protocol error")
            self._sender_is_gone = False
        finally:
            self._is_working = False

    def _on_no_request(self) -> None:
        """Close the connection if no further request can follow, or else read on."""
        self._unread = 0
        self._has_work = not self._reader.is_empty  # a half-read request rules out the fast path
        if self.peer_ended or self._session.is_ending:
            self.close()
        elif self.held:
            self.resume("read ahead")

    def _on_result(self, result: Any) -> None:
        """Send the reply to the current command, and go on with the next one."""
        if isinstance(result, KvError):
            self.post(encode_error(result.word, str(result)))
        else:
            self.post(encode(result, self._session.protocol))
        self._is_waiting = False
        if (self._has_work or self._session.is_ending) and not self._is_working:
            self._work()
