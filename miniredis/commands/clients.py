"""CLIENT: commands about one's own connection, and an administrator's commands about all connections.

Source: Redis 7.2 `networking.c`, clientCommand.
"""

from collections.abc import Callable, Container, Sequence
from typing import TYPE_CHECKING, Any

from miniredis.clients.listing import line_of
from miniredis.clients.pausing import ALL, WRITES
from miniredis.command import ADMIN, LOADING, NOSCRIPT, STALE, command
from miniredis.commands.connection import checked_name
from miniredis.errors import RedisError, SyntaxFault
from miniredis.introspection.help import add_help
from miniredis.numbers import INT64_MAX, integer, integer_between, parse_integer
from miniredis.wire.replies import NO_REPLY, OK, SetReply, Status, Verbatim

if TYPE_CHECKING:
    from miniredis.session import Session

ANY_TIME = NOSCRIPT | LOADING | STALE
ADMINISTRATION = ADMIN | ANY_TIME


# -- this connection ------------------------------------------------------------------------------------------------


@command("CLIENT ID", ANY_TIME, since="5.0.0", group="connection")
def client_id(session: Session) -> int:
    """Return the number of this connection.  Later connections have higher numbers.  O(1)."""
    return session.id


@command("CLIENT INFO", ANY_TIME, since="6.2.0", group="connection")
def client_info(session: Session) -> Verbatim:
    """Return this connection's line of CLIENT LIST.  O(1)."""
    return Verbatim(line_of(session) + "\n")


@command("CLIENT GETNAME", ANY_TIME, since="2.6.9", group="connection")
def client_getname(session: Session) -> bytes | None:
    """Return the name given by CLIENT SETNAME, or nil if there is none.  O(1)."""
    return session.name or None


@command("CLIENT SETNAME connection-name", ANY_TIME, since="2.6.9", group="connection")
def client_setname(session: Session, name: bytes) -> Status:
    """Give this connection a name; an empty one takes it away.  O(1)."""
    session.name = checked_name(name, "Client names")
    return OK


@command("CLIENT SETINFO <LIB-NAME libname | LIB-VER libver>", ANY_TIME, since="7.2.0", group="connection")
def client_setinfo(session: Session, attribute: bytes, value: bytes) -> Status:
    """Say which client library this is, and which version.  O(1)."""
    word = attribute.lower()
    if word not in (b"lib-name", b"lib-ver"):
        raise RedisError(f"ERR Unrecognized option '{attribute.decode('latin-1')}'")
    checked_name(value, word.decode())
    if word == b"lib-name":
        session.library_name = value
    else:
        session.library_version = value
    return OK


@command("CLIENT GETREDIR", ANY_TIME, since="6.0.0", group="connection")
def client_getredir(session: Session) -> int:
    """Return the id of the client that gets the invalidations: 0 without REDIRECT, -1 if tracking is off.  O(1)."""
    return -1 if session.tracker is None else session.tracker.redirect


@command("CLIENT TRACKINGINFO", ANY_TIME, since="6.2.0", group="connection")
def client_trackinginfo(session: Session) -> dict[bytes, Any]:
    """Describe how this connection tracks keys.  O(N) in its prefixes."""
    tracker = session.tracker
    if tracker is None:
        return {b"flags": SetReply([b"off"]), b"redirect": -1, b"prefixes": []}
    flags = {
        b"on": True,
        b"bcast": tracker.broadcast,
        b"optin": tracker.opt_in,
        b"caching-yes": tracker.opt_in and tracker.caching_said,
        b"optout": tracker.opt_out,
        b"caching-no": tracker.opt_out and tracker.caching_said,
        b"noloop": tracker.no_loop,
        b"broken_redirect": tracker.redirect_broken,
    }
    active = SetReply(name for name, is_set in flags.items() if is_set)
    return {b"flags": active, b"redirect": tracker.redirect, b"prefixes": tracker.prefixes}


@command("CLIENT REPLY <ON | OFF | SKIP>", ANY_TIME, since="3.2.0", group="connection")
def client_reply(session: Session, mode: bytes) -> Any:
    """Switch replies on or off, or skip the reply to the next command.  O(1)."""
    # The mode "skip" drops the reply to this request, "skip next" that to the next one, and "skip both" drops both.
    word = mode.upper()
    if word == b"ON":
        announced = session.reply_mode in ("skip next", "skip both")  # by a SKIP within the same EXEC
        session.reply_mode = "skip next" if announced else "on"
        session.state_changed()
        return OK
    if word not in (b"OFF", b"SKIP"):
        raise SyntaxFault
    if word == b"OFF":
        session.reply_mode = "off"
    elif session.reply_mode != "off":
        session.reply_mode = "skip both" if session.reply_mode == "skip" else "skip next"
    session.state_changed()
    return NO_REPLY


@command("CLIENT NO-EVICT <ON | OFF>", ADMINISTRATION, since="7.0.0", group="connection")
def client_no_evict(session: Session, switch: bytes) -> Status:
    """Mark this client as exempt from eviction.  This server evicts no clients, so only the flag changes.  O(1)."""
    session.no_evict = on_or_off(switch)
    return OK


@command("CLIENT NO-TOUCH <ON | OFF>", ANY_TIME, since="7.2.0", group="connection")
def client_no_touch(session: Session, switch: bytes) -> Status:
    """Keep the commands of this client from marking keys as recently used.  O(1)."""
    session.no_touch = on_or_off(switch)
    session.state_changed()
    return OK


def on_or_off(switch: bytes) -> bool:
    word = switch.upper()
    if word not in (b"ON", b"OFF"):
        raise SyntaxFault
    return word == b"ON"


# -- all connections ------------------------------------------------------------------------------------------------


@command(
    "CLIENT LIST [TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] [ID client-id [client-id ...]]",
    ADMINISTRATION,
    since="2.4.0",
    group="connection",
)
def client_list(session: Session, *words: bytes) -> Verbatim:
    """Return a line about each client, or about the chosen ones.  O(N) in the clients."""
    sessions = session.engine.sessions
    shown: Sequence[Session] = list(sessions.values())
    if len(words) == 2 and words[0].upper() == b"TYPE":
        kind = client_type(words[1])
        shown = [client for client in shown if client.type == kind]
    elif len(words) > 1 and words[0].upper() == b"ID":
        ids = [integer(word, "ERR Invalid client ID") for word in words[1:]]
        shown = [sessions[number] for number in ids if number in sessions]
    elif words:
        raise SyntaxFault
    return Verbatim("".join(line_of(client) + "\n" for client in shown))


def client_type(word: bytes) -> str:
    """Parse a client type into normal, slave, pubsub or master.  Raises RedisError."""
    name = word.decode("latin-1").lower()
    if name not in ("normal", "slave", "replica", "pubsub", "master"):
        raise RedisError(f"ERR Unknown client type '{word.decode('latin-1')}'")
    return "slave" if name == "replica" else name


@command(
    "CLIENT KILL <ip:port | <[ID client-id] | [TYPE <NORMAL | MASTER | SLAVE | REPLICA | PUBSUB>] | [USER username] | "
    "[ADDR ip:port] | [LADDR ip:port] | [SKIPME <YES | NO>] | [MAXAGE maxage] ...>>",
    ADMINISTRATION,
    since="2.4.0",
    group="connection",
    arity=-3,
)
def client_kill(session: Session, *words: bytes) -> Any:
    """Close the connections that fit every filter given; the reply counts them.  O(N) in the clients."""
    everyone = list(session.engine.sessions.values())
    if len(words) == 1:  # this form takes only an address
        address = words[0].decode("latin-1")
        for client in everyone:
            if client.address == address:
                kill(client, session)
                return OK
        raise RedisError("ERR No such client")

    filters, skip_me = kill_filters(words, session.engine.acl.users)
    victims = [client for client in everyone if all(fits(client) for fits in filters)]
    if skip_me:
        victims = [client for client in victims if client is not session]
    for victim in victims:
        kill(victim, session)
    return len(victims)


def kill_filters(words: Sequence[bytes], users: Container[bytes]) -> tuple[list[Callable[[Session], bool]], bool]:
    """Return the filters of CLIENT KILL, and whether the caller's own connection is spared.

    If a filter is given twice, the last one counts.
    """
    required: dict[str, Any] = {}  # by the attribute of a session
    skip_me = True
    least_age_s = 0
    remaining = iter(words)
    for option in remaining:
        value = next(remaining, None)
        if value is None:
            raise SyntaxFault
        name = option.upper()
        text = value.decode("latin-1")
        if name == b"ID":
            required["id"] = integer_between(value, 1, INT64_MAX, "ERR client-id should be greater than 0")
        elif name == b"TYPE":
            required["type"] = client_type(value)
        elif name == b"ADDR":
            required["address"] = text
        elif name == b"LADDR":
            required["local_address"] = text
        elif name == b"USER":
            if value not in users:
                raise RedisError(f"ERR No such user '{text}'")
            required["user"] = value.decode(errors="surrogateescape")
        elif name == b"MAXAGE":
            least_age_s = integer(value, "ERR maxage is not an integer or out of range")
            if least_age_s <= 0:
                raise RedisError("ERR maxage should be greater than 0")
        elif name == b"SKIPME" and text.lower() in ("yes", "no"):
            skip_me = text.lower() == "yes"
        else:
            raise SyntaxFault

    # MAXAGE selects the clients that are at least so old.  All other filters compare an attribute.
    filters = [_attribute_filter(attribute, value) for attribute, value in required.items()]
    if least_age_s:
        filters.append(lambda session: session.engine.now_ms - session.created_ms >= 1000 * least_age_s)
    return filters, skip_me


def _attribute_filter(attribute: str, required: Any) -> Callable[[Session], bool]:
    return lambda session: bool(getattr(session, attribute) == required)


def kill(victim: Session, by: Session) -> None:
    """Close `victim` and drop its unsent replies.  A client that kills itself still gets its replies."""
    if victim is not by:
        victim.out.clear()
    victim.close("CLIENT KILL")


@command("CLIENT UNBLOCK client-id [TIMEOUT | ERROR]", ADMINISTRATION, since="5.0.0", group="connection")
def client_unblock(session: Session, number: bytes, *reason: bytes) -> int:
    """End a client's wait in a command such as BLPOP.  Return 1 if it was waiting.  O(log N) in the clients."""
    with_error = False
    if reason:
        word = reason[0].upper()
        if len(reason) > 1 or word not in (b"TIMEOUT", b"ERROR"):
            raise RedisError("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
        with_error = word == b"ERROR"
    engine = session.engine
    target = engine.sessions.get(integer(number))
    if target is None or target not in engine.blocked_clients.sessions:
        return 0
    if with_error:
        engine.blocked_clients.interrupt(target, RedisError("UNBLOCKED client unblocked via CLIENT UNBLOCK"))
    else:
        engine.blocked_clients.time_out(target)
    return 1


@command("CLIENT PAUSE timeout [WRITE | ALL]", ADMINISTRATION, since="3.0.0", group="connection")
def client_pause(session: Session, timeout: bytes, *mode: bytes) -> Status:
    """Hold back all commands, or those that write, for `timeout` milliseconds.  O(1)."""
    what = ALL
    if mode:
        word = mode[0].upper()
        if len(mode) > 1 or word not in (b"WRITE", b"ALL"):
            raise RedisError("ERR CLIENT PAUSE mode must be WRITE or ALL")
        what = ALL if word == b"ALL" else WRITES
    session.engine.pause.begin(what, milliseconds(session, timeout))
    return OK


@command("CLIENT UNPAUSE", ADMINISTRATION, since="6.2.0", group="connection")
def client_unpause(session: Session) -> Status:
    """Release the commands that CLIENT PAUSE holds back.  O(N) in the clients."""
    session.engine.pause.end()
    return OK


def milliseconds(session: Session, text: bytes) -> int:
    """Parse a timeout in whole milliseconds.  Raises the errors of WAIT and CLIENT PAUSE."""
    number = parse_integer(text)
    if number is None:
        raise RedisError("ERR timeout is not an integer or out of range")
    if number < 0:
        raise RedisError("ERR timeout is negative")
    if number > INT64_MAX - session.engine.now_ms:
        raise RedisError("ERR timeout is out of range")
    return number


add_help("CLIENT", since="5.0.0")
