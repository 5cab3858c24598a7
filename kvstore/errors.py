"""The errors that a client or another node can get.  Each has an HTTP status and a first word for Redis clients."""


class KvError(Exception):
    """The base of all errors of the store.  `str()` is the sentence for the client."""

    status = 503
    word = "UNAVAILABLE"


class BadRequest(KvError):
    """The request is malformed, and nothing was done."""

    status = 400
    word = "ERR"


class NotFound(KvError):
    """The request names a key, a bucket type or a member that does not exist."""

    status = 404
    word = "ERR"


class Conflict(KvError):
    """The state of the key or the cluster does not allow the request, and nothing was done."""

    status = 409
    word = "ERR"


class PreconditionFailed(KvError):
    """The key is not as a conditional header of the request expects, and nothing was written."""

    status = 412


class TooLarge(KvError):
    """A key or a value passes its limit, and nothing was done."""

    status = 413
    word = "ERR"


class Unavailable(KvError):
    """A node could not be reached, or has refused.  Nothing was done, so another node may be tried."""


class StaleRing(Unavailable):
    """The request was planned with an older ring than the receiver knows, and nothing was done."""


class Unreadable(Unavailable):
    """This node cannot read its copy of a key.  It keeps the record, as repair/unreadable.py explains."""


class NoAnswer(KvError):
    """The request was sent, and no reply came.  It may have been carried out."""

    word = "TIMEOUT"


class NoQuorum(KvError):
    """Too few replicas have answered.  A write stays on those that took it, and may appear later."""

    word = "NOQUORUM"


class UnusableFolder(Exception):
    """The data folder belongs to another node, is corrupt, or has a newer format."""


BY_NAME = {
    kind.__name__: kind
    for kind in (
        BadRequest,
        NotFound,
        Conflict,
        PreconditionFailed,
        TooLarge,
        Unavailable,
        StaleRing,
        NoAnswer,
        NoQuorum,
    )
}
"""The errors that travel between nodes, by the name under which they are sent."""


def name_of(error: KvError) -> str:
    """Return the name under which an error is sent: that of its class, or of the nearest base that other nodes know."""
    return next(kind.__name__ for kind in type(error).__mro__ if kind.__name__ in BY_NAME)
