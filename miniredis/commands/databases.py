"""Commands on whole databases: count their keys, empty them, swap them.

Source: Redis 7.2 `db.c`.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from miniredis.command import FAST, READONLY, WRITE, command
from miniredis.errors import RedisError, SyntaxFault
from miniredis.numbers import parse_integer
from miniredis.wire.replies import OK, Status

if TYPE_CHECKING:
    from miniredis.database import Database
    from miniredis.engine import Engine
    from miniredis.session import Session


@command("DBSIZE", READONLY | FAST, group="server")
def dbsize(db: Database) -> int:
    """Count the keys of this database, including expired keys that have not been removed yet.  O(1)."""
    return len(db)


@command("FLUSHDB [ASYNC | SYNC]", WRITE, group="server")
def flushdb(db: Database, *how: bytes) -> Status:
    """Remove every key of this database.  O(N) in its keys."""
    dirty = db.engine.dirty
    _flush(db.engine, [db], how)
    _force_propagation(db, (b"FLUSHDB", *how), dirty)
    return OK


@command("FLUSHALL [ASYNC | SYNC]", WRITE, group="server")
def flushall(db: Database, *how: bytes) -> Status:
    """Remove every key of every database.  O(N) in all keys."""
    engine = db.engine
    dirty = db.engine.dirty
    _flush(engine, engine.databases, how)

    # `everything_removed` may save a snapshot, which records its offset in the replication stream.  That offset must lie
    # after this command, so the command is passed on first.
    if engine.replicate_to is not None:
        engine.propagate_instead(db.index, (b"FLUSHALL", *how))
    engine.persistence.everything_removed()
    if not engine.replaced:  # it was not passed on above
        _force_propagation(db, (b"FLUSHALL", *how), dirty)
    return OK


def _flush(engine: Engine, databases: Sequence[Database], how: tuple[bytes, ...]) -> None:
    """Remove all keys of `databases`, and free them as the option ASYNC or SYNC says.  Raises SyntaxFault."""
    match [word.upper() for word in how]:
        case []:
            lazily = engine.settings.lazyfree_lazy_user_flush
        case [b"ASYNC"]:
            lazily = True
        case [b"SYNC"]:
            lazily = False
        case _:
            raise SyntaxFault

    if lazily:
        engine.dirty += engine.lazy_free.flush(databases)
    else:
        engine.dirty += sum(database.clear() for database in databases)
    engine.tracking.invalidate_all()


def _force_propagation(db: Database, request: tuple[bytes, ...], dirty: int) -> None:
    """Make sure that `request` is logged.  A server that replays the log may have keys even if this one had none.

    The engine logs a command only if it changed `engine.dirty`, which was `dirty` before.  The two may be equal because
    nothing was removed, or because a snapshot was saved since.
    """
    if db.engine.dirty == dirty:
        db.engine.propagate(db.index, request)


@command("SWAPDB index1 index2", WRITE | FAST, since="4.0.0", group="server")
def swapdb(session: Session, index1: bytes, index2: bytes) -> Status:
    """Exchange two databases: clients that work on one see the other's keys at once.  O(1) for the keys, O(N) for
    clients that watch or wait."""
    engine = session.engine
    engine.refuse_in_cluster("SWAPDB")
    first = _index(index1, "first")
    second = _index(index2, "second")
    if not (0 <= first < len(engine.databases) and 0 <= second < len(engine.databases)):
        raise RedisError("ERR DB index is out of range")
    engine.dirty += 1
    if first != second:
        engine.databases[first].swap_data(engine.databases[second])
        engine.replication.note_swap(engine.databases[first], engine.databases[second])
        engine.tracking.invalidate_all()
    return OK


def _index(text: bytes, which: str) -> int:
    number = parse_integer(text)
    if number is None or not -(2**31) <= number < 2**31:
        raise RedisError(f"ERR invalid {which} DB index")
    return number
