"""A *tunnel* copies bytes between two TCP connections, in both directions.  That is all that a proxy does at layer 4.

                ┌─────────┐ ──▶ Pipe ──▶ ┌─────────┐
    client ◀──▶ │ its leg │              │ its leg │ ◀──▶ backend
                └─────────┘ ◀── Pipe ◀── └─────────┘

A *leg* is one of the two connections, and a *pipe* is one direction.  The client and the backend should not notice that the
connection between them has two parts.  So besides the bytes, a pipe passes on backpressure, a half-close and a reset.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .leg import Leg

DESTINATION_IS_SLOW = "the other side of the tunnel is slow"
SOURCE_WAS_RESET = "the other side was reset"


def open_tunnel(client: Leg, backend: Leg) -> None:
    """Connect two legs with a pipe for each direction.  From then on, the legs call the methods of the pipes."""
    to_backend = Pipe(source=client, destination=backend)
    to_client = Pipe(source=backend, destination=client)
    client.attach(reads_into=to_backend, writes_from=to_client)
    backend.attach(reads_into=to_client, writes_from=to_backend)


class Pipe:
    """One direction of a tunnel: what is read from `source` is written to `destination`."""

    __slots__ = ("destination", "source", "write_to_destination")

    def __init__(self, source: Leg, destination: Leg) -> None:
        self.source = source
        self.destination = destination
        self.write_to_destination = destination.write_function()  # which encrypts if that leg has TLS

    def copy(self, data: bytes) -> None:
        """Pass on the bytes of one read from the source, whatever they mean."""
        source = self.source
        source.relayed_bytes += len(data)  # for the access log
        source.active_at = source.now()  # for the idle timeout
        self.write_to_destination(data)

    # Backpressure.  A write never blocks: what the destination cannot send yet waits in its buffer.  If the source is
    # faster, that buffer would grow without limit.

    def destination_full(self) -> None:
        """Stop reading, since 64 KB wait in the buffer.  Further bytes stay in the kernel, so TCP slows their sender down."""
        self.source.pause_reading(reason=DESTINATION_IS_SLOW)

    def destination_has_room(self) -> None:
        """Read again, since half of the buffer has been sent."""
        self.source.resume(reason=DESTINATION_IS_SLOW)

    # The end

    def source_half_closed(self) -> None:
        """End this direction, since the source has got a FIN, which says that no more bytes will come.

        The other direction stays open.  A client may send a request and its FIN, and then wait for the response.
        """
        other_direction_has_ended = self.destination.peer_ended  # the destination has got a FIN too
        if other_direction_has_ended:
            self.source.close_after_last_bytes()
            self.destination.close_after_last_bytes()
        else:
            self.destination.write_eof()  # sends a FIN behind the bytes that still wait

    def source_lost(self) -> None:
        """Reset the destination, since the source's socket is gone.  After a normal end, both are closing already.

        A FIN would be wrong here: its receiver would take a stream that has broken off for a whole one.
        """
        if not self.destination.closing:
            self.destination.abort(SOURCE_WAS_RESET)  # sends a reset (RST)
