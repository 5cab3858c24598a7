"""MIGRATE, and the RESTORE-ASKING that it sends between the nodes of a cluster.  cluster/migration.py does the work.

Source: Redis 7.2 `cluster.c`, migrateCommand.
"""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from miniredis.clients.blocking import Wait
from miniredis.cluster.migration import NO_CONNECTION
from miniredis.command import DENYOOM, WRITE, Flag, command
from miniredis.commands.dump import restore
from miniredis.errors import RedisError, SyntaxFault
from miniredis.numbers import integer, parse_integer
from miniredis.rdb.dump import dump
from miniredis.rdb.writer import Encoding
from miniredis.wire.replies import Status
from miniredis.wire.requests import Request

if TYPE_CHECKING:
    from miniredis.database import Database
    from miniredis.session import Session

FIRST_OPTION = 6
DEFAULT_TIMEOUT_MS = 1000
ARGUMENTS = {b"COPY": 0, b"REPLACE": 0, b"AUTH": 1, b"AUTH2": 2}
"""The options before KEYS, and how many words follow each."""


def _options(words: Sequence[bytes]) -> Iterator[tuple[bytes, Sequence[bytes]]]:
    """Yield each option in upper case, with its arguments.  A password may look like an option, so none is skipped."""
    at = 0
    while at < len(words):
        option = words[at].upper()
        if option == b"KEYS":  # all further words are keys
            yield option, words[at + 1 :]
            return
        end = at + 1 + ARGUMENTS.get(option, 0)
        yield option, words[at + 1 : end]
        at = end


def migrate_keys(request: Request) -> Sequence[bytes]:
    """Return the keys of a MIGRATE request: those after KEYS, or else its one key."""
    options = dict(_options(request[FIRST_OPTION:]))
    return options.get(b"KEYS", request[3:4])


def without_passwords(request: Request) -> Request:
    """Return a MIGRATE request as logs may show it: without the arguments of AUTH and AUTH2."""
    shown = list(request[:FIRST_OPTION])
    for option, arguments in _options(request[FIRST_OPTION:]):
        option_as_sent = request[len(shown)]
        shown.append(option_as_sent)
        if option.startswith(b"AUTH"):
            shown += [b"(redacted)"] * len(arguments)
        else:
            shown += arguments
    return shown


@command(
    "MIGRATE host port key destination-db timeout [COPY] [REPLACE] [AUTH password | AUTH2 username password] "
    "[KEYS name [name ...]]",
    WRITE,
    since="2.6.0",
    group="keys",
    keys=migrate_keys,
    redact=without_passwords,
)
def migrate(
    session: Session, host: bytes, port: bytes, key: bytes, index: bytes, timeout: bytes, *words: bytes
) -> Status | Wait:
    """Move keys to another server, and delete them here when it has them.  O(N) in the size of their values."""
    engine = session.engine
    db = session.database

    # Parse the arguments.  The target gets AUTH and SELECT before the keys.
    options: dict[bytes, Sequence[bytes]] = {}
    authentication: list[Request] = []
    for option, arguments in _options(words):
        if option == b"KEYS" and key:
            raise RedisError("ERR When using MIGRATE KEYS option, the key argument must be set to the empty string")
        if option != b"KEYS" and len(arguments) != ARGUMENTS.get(option):
            raise SyntaxFault
        options[option] = arguments
        if option.startswith(b"AUTH"):
            authentication = [(b"AUTH", *arguments)]
    timeout_ms = integer(timeout)
    select = (b"SELECT", b"%d" % integer(index))

    # Each key travels as a RESTORE.  A node that is still importing the slot accepts only RESTORE-ASKING.
    name = b"RESTORE-ASKING" if engine.cluster else b"RESTORE"
    encoding = Encoding.of(engine.settings)
    replace = [b"REPLACE"] if b"REPLACE" in options else []
    restores = []
    for moved_key in options.get(b"KEYS", [key]):
        value = db.find(moved_key)
        if value is not None:
            restores.append((name, moved_key, _time_to_live(db, moved_key), dump(value, encoding), *replace))
    if not restores:
        return Status("NOKEY")

    # The client now waits for the target's replies, while the server goes on.
    if session.in_exec or session.in_script or engine.replaying:
        raise RedisError(
            "ERR MIGRATE waits without blocking miniredis, so it cannot be part of a transaction or a script"
        )
    if engine.migration is None:
        raise RedisError(NO_CONNECTION)
    wait: Wait = engine.migration.begin(
        session,
        (host.decode("latin-1"), parse_integer(port) or 0),
        [*authentication, select],
        restores,
        keeps_keys=b"COPY" in options,
        timeout_ms=timeout_ms if timeout_ms > 0 else DEFAULT_TIMEOUT_MS,
    )
    return wait


def _time_to_live(db: Database, key: bytes) -> bytes:
    """Return the milliseconds that `key` has left, as RESTORE takes them: 0 means no end."""
    at_ms = db.expires_at(key)
    return b"0" if at_ms is None else b"%d" % max(1, at_ms - db.now_ms)


@command(
    "RESTORE-ASKING key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
    WRITE | DENYOOM | Flag.ASKING,
    since="3.0.0",
    group="server",
)
def restore_asking(db: Database, *words: bytes) -> Status:
    """Do as RESTORE, also in a slot that this node is importing.  O(N) in the value's size."""
    dirty = db.engine.dirty
    reply = restore(db, *words)
    if db.engine.dirty != dirty and not db.engine.replaced:
        db.engine.propagate_instead(db.index, (b"RESTORE", *words))  # older servers do not know RESTORE-ASKING
    return reply
