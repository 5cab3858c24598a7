"""Snapshots: the whole keyspace into an RDB file, and an RDB file into the keyspace.

`rdb_format.py` describes the file.  This module adds the server's part: which keys are worth loading,
how recently each was used, and what to do with one that comes twice.

Both directions are generators, so the caller decides about pace, files and failures.  A forked child writes the chunks
as fast as the disk takes them.  A starting server loads for some milliseconds, replies `-LOADING` to its clients, and goes
on.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Any

from miniredis.errors import RedisError
from miniredis.keyspace.rules import is_expired
from miniredis.persistence.fast.runs import RUNS_FROM, Run, read_run
from miniredis.persistence.rdb_format import VERSION_FIELD_EXPIRY, Position, RdbError
from miniredis.persistence.rdb_reader import Aux, Entry, LibraryCode, Notice, RdbReader, Strings, TableSizes
from miniredis.persistence.rdb_writer import Encoding, Keyspace, aux_fields, write
from miniredis.persistence.snapshotter import Progress
from miniredis.values.indexing import index_in_steps

if TYPE_CHECKING:
    from miniredis.database import Database
    from miniredis.engine import Engine
    from miniredis.scripting.functions import Functions


def snapshot(
    engine: Engine,
    *,
    version: int = 10,
    aof_base: bool = False,
    progress: Progress | None = None,
    position: Position | None = None,
    parts: Collection[bytes] | None = None,
) -> Iterator[bytes]:
    """Yield an RDB file of all data in `engine`, in chunks of about 64 KiB.

    The keyspace must not change until the last chunk is taken: take all at once, or in a forked child.

    version   10, or 11 for servers from 7.2 on; but the file has version 12 if a field of a hash expires
    aof_base  whether the file is the base of an append-only file
    progress  counts the keys as they are written
    position  where the data is in the stream of replication
    parts     if given, the keys are left out, and the functions too unless it holds b"functions"
    """
    settings = engine.settings
    progress = progress or Progress()
    if parts is None and any(database.expiring_hashes for database in engine.databases):
        version = VERSION_FIELD_EXPIRY
    aux = aux_fields(engine.version, engine.now_ms, engine.eviction.used(), aof_base=aof_base)
    if position is not None:
        aux |= {"repl-stream-db": position.database, "repl-id": position.id, "repl-offset": position.offset}
    return write(
        [_keyspace(database, progress) for database in engine.databases if database.values and parts is None],
        aux=aux,
        encoding=Encoding.of(settings)._replace(version=version),
        checksum=settings.rdbchecksum,
        libraries=engine.functions.codes() if parts is None or b"functions" in parts else (),
    )


def _keyspace(database: Database, progress: Progress) -> Keyspace:
    """Describe `database` for the writer, with idle times or frequencies if the eviction policy uses them."""
    eviction = database.engine.eviction
    policy = database.engine.settings.maxmemory_policy
    return Keyspace(
        database.index,
        len(database.values),
        len(database.expires),
        _counted(database, progress),
        idle_seconds=partial(eviction.idle_seconds, database) if policy.endswith("lru") else None,
        frequency=partial(eviction.counter, database) if policy.endswith("lfu") else None,
    )


def _counted(database: Database, progress: Progress) -> Iterator[tuple[bytes, Any, int | None]]:
    """Yield the entries of `database`, and count them shard by shard."""
    for shard in database.all_shards:
        yield from zip(shard.values, shard.values.values(), map(shard.expires.get, shard.values), strict=True)
        progress.keys += len(shard.values)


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
        beside        load into these databases and functions, and leave those of the engine as they are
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
        self._is_merging = any(self._databases)
        self._weighs = beside is None
        self._aux: dict[bytes, bytes] = {}

    @property
    def history(self) -> Position | None:
        """Where the file is in the stream of replication, or None if it does not say so."""
        said = b" ".join(self._aux.get(name, b"") for name in (b"repl-id", b"repl-offset", b"repl-stream-db"))
        found = re.fullmatch(rb"(\w{40}) (\d{1,18}) (\d{1,9})", said)
        if found is None or int(found[3]) >= len(self._databases):
            return None
        return Position(found[1].decode(), int(found[2]), int(found[3]))

    @property
    def position(self) -> int:
        """Bytes read so far."""
        return self.reader.position

    def steps(self) -> Iterator[None]:
        """Load some keys, or a part of a large one, at each `next`.  Raises RdbError, and keeps what was loaded."""
        databases = self._databases
        now_ms = self.engine.now_ms
        runs = not (self.replace or self._is_merging)
        for event in self.reader.events(runs):
            if type(event) is Entry:
                expires_at_ms = event.expires_at_ms
                if expires_at_ms is not None and is_expired(expires_at_ms, now_ms) and not self.keep_expired:
                    self.keys_expired += 1
                else:
                    if type(event.value) is not bytes:
                        yield from index_in_steps(event.value, self.engine.bucket_seed)
                    self._store(databases[event.database], event)
                if runs and self.reader.source.fast_paths and self.keys_loaded + self.keys_expired >= RUNS_FROM:
                    yield from self._load_runs(databases[event.database], now_ms)
            elif type(event) is Strings:
                self._put(databases[event.database], event.pairs)
            elif type(event) is TableSizes:
                # The numbers may be corrupt, but a key takes at least three bytes.  Keys that expire may be left out.
                expected = min(event.keys - event.expiring, (self.reader.size or 0) // 3)
                yield from databases[event.database].reserve(expected)
            elif type(event) is LibraryCode:
                try:
                    self._functions.load(event.code, replace=self.replace)
                except RedisError as error:
                    raise RdbError(f"a library of functions cannot be loaded: {error.text}", self.position) from None
            elif type(event) is Notice:
                self.notices.append(event.text)
            elif type(event) is Aux and event.name.startswith(b"repl-"):
                self._aux[event.name] = event.value
                self.keep_expired |= self.history is not None  # the master deletes them, and tells its replicas
            yield

    def _store(self, database: Database, entry: Entry) -> None:
        """Put one key into `database`, with its time to live and its stamp."""
        key = entry.key
        if self.replace:
            database.delete(key)
        elif self._is_merging and key in database.values:  # the key that is there must stay as it is
            raise RdbError(f"database {database.index} has the key {key[:100]!r} twice", self.position)
        self._put(database, (key, entry.value))
        database.note_deadlines(key, entry.value)
        database.wake(key)
        self._annotate(database, key, entry.expires_at_ms, entry.idle_seconds, entry.frequency)

    def _annotate(
        self, database: Database, key: bytes, expires_at_ms: int | None, idle_seconds: int | None, frequency: int | None
    ) -> None:
        """Give a loaded key its time to live and its stamp."""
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
        before = database.keys.count
        database.put_quietly(pairs)
        if database.keys.count != before + count:
            which = "the key" if count == 1 else "one of the keys after"
            raise RdbError(f"database {database.index} has {which} {pairs[0][:100]!r} twice", self.position)
        if self.engine.weighing and self._weighs:
            for key in pairs[::2]:
                self.engine.weigh(database, key)
        self.keys_loaded += count

    # -- the fast path for small keys (fast/runs.py) ----------------------------------------------------------------

    def _load_runs(self, database: Database, now_ms: int) -> Iterator[None]:
        """Load the small keys that come next, one run at each `next`."""
        while not database.blocked and (run := read_run(self.reader.source, self.reader.limits)).values:
            if not self.keep_expired:
                self._drop_expired(run, now_ms)
            self._put(database, list(chain.from_iterable(run.values.items())))
            for key, (expires_at_ms, idle_seconds, frequency) in run.annotations.items():
                self._annotate(database, key, expires_at_ms, idle_seconds, frequency)
            yield

    def _drop_expired(self, run: Run, now_ms: int) -> None:
        """Remove the keys of `run` that have expired, and count them."""
        for key, (expires_at_ms, _, _) in list(run.annotations.items()):
            if expires_at_ms is not None and is_expired(expires_at_ms, now_ms):
                del run.values[key], run.annotations[key]
                self.keys_expired += 1
