"""Eviction: when the data is larger than `maxmemory`, keys are removed until it fits.

To find a victim, the server scores a few random keys (`badness` in rules.py), and removes the worst.  With five samples
and a pool of the worst keys so far, this is nearly as good as exact LRU (antirez, "Random notes on improving the Redis
LRU algorithm").  memory.py counts the bytes.

Redis stops as soon as the data fits, so a full cache evicts before nearly every write.  Here such a write would miss the
fast path.  So a large cache evicts a few keys more, the *headroom*, and the next writes find room.

Keys are evicted before a client's command, never within it.  So a transaction or a script finds what it has written
itself, and stays one unit in the log.  Nothing is evicted during loading, because later commands in the log need the
earlier values.  Nothing is evicted during CLIENT PAUSE either.  If one command does not free enough, a timer continues
the work.

Source: Redis 7.2 `evict.c`.
"""

from operator import itemgetter
from typing import TYPE_CHECKING

from miniredis.command import Flag
from miniredis.errors import OutOfMemory
from miniredis.keyspace import rules
from miniredis.keyspace.memory import MemoryCount

if TYPE_CHECKING:
    from miniredis.command import Command
    from miniredis.database import Database
    from miniredis.engine import Engine, Timer
    from miniredis.keyspace.buckets import Buckets
    from miniredis.session import Session

POOL_SIZE = 16
EVICTIONS_MAX = 2_000  # per command: a server that has much to free stays responsive, as in Redis
EVICTING_US_MAX = 2_000  # the same limit as a time; the count is for the simulator, where computing takes none
EVICTIONS_PER_CLOCK_READ = 16
CANDIDATES_PER_HEADROOM_KEY = 200  # so the headroom takes at most half a percent of the keys that may be evicted
HEADROOM_KEYS_MAX = 32
_HEADROOM_SHARE_MAX = 0.005  # of the limit, because the next victims may be far larger than most keys
ONLY_MAXMEMORY = frozenset({"maxmemory"})  # the guards of a server that has a limit, and is in no other special state


class Eviction:
    """Chooses keys by `maxmemory-policy` and removes them, while the data exceeds `maxmemory`."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.memory = MemoryCount(engine, on_measured=self._check_limit)
        self.pool: list[tuple[int, int, bytes]] = []  # (badness, database, key), the worst last
        self._samples_due = 0  # below 0 if more keys were sampled than the victims so far have asked for
        self.next_database = 0
        self.full = False  # the last command began with too much data, and no key could be evicted
        self.timer: Timer | None = None  # it evicts what a command has left over
        self.configure()

    # -- making room ------------------------------------------------------------------------------------------------

    def make_room(self, session: Session, command: Command) -> None:
        """Evict keys if there is too much data; the plain path calls this before every command while `maxmemory` is set.

        Raises OutOfMemory if nothing can be evicted and `command` may add data.  The commands of a script do not come here:
        they are refused if memory was `full` when the script began.
        """
        if not self.allowed:
            return
        self.full = False
        if self.memory.used() <= self.limit:
            return
        with self.engine.latency.timed("eviction-cycle"):
            self.full = not self.evict()
        if not self.full:
            return

        # There is no room.  Reads and deletions still run, but nothing that may need more memory (DENYOOM).
        if command.name == "exec":
            grows = any(Flag.DENYOOM in queued.flags for queued, _ in session.transaction)
        elif session.in_transaction and command.name not in ("discard", "quit", "reset"):
            grows = True  # the command would be queued, and the queue takes memory too
        else:
            grows = Flag.DENYOOM in command.flags
        if grows:
            raise OutOfMemory

    def may_skip_checks(self) -> bool:
        """Return whether `maxmemory` is the only guard and `make_room` would do nothing, not even reset `full`."""
        return self.engine.guards == ONLY_MAXMEMORY and not self.full and self.memory.used() <= self.limit

    def evict(self) -> bool:
        """Remove keys until the data fits or the time is up.  Return False if the policy finds no key to remove."""
        if self.policy == "noeviction":
            return False
        if self.memory.used() <= self.limit:
            return True

        now_us = self.engine.clock.monotonic_us
        deadline_us = now_us() + EVICTING_US_MAX
        headroom_keys = self._headroom_keys()
        headroom_bytes = self.limit * _HEADROOM_SHARE_MAX
        fits = False
        for evicted in range(1, EVICTIONS_MAX + 1):
            victim = self._random_victim() if "random" in self.policy else self._worst_victim()
            if victim is None:
                return fits
            database, key = victim
            if key in self.engine.keys_in_flight:  # MIGRATE is moving it; the next command chooses again
                return True
            self._remove(database, key)

            # Once the data fits, each further victim belongs to the headroom.
            free_bytes = self.limit - self.memory.used()
            fits = free_bytes >= 0
            if fits:
                if not headroom_keys or free_bytes >= headroom_bytes:
                    return True
                headroom_keys -= 1
            if evicted % EVICTIONS_PER_CLOCK_READ == 0 and now_us() > deadline_us:
                break

        self._evict_soon()  # the rest, after the clients have had their turn
        return True

    def _headroom_keys(self) -> int:
        """Return how many more keys to evict once the data fits.  If only few keys may be evicted, that is none."""
        candidates = sum(self._candidates(database).count for database in self._databases_in_use())
        return min(candidates // CANDIDATES_PER_HEADROOM_KEY, HEADROOM_KEYS_MAX)

    def _worst_victim(self) -> tuple[Database, bytes] | None:
        """Add a few samples from each database to the pool, and return its worst key."""
        databases = self.engine.databases
        self._samples_due += self.engine.settings.maxmemory_samples
        while True:
            # Samples come in buckets of about a dozen keys, so one bucket serves two or three victims.
            if self._samples_due > 0 or not self.pool:
                self._take_samples()
            if not self.pool:
                return None

            # The worst key is last in the pool.  It may have been deleted since it was sampled.
            while self.pool:
                _, index, key = self.pool.pop()
                database = databases[index]
                evictable = database.values if self._evicts_any_key else database.expires
                if key in evictable:
                    return database, key

    def _take_samples(self) -> None:
        """Offer the pool some random keys of each database: as many as are due, and at least one."""
        wanted = max(self._samples_due, 1)
        taken = wanted
        databases = self._databases_in_use()
        self.engine.random.shuffle(databases)  # or the last database would lose its keys in every tie
        for database in databases:
            keys = self._candidates(database).sample(self.engine.random, wanted)
            self._fill_pool(database, keys)
            taken = max(taken, len(keys))
        self._samples_due = wanted - taken

    def _fill_pool(self, database: Database, keys: list[bytes]) -> None:
        """Score `keys` and sort them into the pool, which keeps only its POOL_SIZE worst keys."""
        now_ms = self.engine.now_ms
        decay_minutes = self.engine.settings.lfu_decay_time
        entries = []
        for key in keys:
            stamp = database.touched.get(key, 0)  # when (LRU) or how often (LFU) the key was used
            deadline_ms = database.expires.get(key, 0)
            score = rules.badness(self.policy, stamp, deadline_ms, now_ms, decay_minutes)
            entries.append((score, database.index, key))

        # Only the score is compared, or the names of keys would break ties.  The sort is stable, so a tie goes to the
        # newest sample.  Each bucket then loses keys in proportion to its length, even if all scores are equal.
        entries += reversed(self.pool)
        entries.sort(key=itemgetter(0), reverse=True)
        self.pool = entries[:POOL_SIZE]
        self.pool.reverse()

    def _databases_in_use(self) -> list[Database]:
        """Return the databases that have keys.  Usually that is only one."""
        return [database for database in self.engine.databases if database.keys.count]

    def _random_victim(self) -> tuple[Database, bytes] | None:
        """Return a random key to evict.  The databases take turns."""
        databases = self.engine.databases
        for _ in databases:
            database = databases[self.next_database % len(databases)]
            self.next_database += 1
            candidates = self._candidates(database)
            if len(candidates):
                return database, candidates.pick(self.engine.random)
        return None

    def _candidates(self, database: Database) -> Buckets:
        """Return the keys that may be evicted: all of them, or under a volatile policy those with a time to live."""
        return database.keys if self._evicts_any_key else database.expiring

    @property
    def _evicts_any_key(self) -> bool:
        return self.policy.startswith("allkeys")

    def _remove(self, database: Database, key: bytes) -> None:
        """Evict `key`.  The log and the replicas get a DEL, because they could not repeat a random choice."""
        engine = self.engine
        lazily = engine.settings.lazyfree_lazy_eviction
        database.drop(key, lazily)
        database.invalidate(key)
        engine.stats.evicted_keys += 1
        engine.notify("evicted", key, database.index)

        delete_command = b"UNLINK" if lazily else b"DEL"
        engine.propagate(database.index, (delete_command, key))
        engine.propagate_pending()

    @property
    def allowed(self) -> bool:
        """Whether keys may be evicted now.  If not, commands run as if there were room, as in Redis."""
        engine = self.engine
        left_to_master = engine.settings.replica_ignore_maxmemory and not engine.replication.is_master
        is_within_script = engine.interrupted
        is_paused = engine.pause.what is not None
        return not (engine.loading or is_within_script or is_paused or left_to_master)

    def used(self) -> int:
        """Return the bytes of data."""
        return self.memory.used()

    # -- evicting without a command ---------------------------------------------------------------------------------

    def configure(self) -> None:
        """Apply `maxmemory` and its policy, at the start and after CONFIG SET."""
        engine = self.engine
        self.policy: str = engine.settings.maxmemory_policy
        self.frequency = "lfu" in self.policy  # True if a key's stamp counts its uses, False if it is a time
        engine.counting_uses = self.frequency
        self.limit: int = engine.settings.maxmemory
        self.full = False
        self.pool.clear()
        self._samples_due = 0

        # With this guard, a request that finds too much data takes clients/plain_path.py, which calls `make_room`.
        if self.limit:
            engine.guards.add("maxmemory")
            self.memory.start()
            self._check_limit()
        else:
            engine.guards.discard("maxmemory")
            self.memory.stop()

    def _check_limit(self) -> None:
        if self.used() > self.limit:
            self._evict_soon()

    def _evict_soon(self) -> None:
        if self.timer is None:
            self.timer = self.engine.call_later(0, self._continue_eviction)

    def _continue_eviction(self) -> None:
        self.timer = None
        if self.limit and self.allowed:
            self.evict()

    # -- the stamps of keys, at the present time --------------------------------------------------------------------

    def first_stamp(self) -> int:
        """Return the stamp of a key that is created now."""
        if self.frequency:
            return self.stamp_of_frequency(rules.LFU_INITIAL)
        return rules.lru_stamp(self.engine.now_ms)

    def stamp(self, old: int) -> int:
        """Return the new LFU stamp for a key that is used now and had the stamp `old`."""
        engine = self.engine
        settings = self.engine.settings
        counter = rules.use_counter(old, engine.now_ms, settings.lfu_decay_time)
        counter = rules.after_a_use(counter, settings.lfu_log_factor, engine.random)
        return rules.lfu_stamp(counter, engine.now_ms)

    def stamp_of_idle(self, seconds: int) -> int:
        """Return the stamp of a key that was last used `seconds` ago, for RESTORE and RDB files."""
        return rules.lru_stamp(self.engine.now_ms - 1000 * seconds)

    def stamp_of_frequency(self, counter: int) -> int:
        """Return the stamp of a key that has this use counter now."""
        return rules.lfu_stamp(counter, self.engine.now_ms)

    def idle_seconds(self, database: Database, key: bytes) -> int:
        """Return the seconds since `key` was last used."""
        return rules.idle_seconds(database.touched.get(key, 0), self.engine.now_ms)

    def counter(self, database: Database, key: bytes) -> int:
        """Return the logarithmic use counter of `key`, after decay."""
        stamp = database.touched.get(key, 0)
        return rules.use_counter(stamp, self.engine.now_ms, self.engine.settings.lfu_decay_time)
