"""The connection of one Redis client.

Its commands run one after the other, also in a pipeline.  If they ran at once, a GET could overtake the SET before it.
The exception is in pipeline.py: writes may overlap, so that they share an fsync.

The commands run in *turns*, so that a long pipeline cannot starve the other connections:

    a turn ends when                              and the next one is begun by
    a command waits for other nodes or the disk   _on_result
    a command waits for overlapping ones          _go_on
    no whole request is left                      data_received
    too many replies are unread (`is_crowded`)    relieved
    its time or its commands are used up          _next_commands, after the other connections

A pipeline is carried out even if its client has gone.
"""

from typing import Any

from serving.connection import Connection, Limits
from serving.fairness import TURN_SECONDS
from serving.kernel_buffers import input_left_in
from serving.open_connections import OpenConnections

from ..errors import KvError
from ..wire.resp import ProtocolError, RequestReader, encode, encode_error, single_request
from .pipeline import Pipeline
from .redis_commands import Keyspace, Session

COMMANDS_PER_TURN = 200
READ_AHEAD_BYTES = 256 * 1024
LIMITS = Limits(
    crowded_bytes=64 * 1024 * 1024,  # so many bytes of unread replies pause the commands
    slow_reader_bytes=0,  # unread replies alone never pause reading
)


class RedisConnection(Connection):
    """Reads requests, hands them to a Session, and writes its replies."""

    half_closable = True  # `printf ... | nc` ends its direction before the replicas have answered

    def __init__(self, connections: OpenConnections, keyspace: Keyspace) -> None:
        super().__init__(connections, LIMITS)
        self._reader = RequestReader()
        self._session = Session(keyspace, self._on_result)
        self._awaits_result = False
        self._runs_without_client = False

        self._pipeline = Pipeline(keyspace, self._post_reply, self._go_on)
        self._shares_fsyncs = keyspace.node.settings.sync == "always"  # otherwise no write waits for one
        self._postponed: list[bytes] | None = None  # the next request, if it waits for the overlapping commands

        self._has_pending_input = False  # a request, a part of one, or the end of the stream may still need a turn
        self._bytes_read_ahead = 0  # since the reader last had no whole request

        self._is_in_turn = False
        self._is_giving_way = False  # the next turn is scheduled, and nothing may begin it earlier

    # What happens to the connection

    def data_received(self, data: bytes) -> None:
        # The fast path: an idle connection has received exactly one short request.
        if not (self._has_pending_input or self._awaits_result or self.is_crowded):
            request = single_request(data)
            if request:
                self._awaits_result = True
                self._session.execute(request)
                return

        self._reader.receive(data)
        self._bytes_read_ahead += len(data)
        self._take_turn()
        if self._bytes_read_ahead > READ_AHEAD_BYTES:
            self.hold("read ahead", deaf=True)  # backpressure: a deaf connection does not read its socket

    def half_closed(self) -> None:
        """Run the remaining commands of a client that will send no more, and then close."""
        self._take_turn()

    def relieved(self) -> None:
        """Go on with the commands, now that the client has read enough of its replies."""
        self._take_turn()

    def drain(self) -> None:
        """Finish the commands that have begun and close, for a graceful shutdown."""
        self._session.is_ending = True
        self._take_turn()

    def lost(self, why: Exception | str | None) -> None:
        """Run the rest of a pipeline whose client has disconnected."""
        was_closed_by_this_node = isinstance(why, str)
        if self._has_pending_input and not was_closed_by_this_node:
            self._runs_without_client = True
            self._reader.receive(input_left_in(self.transport))
            self._take_turn()
        else:
            self._drop_input()

    def _drop_input(self) -> None:
        """Free the input that will never run.  The connection itself is in a reference cycle: see serving/garbage.py."""
        self._reader = RequestReader()
        self._postponed = None

    # Turns

    def _take_turn(self) -> None:
        """Run commands until the turn ends in one of the five ways that are listed at the top."""
        if self._is_giving_way:
            return
        self._is_in_turn = True
        self._has_pending_input = True
        turn_ends = self.loop.time() + TURN_SECONDS
        try:
            for _ in range(COMMANDS_PER_TURN):
                if self._runs_without_client:  # nobody reads the replies, so only a shutdown stops the commands
                    must_stop = self.connections.stopping
                else:
                    must_stop = self.is_crowded or self.closing
                if self._awaits_result or must_stop:
                    return

                request = None if self._session.is_ending else self._postponed or self._reader.next_request()
                self._postponed = None
                if request is None:
                    self._on_no_request()
                    return

                if self._shares_fsyncs and not self._session.in_multi and self._pipeline.admits(request):
                    self._pipeline.begin(request)
                elif self._pipeline.commands:
                    self._postponed = request
                    return
                else:
                    self._awaits_result = True
                    self._session.execute(request)
                    if self._awaits_result:  # otherwise `execute` has called `_on_result` already
                        return
                if self.loop.time() >= turn_ends:
                    break
            self._schedule_next_turn()
        except ProtocolError as error:
            if not self._pipeline.commands:  # their replies come first, and then the reader raises the error again
                self._on_protocol_error(error)
        finally:
            self._is_in_turn = False

    def _schedule_next_turn(self) -> None:
        self._is_giving_way = True
        self.loop.call_soon(self._next_commands)

    def _next_commands(self) -> None:
        """Go on with a pipeline after the other connections have had their turn."""
        self._is_giving_way = False
        self._take_turn()

    def _on_protocol_error(self, error: ProtocolError) -> None:
        """Write the error at once, close, and run nothing that follows the bad request."""
        self.write(encode_error("ERR", f"Protocol error: {error}"))
        self.close("protocol error")
        self._runs_without_client = False
        self._drop_input()

    def _on_no_request(self) -> None:
        """Close the connection if no further request can follow, or else read on."""
        self._bytes_read_ahead = 0
        owes_replies = bool(self._pipeline.commands)
        self._has_pending_input = owes_replies or not self._reader.is_empty
        if self._runs_without_client:
            self._drop_input()
        elif self.peer_ended or self._session.is_ending:
            if not owes_replies:
                self.close()
        elif self.held:
            self.resume("read ahead")

    def _on_result(self, result: Any) -> None:
        """Answer a command that has run by itself, and go on with the next ones."""
        self._post_reply(result)
        self._awaits_result = False
        if (self._has_pending_input or self._session.is_ending) and not self._is_in_turn:
            self._take_turn()

    def _go_on(self) -> None:
        """Go on after an overlapping command has ended.  The others of the same fsync end first, and make room too."""
        if not self._is_in_turn and not self._is_giving_way:
            self._schedule_next_turn()

    def _post_reply(self, result: Any) -> None:
        """Post a reply, which is then written together with those of other connections."""
        if isinstance(result, KvError):
            self.post(encode_error(result.word, str(result)))
        else:
            self.post(encode(result, self._session.protocol))
