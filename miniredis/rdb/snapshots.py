"""Snapshots: the whole keyspace into an RDB file, and an RDB file into the keyspace.

`format.py` describes the file.  This module adds the server's part: which keys are worth loading,
how recently each was used, and what to do with one that comes twice.

Both directions are generators, so the caller decides about pace, files and failures.  A forked child writes the chunks
as fast as the disk takes them.  A starting server loads for some milliseconds, replies `-LOADING` to its clients, and goes
on.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Any

from miniredis.errors import RedisError
from miniredis.keyspace.rules import is_expired
from miniredis.rdb.fast.runs import RUNS_FROM, Run, read_run
from miniredis.rdb.format import VERSION_FIELD_EXPIRY, Position, RdbError
from miniredis.rdb.reader import Aux, Entry, LibraryCode, Notice, RdbReader, Strings, TableSizes
from miniredis.rdb.writer import Encoding, Keyspace, aux_fields, write
from miniredis.replication.origin import Origin, origin_in
from miniredis.values.indexing import index_in_steps

if TYPE_CHECKING:
    from miniredis.database import Database
    from miniredis.engine import Engine
    from miniredis.scripting.functions import Functions

KEY_BYTES_MIN = 3  # in a file: the type, and the lengths of an empty name and an empty value


@dataclass(slots=True)
class Progress:
    """How far a snapshot has come."""

    keys: int = 0
    bytes: int = 0


def snapshot(
    engine: Engine,
    *,
    version: int = 10,
    aof_base: bool = False,
    progress: Progress | None = None,
    position: Position | None = None,
    parts: Collection[bytes] | None = None,
) -> Iterator[bytes]:
    """Yield an RDB file of all data in `engine`, in chunks of about 16 KiB.

    The keyspace must not change until the last chunk is taken: take all at once, or in a forked child.

    version   10, or 11 for servers from 7.2 on; but the file has version 12 if a field of a hash expires
    aof_base  whether the file is the base of an append-only file
    progress  counts the keys as they are written
    position  where the data is in the stream of replication
    parts     write only these parts, or everything for None.  The one part that can be named is b"functions"
    """
    settings = engine.settings
    progress = progress or Progress()
    with_keys = parts is None
    with_functions = parts is None or b"functions" in parts
    databases = engine.databases if with_keys else []
    if any(database.expiring_hashes for database in databases):
        version = VERSION_FIELD_EXPIRY

    aux = aux_fields(engine.version, engine.now_ms, engine.eviction.used(), aof_base=aof_base)
    aux |= engine.replication.origin.aux_fields()
    if position is not None:
        aux |= {"repl-stream-db": position.database, "repl-id": position.id, "repl-offset": position.offset}

    return write(
        [_keyspace(database, progress) for database in databases if database.values],
        aux=aux,
        encoding=Encoding.of(settings)._replace(version=version),
        checksum=settings.rdbchecksum,
        libraries=engine.functions.codes() if with_functions else (),
    )


def _keyspace(database: Database, progress: Progress) -> Keyspace:
    """Describe `database` for the writer, with idle times or frequencies if the eviction policy uses them."""
    eviction = database.engine.eviction
    policy = database.engine.settings.maxmemory_policy
    return Keyspace(
        database=database.index,
        keys=len(database.values),
        expiring=len(database.expires),
        entries=_counted(database, progress),
        idle_seconds=partial(eviction.idle_seconds, database) if policy.endswith("lru") else None,
        frequency=partial(eviction.counter, database) if policy.endswith("lfu") else None,
    )


def _counted(database: Database, progress: Progress) -> Iterator[tuple[bytes, Any, int | None]]:
    """Yield each key of `database` with its value and its deadline or None.  The keys are counted shard by shard."""
    for shard in database.all_shards:
        keys = shard.values.keys()
        deadlines = map(shard.expires.get, keys)
        yield from zip(keys, shard.values.values(), deadlines, strict=True)
        progress.keys += len(shard.values)


REPLICATION_FIELDS = (b"repl-id", b"repl-offset", b"repl-stream-db")
REPLICATION_VALUES = re.compile(rb"(?P<id>\w{40}) (?P<offset>\d{1,18}) (?P<database>\d{1,9})")


def _replication_position(fields: dict[bytes, bytes], database_count: int) -> Position | None:
    """Return the position that a file's fields give, or None unless all three are present and valid."""
    values = [fields.get(name, b"") for name in REPLICATION_FIELDS]
    valid = REPLICATION_VALUES.fullmatch(b" ".join(values))  # one pattern checks them all
    if valid is None or int(valid["database"]) >= database_count:
        return None
    return Position(id=valid["id"].decode(), offset=int(valid["offset"]), database=int(valid["database"]))


class Loading:
    """Loads one file into an engine.  Its progress can be read between two steps."""

    def __init__(
        self,
        engine: Engine,
        reader: RdbReader,
        *,
        keep_expired: bool = False,
        replace: bool = False,
        beside: tuple[list[Database], Functions] | None = None,
    ) -> None:
        """Prepare the loading.

        keep_expired  load expired keys too, because the commands after the base of a log may still use them
        replace       overwrite a key that exists already; otherwise such a key is an error
        beside        separate databases and functions to load into, while the engine keeps its own
        """
        self.engine = engine
        self.reader = reader
        reader.databases = len(engine.databases)
        reader.source.fast_paths = engine.settings.fast_paths
        self.keep_expired = keep_expired
        self.replace = replace
        self.keys_loaded = 0
        self.keys_expired = 0  # skipped because they had expired
        self.notices: list[str] = []  # lines for the log

        self._databases, self._functions = beside or (engine.databases, engine.functions)
        self._is_merging = any(self._databases)  # some database has keys already
        self._counts_for_maxmemory = beside is None
        self._replication_fields: dict[bytes, bytes] = {}

    @property
    def history(self) -> Position | None:
        """The replication id and offset at which the snapshot was taken, or None if the file does not have them."""
        return _replication_position(self._replication_fields, len(self._databases))

    @property
    def origin(self) -> Origin:
        """Where the file's data comes from."""
        return origin_in(self._replication_fields)

    @property
    def position(self) -> int:
        """How many bytes of the file have been read.  This is unrelated to the `Position` of `history`."""
        return self.reader.position

    def steps(self) -> Iterator[None]:
        """Load some keys, or a part of a large one, at each `next`.  Raises RdbError, and keeps what was loaded."""
        now_ms = self.engine.now_ms
        in_runs = not (self.replace or self._is_merging)  # the fast path, below, does not look for existing keys
        for event in self.reader.events(in_runs):
            if type(event) is Entry:
                yield from self._load_key(event, now_ms)
                if in_runs:
                    yield from self._load_runs(self._databases[event.database], now_ms)
            elif type(event) is Strings:
                self._put(self._databases[event.database], event.pairs)
            elif type(event) is TableSizes:
                yield from self._reserve(event)
            elif type(event) is LibraryCode:
                self._load_library(event.code)
            elif type(event) is Aux:
                self._note_aux(event)
            elif type(event) is Notice:
                self.notices.append(event.text)
            yield

    # -- keys -------------------------------------------------------------------------------------------------------

    def _load_key(self, entry: Entry, now_ms: int) -> Iterator[None]:
        """Put one key into its database, unless it has expired.  A large collection takes several steps."""
        expires_at_ms = entry.expires_at_ms
        if expires_at_ms is not None and is_expired(expires_at_ms, now_ms) and not self.keep_expired:
            self.keys_expired += 1
            return

        database = self._databases[entry.database]
        key = entry.key
        value = entry.value
        if type(value) is not bytes:
            yield from index_in_steps(value, self.engine.bucket_seed)  # a large collection needs an index for scans

        if self.replace:
            database.delete(key)
        elif self._is_merging and key in database.values:  # `_put` would notice only after overwriting the old value
            raise self._duplicate_error(database, key)

        self._put(database, (key, value))
        database.note_deadlines(key, value)  # the fields of a hash may have deadlines of their own
        database.wake(key)  # a client may be blocked on this key, as in BLPOP
        self._restore_expiry_and_usage(database, key, expires_at_ms, entry.idle_seconds, entry.frequency)

    def _restore_expiry_and_usage(
        self, database: Database, key: bytes, expires_at_ms: int | None, idle_seconds: int | None, frequency: int | None
    ) -> None:
        """Give a loaded key its deadline, and how often (LFU) or how recently (LRU) it was used, if the file has them."""
        if expires_at_ms is not None:
            database.set_expiry(key, expires_at_ms)
        eviction = self.engine.eviction
        if frequency is not None and eviction.frequency:
            database.touched[key] = eviction.stamp_of_frequency(frequency)
        elif idle_seconds is not None and not eviction.frequency:
            database.touched[key] = eviction.stamp_of_idle(idle_seconds)

    def _put(self, database: Database, pairs: Sequence[Any]) -> None:
        """Put alternating keys and values into `database`.  Raises RdbError if one of the keys is there already."""
        count = len(pairs) // 2
        expected_total = database.keys.count + count
        database.put_quietly(pairs)  # without keyspace notifications
        if database.keys.count != expected_total:  # a key has overwritten another
            raise self._duplicate_error(database, first_key=pairs[0], count=count)

        if self.engine.tracks_memory and self._counts_for_maxmemory:  # add the size of each key to the used memory
            for key in pairs[::2]:
                self.engine.measure(database, key)
        self.keys_loaded += count

    def _duplicate_error(self, database: Database, first_key: bytes, count: int = 1) -> RdbError:
        """Return the error for a duplicate among `count` consecutive keys."""
        which = "the key" if count == 1 else "one of the keys after"
        return RdbError(f"database {database.index} has {which} {first_key[:100]!r} twice", self.position)

    # -- the other records ------------------------------------------------------------------------------------------

    def _reserve(self, sizes: TableSizes) -> Iterator[None]:
        """Prepare a database for the number of keys that the file announces."""
        lasting = sizes.keys - sizes.expiring  # the others may have expired, and are then left out
        possible = (self.reader.size or 0) // KEY_BYTES_MIN  # a corrupt number must not fill the memory
        return self._databases[sizes.database].reserve(min(lasting, possible))

    def _load_library(self, code: bytes) -> None:
        """Load a library of Lua functions.  Raises RdbError."""
        try:
            self._functions.load(code, replace=self.replace)
        except RedisError as error:
            raise RdbError(f"a library of functions cannot be loaded: {error.text}", self.position) from None

    def _note_aux(self, field: Aux) -> None:
        """Keep an auxiliary field of the file, if it is about replication."""
        if field.name.startswith((b"repl-", b"mini-")):
            self._replication_fields[field.name] = field.value
            if self.history is not None:
                self.keep_expired = True  # the master deletes such keys, and tells its replicas

    # -- the fast path for small keys (fast/runs.py) ----------------------------------------------------------------

    def _load_runs(self, database: Database, now_ms: int) -> Iterator[None]:
        """Load the small keys that come next in a large file, one *run* of consecutive keys at each `next`.

        The reader itself finds only runs of plain strings (`Strings`).  The other runs are taken directly from its source.
        That is safe after an `Entry`: the reader is paused between two keys, and goes on wherever the source then stands.
        """
        keys_read = self.keys_loaded + self.keys_expired
        if not self.reader.source.fast_paths or keys_read < RUNS_FROM:
            return

        while not database.blocked:  # only `_load_key` wakes the clients that wait for a key
            run = read_run(self.reader.source, self.reader.limits)
            if not run.values:
                return
            if not self.keep_expired:
                self._drop_expired(run, now_ms)
            pairs = list(chain.from_iterable(run.values.items()))
            self._put(database, pairs)
            for key, (expires_at_ms, idle_seconds, frequency) in run.annotations.items():
                self._restore_expiry_and_usage(database, key, expires_at_ms, idle_seconds, frequency)
            yield

    def _drop_expired(self, run: Run, now_ms: int) -> None:
        """Remove the keys of `run` that have expired, and count them."""
        for key, (expires_at_ms, _, _) in list(run.annotations.items()):
            if expires_at_ms is not None and is_expired(expires_at_ms, now_ms):
                del run.values[key]
                del run.annotations[key]
                self.keys_expired += 1
