"""MIGRATE: move keys to another server, so that no client finds a key on both servers or on neither.

    source                                    target
    RESTORE key ttl payload, for each key ──▶
                                          ◀── +OK
    deletes the key, and logs DEL

Redis makes this atomic by blocking until the target has replied.  This server goes on, and holds back only what could touch
the keys in flight: commands that name one, scripts, commands such as FLUSHALL, and the next MIGRATE.  No key in flight is
evicted.  It may expire, but so does its copy.

If the target's reply does not come, the source keeps the keys.  The target may have them too.

A key is *in flight* from the moment when its RESTORE is sent until the MIGRATE ends.

Source: Redis 7.2 `cluster.c`, migrateCommand.
"""

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from miniredis.clients.blocking import Wait
from miniredis.cluster.link import Dial, Wire
from miniredis.cluster.query import keys_of
from miniredis.command import Command
from miniredis.errors import RedisError
from miniredis.persistence.aof_encoding import encode
from miniredis.wire.replies import OK, Status
from miniredis.wire.requests import Request

if TYPE_CHECKING:
    from miniredis.database import Database
    from miniredis.engine import Engine, Timer
    from miniredis.session import Session

NO_CONNECTION = "IOERR error or timeout writing to target instance"
NO_REPLY = "IOERR error or timeout reading to target instance"
IDLE_S = 10  # how long the connection stays open for the next MIGRATE
LINE_MAX = 64 * 1024


@dataclass
class Flight:
    """One MIGRATE that waits for the target."""

    session: Session
    database: Database
    expected: deque[bytes | None]  # for each reply that is due: its key, or None for AUTH and SELECT
    keeps_keys: bool  # the option COPY
    timeout_s: float
    wait: Wait = field(init=False)
    arrived: list[bytes] = field(default_factory=list)
    error: str | None = None
    is_over: bool = False


class Migration:
    """The keys in flight, and the connection to the last target.  It implements `contract.Migrations` and `link.Receiver`."""

    def __init__(self, engine: Engine, dial: Dial) -> None:
        self.engine = engine
        self.dial = dial
        self.keys = engine.keys_in_flight
        self.flight: Flight | None = None
        self.wire: Wire | None = None
        self._address = ("", 0)
        self._input = b""
        self._timer: Timer | None = None

    @property
    def connections(self) -> int:
        return 0 if self.wire is None else 1

    def holds(self, session: Session, command: Command, request: Request) -> bool:
        """Return whether `request` must wait, because it could touch a key in flight."""
        if command.name == "exec":
            return any(self.holds(session, *queued) for queued in session.transaction)
        keys = keys_of(command, request)
        if command.runs_program or command.name == "migrate" or (command.writes and not keys):
            return True
        return not self.keys.isdisjoint(keys)

    def begin(
        self, session: Session, address: tuple[str, int], preamble: Sequence[Request], restores: Sequence[Request],
        *, keeps_keys: bool, timeout_ms: int,
    ) -> Wait:  # fmt: skip
        """Send the `preamble` (AUTH and SELECT) and the `restores` to `address`.  Return what `session` waits for."""
        if self.wire is None or address != self._address:
            self.close()
            self.wire = self.dial(*address, self)
            self._address = address
        self.wire.put(b"".join(map(encode, [*preamble, *restores])))

        keys = [key for _, key, *_ in restores]
        expected: deque[bytes | None] = deque([None] * len(preamble))
        expected += keys
        self.flight = flight = Flight(session, session.database, expected, keeps_keys, timeout_ms / 1000)
        # The client waits for no key and without a timeout.  `_finish` ends the wait, which then sends `timeout_reply`.
        flight.wait = Wait(keys=(), timeout_ms=0, timeout_reply=lambda: _reply_of(flight))
        self.keys.update(keys)
        self.engine.guards.add("migrating")  # so that no request skips the check of `holds`
        self._close_after(flight.timeout_s)
        return flight.wait

    def receive(self, data: bytes) -> None:
        """Take the target's replies, each of which is one line."""
        flight = self.flight
        *lines, self._input = (self._input + data).split(b"\r\n")
        if flight is None or len(lines) > len(flight.expected) or len(self._input) > LINE_MAX:
            self.close()
            return

        for line in lines:
            key = flight.expected.popleft()
            if line != b"+OK":
                flight.error = flight.error or f"ERR Target instance replied with error: {line[1:].decode('latin-1')}"
                if key is None:  # AUTH or SELECT has failed, so the keys may have gone into the wrong database
                    flight.keeps_keys = True
            elif key is not None:
                flight.arrived.append(key)

        self._close_after(flight.timeout_s if flight.expected else IDLE_S)
        if not flight.expected:
            self._finish(flight)

    def close(self) -> None:
        """End the connection.  A MIGRATE that still waits for replies fails."""
        wire = self.wire
        flight = self.flight
        self.wire = None
        self._input = b""
        if self._timer is not None:
            self._timer.cancel()
        if wire is not None:
            wire.hang_up()
            if flight is not None and flight.expected:
                flight.expected.clear()
                was_connected = bool(wire.peer_ip)
                flight.error = flight.error or (NO_REPLY if was_connected else NO_CONNECTION)
                self._finish(flight)

    def stop(self) -> None:
        """Hang up.  The keys in flight stay, because the server is stopping and has saved them."""
        self.flight = None
        self.close()

    def _close_after(self, seconds: float, unsent_before: int | None = None) -> None:
        """Close the connection when it has stood still for `seconds`.  A large value may take longer to send."""

        def close_unless_sending() -> None:
            wire = self.wire
            unsent = wire.unsent_bytes if wire is not None and wire.peer_ip else 0
            if unsent and unsent != unsent_before:
                self._close_after(seconds, unsent)
            else:
                self.close()

        if self._timer is not None:
            self._timer.cancel()
        self._timer = self.engine.call_later(seconds, close_unless_sending)

    def _finish(self, flight: Flight) -> None:
        """Delete the keys that have arrived, reply, and let the held clients go on."""
        engine = self.engine
        database = flight.database
        if flight is not self.flight:
            return
        if engine.pause.what is not None:  # the data must not change during a pause
            engine.call_later(0.01, lambda: self._finish(flight))
            return

        if not flight.keeps_keys and engine.replication.is_master:
            moved = [key for key in flight.arrived if database.displace(key)]
            for key in moved:
                database.changed(key, "del")
            if moved:
                engine.propagate(database.index, (b"DEL", *moved))

        flight.is_over = True
        self.flight = None
        self.keys.clear()
        engine.guards.discard("migrating")
        engine.pause.release()  # first, or a pipeline of MIGRATEs could hold the other clients forever
        engine.blocked_clients.fulfil(flight.session, flight.wait)
        engine.end_unit()


def _reply_of(flight: Flight) -> Status | RedisError:
    """Return the reply of MIGRATE.  CLIENT UNBLOCK asks for it before the flight is over."""
    if flight.error is not None or not flight.is_over:
        return RedisError(flight.error or NO_REPLY)
    return OK
