"""Clients that wait for keys: BLPOP and its family, XREAD and XREADGROUP.

A command that finds nothing returns a `Wait` instead of a reply.  The session then runs no further request, and waits
in line at each of its keys.  When a key appears, the waiting commands are simply run again in order of arrival.  A
command that still finds nothing keeps its place in line.  So fairness needs no code of its own, and neither does the
second try.

A command that is run again is also checked again: it is refused if its user has lost the permission or memory is full by
now, and CLIENT PAUSE holds it back.  The time is read again, too, because the key may have expired while the command that
made it was running.

Inside MULTI or a script no command can wait.  There a `Wait` gets its reply at once, as if it had timed out.

Source: Redis 7.2 `blocked.c`, which re-executes the command likewise (7.0 served the pop itself).
"""

import math
from collections import Counter, OrderedDict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import TYPE_CHECKING, Any

from miniredis.command import Command
from miniredis.errors import RedisError
from miniredis.keyspace.slots import SlotIndex
from miniredis.numbers import INT64_MAX, parse_float
from miniredis.wire.replies import NULL_ARRAY
from miniredis.wire.requests import Request

if TYPE_CHECKING:
    from miniredis.database import Database
    from miniredis.engine import Engine, Timer
    from miniredis.session import Session


UNSET: Any = object()


@dataclass(slots=True)
class Wait:
    """Returned by a handler that has nothing yet.

    keys           the command is run again when one of them appears; empty if something else ends the wait (WAITAOF)
    kind           the class of value that is waited for: a key of another type wakes nobody
    timeout_ms     0 means no timeout
    timeout_reply  the reply after the timeout, or a function that returns it
    refused_reply  the reply inside EXEC and scripts, if it differs from `timeout_reply`
    arguments      the arguments with which the command is run again, if they are not those of the request
    needs_keys     the command is also run again if a key is removed or changes its type, so that it can fail
    retry_ms       the command is also run again after this time, because time alone may change its result; 0 means never
    spent_us       what counts in INFO and the slow log: the time before the wait, and the wait itself for DEBUG SLEEP
    """

    keys: tuple[bytes, ...] | list[bytes]
    timeout_ms: int
    kind: type | None = None
    timeout_reply: Any = NULL_ARRAY
    refused_reply: Any = UNSET
    arguments: Request | None = None
    needs_keys: bool = False
    retry_ms: int = 0
    spent_us: int = 0

    def final_reply(self) -> Any:
        """Return the reply of a wait that ends without running its command again, as by a timeout."""
        return self.timeout_reply() if callable(self.timeout_reply) else self.timeout_reply

    def reply_at_once(self) -> Any:
        """Return the reply of a command that is run where it may not wait."""
        return self.final_reply() if self.refused_reply is UNSET else self.refused_reply


@dataclass(slots=True)
class Blocked:
    """One waiting session."""

    command: Command
    request: Request
    database: Database
    wait: Wait
    timer: Timer | None
    retry_timer: Timer | None = None


def timeout_ms(text: bytes, now_ms: int) -> int:
    """Convert a timeout argument from seconds, which may have a fraction, to milliseconds.

    Raises RedisError if it is not a number, is negative, or does not fit into 64 bits when added to `now_ms`.
    """
    seconds = parse_float(text)
    if seconds is None:
        raise RedisError("ERR timeout is not a float or out of range")
    milliseconds = seconds * 1000
    if milliseconds > INT64_MAX - now_ms:
        raise RedisError("ERR timeout is out of range")
    if milliseconds < 0:
        raise RedisError("ERR timeout is negative")
    return math.ceil(milliseconds)


def _in_order(line: dict[Session, None]) -> Iterator[Session]:
    """Yield the sessions of a line, which they may leave meanwhile.

    Usually the first takes the only element, and the second finds nothing.  So the rest is copied only if it is needed.
    """
    first = list(islice(line, 2))
    yield from first
    yield from [session for session in line if session not in first]


class BlockedClients:
    """The blocked sessions of all databases.  The line at each key is in `Database.blocked`."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.sessions: dict[Session, Blocked] = {}
        self.by_slot: SlotIndex[Session] = SlotIndex()  # only in a cluster, where the keys of a command share a slot
        self.needed_keys: Counter[tuple[Database, bytes]] = Counter()  # how many wait for each with `needs_keys`
        self.serving = False
        self._conditions: dict[Session, tuple[Wait, Callable[[], bool]]] = {}

    def block(self, session: Session, command: Command, request: Request, wait: Wait) -> None:
        """Let `session` wait; it runs no further request until it is served, has timed out or is unblocked."""
        timer = None
        if wait.timeout_ms:
            timer = self.engine.call_later(wait.timeout_ms / 1000, lambda: self.time_out(session))
        database = session.database
        if wait.arguments is not None:
            request = (request[0], *wait.arguments)
        blocked = Blocked(command, request, database, wait, timer)
        self.sessions[session] = blocked
        if wait.retry_ms:
            self._retry_later(blocked, wait.retry_ms)

        for key in wait.keys:
            # A plain dict gets slow at finding its first key when many keys have left at its front.
            database.blocked.setdefault(key, OrderedDict())[session] = None
            if wait.needs_keys:
                self.needed_keys[database, key] += 1
        if self.engine.cluster is not None and wait.keys:
            self.by_slot.add(wait.keys[0], session)
        session.block()

    def _retry_later(self, blocked: Blocked, delay_ms: int) -> None:
        """Wake the keys of `blocked` after a delay.  All clients in their lines then try again, so the order stays fair."""

        def wake() -> None:
            for key in blocked.wait.keys:
                blocked.database.wake(key)
            self.engine.end_unit()

        if blocked.retry_timer is not None:
            blocked.retry_timer.cancel()
        blocked.retry_timer = self.engine.call_later(delay_ms / 1000, wake)

    def leave(self, session: Session) -> Blocked | None:
        """Take `session` out of every line.  Return what it waited for, or None if it was not waiting."""
        blocked = self.sessions.pop(session, None)
        if blocked is None:
            return None
        if blocked.timer is not None:
            blocked.timer.cancel()
        if blocked.retry_timer is not None:
            blocked.retry_timer.cancel()
        if self.engine.cluster is not None and blocked.wait.keys:
            self.by_slot.remove(blocked.wait.keys[0], session)

        lines = blocked.database.blocked
        for key in blocked.wait.keys:
            line = lines.get(key)
            if line is not None:
                line.pop(session, None)
                if not line:
                    del lines[key]
            if blocked.wait.needs_keys:
                self.needed_keys[blocked.database, key] -= 1
                if not self.needed_keys[blocked.database, key]:
                    del self.needed_keys[blocked.database, key]
        return blocked

    def time_out(self, session: Session) -> None:
        """End the wait of `session` with its timeout reply."""
        if (blocked := self.leave(session)) is not None:
            self._end(session, blocked, blocked.wait.final_reply())

    def interrupt(self, session: Session, reply: Any) -> bool:
        """End the wait of `session` with `reply`, for CLIENT UNBLOCK.  Return False if it was not waiting."""
        if (blocked := self.leave(session)) is None:
            return False
        self._end(session, blocked, reply)
        return True

    def _end(self, session: Session, blocked: Blocked, reply: Any) -> None:
        session.count(blocked.command, blocked.request, blocked.wait.spent_us, reply)
        session.unblock(reply)

    def fulfil(self, session: Session, wait: Wait) -> None:
        """Reply to `session` if it is still in `wait`.  This ends a wait for something other than a key."""
        blocked = self.sessions.get(session)
        if blocked is not None and blocked.wait is wait:
            self.leave(session)
            self._end(session, blocked, wait.final_reply())

    def add_condition(self, session: Session, wait: Wait, is_met: Callable[[], bool]) -> None:
        """Let `check_conditions` end a wait as soon as `is_met()`.  WAIT uses this for the acknowledgements of replicas."""
        self._conditions[session] = wait, is_met

    def check_conditions(self) -> None:
        """Reply to the clients whose condition is met, and forget those that wait no longer."""
        for session, (wait, is_met) in list(self._conditions.items()):
            if session not in self.sessions:  # it has timed out, or has left
                del self._conditions[session]
            elif is_met():
                del self._conditions[session]
                self.fulfil(session, wait)

    def serve_ready(self) -> None:
        """Run the blocked commands whose keys have appeared, until no further key appears."""
        engine = self.engine
        if self.serving:
            return  # the loop below serves these keys as well
        self.serving = True
        try:
            while engine.ready:
                ready = dict.fromkeys(engine.ready)
                engine.ready = []
                for database, key in ready:
                    self._serve(database, key)
        finally:
            self.serving = False

    def _serve(self, database: Database, key: bytes) -> None:
        """Let the clients that wait for `key` try again in the order of their arrival, while the key has a value."""
        for session in _in_order(database.blocked.get(key, {})):
            self.engine.refresh_time()
            value = None if database.peek_expired(key) else database.values.get(key)
            if value is None and (database, key) not in self.needed_keys:
                break  # the clients before this one took all, or the key has expired
            blocked = self.sessions.get(session)
            if blocked is not None and (type(value) is blocked.wait.kind or blocked.wait.needs_keys):
                session.held_pushes = []  # what its own command causes must follow the reply
                self._try_again(session, blocked)
                session.release_pushes()
                if session.out:
                    session.schedule()

    def _try_again(self, session: Session, blocked: Blocked) -> None:
        """Check and run a blocked command once more.  If it still finds nothing, it keeps its place in line."""
        engine = self.engine
        started = engine.clock.monotonic_us()
        try:
            engine.acl.check(session, blocked.command, blocked.request)
            if engine.cluster is not None:
                engine.cluster.check(session, blocked.command, blocked.request)
            if engine.guards:
                engine.check_memory_and_disk(session, blocked.command)
                engine.replication.check(blocked.command.flags)
                if engine.pause.holds(session, blocked.command, blocked.request):
                    self._hold(session)
                    return
        except RedisError as error:
            engine.stats.commands[blocked.command.name].rejected += 1
            engine.stats.count_error(error.code)
            self.leave(session)
            session.unblock(error)
            return

        reply = engine.call(session, blocked.command, blocked.request)
        if engine.pending:
            engine.propagate_pending()
        if isinstance(reply, Wait):
            if reply.retry_ms:
                self._retry_later(blocked, reply.retry_ms)
            return

        self.leave(session)
        spent_us = blocked.wait.spent_us + engine.clock.monotonic_us() - started
        session.count(blocked.command, blocked.request, spent_us, reply)
        session.unblock(reply)

    def _hold(self, session: Session) -> None:
        """Let `session` wait for the end of CLIENT PAUSE instead of a key; its command is run again then."""
        blocked = self.leave(session)
        assert blocked is not None
        session.queue.appendleft(blocked.request)
        self.engine.pause.hold(session)
