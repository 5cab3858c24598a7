"""One numbered database: keys, their values, when they expire, and which clients must learn of a change.

Every command reaches its data through here, so four duties are met in one place:

    expiry      no command sees an expired key, even if it has not been removed yet
    recency     each look-up stamps the key, for OBJECT IDLETIME and for eviction
    watching    a change marks the transactions that WATCH the key, and reaches the clients that have cached it
    notifying   a change counts as dirty, goes to keyspace subscribers, and wakes the clients that wait for the key

Only look-ups for reading count as hits and misses.  A key's *stamp* says when or how often it was used.
Flags of the engine, such as `touching` and `tracks_memory`, say which duties are on (modes.py).

A large database keeps its dicts in shards (keyspace/shards.py).  So most methods first choose the shard of their key, by
the first byte of its hash.  A small database is its own only shard.
"""

from collections.abc import Collection, Iterator, MutableMapping, Sequence
from typing import TYPE_CHECKING, Any

from miniredis.errors import WrongType
from miniredis.keyspace.buckets import Buckets
from miniredis.keyspace.rules import is_expired
from miniredis.keyspace.shards import SHARDS, SPLIT_KEYS, Shard, ShardedDict, hash_bytes
from miniredis.keyspace.slots import KeysBySlot
from miniredis.values.deadlines import Deadlines
from miniredis.values.hashes import Hash
from miniredis.values.streams import Stream
from miniredis.values.strings import STRING

if TYPE_CHECKING:
    from miniredis.engine import Engine
    from miniredis.session import Session
    from miniredis.values.stream_groups import Group

Value = Any

RESERVED_AT_ONCE = 5_000  # keys for which buckets are made in one step
DATA = ("values", "expires", "touched", "sizes", "shards", "keys", "expiring", "expiring_hashes", "expiry_cursor")
"""The attributes of a database that SWAPDB exchanges."""


class Database:
    """The keyspace of one SELECT number."""

    __slots__ = (
        "blocked",
        "engine",
        "expires",
        "expiring",
        "expiring_hashes",
        "expiry_cursor",
        "index",
        "keys",
        "shards",
        "sizes",
        "touched",
        "values",
        "watchers",
    )

    def __init__(self, engine: Engine, index: int) -> None:
        self.engine = engine
        self.index = index
        self.values: MutableMapping[bytes, Value] = {}
        self.expires: MutableMapping[bytes, int] = {}  # ms since 1970, for keys that have a time to live
        self.touched: MutableMapping[bytes, int] = {}  # LRU: seconds of last use; LFU: see keyspace/rules.py
        self.sizes: MutableMapping[bytes, int] = {}  # bytes of each key, while `maxmemory` is set
        self.shards: list[Shard] | None = None  # once it is large; the four mappings above are then views of these
        self.keys = self._new_index()  # the keys of `values`, for scans and random picks
        self.expiring = Buckets(engine.bucket_seed)  # the keys of `expires`
        self.expiring_hashes = Deadlines()  # each hash with fields that expire, and the earliest of their deadlines
        self.expiry_cursor = 0  # where the active cycle goes on
        self.watchers: dict[bytes, dict[Session, bool]] = {}  # True if the key had already expired at WATCH
        self.blocked: dict[bytes, dict[Session, None]] = {}  # in order of arrival; see clients/blocking.py

    def _new_index(self) -> Buckets:
        """Return an empty index of keys.  A node of a cluster must also find the keys of each slot."""
        if self.engine.settings.cluster_enabled:
            return KeysBySlot(self.engine.bucket_seed)
        return Buckets(self.engine.bucket_seed)

    def __len__(self) -> int:
        return self.keys.count

    @property
    def all_shards(self) -> Sequence[Shard | Database]:
        """The objects whose plain dicts hold the data: the shards, or this database itself while it is small."""
        return self.shards or [self]

    # -- looking ------------------------------------------------------------------------------------------------

    @property
    def now_ms(self) -> int:
        """The wall clock, which does not advance while a command runs."""
        return self.engine.now_ms

    def peek(self, key: bytes) -> Value | None:
        """Return the value at `key`, without counting a hit or a miss and without stamping the key."""
        shard = self.shards[hash_bytes(key)[0]] if self.shards else self
        value = shard.values.get(key)
        if value is not None and key in shard.expires and self._has_expired(key, shard):
            return None
        return value

    def inspect(self, key: bytes) -> Value | None:
        """Return the value at `key`, for OBJECT.  This counts as a hit or a miss but not as a use, and sends no `keymiss`."""
        value = self.peek(key)
        if value is None:
            self.engine.keyspace_misses += 1
        else:
            self.engine.keyspace_hits += 1
        return value

    def exists(self, key: bytes) -> bool:
        """Return whether `key` exists.  This counts as a hit or a miss, but not as a use."""
        engine = self.engine
        if self.peek(key) is not None:
            engine.keyspace_hits += 1
            return True
        engine.keyspace_misses += 1
        if engine.notifying:
            engine.notify("keymiss", key, self.index)
        return False

    def find(self, key: bytes) -> Value | None:
        """Return the value of any type at `key`, for reading.  This counts as a hit or a miss."""
        engine = self.engine
        shard = self.shards[hash_bytes(key)[0]] if self.shards else self
        value = shard.values.get(key)
        if value is None or (key in shard.expires and self._has_expired(key, shard)):
            engine.keyspace_misses += 1
            if engine.notifying:
                engine.notify("keymiss", key, self.index)
            return None

        engine.keyspace_hits += 1
        if engine.touching:  # for eviction: LFU counts one more use, and LRU notes the time
            shard.touched[key] = engine.stamp(shard.touched.get(key, 0)) if engine.counting_uses else engine.first_stamp
        return value

    def find_to_write(self, key: bytes) -> Value | None:
        """Return the value of any type at `key`, for changing."""
        shard = self.shards[hash_bytes(key)[0]] if self.shards else self
        value = shard.values.get(key)
        if value is None or (key in shard.expires and self._has_expired(key, shard)):
            return None
        engine = self.engine
        if engine.touching:
            shard.touched[key] = engine.stamp(shard.touched.get(key, 0)) if engine.counting_uses else engine.first_stamp
        return value

    def string(self, key: bytes) -> bytes | bytearray | None:
        """Return the string at `key`, for reading.  Raises WrongType."""
        value = self.find(key)
        if value is None or isinstance(value, STRING):
            return value
        raise WrongType

    def string_to_write(self, key: bytes) -> bytes | bytearray | None:
        """Return the string at `key`, for changing.  Raises WrongType."""
        value = self.find_to_write(key)
        if value is None or isinstance(value, STRING):
            return value
        raise WrongType

    def read[Kind](self, key: bytes, kind: type[Kind]) -> Kind | None:
        """Return the `kind` (List, Set, Hash, SortedSet, Stream) at `key`, for reading.  Raises WrongType."""
        value = self.find(key)
        if value is None or type(value) is kind:
            return value
        raise WrongType

    def write[Kind](self, key: bytes, kind: type[Kind]) -> Kind | None:
        """Return the `kind` at `key`, for changing.  Raises WrongType."""
        value = self.find_to_write(key)
        if value is None or type(value) is kind:
            return value
        raise WrongType

    def get_or_create[Kind](self, key: bytes, kind: type[Kind]) -> Kind:
        """Return the `kind` at `key`, and create an empty one if there is none.  Raises WrongType.

        The caller must fill it at once, because no empty collection may remain.
        """
        value = self.find_to_write(key)
        if value is None:
            value = kind()
            self.store(key, value)
            return value
        if type(value) is kind:
            return value
        raise WrongType

    def expires_at(self, key: bytes) -> int | None:
        """Return when `key` expires, in ms since 1970, or None if it never does."""
        shard = self.shards[hash_bytes(key)[0]] if self.shards else self
        return shard.expires.get(key)

    def scan(self, cursor: int) -> tuple[int, list[bytes]]:
        """Return the next cursor and some keys, which may include expired ones.  See Buckets."""
        return self.keys.scan(cursor)

    def random_key(self) -> bytes:
        """Return a random key.  The database must not be empty."""
        return self.keys.pick(self.engine.random)

    def items(self) -> Iterator[tuple[bytes, Value, int | None]]:
        """Yield (key, value, expires_at_ms or None) for every key, for snapshots."""
        for shard in self.all_shards:
            expires = shard.expires
            for key, value in shard.values.items():
                yield key, value, expires.get(key)

    # -- changing -----------------------------------------------------------------------------------------------

    def store(self, key: bytes, value: Value, keep_ttl: bool = False) -> None:
        """Put `value` at `key`, whatever was there before; the time to live of `key` ends unless `keep_ttl`.

        If `key` has expired, it is removed first, and subscribers and the log are told so.  Nobody is told of the new
        value: the command does that by calling `changed` with the name of its event.
        """
        # A large database is split into shards.  A small one is its own only shard.
        shard = self.shards[hash_bytes(key)[0]] if self.shards else self
        values = shard.values
        engine = self.engine

        if key in shard.expires:
            has_expired = self._has_expired(key, shard)  # this also removes an expired key
            if has_expired or not keep_ttl:
                self.persist(key)

        # Clients that wait for the key, as in BLPOP, try again after this command.
        if self.blocked and key in self.blocked:
            engine.ready.append((self, key))

        # A new key also joins the index for SCAN, and gets the stamp by which eviction chooses.
        if key not in values:
            values[key] = value
            shard.touched[key] = engine.first_stamp
            self.keys.add(key)
            if shard is self and self.keys.count > SPLIT_KEYS:
                self._split()
            if engine.notifying:
                engine.notify("new", key, self.index)
            return

        # An old key loses its value, and counts as used.
        if engine.settings.lazyfree_lazy_server_del:
            engine.lazy_free.add([values[key]])
        values[key] = value
        if self.expiring_hashes:  # the old value may have been a hash whose fields expire
            self.expiring_hashes.discard(key)
        if engine.touching:
            shard.touched[key] = engine.stamp(shard.touched.get(key, 0)) if engine.counting_uses else engine.first_stamp

    def reserve(self, count: int) -> Iterator[None]:
        """Prepare for `count` keys, a part at each `next`.  Splitting is cheap while there is nothing to move."""
        if count > SPLIT_KEYS and not self.shards:
            self._split()
        for part in range(RESERVED_AT_ONCE, count, RESERVED_AT_ONCE):
            self.keys.reserve(part)
            yield

    def _split(self) -> None:
        """Move all keys into shards."""
        self.shards = shards = [Shard() for _ in range(SHARDS)]
        self.values = ShardedDict([shard.values for shard in shards], self.values)
        self.expires = ShardedDict([shard.expires for shard in shards], self.expires)
        self.touched = ShardedDict([shard.touched for shard in shards], self.touched)
        self.sizes = ShardedDict([shard.sizes for shard in shards], self.sizes)

    def store_strings(self, pairs: Sequence[bytes]) -> None:
        """Store alternating keys and values, for MSET.  This equals `store` and `changed` for each, but is faster."""
        engine = self.engine
        # The shortcut at the end is right only if nothing needs to learn of each single key.
        observed = engine.tracks_memory or engine.notifying or engine.counting_uses or engine.tracked
        if observed or self.expiring.count or self.expiring_hashes or self.watchers or self.blocked:
            words = iter(pairs)
            for key in words:
                self.store(key, next(words))
                self.changed(key, "set")
            return
        self.put_quietly(pairs)
        engine.dirty += len(pairs) // 2

    def put_quietly(self, pairs: Sequence[Any]) -> None:
        """Put alternating keys and values in, and tell nobody.  None of the keys may have a time to live."""
        shards = self.shards
        stamp = self.engine.first_stamp
        words = iter(pairs)
        for key in words:
            shard = shards[hash_bytes(key)[0]] if shards else self
            if key not in shard.values:
                self.keys.add(key)
            shard.values[key] = next(words)
            shard.touched[key] = stamp
        if not shards and self.keys.count > SPLIT_KEYS:
            self._split()

    def delete(self, key: bytes) -> bool:
        """Remove `key`, and return whether it existed.  The caller reports the change."""
        shard = self.shards[hash_bytes(key)[0]] if self.shards else self
        value = shard.values.pop(key, None)
        if value is None:
            return False
        if type(value) is Stream:
            self.wake(key)  # the consumers that wait in its groups get an error
        elif self.expiring_hashes:
            self.expiring_hashes.discard(key)

        # Remove the key from the index, and from the tables of eviction and expiry.
        self.keys.discard(key)
        shard.touched.pop(key, None)
        if shard.sizes:
            self.engine.eviction.memory.total_bytes -= shard.sizes.pop(key, 0)
        if key in shard.expires:
            del shard.expires[key]
            self.expiring.discard(key)
        return True

    def drop(self, key: bytes, lazily: bool) -> bool:
        """Remove `key` as `delete` does.  If `lazily`, a large value is freed over the next turns."""
        if lazily and key in self.values:
            self.engine.lazy_free.add([self.values[key]])
        return self.delete(key)

    def displace(self, key: bytes) -> bool:
        """Remove `key` as a side effect of a command, such as the destination of RENAME.  Return whether it existed."""
        return self.drop(key, self.engine.settings.lazyfree_lazy_server_del)

    def set_expiry(self, key: bytes, at_ms: int) -> None:
        """Let `key`, which must exist, expire at `at_ms`."""
        shard = self.shards[hash_bytes(key)[0]] if self.shards else self
        if key not in shard.expires:
            self.expiring.add(key)
        shard.expires[key] = at_ms

    def let_expire(self, key: bytes, at_ms: int, *conditions: bytes) -> None:
        """Let `key`, which must exist, expire at `at_ms`, and tell subscribers and the log: EXPIRE and GETEX do this.

        If `at_ms` has passed, the key is deleted at once.  The log always gets the moment, even if the client gave a
        duration, and the `conditions` of EXPIRE.
        """
        engine = self.engine
        if at_ms <= engine.now_ms and not engine.replaying:
            self.drop(key, engine.settings.lazyfree_lazy_expire)
            self.changed(key, "del")
            engine.propagate_instead(self.index, (self._expiry_command(), key))
            return
        self.set_expiry(key, at_ms)
        self.changed(key, "expire")
        engine.propagate_instead(self.index, (b"PEXPIREAT", key, b"%d" % at_ms, *conditions))

    def persist(self, key: bytes) -> bool:
        """Remove the time to live of `key`, and return whether it had one."""
        shard = self.shards[hash_bytes(key)[0]] if self.shards else self
        if shard.expires.pop(key, None) is None:
            return False
        self.expiring.discard(key)
        return True

    def note_deadlines(self, key: bytes, value: Value) -> None:
        """Tell the expiry cycle when the first field of `value` expires.  Call this if that, or the key, has changed."""
        if type(value) is Hash and value.deadlines:
            earliest_ms, _ = value.deadlines.earliest()
            self.expiring_hashes.set(key, earliest_ms)
        else:
            self.expiring_hashes.discard(key)

    def changed(self, key: bytes, event: str, count: int = 1) -> None:
        """Report a change of `key`.  `event` is its name in keyspace notifications; `count` adds to the unsaved changes."""
        engine = self.engine
        engine.dirty += count
        if self.watchers or engine.tracked:
            self.invalidate(key)
        if engine.tracks_memory:
            engine.measure(self, key)
        if engine.notifying:
            engine.notify(event, key, self.index)

    def metadata_changed(
        self, key: bytes, event: str | None = None, count: int = 1, group: Group | None = None
    ) -> None:
        """Note a change to the groups or counters of the stream at `key`.

        The change must be saved like any other.  But the entries are the same, so it concerns neither WATCH nor caches.
        If `group` is given, no other group has changed, and so the others are not measured again.
        """
        engine = self.engine
        engine.dirty += count
        if engine.tracks_memory:
            self.values[key].measure_groups(group)
            engine.measure(self, key)
        if engine.notifying and event is not None:
            engine.notify(event, key, self.index)

    def invalidate(self, key: bytes, *, expired: bool = False) -> None:
        """Report a change of `key` to the clients that watch it or have cached it.

        If the key has `expired`, the change does not count as the work of the client whose command is running.
        """
        if self.watchers:
            self.touch_watchers(key)
        if self.engine.tracked:
            self.engine.tracking.invalidate(key, None if expired else self.engine.session)

    def wake(self, key: bytes) -> None:
        """Let the commands that wait for `key` try again when the running command has ended."""
        if key in self.blocked:
            self.engine.ready.append((self, key))

    def removed_if_empty(self, key: bytes, value: Any) -> bool:
        """Delete `key` and publish `del` if its collection is empty.  Return whether it was.  Call this after `changed`."""
        if value:
            return False
        self.delete(key)
        if self.engine.notifying:
            self.engine.notify("del", key, self.index)
        return True

    def touch_watchers(self, key: bytes) -> None:
        """Abort every transaction that watches `key`, unless the key had expired at WATCH and is now gone."""
        for session, expired_then in self.watchers.get(key, {}).items():
            if not (expired_then and key not in self.values):
                session.transaction_broken = True

    def clear(self) -> int:
        """Remove all keys, and return how many there were.  Transactions that watch one of them are aborted."""
        count = len(self.values)
        for key, watching in self.watchers.items():
            for session, expired_then in watching.items():
                if key in self.values and not (expired_then and self.peek_expired(key)):
                    session.transaction_broken = True
        self._wake_for_present_keys()
        self._empty()
        return count

    def _empty(self) -> None:
        """Replace all tables with new ones.  They are not cleared, because lazy_free.py may keep the old ones."""
        for shard in self.all_shards:
            self.engine.eviction.memory.total_bytes -= sum(shard.sizes.values())
        self.values = {}
        self.expires = {}
        self.touched = {}
        self.sizes = {}
        self.shards = None
        self.keys = self._new_index()
        self.expiring = Buckets(self.engine.bucket_seed)
        self.expiring_hashes = Deadlines()
        self.expiry_cursor = 0

    def swap_data(self, other: Database) -> None:
        """Exchange all data with `other`, for SWAPDB.  Clients, watches and waiters keep their database numbers."""
        self._touch_swapped(other)
        other._touch_swapped(self)
        self._wake_for_present_keys()  # a stream that goes away concerns the consumers that wait for it
        other._wake_for_present_keys()
        for name in DATA:
            mine = getattr(self, name)
            theirs = getattr(other, name)
            setattr(self, name, theirs)
            setattr(other, name, mine)

        self._wake_for_present_keys()
        other._wake_for_present_keys()

    def _touch_swapped(self, replacement: Database) -> None:
        """Abort every transaction that watches a key present in either database.

        The exception is a key that was expired or missing at WATCH, and is swapped for an expired or missing one.  The
        client could not have seen a difference.
        """
        for key, watching in self.watchers.items():
            exists_before = key in self.values
            exists_after = key in replacement.values
            if not exists_before and not exists_after:
                continue
            for session, expired_then in watching.items():
                expired_now = replacement.peek_expired(key)
                if expired_then and (not exists_after or expired_now):
                    continue
                if not expired_then and not exists_before and expired_now:
                    watching[session] = True  # so the removal of the expired key will not count as a change either
                    continue
                session.transaction_broken = True

    def _wake_for_present_keys(self) -> None:
        self.engine.ready += [(self, key) for key in self.blocked if key in self.values]

    # -- expiry -------------------------------------------------------------------------------------------------

    def peek_expired(self, key: bytes) -> bool:
        """Return whether `key` has expired, without removing it."""
        shard = self.shards[hash_bytes(key)[0]] if self.shards else self
        at_ms = shard.expires.get(key)
        return at_ms is not None and is_expired(at_ms, self.engine.now_ms)

    def _has_expired(self, key: bytes, shard: Shard | Database) -> bool:
        """Return whether `key`, which has a time to live, has expired.  If so, remove it, unless expiring is paused."""
        engine = self.engine
        if not is_expired(shard.expires[key], engine.now_ms):
            return False
        if engine.replaying:  # the key lived when this command first ran; its expiry comes as a DEL
            return False
        if not engine.expiring_paused:
            self.expire(key)
        return True

    def expire(self, key: bytes) -> None:
        """Remove the expired `key`.  The removal is logged, because a replay of the log happens at another time."""
        engine = self.engine
        self.drop(key, engine.settings.lazyfree_lazy_expire)
        engine.expired_keys += 1
        self.invalidate(key, expired=True)
        if engine.notifying:
            engine.notify("expired", key, self.index)
        engine.propagate(self.index, (self._expiry_command(), key))

    def due_hash(self, now_ms: int) -> bytes | None:
        """Return the key of the hash whose field expired first, or None if no field has expired by `now_ms`."""
        if not self.expiring_hashes:
            return None
        at_ms, key = self.expiring_hashes.earliest()
        return key if is_expired(at_ms, now_ms) else None

    def fields_expired(self, key: bytes, stored: Hash, fields: Collection[bytes]) -> None:
        """Log and report that the expired `fields` were removed from the hash at `key`.  An empty hash is deleted."""
        engine = self.engine
        engine.stats.expired_fields += len(fields)
        for field in fields:
            engine.propagate(self.index, (b"HDEL", key, field))
        self.note_deadlines(key, stored)
        if engine.tracks_memory:
            engine.measure(self, key)
        if engine.notifying:
            engine.notify("hexpired", key, self.index)
        self.removed_if_empty(key, stored)
        self.invalidate(key, expired=True)

    def _expiry_command(self) -> bytes:
        """Return the command that is logged for an expired key."""
        return b"UNLINK" if self.engine.settings.lazyfree_lazy_expire else b"DEL"
