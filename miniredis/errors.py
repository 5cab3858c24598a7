"""The errors a client can see: one class for each error that several commands can raise.

An error reply is a line whose first word is its code.  Clients check the code, such as `WRONGTYPE`, and people read the
rest.  A text that only one command uses is in that command.  `Engine.fault` handles any other exception as a bug.
"""

from collections.abc import Sequence

SERVER_CODES = {
    "ASK", "BUSY", "BUSYGROUP", "BUSYKEY", "CLUSTERDOWN", "CROSSSLOT", "DENIED", "ERR", "EXECABORT", "INVALIDOBJ",
    "IOERR", "LOADING", "MASTERDOWN", "MISCONF", "MOVED", "NOAUTH", "NOGROUP", "NOMASTERLINK", "NOPERM", "NOPROTO",
    "NOREPLICAS", "NOSCRIPT", "NOTBUSY", "OOM", "READONLY", "TESTFAILED", "TRYAGAIN", "UNBLOCKED", "UNKILLABLE",
    "WRONGPASS", "WRONGTYPE",
}  # fmt: skip
"""The codes of the server's own errors.  Each has its counter in INFO errorstats, however many codes scripts invent."""

OUTPUT_LIMIT = "output buffer limit"
"""Why the connection of a client or a replica is closed if too much of its output is unsent."""


class RedisError(Exception):
    """Sent as `-text`.  The first word of `text` is the code, counted in INFO errorstats."""

    text = "ERR"

    def __init__(self, text: str | bytes | None = None) -> None:
        if text is not None:
            self.text = text if isinstance(text, str) else text.decode("latin-1")
        super().__init__(self.text)

    @property
    def code(self) -> str:
        return self.text.split(" ", 1)[0]


class Redirection(RedisError):
    """The request does not run on this node of a cluster.  A refused EXEC gets it in place of EXECABORT."""


class WrongType(RedisError):
    text = "WRONGTYPE Operation against a key holding the wrong kind of value"


class SyntaxFault(RedisError):
    text = "ERR syntax error"


class NotAnInteger(RedisError):
    text = "ERR value is not an integer or out of range"


class NotAFloat(RedisError):
    text = "ERR value is not a valid float"


class NoSuchKey(RedisError):
    text = "ERR no such key"


class IndexOutOfRange(RedisError):
    text = "ERR index out of range"


class OutOfMemory(RedisError):
    text = "OOM command not allowed when used memory > 'maxmemory'."


class Busy(RedisError):
    text = "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE."


class BusyWithFunction(Busy):
    text = "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE."


class StringTooLong(RedisError):
    text = "ERR string exceeds maximum allowed size (proto-max-bulk-len)"


def wrong_subcommand(name: bytes, container: str) -> RedisError:
    """Return the error for an unknown or malformed subcommand.  `name` is spelled as the client sent it."""
    shown = name[:128].decode("latin-1")
    return RedisError(f"ERR unknown subcommand or wrong number of arguments for '{shown}'. Try {container} HELP.")


class ProtocolError(Exception):
    """The bytes are not RESP.  The reply is `-ERR Protocol error: text`, and then the connection is closed."""

    def reply(self) -> bytes:
        return b"-ERR Protocol error: %b\r\n" % self.args[0].encode("latin-1")


class CrossProtocol(ProtocolError):
    """The client speaks HTTP.  The connection is closed without a reply, before the request's body is read.

    A browser lets every web page send HTTP to any port of this machine, and such a body may hold inline commands.
    """

    def reply(self) -> bytes:
        return b""


def wrong_arity(name: str) -> RedisError:
    """Return the error for a wrong number of arguments.  `name` is in lower case, such as `get` or `config|get`."""
    return RedisError(f"ERR wrong number of arguments for '{name}' command")


def unknown_command(request: Sequence[bytes]) -> RedisError:
    """Return the error for an unknown command.  It shows at most 128 bytes of the arguments."""
    shown = ""
    for argument in request[1:]:
        if len(shown) >= SHOWN_MAX:
            break
        shown += f"'{printed(argument, SHOWN_MAX - len(shown))}' "
    return RedisError(f"ERR unknown command '{printed(request[0])}', with args beginning with: {shown}")


def unknown_subcommand(request: Sequence[bytes]) -> RedisError:
    """Return the error for an unknown subcommand."""
    container = printed(request[0]).upper()
    subcommand = printed(request[1])
    return RedisError(f"ERR unknown subcommand '{subcommand}'. Try {container} HELP.")


SHOWN_MAX = 128


def printed_whole(word: bytes) -> str:
    """Return `word` as C prints it in an error without a limit: up to the first zero byte."""
    return printed(word, len(word))


def printed(word: bytes, limit: int = SHOWN_MAX) -> str:
    """Return `word` as C prints it in an error: up to `limit` bytes, or to the first zero byte."""
    before_zero, _, _ = word[:limit].partition(b"\0")
    return before_zero.decode("latin-1")
