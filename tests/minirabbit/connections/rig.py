"""The ways in which a client's connection can end."""

from minirabbit.wire.methods import ConnectionClose

ENDS = {
    "the client closes": lambda session: session.receive(ConnectionClose(200, "").frame(0)),
    "the server closes": lambda session: session.close(320, "by an operator"),
    "the socket dies": lambda session: session.lost(),
}
"""The ways in which a connection can end."""
