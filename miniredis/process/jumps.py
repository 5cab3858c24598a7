"""What Redis does when a test has moved its clock forward (serving/advancing.py).

Such a move is a *jump*.  With it, a test can let an hour's keys expire without waiting for an hour.
"""

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING

from serving.advancing import CaughtUp, Jumps

if TYPE_CHECKING:
    from miniredis.database import Database
    from miniredis.engine import Engine


class Follower:
    """Removes all that has expired at once.  The active expiry cycle would take many rounds, and leave some keys.

    after_work  writes the changes, and sends the events that they have caused
    """

    def __init__(self, engine: Engine, after_work: Callable[[], None], jumps: Jumps) -> None:
        self._engine = engine
        self._after_work = after_work
        self._jumps = jumps
        self._ahead_ms = jumps.ahead_ms()  # the sum of the jumps so far
        engine.expiry.on_cycle_start = self._before_cycle

    async def catch_up(self) -> CaughtUp:
        """Do all that is due.  An expiry sets no further timer, so one pass is enough for a jump of any length."""
        engine = self._engine
        began_ms = self._engine.clock.now_ms()
        # A key lives through the millisecond of its deadline, and a jump may end exactly there.  So wait for the next one.
        while engine.loading or engine.clock.now_ms() == began_ms:  # noqa: ASYNC110  no event tells of a millisecond
            await asyncio.sleep(0.001)
        engine.refresh_time()
        self._keep_ages()
        if engine.expiry.enabled and not engine.expiring_paused:
            self._remove_expired()
        self._after_work()
        await asyncio.sleep(0)  # the turn ends, so the log and the replicas get the changes
        return CaughtUp()

    def _before_cycle(self) -> None:
        """Get ahead of an expiry cycle that runs between a jump and `catch_up`.  It would remove the keys in any order."""
        if self._jumps.ahead_ms() != self._ahead_ms:
            self._engine.refresh_time()
            self._keep_ages()
            self._remove_expired()

    def _remove_expired(self) -> None:
        """Remove the expired keys and fields in the order of their deadlines, which is the order of their events."""
        for database in self._engine.databases:
            expired_keys = [key for key in database.expires if database.peek_expired(key)]
            expired_keys.sort(key=database.expires.__getitem__)
            for key in expired_keys:
                self._remove_fields(database, database.expires.get(key, 0))
                if key in database.values:  # a hash may have gone with its last field
                    database.expire(key)
                    self._engine.end_unit()
            self._remove_fields(database, self._engine.now_ms)

    def _remove_fields(self, database: Database, until_ms: int) -> None:
        """Remove the fields that had expired by `until_ms`.  Those of one hash with the same deadline go together."""
        while (key := database.due_hash(until_ms)) is not None:
            stored = database.values[key]
            earliest_ms = database.expiring_hashes[key]
            fields = stored.remove_expired(earliest_ms + 1, len(stored))
            database.fields_expired(key, stored, fields)
            self._engine.end_unit()

    def _keep_ages(self) -> None:
        """Leave the last jump out of the age and the idle time of each connection."""
        before_ms = self._ahead_ms
        self._ahead_ms = self._jumps.ahead_ms()
        jump_ms = self._ahead_ms - before_ms
        now_ms = self._engine.now_ms
        for session in self._engine.sessions.values():
            session.created_ms = min(session.created_ms + jump_ms, now_ms)
            session.last_used_ms = min(session.last_used_ms + jump_ms, now_ms)
