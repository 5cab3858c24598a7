"""The connection: its user, its database and its protocol version.

Redis has one socket per client and no session cookie.  So HELLO, AUTH, SELECT and CLIENT SETNAME apply until the
connection ends, or until RESET.  The commands that act on other clients are in `clients.py`.

Source: Redis 7.2 `networking.c`, `acl.c`.
"""

from typing import TYPE_CHECKING, Any

from miniredis.acl.selectors import Denial, Reason
from miniredis.command import ALLOW_BUSY, FAST, LOADING, NO_AUTH, NOSCRIPT, STALE, command
from miniredis.errors import RedisError, SyntaxFault, wrong_arity
from miniredis.numbers import integer, parse_integer
from miniredis.wire.replies import OK, Status
from miniredis.wire.requests import Request

if TYPE_CHECKING:
    from miniredis.session import Session

PONG = Status("PONG")
INT_MIN = -(2**31)
INT_MAX = 2**31 - 1


@command("PING [message]", FAST)
def ping(session: Session, *message: bytes) -> Any:
    """Answer PONG, or the message given.  O(1)."""
    if len(message) > 1:
        raise wrong_arity("ping")
    if session.careful and session.subscriptions and session.protocol == 2:
        return [b"pong", message[0] if message else b""]  # a subscriber of RESP2 gets it in the form of a message
    return message[0] if message else PONG


@command("ECHO message", LOADING | STALE | FAST)
def echo(session: Session, message: bytes) -> bytes:
    """Answer the message.  O(1)."""
    return message


@command("SELECT index", LOADING | STALE | FAST)
def select(session: Session, index: bytes) -> Status:
    """Work on another numbered database from now on.  O(1)."""
    number = integer(index)
    if not INT_MIN <= number <= INT_MAX:
        raise RedisError(f"ERR value is out of range, value must between {INT_MIN} and {INT_MAX}")
    if number:
        session.engine.refuse_in_cluster("SELECT")
    if not 0 <= number < len(session.engine.databases):
        raise RedisError("ERR DB index is out of range")
    session.select(number)
    return OK


@command("QUIT", NOSCRIPT | LOADING | STALE | FAST | NO_AUTH | ALLOW_BUSY, arity=-1)
def quit_(session: Session, *ignored: bytes) -> Status:
    """Close the connection once all earlier requests are answered.  O(1)."""
    session.close("QUIT")
    return OK


@command("RESET", NOSCRIPT | LOADING | STALE | FAST | NO_AUTH | ALLOW_BUSY, since="6.2.0")
def reset(session: Session) -> Status:
    """Make the connection as it was when it began: transaction, subscriptions, database, name, user.  O(1)."""
    session.reset()
    return Status("RESET")


# -- authentication -------------------------------------------------------------------------------------------------


def without_password(request: Request) -> Request:
    """Return an AUTH request as logs may show it: without its arguments."""
    redacted = [b"(redacted)" for _ in request[1:]]
    return [request[0], *redacted]


def without_hello_password(request: Request) -> Request:
    """Return a HELLO request as logs may show it: without the name and password after AUTH."""
    shown = list(request)
    word_counts = {b"AUTH": 3, b"SETNAME": 2}
    at = 2  # after HELLO and the version
    while at < len(shown):
        option = shown[at].upper()
        if option == b"AUTH" and at + 2 < len(shown):
            shown[at + 1 : at + 3] = [b"(redacted)", b"(redacted)"]
        at += word_counts.get(option, 1)
    return shown


@command(
    "AUTH [username] password",
    NOSCRIPT | LOADING | STALE | FAST | NO_AUTH | ALLOW_BUSY,
    redact=without_password,
)
def auth(session: Session, *words: bytes) -> Status:
    """Authenticate as a user; without a name, as the user `default`.  O(N) in the user's passwords."""
    if len(words) > 2:
        raise SyntaxFault
    if len(words) == 1 and session.engine.acl.default.no_password:
        raise RedisError(
            "ERR AUTH <password> called without any password configured for the default user. "
            "Are you sure your configuration is correct?"
        )
    user = words[0] if len(words) == 2 else b"default"
    password = words[-1]
    log_in(session, user, password)
    return OK


def log_in(session: Session, user: bytes, password: bytes, command_name: bytes = b"AUTH") -> None:
    """Let `session` act as `user` from now on.  Raises WRONGPASS, which the ACL log notes under `command_name`."""
    acl = session.engine.acl
    account = acl.users.get(user)
    if account is None or not account.accepts(password):
        acl.log.add(session, Denial(Reason.AUTH, 0, command_name), user)
        raise RedisError("WRONGPASS invalid username-password pair or user is disabled.")
    session.account = account
    session.authenticated = True
    session.state_changed()


@command(
    "HELLO [protover [AUTH username password] [SETNAME clientname]]",
    NOSCRIPT | LOADING | STALE | FAST | NO_AUTH | ALLOW_BUSY,
    since="6.0.0",
    redact=without_hello_password,
)
def hello(session: Session, *words: bytes) -> dict[bytes, Any]:
    """Agree on a protocol version, authenticate and take a name, all in one round trip.  O(1)."""
    # Parse all arguments before anything changes.
    version = None
    if words:
        version = parse_integer(words[0])
        if version is None:
            raise RedisError("ERR Protocol version is not an integer or out of range")
        if version not in (2, 3):
            raise RedisError("NOPROTO unsupported protocol version")
    credentials: tuple[bytes, bytes] | None = None
    name: bytes | None = None
    at = 1
    while at < len(words):
        option = words[at].upper()
        words_left = len(words) - at - 1
        if option == b"AUTH" and words_left >= 2:
            credentials = words[at + 1], words[at + 2]
            at += 3
        elif option == b"SETNAME" and words_left:
            name = checked_name(words[at + 1], "Client names")
            at += 2
        else:
            raise RedisError(f"ERR Syntax error in HELLO option '{words[at].decode('latin-1')}'")

    # Authenticate first, so that a wrong password changes neither the name nor the protocol.
    if credentials is not None:
        log_in(session, *credentials, b"HELLO")
    if not session.authenticated:
        raise RedisError(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> "
            "option can be used to authenticate the client and select the RESP protocol version at the same time"
        )
    if name is not None:
        session.name = name
    if version is not None:
        session.speak(version)
    return {
        b"server": b"redis",
        b"version": session.engine.version.encode(),
        b"proto": session.protocol,
        b"id": session.id,
        b"mode": session.engine.mode.encode(),
        b"role": b"master" if session.engine.replication.is_master else b"replica",
        b"modules": [],
    }


def checked_name(name: bytes, what: str) -> bytes:
    """Return `name` if CLIENT LIST can show it.  Otherwise raise a RedisError whose text begins with `what`."""
    if any(not ord("!") <= byte <= ord("~") for byte in name):
        raise RedisError(f"ERR {what} cannot contain spaces, newlines or special characters.")
    return name
