"""The active expiry cycle: expired keys are removed even if nobody asks for them.

Lazy expiry (`Database._has_expired`) removes an expired key when a command looks it up.  A key that is never looked up
again would stay in memory.  So `hz` times a second (ten by default), a cursor moves through the keys that have a time
to live, and removes the expired ones.  It continues while more than a tenth of the keys that it sees have expired, but
by default uses at most a quarter of a core.  It also stops after KEYS_MAX keys, because in simulation
computing takes no time.

The same cycle removes the expired fields of hashes.  They need no search, because their deadlines are kept in order.
They may use another quarter of a core.

Source: Redis 7.2 `expire.c`, activeExpireCycle.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from miniredis.keyspace.rules import is_worth_searching
from serving.background import report

if TYPE_CHECKING:
    from miniredis.database import Database
    from miniredis.engine import Engine

KEYS_PER_LOOP = 20
BUCKETS_PER_KEY = 20  # how many buckets a sample may visit for each of its keys, since most may be empty
DATABASES_PER_CYCLE = 16
ACCEPTABLE_STALE_PERCENT = 10  # below this the memory that could be won is not worth the time
CPU_PERCENT = 25
KEYS_MAX = 20_000  # looked at in one cycle
FIELDS_MAX = 20_000  # removed in one cycle
FIELDS_PER_LOOP = 1000


class ExpiryCycle:
    """Removes expired keys, one database after another.  Each cycle continues where the last one stopped."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.enabled = True  # DEBUG SET-ACTIVE-EXPIRE
        self.next_database = 0
        self.next_database_for_fields = 0  # the next database in which expired fields are removed
        self.on_cycle_start: Callable[[], None] = lambda: None  # for tests that move the clock (process/jumps.py)

    def run(self, period_ms: int) -> None:
        """Look for expired keys that no client has touched, and remove them.  `period_ms` is the time between two cycles."""
        engine = self.engine
        stats = self.engine.stats
        if not self.enabled or engine.loading or engine.expiring_paused:
            return

        engine.refresh_time()
        self.on_cycle_start()
        started_us = engine.clock.monotonic_us()  # only for the statistics: the limits count CPU time
        seen, expired = self._walk(period_ms)
        self._remove_fields(period_ms)

        stats.expire_cycle_us += engine.clock.monotonic_us() - started_us
        percent = 100 * expired / seen if seen else 0
        stats.expired_stale_percent = 0.95 * stats.expired_stale_percent + 0.05 * percent  # a moving average

    def _walk(self, period_ms: int) -> tuple[int, int]:
        """Scan the databases until few keys are expired, or the cycle reaches its limit of time or keys.

        Returns how many keys were seen, and how many of them had expired.
        """
        engine = self.engine

        # A higher `active-expire-effort` takes larger samples, leaves fewer expired keys, and may use more time.
        effort = engine.settings.active_expire_effort - 1
        sample_size = KEYS_PER_LOOP + (KEYS_PER_LOOP // 4) * effort
        acceptable_percent = ACCEPTABLE_STALE_PERCENT - effort
        cpu_limit_us = self._cpu_limit_us(period_ms, CPU_PERCENT + 2 * effort)

        all_seen = 0
        all_expired = 0
        for _ in range(min(DATABASES_PER_CYCLE, len(engine.databases))):
            database = engine.databases[self.next_database % len(engine.databases)]
            self.next_database += 1
            while database.expires:  # it has keys with a time to live
                seen, expired = self._expire_sample(database, sample_size)
                all_seen += seen
                all_expired += expired
                if all_seen >= KEYS_MAX or engine.clock.spent_us() > cpu_limit_us:
                    engine.stats.expired_time_cap_reached += 1
                    return all_seen, all_expired
                if not is_worth_searching(seen, expired, acceptable_percent):  # few of the sample had expired
                    break
        return all_seen, all_expired

    def _expire_sample(self, database: Database, size: int) -> tuple[int, int]:
        """Scan about `size` keys and remove the expired ones.  Return how many were seen, and how many removed."""
        seen = 0
        expired = 0
        for _ in range(size * BUCKETS_PER_KEY):
            # `expiring` has the same keys as `expires`, in buckets.  So a cursor can move through them, as in SCAN.
            database.expiry_cursor, keys = database.expiring.scan(database.expiry_cursor)
            for key in keys:
                try:
                    if database.peek_expired(key):
                        database.expire(key)
                        self.engine.end_unit()  # this passes its DEL to the log and the replicas
                        expired += 1
                except Exception as error:
                    report("the expiry of a key failed", error)
            seen += len(keys)
            scan_has_ended = database.expiry_cursor == 0
            if seen >= size or scan_has_ended:
                break
        return seen, expired

    def _cpu_limit_us(self, period_ms: int, percent: int) -> int:
        """Return the CPU time (`spent_us`) at which work that begins now has used `percent` of a period."""
        period_us = 1000 * period_ms
        return self.engine.clock.spent_us() + period_us * percent // 100

    # -- the fields of hashes -------------------------------------------------------------------------------------

    def _remove_fields(self, period_ms: int) -> None:
        """Remove the expired fields of hashes, until there are none or the cycle reaches its limit of time or fields.

        They have limits of their own, so that many expired keys cannot keep them waiting.
        """
        engine = self.engine
        removed = 0
        cpu_limit_us = self._cpu_limit_us(period_ms, CPU_PERCENT)
        for _ in engine.databases:
            database = engine.databases[self.next_database_for_fields % len(engine.databases)]
            self.next_database_for_fields += 1
            while (key := database.due_hash(engine.now_ms)) is not None:
                try:
                    removed += self._expire_hash(database, key)
                except Exception as error:
                    report("the expiry of a hash's fields failed", error)
                    database.expiring_hashes.discard(key)  # or it would stay the first, and hide all other hashes
                engine.end_unit()  # this passes the removal to the log and the replicas
                if removed >= FIELDS_MAX or engine.clock.spent_us() > cpu_limit_us:
                    engine.stats.expired_time_cap_reached += 1
                    return

    def _expire_hash(self, database: Database, key: bytes) -> int:
        """Remove some expired fields of the hash at `key`, and return how many.  A whole expired hash counts as one."""
        if database.peek_expired(key):
            database.expire(key)
            return 1
        stored = database.values[key]
        fields = stored.remove_expired(self.engine.now_ms, FIELDS_PER_LOOP)
        database.fields_expired(key, stored, fields)
        return len(fields)
