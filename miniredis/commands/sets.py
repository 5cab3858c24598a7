"""Sets of unique members without order, and their union, intersection and difference.

The log must not depend on chance, so SPOP is logged as an SREM of the members that it took.

Source: Redis 7.2 `t_set.c`.
"""

from collections.abc import Iterable, Sequence
from itertools import chain, islice
from typing import TYPE_CHECKING, Any

from miniredis.command import DENYOOM, FAST, READONLY, WRITE, command
from miniredis.commands.options import counted_keys, named_options
from miniredis.commands.reply_limits import check_count, check_size
from miniredis.commands.scanning import parse_cursor, parse_options, reply, scan_buckets
from miniredis.errors import RedisError, SyntaxFault, WrongType
from miniredis.keyspace.glob import matching
from miniredis.numbers import INT64_MAX, integer_between
from miniredis.values.indexing import index_if_large
from miniredis.values.sets import Set
from miniredis.wire.replies import SetReply

if TYPE_CHECKING:
    from miniredis.database import Database

REMOVED_BATCH = 1024  # members that one SREM in the log takes
KEEP_SHARE = 5  # if SPOP takes at least five times what it leaves, it builds a new set from the rest


# -- members ------------------------------------------------------------------------------------------------------


@command("SADD key member [member ...]", WRITE | DENYOOM | FAST)
def sadd(db: Database, key: bytes, *members: bytes) -> int:
    """Add members, and return how many of them are new.  O(1) for each."""
    stored = db.get_or_create(key, Set)
    if len(members) == 1 and members[0] in stored:
        return 0
    if stored.encoding != "hashtable":
        stored.make_room(members, db.engine.settings)
    added = stored.add(members, db.engine.settings)
    if added:
        index_if_large(stored, db.engine.bucket_seed)
        db.changed(key, "sadd", added)
    return added


@command("SREM key member [member ...]", WRITE | FAST)
def srem(db: Database, key: bytes, *members: bytes) -> int:
    """Remove members, and return how many existed.  O(1) for each."""
    stored = db.write(key, Set)
    if stored is None:
        return 0
    removed = sum(map(stored.remove, members))
    if removed:
        db.changed(key, "srem", removed)
        db.removed_if_empty(key, stored)
    return removed


@command("SMOVE source destination member", WRITE | FAST)
def smove(db: Database, source: bytes, destination: bytes, member: bytes) -> int:
    """Transfer a member to another set.  Return 1 if the source had it.  O(1)."""
    # Both keys are looked up first, because either may have expired.
    taken_from: Set | None = db.find_to_write(source)
    target: Set | None = db.find_to_write(destination)
    if taken_from is None:
        return 0
    if type(taken_from) is not Set:
        raise WrongType
    if target is not None and type(target) is not Set:
        raise WrongType
    if taken_from is target:
        return int(member in target)

    if not taken_from.remove(member):
        return 0
    db.changed(source, "srem")
    db.removed_if_empty(source, taken_from)

    if target is None:
        target = db.get_or_create(destination, Set)
        target.make_room((member,), db.engine.settings)
    if target.add((member,), db.engine.settings):
        index_if_large(target, db.engine.bucket_seed)
        db.changed(destination, "sadd")
    return 1


@command("SISMEMBER key member", READONLY | FAST)
def sismember(db: Database, key: bytes, member: bytes) -> int:
    """Return 1 if the set has the member, and otherwise 0.  O(1)."""
    stored = db.read(key, Set)
    return 0 if stored is None else int(member in stored)


@command("SMISMEMBER key member [member ...]", READONLY | FAST, since="6.2.0")
def smismember(db: Database, key: bytes, *members: bytes) -> list[int]:
    """Return 1 for each member that the set has, and 0 for each other one.  O(N) in the members asked for."""
    stored = db.read(key, Set)
    if stored is None:
        return [0] * len(members)
    return [1 if member in stored else 0 for member in members]


@command("SCARD key", READONLY | FAST)
def scard(db: Database, key: bytes) -> int:
    """Count the members.  O(1)."""
    stored = db.read(key, Set)
    return 0 if stored is None else len(stored)


@command("SMEMBERS key", READONLY)
def smembers(db: Database, key: bytes) -> SetReply:
    """List every member.  O(N) in the members."""
    stored = db.read(key, Set)
    return SetReply() if stored is None else SetReply(stored.members())


@command("SSCAN key cursor [MATCH pattern] [COUNT count]", READONLY, since="2.8.0")
def sscan(db: Database, key: bytes, cursor: bytes, *words: bytes) -> list[object]:
    """Return the next cursor (0 at the end) and some members.  O(1) a call, O(N) for a whole scan."""
    start = parse_cursor(cursor)
    stored = db.read(key, Set)
    if stored is None:
        return reply(0, [])
    options = parse_options(words)
    if stored.encoding == "hashtable":
        index = stored.indexed(db.engine.bucket_seed)
        next_cursor, found = scan_buckets(index.scan, start, options.count)
    else:
        next_cursor = 0
        found = list(stored.members())
    return reply(next_cursor, matching(options.pattern, found))


# -- random members -----------------------------------------------------------------------------------------------


@command("SPOP key [count]", WRITE | FAST)
def spop(db: Database, key: bytes, *count: bytes) -> Any:
    """Take out a random member, or up to `count` of them.  O(1) for each."""
    if len(count) > 1:
        raise SyntaxFault
    if count:
        amount = integer_between(count[0], 0, INT64_MAX, "ERR value is out of range, must be positive")
        return _pop_many(db, key, amount)

    stored = db.write(key, Set)
    if stored is None:
        return None
    member = stored.pick(db.engine.random, db.engine.bucket_seed)
    stored.remove(member)
    db.changed(key, "spop")
    db.removed_if_empty(key, stored)
    db.engine.propagate_instead(db.index, (b"SREM", key, member))
    return member


def _pop_many(db: Database, key: bytes, count: int) -> SetReply:
    stored = db.write(key, Set)
    if stored is None or not count:
        return SetReply()
    if count >= len(stored):
        db.find(key)  # Redis replies as SUNION does, and counts a hit
        members = stored.members()
        db.displace(key)
        db.changed(key, "spop", len(members))
        db.engine.notify("del", key, db.index)
        name = b"UNLINK" if db.engine.settings.lazyfree_lazy_server_del else b"DEL"
        db.engine.propagate_instead(db.index, (name, key))
        return SetReply(members)

    taken = _take_most(db, key, stored, count) if _is_most(stored, count) else _take_some(db, stored, count)
    db.changed(key, "spop", count)
    batches = (taken[start : start + REMOVED_BATCH] for start in range(0, count, REMOVED_BATCH))
    db.engine.propagate_instead(db.index, *[(b"SREM", key, *batch) for batch in batches])
    return SetReply(taken)


def _is_most(stored: Set, count: int) -> bool:
    return (len(stored) - count) * KEEP_SHARE <= count


def _take_some(db: Database, stored: Set, count: int) -> Sequence[bytes]:
    taken = stored.sample(db.engine.random, count, db.engine.bucket_seed)
    for member in taken:
        stored.remove(member)
    return taken


def _take_most(db: Database, key: bytes, stored: Set, count: int) -> Sequence[bytes]:
    """Choose the members that stay, and return the others.  The set is rebuilt, so it may get a smaller encoding."""
    kept = set(stored.sample(db.engine.random, len(stored) - count, db.engine.bucket_seed))
    rest = Set()
    rest.encoding = "intset" if stored.encoding == "intset" else "listpack"
    rest.add([member for member in stored if member in kept], db.engine.settings)
    index_if_large(rest, db.engine.bucket_seed)
    db.store(key, rest, keep_ttl=True)
    return [member for member in stored.members() if member not in kept]


@command("SRANDMEMBER key [count]", READONLY)
def srandmember(db: Database, key: bytes, *count: bytes) -> Any:
    """Pick a random member, or `count` different ones.  A negative count allows repeats.  O(N) in the answer."""
    if len(count) > 1:
        raise SyntaxFault
    random = db.engine.random
    seed = db.engine.bucket_seed
    if not count:
        stored = db.read(key, Set)
        return None if stored is None else stored.pick(random, seed)

    amount = random_count(count[0])
    stored = db.read(key, Set)
    if stored is None or not amount:
        return []
    if amount < 0:
        check_count(db, -amount)
        picked = stored.picks(random, -amount, seed)
        check_size(picked)
        return picked
    if amount >= len(stored):
        return list(stored.members())
    return list(stored.sample(random, amount, seed))


def random_count(text: bytes) -> int:
    """Parse the count of SRANDMEMBER or HRANDFIELD, which is negative if picks may repeat.  Raises RedisError."""
    number = integer_between(text, -INT64_MAX - 1, INT64_MAX)
    if number < -INT64_MAX:
        raise RedisError(f"ERR value is out of range, value must between {-INT64_MAX} and {INT64_MAX}")
    return number


# -- several sets -------------------------------------------------------------------------------------------------


def _operands(db: Database, keys: Iterable[bytes]) -> list[Set | None]:
    """Return the sets at `keys`, with None for each missing key.  Raises WrongType."""
    return [db.read(key, Set) for key in keys]


def _common(sets: Sequence[Set | None], from_both_ends: bool = False) -> tuple[Set, Iterable[bytes]]:
    """Return the smallest of `sets`, and the members that all sets share, in the order of the smallest.

    from_both_ends   takes its oldest and its newest members in turn, for a caller that stops early.  Sets that have grown
                     over time often share only their old members, or only their new ones
    """
    present = sorted((operand for operand in sets if operand is not None), key=len)
    if len(present) < len(sets):
        return Set(), ()
    smallest, *others = present
    members: Iterable[bytes] = smallest
    if from_both_ends:
        in_turn = chain.from_iterable(zip(smallest, reversed(smallest), strict=True))
        members = islice(in_turn, len(smallest))  # the two ends meet in the middle
    elif smallest.encoding == "intset":
        members = smallest.members()
    for other in others:
        if other is not smallest:
            members = filter(other.__contains__, members)
    return smallest, members


def _union(db: Database, keys: Iterable[bytes]) -> Set:
    result = Set()
    for operand in _operands(db, keys):
        if operand is not None:
            result.add(operand.members(), db.engine.settings)
    return result


def _difference(db: Database, keys: Iterable[bytes]) -> Set:
    first, *others = _operands(db, keys)
    result = Set()
    if first is not None and not any(other is first for other in others):
        members: Iterable[bytes] = first.members()
        for other in others:
            if other is not None:
                members = [member for member in members if member not in other]
        result.add(members, db.engine.settings)
    return result


def _store(db: Database, destination: bytes, result: Set, event: str) -> int:
    """Store `result` at `destination`, and return its size.  An empty result removes the key."""
    if result:
        index_if_large(result, db.engine.bucket_seed)
        db.store(destination, result)
        db.changed(destination, event)
    elif db.displace(destination):
        db.changed(destination, "del")
    return len(result)


@command("SINTER key [key ...]", READONLY)
def sinter(db: Database, *keys: bytes) -> SetReply:
    """Return the members that all sets have.  O(N*M), N members in the smallest of M sets."""
    _, members = _common(_operands(db, keys))
    return SetReply(members)


@command("SINTERCARD numkeys key [key ...] [LIMIT limit]", READONLY, since="7.0.0", keys=counted_keys(1))
def sintercard(db: Database, numkeys: bytes, *words: bytes) -> int:
    """Count the members that all sets have, up to `limit`.  O(N*M), N members in the smallest of M sets."""
    key_count = integer_between(numkeys, 1, INT64_MAX, "ERR numkeys should be greater than 0")
    if key_count > len(words):
        raise RedisError("ERR Number of keys can't be greater than number of args")
    keys = words[:key_count]
    limit = 0
    for _, value in named_options(words[key_count:], with_value=(b"LIMIT",)):
        limit = integer_between(value, 0, INT64_MAX, "ERR LIMIT can't be negative")

    _, members = _common(_operands(db, keys), from_both_ends=limit > 0)
    return len(list(islice(members, limit or None)))


@command("SINTERSTORE destination key [key ...]", WRITE | DENYOOM)
def sinterstore(db: Database, destination: bytes, *keys: bytes) -> int:
    """Store the intersection, and return its size.  O(N*M), N members in the smallest of M sets."""
    smallest, members = _common(_operands(db, keys))
    result = Set()
    result.encoding = "intset" if smallest.encoding == "intset" else "listpack"
    result.add(list(members), db.engine.settings)
    result.become_intset(db.engine.settings)
    return _store(db, destination, result, "sinterstore")


@command("SUNION key [key ...]", READONLY)
def sunion(db: Database, *keys: bytes) -> SetReply:
    """Return the members that are in any of the sets.  O(N) in the members of all sets."""
    return SetReply(_union(db, keys).members())


@command("SUNIONSTORE destination key [key ...]", WRITE | DENYOOM)
def sunionstore(db: Database, destination: bytes, *keys: bytes) -> int:
    """Store the union, and return its size.  O(N) in the members of all sets."""
    return _store(db, destination, _union(db, keys), "sunionstore")


@command("SDIFF key [key ...]", READONLY)
def sdiff(db: Database, *keys: bytes) -> SetReply:
    """Return the members of the first set that no other set has.  O(N) in the members of all sets."""
    return SetReply(_difference(db, keys).members())


@command("SDIFFSTORE destination key [key ...]", WRITE | DENYOOM)
def sdiffstore(db: Database, destination: bytes, *keys: bytes) -> int:
    """Store the difference, and return its size.  O(N) in the members of all sets."""
    return _store(db, destination, _difference(db, keys), "sdiffstore")
