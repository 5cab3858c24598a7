"""A stream with every kind of frame."""

from tests.minirabbit.wire.frames import ACK, HEARTBEAT, PUBLISH, frame, header, message

OTHER = PUBLISH.replace(b"\x01k", b"\x01j")
PERSISTENT = b"\x10\x00\x02"
STREAM = (
    message(1, b"one")
    + message(1, b"two")
    + message(1, b"three")
    + HEARTBEAT
    + message(1, b"")
    + frame(1, 1, ACK)
    + message(2, b"two", OTHER, PERSISTENT)
    + message(2, b"a body in pieces", piece=5)
    + frame(1, 1, PUBLISH)
    + message(2, b"two")
    + frame(2, 1, header(4))
    + HEARTBEAT
    + frame(3, 1, b"mi")
    + frame(1, 3, ACK)
    + frame(3, 1, b"xd")
)
