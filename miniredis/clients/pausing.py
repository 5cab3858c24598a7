"""CLIENT PAUSE: hold commands back for a while, so that a failover loses nothing.

A held request stays at the head of its client's queue, and the client is blocked.  When the pause ends, the clients
continue in order of arrival.  The data must not change by itself during a pause, so expired keys are hidden but not
removed.

A shutdown that waits for replicas pauses writes too, and so does a manual failover in a cluster.  Each of these pauses ends
independently of the others.  MIGRATE holds single commands back in the same way, and DEBUG SLEEP holds all.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from miniredis.command import Command, Flag
from miniredis.wire.requests import Request

if TYPE_CHECKING:
    from miniredis.engine import Engine, Timer
    from miniredis.session import Session

WRITES = "writes"
ALL = "all"


class Pause:
    """At most one pause at a time; another one can make it longer and stricter, never shorter."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.what: str | None = None  # WRITES, ALL, or None: nothing is held
        self._requested: str | None = None  # what CLIENT PAUSE holds
        self._for_shutdown = self._for_failover = False
        # A transaction that begins a pause still runs to its end.  Its writes must remove the expired keys that they replace.
        self.waits_for_exec = False
        self.until_ms = 0  # on the monotonic clock
        self.timer: Timer | None = None
        self.held: dict[Session, None] = {}  # in the order in which they came
        self.is_asleep = False  # because of DEBUG SLEEP
        self.on_sleep_change: Callable[[], None] = lambda: None  # a server silences its connections, or resumes them
        self._wake_at_ms = 0
        self._wake_timer: Timer | None = None

    def begin(self, what: str, timeout_ms: int) -> None:
        """Hold WRITES or ALL commands for `timeout_ms`, as CLIENT PAUSE asks."""
        now_ms = self.engine.monotonic_ms()
        self._requested = ALL if ALL in (what, self._requested) else WRITES
        self.until_ms = max(self.until_ms, now_ms + timeout_ms)
        if self.timer is not None:
            self.timer.cancel()
        self.timer = self.engine.call_later((self.until_ms - now_ms) / 1000, self.end)
        self._combine()

    def end(self) -> None:
        """End the pause of CLIENT PAUSE.  The held clients continue at the end of this turn."""
        self._requested = None
        self.until_ms = 0
        if self.timer is not None:
            self.timer.cancel()
            self.timer = None
        self._combine()
        self.release()

    def set_for_shutdown(self, paused: bool) -> None:
        """Begin or end the pause of a shutdown."""
        self._for_shutdown = paused
        self._combine()
        if not paused:
            self.release()

    def set_for_failover(self, paused: bool) -> None:
        """Begin or end the pause of a manual failover."""
        self._for_failover = paused
        self._combine()
        if not paused:
            self.release()

    def sleep(self, duration_ms: int) -> None:
        """Hold all commands for `duration_ms`.  The sleeps of one transaction add up."""
        now_ms = self.engine.monotonic_ms()
        self._wake_at_ms = max(self._wake_at_ms, now_ms) + duration_ms
        if self._wake_timer is not None:
            self._wake_timer.cancel()
        self._wake_timer = self.engine.call_later((self._wake_at_ms - now_ms) / 1000, self.wake)
        self.is_asleep = True
        self._combine()
        self.on_sleep_change()

    def wake(self) -> None:
        """End the sleep, if there is one."""
        if self.is_asleep:
            self.is_asleep = False
            self._wake_at_ms = 0
            self._combine()
            self.release()
            self.on_sleep_change()

    def _combine(self) -> None:
        """Set `what` to the strictest of the pauses that last."""
        if self.is_asleep:
            self.what = ALL
        elif self._requested:
            self.what = self._requested
        elif self._for_shutdown or self._for_failover:
            self.what = WRITES
        else:
            self.what = None

        if self.what:
            self.engine.guards.add("paused")
        else:
            self.engine.guards.discard("paused")

    def release(self) -> None:
        """Let the held clients try again.  If another pause still lasts, it holds them once more."""
        held = self.held
        self.held = {}
        for session in held:
            session.paused = session.blocked = False
            session.schedule()

    def hold(self, session: Session) -> None:
        """Let `session` wait until the pause is over."""
        self.held[session] = None
        session.paused = True
        session.block()

    def holds(self, session: Session, command: Command, request: Request = ()) -> bool:
        """Return whether `command` must wait, because of CLIENT PAUSE or because its keys are being migrated."""
        engine = self.engine
        if engine.keys_in_flight and engine.migration and engine.migration.holds(session, command, request):
            return True
        if self.what is None or session.peer:  # replicas must be able to catch up
            return False
        if self.what == ALL:
            return True
        return bool(session.flags_of(command) & (Flag.WRITE | Flag.MAY_REPLICATE))
