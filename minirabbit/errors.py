"""The errors that a client can see: one class for each reply code of AMQP 0-9-1.

A reply code decides what ends.  After a soft error the channel is closed and the connection lives on; after a hard error the
connection is closed.  The reply text is the name of the code, a dash and the explanation, as RabbitMQ writes it:

    raise NotFound("no queue 'jobs' in vhost '/'")     Channel.Close 404 "NOT_FOUND - no queue 'jobs' in vhost '/'"

A bug in the server fails an assertion instead.  Source: AMQP 0-9-1, "Reply codes" (amqp0-9-1.xml).
"""

TEXT_MAX = 255
"""The most bytes that a short string, and so a reply text, can have."""


class AmqpError(Exception):
    """A rule of the protocol was broken; the peer is told `code` and the text."""

    code = 541
    name = "INTERNAL_ERROR"

    def __init__(self, explanation: str = "") -> None:
        self.explanation = explanation
        super().__init__(self.text)

    @property
    def text(self) -> str:
        """The reply text, cut to what a short string can hold."""
        whole = f"{self.name} - {self.explanation}" if self.explanation else self.name
        return whole.encode("utf-8", "surrogateescape")[:TEXT_MAX].decode("utf-8", "ignore")


class ChannelError(AmqpError):
    """A soft error: the channel closes, the connection lives on."""


class ConnectionError_(AmqpError):
    """A hard error: the connection closes.  The underscore keeps Python's own ConnectionError visible."""


class ContentTooLarge(ChannelError):
    code = 311
    name = "CONTENT_TOO_LARGE"


class AccessRefused(ChannelError):
    code = 403
    name = "ACCESS_REFUSED"


class NotFound(ChannelError):
    code = 404
    name = "NOT_FOUND"


class ResourceLocked(ChannelError):
    code = 405
    name = "RESOURCE_LOCKED"


class PreconditionFailed(ChannelError):
    code = 406
    name = "PRECONDITION_FAILED"


class ConnectionForced(ConnectionError_):
    code = 320
    name = "CONNECTION_FORCED"


class LoginRefused(ConnectionError_):
    """The only ACCESS_REFUSED that closes a connection: the user or the password is wrong."""

    code = 403
    name = "ACCESS_REFUSED"


class FrameError(ConnectionError_):
    code = 501
    name = "FRAME_ERROR"


class SyntaxFault(ConnectionError_):
    code = 502
    name = "SYNTAX_ERROR"


class CommandInvalid(ConnectionError_):
    code = 503
    name = "COMMAND_INVALID"


class ChannelFault(ConnectionError_):
    """A method came on a channel that is not open, or a channel was opened twice."""

    code = 504
    name = "CHANNEL_ERROR"


class UnexpectedFrame(ConnectionError_):
    code = 505
    name = "UNEXPECTED_FRAME"


class NotAllowed(ConnectionError_):
    code = 530
    name = "NOT_ALLOWED"


class NotImplemented_(ConnectionError_):
    """The underscore keeps Python's own NotImplemented visible."""

    code = 540
    name = "NOT_IMPLEMENTED"


class InternalError(ConnectionError_):
    code = 541
    name = "INTERNAL_ERROR"
