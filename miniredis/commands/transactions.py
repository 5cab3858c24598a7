"""Transactions: MULTI queues commands, and EXEC runs them together unless a watched key has changed.

There is no rollback.  When a command is queued, Redis checks its name, its number of arguments and the memory limit.
If a command fails during EXEC, the others still take effect.  Isolation costs nothing, because one thread runs one
command at a time, and EXEC is just a long command.

WATCH is optimistic locking: it takes no lock and only notes which sessions watch a key.  A change marks these sessions,
and their EXEC returns nil instead of running.  A key that expires between WATCH and EXEC counts as changed, even if it
has not been removed yet.  The removal of a key that had expired before WATCH does not count.

The queueing is in `clients/plain_path.py`, because it applies to every command.

Source: Redis 7.2 `multi.c`; documentation, "Transactions".
"""

from typing import TYPE_CHECKING, Any

from miniredis.command import ALLOW_BUSY, FAST, LOADING, NOSCRIPT, SKIP_SLOWLOG, STALE, command
from miniredis.errors import RedisError
from miniredis.wire.replies import NO_REPLY, NULL_ARRAY, OK, Encoded, Status

if TYPE_CHECKING:
    from miniredis.session import Session


@command("MULTI", NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY, since="1.2.0")
def multi(session: Session) -> Status:
    """Begin to queue commands instead of carrying them out.  O(1)."""
    if session.in_transaction:
        raise RedisError("ERR MULTI calls can not be nested")
    session.in_transaction = True
    return OK


@command("EXEC", NOSCRIPT | LOADING | STALE | SKIP_SLOWLOG, since="1.2.0")
def exec_(session: Session) -> Any:
    """Run the queued commands, or return nil if a watched key has changed.  O(what was queued)."""
    if not session.in_transaction:
        raise RedisError("ERR EXEC without MULTI")
    queued = session.transaction
    failed = session.transaction_failed
    broken = session.transaction_broken or session.watches_expired_key()
    session.end_transaction()
    if failed:
        raise RedisError("EXECABORT Transaction discarded because of previous errors.")
    if broken:
        return NULL_ARRAY

    # The replies are queued one by one, because SUBSCRIBE queues its own and CLIENT REPLY may switch them off midway.
    session.reply(Encoded(b"*%d\r\n" % len(queued)))
    session.in_exec = True
    session.engine.pause.waits_for_exec = session.engine.pause.what is None
    session.engine.last_time_reply_us = None  # TIME reads the clock only once in a transaction
    try:
        for row, request in queued:
            # The permissions may have changed since the command was queued.  `fast_commands` follows each such change.
            is_always_permitted = session.fast_commands.get(request[0]) is row
            try:
                if not is_always_permitted:
                    session.engine.acl.check(session, row, request)
            except RedisError as error:
                _, last_request = queued[-1]
                _deny(session, error, is_last=request is last_request)
            else:
                session.reply(session.carry_out(row, request))
    finally:
        session.in_exec = False
        session.engine.pause.waits_for_exec = False
    return NO_REPLY


def _deny(session: Session, error: RedisError, is_last: bool) -> None:
    """Reply with `error` in place of a queued command that the user may no longer run."""
    session.engine.stats.count_error(error.code)
    if is_last:  # Redis counts EXEC itself as failed only if the last command is denied
        session.engine.stats.commands["exec"].failed += 1
    session.reply(error)


@command("DISCARD", NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY, since="2.0.0")
def discard(session: Session) -> Status:
    """Forget the queued commands, and stop watching keys.  O(N) in the commands queued."""
    if not session.in_transaction:
        raise RedisError("ERR DISCARD without MULTI")
    session.end_transaction()
    return OK


@command("WATCH key [key ...]", NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY, since="2.2.0")
def watch(session: Session, *keys: bytes) -> Status:
    """Let the next EXEC fail if one of these keys changes before it.  O(1) a key."""
    if session.in_transaction:
        raise RedisError("ERR WATCH inside MULTI is not allowed")
    if not session.transaction_broken:  # otherwise EXEC will fail anyway
        for key in keys:
            session.watch(session.database, key)
    return OK


@command("UNWATCH", NOSCRIPT | LOADING | STALE | FAST | ALLOW_BUSY, since="2.2.0")
def unwatch(session: Session) -> Status:
    """Stop watching all keys.  O(1)."""
    session.unwatch()
    return OK
