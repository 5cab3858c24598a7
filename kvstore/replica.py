"""The copies that one node holds.  Every change goes through here, so the files and the Merkle trees always agree.

A *copy* is the encoded vector clock and siblings of one key (versions.py), and its *digest* is a hash of key and copy.
The digest 0 stands for no copy.  The store's *keydir* is its index in memory, with a packed *entry* for each key.

A *dot* names one write by a counter and an *actor*, a number that stands for the writing node.  This file keeps dots unique.
The entry a:5 in a vector clock claims that all earlier writes of the actor a were seen.
So a node may go on under an actor only while it still holds all that it wrote under it.  It takes a new actor at its first
write of a key since it started, or since it last dropped that key.  Actors are kept in memory only, so a wiped disk, an old
backup or a lost tail cannot repeat a dot.

Next: requests/write.py sends a new version to the other owners.
"""

import logging
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from itertools import compress, count, islice
from typing import NamedTuple

from serving.shrinking import shrink

from . import encoding, versions
from .errors import Conflict, TooLarge, Unavailable, Unreadable
from .keys import PARTITION_SHIFT, PARTITIONS, position_of
from .repair.subtrees import Subtrees
from .storage.bitcask import KIND_AT, SLICE_KEYS, Bitcask, CorruptRecord
from .storage.record import DROPPED, ENTRY, ENTRY_DIGEST, TOMBSTONE, VALUE, column, unpack_entry
from .summaries import Summaries, key_text
from .versions import Headers, Vector
from .wire.riak_http import dated_after

logger = logging.getLogger("kvstore")

VALUE_BYTES_MAX = 16 * 1024 * 1024
COPY_BYTES_MAX = 50 * 1024 * 1024
"""The most bytes of all siblings together at which a write is accepted.  It is Riak's object.size.maximum."""
LOAD_KEYS = 500
"""A start passes over the keys several times.  It takes so few at once that they stay in the processor's caches."""
PROGRESS_KEYS = 1_000_000
"""A start logs its progress after this many keys."""
UNREADABLE_LOGGED_MAX = 20
"""So many unreadable records are logged at a time.  A failing disk may have millions."""
NO_DIGEST = 0
"""The digest that stands for no copy.  A PUT with it makes the receiver merge with whatever it holds."""
DIGEST_BYTES = 8  # the digest is at the end of an entry
DIGEST_FIELD = 4  # its index in an unpacked entry
SIZE_FIELD = 3  # the index of the record's size


class Change(NamedTuple):
    """What a client wants to write.  The value None deletes.

    overwrite    whether the write also replaces the siblings that the node holds and the client has not seen
    """

    value: bytes | None
    context: Vector
    overwrite: bool = False
    headers: Headers = ()


as_change = partial(tuple.__new__, Change)
"""`as_change(fields)` is a faster `Change(*fields)`.  It needs all four fields."""


class Hiding(NamedTuple):
    """What a write lacks to replace a sibling whose later timestamp hides it.  requests/write.py explains that.

    headers    keep HTTP's Last-Modified from going back
    """

    context: Vector
    headers: Headers


def _hiding_in(merged: bytes, received: bytes) -> Hiding | None:
    """Return what hides the last write of the copy `received` in the copy `merged`, or None if nothing does."""
    both = encoding.decode(merged)
    [write] = encoding.decode(received).last_write().siblings
    [shown] = both.last_write().siblings
    is_replaced = write not in both.siblings  # by a write that has seen it, and so is truly later
    if shown == write or is_replaced:
        return None
    return Hiding(both.context(), dated_after(both.siblings, write.stamp_us))


def digest_in(entry: bytes | None) -> int:
    """Return the digest in an entry of the keydir, or 0 if there is no entry."""
    return int.from_bytes(entry[-DIGEST_BYTES:]) if entry else 0


class Replica:
    """The keys of one node, whether it owns them or holds them as a fallback.

    n_of               returns the N of a key
    first_actor        a random number, drawn at each start
    on_unreadable      called when a key is added to `unreadable`
    last_write_wins    returns whether no client can see the older siblings of a key
    summaries          counts what happens to the copies, for the log
    """

    def __init__(
        self,
        store: Bitcask,
        n_of: Callable[[bytes], int],
        first_actor: int,
        siblings_max: int,
        on_unreadable: Callable[[], None],
        last_write_wins: Callable[[bytes], bool] = lambda key: False,
        summaries: Summaries | None = None,
    ) -> None:
        self._last_write_wins = last_write_wins
        self.summaries = summaries or Summaries()
        self.store = store
        self._n_of = n_of
        self._siblings_max = siblings_max
        self._on_unreadable = on_unreadable
        self.trees = Subtrees()
        self.tombstones: dict[bytes, int] = {}  # the digest of each deleted key
        self.unreadable: dict[bytes, int] = {}  # the keys whose records cannot be read, and the rounds of repair so far
        self._actors: dict[bytes, int] = {}  # the actor under which this node writes each key
        self._new_actors = count(first_actor)

        # When a bucket's N changes, the partitions switch to the new `n_of` one after the other.  See `regroup`.
        self._n_of_by_partition = [n_of] * PARTITIONS
        self._regrouped_prefixes: tuple[bytes, ...] = ()

        loaded = 0
        for partition, entries in store.keydir.items():
            self._load_partition(partition, entries)
            loaded += len(entries)
            if loaded % PROGRESS_KEYS < len(entries):  # the count has just passed a multiple of PROGRESS_KEYS
                logger.info("Built the Merkle trees for %d of %d keys", loaded, len(store))

    # Loading

    def _load_partition(self, partition: int, entries: dict[bytes, bytes]) -> None:
        """Build one tree for each N that the keys of a partition have, and note their tombstones."""
        keys_left = iter(entries)
        entries_left = iter(entries.values())
        while keys := list(islice(keys_left, LOAD_KEYS)):
            self._load_keys(partition, keys, list(islice(entries_left, LOAD_KEYS)))

    def _load_keys(self, partition: int, keys: list[bytes], entries: list[bytes]) -> None:
        """Enter some stored keys of a partition into their Merkle trees, and note the tombstones among them."""
        joined = b"".join(entries)
        n_values = list(map(self._n_of, keys))
        distinct = sorted(set(n_values))
        for n in distinct:
            positions = map(position_of, keys)
            digests = column(ENTRY_DIGEST, joined)
            copies: Iterator[tuple[int, int]] = zip(positions, digests, strict=True)
            if len(distinct) > 1:
                has_this_n = map(n.__eq__, n_values)  # unlike a comprehension, it runs no Python for each key
                copies = compress(copies, has_this_n)
            self.trees[partition, n].add_all(copies)

        kinds = joined[KIND_AT :: ENTRY.size]  # one byte of each entry
        if TOMBSTONE in kinds:
            pairs = zip(keys, entries, strict=True)
            self.tombstones |= {key: digest_in(entry) for key, entry in pairs if entry[KIND_AT] == TOMBSTONE}

    # Reading

    def read(self, key: bytes) -> bytes:
        """Return the encoded copy of `key`, or no bytes.  Raises Unreadable."""
        entry = self.store.keydir[position_of(key) >> PARTITION_SHIFT].get(key)
        try:
            return self.store.read(key, entry) if entry else b""
        except CorruptRecord as error:
            self._note_unreadable(key, error)
            raise Unreadable(f"the copy of {key_text(key)} is unreadable; the log of its node says why") from None

    def _note_unreadable(self, key: bytes, error: CorruptRecord) -> None:
        """Log that the record of `key` cannot be read, and have it repaired, unless that is known already."""
        if key in self.unreadable:
            return
        if len(self.unreadable) < UNREADABLE_LOGGED_MAX:
            advice = "If that lasts and no other node has the key, write it again or delete it"
            logger.error("The copy of %s is unreadable: %s.  %s", key_text(key), error, advice)
        self.unreadable[key] = 0
        self._on_unreadable()

    def digest(self, key: bytes) -> int:
        """Return the digest of the copy of `key`, or 0 if there is none.  No file is read."""
        entry = self.store.keydir[position_of(key) >> PARTITION_SHIFT].get(key)
        if not entry:
            return 0
        digest: int = unpack_entry(entry)[DIGEST_FIELD]
        return digest

    def size(self, key: bytes) -> int:
        """Return the bytes of the record that holds the copy of `key`, or 0 if there is none.  No file is read."""
        entry = self.store.keydir[position_of(key) >> PARTITION_SHIFT].get(key)
        if not entry:
            return 0
        size: int = unpack_entry(entry)[SIZE_FIELD]
        return size

    def digests_in(self, partition: int, n: int) -> Iterator[tuple[bytes, int]]:
        """Yield every key of a range with its digest."""
        entries = self.store.keydir[partition]
        n_of = self._n_of_by_partition[partition]
        return ((key, digest_in(entry)) for key, entry in entries.items() if n_of(key) == n)

    # Writing

    def make_version(self, key: bytes, change: Change, stamp_us: int, is_only_owner: bool = False) -> tuple[bytes, int]:
        """Give a client's write its dot and store it.  Return the new copy, and the digest of the copy before it.

        is_only_owner    whether no other owner could make the version; an overwrite then replaces an unreadable copy too

        Raises Conflict, TooLarge or Unavailable, and then nothing was written.
        """
        value, context, overwrites, headers = change
        try:
            held = self.read(key)
        except Unreadable:
            if not (overwrites and is_only_owner):
                raise
            held = b""
            self._actors.pop(key, None)  # its counter was in that copy

        # HTTP's Last-Modified must not go back.  A Redis client's SET has no headers, and skips the cost of that check.
        if held and (headers or value is None):
            headers += dated_after(encoding.decode(held).siblings, stamp_us)
        actor = self._actors.get(key) or next(self._new_actors)

        # If the key has no value, a write without a context creates it again, and replaces its tombstones.
        if overwrites or (not context and held[:1] != encoding.LIVE):
            copy = encoding.overwrite(held, context, actor, stamp_us, headers, value)
        else:
            new = versions.write(encoding.decode(held), context, actor, stamp_us, headers, value)
            if len(new.siblings) > self._siblings_max:
                raise Conflict(f"too many siblings ({len(new.siblings)}): read the key, and write with its context")
            copy = encoding.encode(new)
            if len(new.siblings) > 1:
                sentence = "{node} made siblings of {count} write{s} that had not seen all values"
                self.summaries.note("siblings", sentence, key)
        if len(copy) > COPY_BYTES_MAX:
            raise TooLarge(f"the siblings would pass {COPY_BYTES_MAX} bytes: read the key, and write with its context")

        old_digest = self._put(key, copy)
        self._actors[key] = actor
        return copy, old_digest

    def merge(self, key: bytes, copy: bytes, made_from: int = 0) -> Hiding | None:
        """Merge another node's copy into ours.  Return what hides its last write here, if anything does.

        made_from    the digest of a copy that `copy` is known to include; if that is ours, nothing needs to be read

        Raises Unavailable if the disk refuses to read or to write.
        """
        hiding = None
        if self.digest(key) != made_from:
            held = self.read(key)
            received = copy
            copy = encoding.merge_encoded(held, received)
            if copy != received:
                hiding = _hiding_in(copy, received)
            if copy not in (held, received):  # neither copy had seen all writes of the other
                outcome = "the last write wins" if self._last_write_wins(key) else "they stay as siblings"
                sentence = "{node} found concurrent writes in {count} merge{s}, and " + outcome
                self.summaries.note("siblings", sentence, key)

            # If the last write wins, a delete hides a concurrent value.  Unless it is removed here, it stays forever.
            may_have_tombstone = encoding.NIL in copy
            if may_have_tombstone and self._last_write_wins(key):
                copy = encoding.without_deleted_values(copy)
            if copy == held:
                return hiding
        self._put(key, copy)
        return hiding

    def drop(self, key: bytes, digest: int) -> bool:
        """Remove the copy of `key` if it still has `digest`, and return whether it had.  Raises Unavailable."""
        if self.digest(key) != digest:
            return False
        self._put(key, b"")
        return True

    def replace_unreadable(self, key: bytes, copy: bytes) -> None:
        """Store `copy` in place of an unreadable one, or drop the key if `copy` is empty.  Raises Unavailable."""
        self._put(key, copy)
        self._actors.pop(key, None)  # `copy` may lack a write of this actor

    def restore(self, key: bytes) -> None:
        """Serve the copy of `key` again if it was set aside after a loss (repair/withheld.py).  Raises Unavailable."""
        entry = self.store.withheld.get(key)
        if entry is None:
            return
        if not self.digest(key):
            self.store.restore(key)
            self._changed(key, position_of(key), entry[KIND_AT], old=0, new=digest_in(entry))
            return

        # Another copy has arrived meanwhile, so the two are merged.
        with suppress(CorruptRecord):
            self.merge(key, self.store.read(key, entry))
        del self.store.withheld[key]

    # Regrouping: when the N of a bucket changes, its keys move to other Merkle trees

    def regroup(self, n_of: Callable[[bytes], int], prefixes: tuple[bytes, ...]) -> None:
        """Use `n_of` from now on.  The keys that begin with one of `prefixes` move to the tree of their new N.

        Only the first slice of keys moves now.  While `is_regrouping`, the caller must call `regroup_slice`.
        """
        if prefixes:
            self._n_of = n_of
            self._regrouped_prefixes += prefixes
            self.regroup_slice()

    @property
    def is_regrouping(self) -> bool:
        """Whether some keys are still in the tree of their former N."""
        return bool(self._regrouped_prefixes)

    def regroup_slice(self) -> None:
        """Move the keys of the next few partitions to the trees of their new N."""
        keys_seen = 0
        new_n_of = self._n_of
        for partition, old_n_of in enumerate(self._n_of_by_partition):
            if keys_seen >= SLICE_KEYS:
                return
            if old_n_of is new_n_of:  # an earlier slice has done this partition
                continue

            entries = self.store.keydir[partition]
            moves = defaultdict(list)  # (old N, new N) -> the position and the digest of each key
            for key, entry in entries.items():
                if key.startswith(self._regrouped_prefixes):
                    old_n = old_n_of(key)
                    new_n = new_n_of(key)
                    moves[old_n, new_n].append((position_of(key), digest_in(entry)))
            for (old_n, new_n), copies in moves.items():
                self.trees[partition, old_n].remove_all(copies)
                self.trees[partition, new_n].add_all(copies)

            self._n_of_by_partition[partition] = new_n_of
            keys_seen += len(entries)
        self._regrouped_prefixes = ()

    # The last steps of every change

    def _put(self, key: bytes, copy: bytes) -> int:
        """Store `copy` in place of what is held, or drop the key if `copy` is empty.  Return the old digest."""
        position = position_of(key)
        partition = position >> PARTITION_SHIFT
        if copy[:1] == encoding.LIVE:
            kind = VALUE
        elif copy[:1] == encoding.DELETED:
            kind = TOMBSTONE
        elif not copy:
            kind = DROPPED
        else:  # if such a copy were taken for a tombstone, it would be removed everywhere
            raise Unavailable("a copy is of an unknown kind: a newer release has made it, so upgrade this node")
        try:
            old, new = self.store.put(partition, key, kind, copy)
        except OSError as error:
            raise Unavailable(f"the disk refuses to write: {error.strerror}") from None
        self._changed(key, position, kind, old, new)
        return old

    def _changed(self, key: bytes, position: int, kind: int, old: int, new: int) -> None:
        """Bring the tree, and all that is noted about a key, up to date after its record has changed."""
        partition = position >> PARTITION_SHIFT
        n_of = self._n_of_by_partition[partition]
        n = n_of(key)  # keys with another N have other owners, and so a tree of their own
        self.trees[partition, n].replace(position, old, new)
        if key in self.unreadable:
            del self.unreadable[key]
        if kind == TOMBSTONE:
            self.tombstones[key] = new
        elif key in self.tombstones:
            del self.tombstones[key]
            shrink(self.tombstones)
        if kind == DROPPED:
            self._actors.pop(key, None)
            shrink(self._actors)
            shrink(self.store.keydir[partition])
