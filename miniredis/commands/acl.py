"""ACL: managing users, and asking what they may do.  The package `acl` explains users and their rules.

Source: Redis 7.2 `acl.c`, aclCommand.
"""

import logging
from itertools import islice
from typing import TYPE_CHECKING, Any

from miniredis.acl.selectors import commands_in, has_spaces
from miniredis.acl.users import DEFAULT, RuleError, UnmatchedParenthesis
from miniredis.command import ADMIN, LOADING, NOSCRIPT, STALE, command, find
from miniredis.errors import RedisError, printed, printed_whole, wrong_arity, wrong_subcommand
from miniredis.introspection.facts import CATEGORIES
from miniredis.introspection.help import add_help
from miniredis.numbers import integer
from miniredis.wire.replies import OK, SetReply, Status
from miniredis.wire.requests import Request

if TYPE_CHECKING:
    from miniredis.session import Session

logger = logging.getLogger("miniredis")

ASKING = NOSCRIPT | LOADING | STALE
ADMINISTRATION = ADMIN | ASKING
PASSWORD_BITS_MAX = 4096

NO_FILE = (
    "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER command "
    "and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store users in the Redis "
    "configuration."
)


def without_arguments(request: Request) -> Request:
    """Return a request as the slow log may show it: without names and passwords."""
    redacted = [b"(redacted)" for _ in request[2:]]
    return [*request[:2], *redacted]


def _refuse_extra_arguments(session: Session, surplus: tuple[bytes, ...]) -> None:
    if surplus:
        raise wrong_subcommand(session.engine.request[1], "ACL")


# -- users ------------------------------------------------------------------------------------------------------------


@command("ACL SETUSER username [rule [rule ...]]", ADMINISTRATION, since="6.0.0", redact=without_arguments)
def acl_setuser(session: Session, name: bytes, *rules: bytes) -> Status:
    """Create or change a user.  If one rule is wrong, none is applied.  O(N) in the rules and the clients."""
    if has_spaces(name):
        raise RedisError("ERR Usernames can't contain spaces or null characters")
    try:
        session.engine.acl.set_user(name, rules)
    except UnmatchedParenthesis as error:
        raise RedisError(
            f"ERR Unmatched parenthesis in acl selector starting at '{printed_whole(error.rule)}'."
        ) from None
    except RuleError as error:
        raise RedisError(f"ERR Error in ACL SETUSER modifier '{printed_whole(error.rule)}': {error}") from None
    return OK


@command("ACL DELUSER username [username ...]", ADMINISTRATION, since="6.0.0", redact=without_arguments)
def acl_deluser(session: Session, *names: bytes) -> int:
    """Remove users and close their connections, and return how many existed.  O(N) in the clients, for each."""
    if DEFAULT in names:
        raise RedisError("ERR The 'default' user cannot be removed")
    return sum(map(session.engine.acl.delete, names))


@command("ACL GETUSER username", ADMINISTRATION, since="6.0.0", redact=without_arguments)
def acl_getuser(session: Session, name: bytes) -> dict[str, Any] | None:
    """Describe a user; nil if there is none of this name.  O(N) in its rules."""
    user = session.engine.acl.users.get(name)
    if user is None:
        return None
    first, *others = (selector.describe() for selector in user.selectors)
    return {"flags": SetReply(user.flags()), "passwords": user.passwords, **first, "selectors": others}


@command("ACL LIST", ADMINISTRATION, since="6.0.0")
def acl_list(session: Session) -> list[bytes]:
    """Return each user as the line that would define it in a file.  O(N) in the users."""
    return session.engine.acl.lines()


@command("ACL USERS", ADMINISTRATION, since="6.0.0")
def acl_users(session: Session) -> list[bytes]:
    """Return the names of all users.  O(N) in the users."""
    return sorted(session.engine.acl.users)


@command("ACL WHOAMI", ASKING, since="6.0.0")
def acl_whoami(session: Session) -> bytes:
    """Return the name of this connection's user.  O(1)."""
    return session.account.name


@command("ACL LOAD", ADMINISTRATION, since="6.0.0")
def acl_load(session: Session) -> Status:
    """Replace all users by those in the ACL file, unless the file has a mistake.  O(N) in the users."""
    if not session.engine.settings.aclfile:
        raise RedisError(NO_FILE)
    try:
        session.engine.acl.load_file()
    except ValueError as error:
        raise RedisError(f"ERR {error}") from None
    return OK


@command("ACL SAVE", ADMINISTRATION, since="6.0.0")
def acl_save(session: Session) -> Status:
    """Write all users to the ACL file.  O(N) in the users."""
    engine = session.engine
    if not engine.settings.aclfile:
        raise RedisError(NO_FILE)
    try:
        engine.acl.save_file()
    except (OSError, ValueError) as error:
        logger.error("cannot save the users: %s", error)
        raise RedisError(
            "ERR There was an error trying to save the ACLs. Please check the server logs for more information"
        ) from None
    return OK


# -- help with writing rules ------------------------------------------------------------------------------------------


@command("ACL CAT [category]", ASKING, since="6.0.0")
def acl_cat(session: Session, category: bytes | None = None, *surplus: bytes) -> list[str]:
    """Return the names of all categories, or of the commands in one.  O(N) in the commands."""
    _refuse_extra_arguments(session, surplus)
    if category is None:
        return list(CATEGORIES)
    name = category.lower().decode("latin-1")
    if name not in CATEGORIES:
        raise RedisError(f"ERR Unknown category '{printed(category)}'")
    return [row.name for row in commands_in(name)]


@command("ACL GENPASS [bits]", ASKING, since="6.0.0")
def acl_genpass(session: Session, bits: bytes = b"256", *surplus: bytes) -> bytes:
    """Return a random password in hexadecimal digits.  O(1)."""
    _refuse_extra_arguments(session, surplus)
    if not 0 < integer(bits) <= PASSWORD_BITS_MAX:
        raise RedisError(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to "
            f"{PASSWORD_BITS_MAX}"
        )
    digits = (integer(bits) + 3) // 4
    return b"%0*x" % (digits, session.engine.secret_random.getrandbits(4 * digits))


@command("ACL DRYRUN username command [arg [arg ...]]", ADMINISTRATION, since="7.0.0")
def acl_dryrun(session: Session, name: bytes, *request: bytes) -> Status | bytes:
    """Answer OK if a user may run a request, and otherwise the reason.  The request is not run.  O(N) in its keys."""
    user = session.engine.acl.users.get(name)
    row = find(request, session.engine.commands)
    if user is None:
        raise RedisError(f"ERR User '{printed_whole(name)}' not found")
    if row is None or (row.subcommands and len(request) > 1):
        raise RedisError(f"ERR Command '{printed_whole(request[0])}' not found")
    if not row.accepts(len(request)):
        raise wrong_arity(row.name)
    denial = user.check(row, request)
    return OK if denial is None else user.explain(denial, with_name=True)


@command("ACL LOG [count | RESET]", ADMINISTRATION, since="6.0.0")
def acl_log(session: Session, count: bytes = b"10", *surplus: bytes) -> Status | list[dict[str, Any]]:
    """Return the latest denied requests and authentication failures, or forget them.  O(N) in the entries returned."""
    _refuse_extra_arguments(session, surplus)
    entries = session.engine.acl.log.entries
    if count.upper() == b"RESET":
        entries.clear()
        return OK
    return [
        {
            "count": entry.count,
            **entry.incident._asdict(),
            "age-seconds": (session.engine.now_ms - entry.updated_ms) / 1000,
            "client-info": entry.client,
            "entry-id": entry.id,
            "timestamp-created": entry.created_ms,
            "timestamp-last-updated": entry.updated_ms,
        }
        for entry in islice(entries, max(integer(count), 0))
    ]


add_help("ACL", since="6.0.0")
