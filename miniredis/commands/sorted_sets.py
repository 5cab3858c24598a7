"""Sorted sets: members, each with a score, always in order of their scores.

This module adds, counts, looks up and pops members.  `sorted_set_ranges.py` reads ranges, and `sorted_set_algebra.py`
computes unions, intersections and differences.

ZMPOP and the blocking pops are logged as a ZPOPMIN or ZPOPMAX of one key, because a replay of the log must neither
block nor search among keys.  Source: Redis 7.2 `t_zset.c`.
"""

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from miniredis.clients.blocking import Wait, timeout_ms
from miniredis.command import BLOCKING, DENYOOM, FAST, READONLY, WRITE, command
from miniredis.commands.options import counted_keys
from miniredis.commands.reply_limits import check_count, check_size
from miniredis.commands.scanning import parse_cursor, parse_options, scan_buckets
from miniredis.commands.scanning import reply as scan_reply
from miniredis.errors import RedisError, SyntaxFault
from miniredis.keyspace.glob import matching
from miniredis.numbers import INT64_MAX, INT64_MIN, float_number, format_float, integer, integer_between
from miniredis.values.indexing import index_if_large
from miniredis.values.sorted_sets import Pair, SortedSet
from miniredis.wire.replies import NULL_ARRAY, Pairs

if TYPE_CHECKING:
    from miniredis.database import Database

ADD_OPTIONS = frozenset((b"NX", b"XX", b"GT", b"LT", b"CH", b"INCR"))
PLAIN_DIGITS = 300  # a number with fewer digits cannot overflow a double, so it needs no check


def make_room(db: Database, stored: SortedSet, member: bytes) -> None:
    """Convert `stored` where Redis would, before the new `member` is added to it."""
    if stored.encoding != "listpack":
        return
    settings = db.engine.settings
    is_full = len(stored.scores) >= settings.zset_max_listpack_entries
    if is_full or len(member) > settings.zset_max_listpack_value:
        stored.encoding = "skiplist"


# -- adding -----------------------------------------------------------------------------------------------------------


@command(
    "ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]", WRITE | DENYOOM | FAST, since="1.2.0"
)
def zadd(db: Database, key: bytes, *arguments: bytes) -> Any:
    """Add members with scores, or change their scores; the reply counts the new ones.  O(log N) for each."""
    if len(arguments) != 2:
        return _add_many(db, key, arguments)

    # The rest is the fast path for one member without options.
    text, member = arguments
    if text.isdigit() and len(text) < PLAIN_DIGITS:
        score = float(text)
    elif text.upper() in ADD_OPTIONS:
        raise SyntaxFault
    else:
        score = float_number(text)

    stored = db.get_or_create(key, SortedSet)
    old = stored.scores.get(member)
    if old is None:
        make_room(db, stored, member)
        stored.add(member, score)
        index_if_large(stored, db.engine.bucket_seed)
        db.changed(key, "zadd")
        return 1
    if old != score:
        stored.move(member, old, score)
        db.changed(key, "zadd")
    return 0


def _add_many(db: Database, key: bytes, arguments: tuple[bytes, ...]) -> Any:
    """Run ZADD in its general form, with any options and any number of members."""
    # Parse and check all arguments first, so that a bad score changes nothing.
    options: set[bytes] = set()
    start = 0
    for argument in arguments:
        word = argument.upper()
        if word not in ADD_OPTIONS:
            break
        options.add(word)
        start += 1
    count, odd = divmod(len(arguments) - start, 2)
    if odd or not count:
        raise SyntaxFault
    if b"NX" in options and b"XX" in options:
        raise RedisError("ERR XX and NX options at the same time are not compatible")
    if len(options & {b"NX", b"GT", b"LT"}) > 1:
        raise RedisError("ERR GT, LT, and/or NX options at the same time are not compatible")
    if b"INCR" in options and count > 1:
        raise RedisError("ERR INCR option supports a single increment-element pair")
    scores = list(map(float_number, arguments[start::2]))
    members = arguments[start + 1 :: 2]
    if b"INCR" in options:
        return _increment(db, key, scores[0], members[0], options)

    # Find or create the set.  Like Redis, choose the encoding as if all members were new.
    stored = db.write(key, SortedSet)
    if stored is None:
        if b"XX" in options:
            return 0
        stored = db.get_or_create(key, SortedSet)
        make_room(db, stored, members[0])
    if count > db.engine.settings.zset_max_listpack_entries:
        stored.encoding = "skiplist"

    # Add or move each member, as far as the options allow.
    added = updated = 0
    for score, member in zip(scores, members, strict=True):
        old = stored.scores.get(member)
        if old is None:
            if b"XX" not in options:
                make_room(db, stored, member)
                stored.add(member, score)
                added += 1
        elif old != score and _may_change(old, score, options):
            stored.move(member, old, score)
            updated += 1
    if added or updated:
        index_if_large(stored, db.engine.bucket_seed)
        db.changed(key, "zadd", added + updated)
    return added + updated if b"CH" in options else added


def _may_change(old: float, new: float, options: set[bytes]) -> bool:
    """Return whether the options of ZADD allow a member's score to change from `old` to `new`."""
    if b"GT" in options:
        return new > old
    if b"LT" in options:
        return new < old
    return b"NX" not in options


def _increment(db: Database, key: bytes, amount: float, member: bytes, options: set[bytes]) -> float | None:
    """Add `amount` to the score of `member`.  Return the new score, or None if `options` forbid the change."""
    stored = db.write(key, SortedSet)
    old = None if stored is None else stored.scores.get(member)
    if old is None:
        if b"XX" in options:
            return None
        stored = stored or db.get_or_create(key, SortedSet)
        make_room(db, stored, member)
        stored.add(member, amount)
        index_if_large(stored, db.engine.bucket_seed)
        db.changed(key, "zincr")
        return amount

    assert stored is not None
    if b"NX" in options:
        return None
    score = old + amount
    if math.isnan(score):
        raise RedisError("ERR resulting score is not a number (NaN)")
    if not _may_change(old, score, options):
        return None
    if score != old:
        stored.move(member, old, score)
        db.changed(key, "zincr")
    return score


@command("ZINCRBY key increment member", WRITE | DENYOOM | FAST, since="1.2.0")
def zincrby(db: Database, key: bytes, increment: bytes, member: bytes) -> float | None:
    """Add to the score of a member, and return the sum.  A new member starts at 0.  O(log N)."""
    if increment.upper() in ADD_OPTIONS:  # Redis runs this as ZADD INCR, which would read the word as an option
        raise SyntaxFault
    return _increment(db, key, float_number(increment), member, set())


@command("ZREM key member [member ...]", WRITE | FAST, since="1.2.0")
def zrem(db: Database, key: bytes, *members: bytes) -> int:
    """Remove members, and return how many existed.  O(log N) for each."""
    stored = db.write(key, SortedSet)
    if stored is None:
        return 0
    removed = sum(map(stored.remove, members))
    if removed:
        db.changed(key, "zrem", removed)
        db.removed_if_empty(key, stored)
    return removed


# -- reading ----------------------------------------------------------------------------------------------------------


@command("ZCARD key", READONLY | FAST, since="1.2.0")
def zcard(db: Database, key: bytes) -> int:
    """Count the members.  O(1)."""
    stored = db.read(key, SortedSet)
    return 0 if stored is None else len(stored.scores)


@command("ZSCORE key member", READONLY | FAST, since="1.2.0")
def zscore(db: Database, key: bytes, member: bytes) -> float | None:
    """Return one member's score, or nil if the member does not exist.  O(1)."""
    stored = db.read(key, SortedSet)
    return None if stored is None else stored.scores.get(member)


@command("ZMSCORE key member [member ...]", READONLY | FAST, since="6.2.0")
def zmscore(db: Database, key: bytes, *members: bytes) -> list[float | None]:
    """Return the scores of several members, with nil for each missing one.  O(N) in the members asked for."""
    stored = db.read(key, SortedSet)
    if stored is None:
        return [None] * len(members)
    return list(map(stored.scores.get, members))


@command("ZRANK key member [WITHSCORE]", READONLY | FAST, since="2.0.0")
def zrank(db: Database, key: bytes, member: bytes, *options: bytes) -> Any:
    """Return how many members come before this one, lowest score first.  O(log N)."""
    return _rank(db, "zrank", key, member, options)


@command("ZREVRANK key member [WITHSCORE]", READONLY | FAST, since="2.0.0")
def zrevrank(db: Database, key: bytes, member: bytes, *options: bytes) -> Any:
    """Return how many members come before this one, highest score first.  O(log N)."""
    return _rank(db, "zrevrank", key, member, options)


def _rank(db: Database, name: str, key: bytes, member: bytes, options: tuple[bytes, ...]) -> Any:
    if len(options) > 1:
        raise RedisError(f"ERR wrong number of arguments for '{name}' command")
    if options and options[0].upper() != b"WITHSCORE":
        raise SyntaxFault
    stored = db.read(key, SortedSet)
    rank = None if stored is None else stored.rank(member)
    if stored is None or rank is None:
        return NULL_ARRAY if options else None
    if name == "zrevrank":
        rank = len(stored) - 1 - rank
    return [rank, stored.scores[member]] if options else rank


@command("ZRANDMEMBER key [count [WITHSCORES]]", READONLY, since="6.2.0")
def zrandmember(db: Database, key: bytes, *options: bytes) -> Any:
    """Pick a random member, or `count` different ones.  A negative count allows repeats.  O(N) in the answer.

    Redis draws from its hash table.  This server draws a position in the order, so every member is equally likely.
    """
    random = db.engine.random
    if not options:
        stored = db.read(key, SortedSet)
        if stored is None:
            return None
        _, member = stored.order[random.randrange(len(stored))]
        return member

    count = integer(options[0])
    if count == INT64_MIN:
        raise RedisError(f"ERR value is out of range, value must between {-INT64_MAX} and {INT64_MAX}")
    wants_scores = len(options) == 2 and options[1].upper() == b"WITHSCORES"
    if len(options) > 1 and not wants_scores:
        raise SyntaxFault
    if wants_scores and not INT64_MIN // 2 <= count <= INT64_MAX // 2:  # the reply has two elements for each member
        raise RedisError("ERR value is out of range")

    stored = db.read(key, SortedSet)
    if stored is None or not count:
        return []
    order = stored.order
    if count < 0:
        check_count(db, -count)
        picked = [order[random.randrange(len(order))] for _ in range(-count)]
        check_size(member for _, member in picked)
    elif count >= len(order):
        picked = list(order)
    else:
        picked = [order[position] for position in random.sample(range(len(order)), count)]
    return with_scores(picked) if wants_scores else [member for _, member in picked]


@command("ZSCAN key cursor [MATCH pattern] [COUNT count]", READONLY, since="2.8.0")
def zscan(db: Database, key: bytes, cursor: bytes, *words: bytes) -> list[object]:
    """Return the next cursor (0 at the end) and some members with their scores.  O(1) a call, O(N) for a whole scan."""
    position = parse_cursor(cursor)
    stored = db.read(key, SortedSet)
    if stored is None:
        return scan_reply(0, [])
    options = parse_options(words)

    is_packed = stored.encoding == "listpack"
    if is_packed:
        position = 0
        members = [member for _, member in stored.order]
    else:
        index = stored.members_index(db.engine.bucket_seed)
        position, members = scan_buckets(index.scan, position, options.count)

    items: list[bytes] = []
    for member in matching(options.pattern, members):
        score = stored.scores[member]
        items.append(member)
        items.append(format_float(score) if is_packed else b"%.17g" % score)  # as Redis: not always the shortest text
    return scan_reply(position, items)


def with_scores(pairs: Sequence[Pair]) -> Pairs:
    """Return the reply for WITHSCORES, in which each member comes before its score."""
    return Pairs([(member, score) for score, member in pairs])


# -- popping ----------------------------------------------------------------------------------------------------------


@command("ZPOPMIN key [count]", WRITE | FAST, since="5.0.0")
def zpopmin(db: Database, key: bytes, *count: bytes) -> Any:
    """Remove and return the members with the lowest scores.  O(log N) for each."""
    return _pop(db, "zpopmin", key, count)


@command("ZPOPMAX key [count]", WRITE | FAST, since="5.0.0")
def zpopmax(db: Database, key: bytes, *count: bytes) -> Any:
    """Remove and return the members with the highest scores.  O(log N) for each."""
    return _pop(db, "zpopmax", key, count)


def _pop(db: Database, name: str, key: bytes, options: tuple[bytes, ...]) -> Any:
    if len(options) > 1:
        raise SyntaxFault
    count = 1
    if options:
        count = integer_between(options[0], 0, INT64_MAX, "ERR value is out of range, must be positive")
    stored = db.write(key, SortedSet)
    if stored is None or not count:
        return []
    taken = _take(db, name, key, stored, count)
    if options:
        return with_scores(taken)
    score, member = taken[0]
    return [member, score]


def _take(db: Database, name: str, key: bytes, stored: SortedSet, count: int) -> list[Pair]:
    """Remove and return up to `count` pairs, from the end that `name` says: "zpopmin" or "zpopmax"."""
    size = len(stored)
    if name == "zpopmin":
        taken = stored.remove_slice(0, min(count, size))
    else:
        taken = stored.remove_slice(max(size - count, 0), size)[::-1]
    if count > 1:
        index_if_large(stored, db.engine.bucket_seed)
    db.changed(key, name, len(taken))
    db.removed_if_empty(key, stored)
    return taken


@command("ZMPOP numkeys key [key ...] <MIN | MAX> [COUNT count]", WRITE, since="7.0.0", keys=counted_keys(1))
def zmpop(db: Database, *arguments: bytes) -> Any:
    """Pop from the first of the keys that holds members.  O(K) + O(M*log N), K keys, M members popped."""
    keys, name, count = _multi_pop_arguments(arguments)
    return _multi_pop(db, keys, name, count) or NULL_ARRAY


@command(
    "BZMPOP timeout numkeys key [key ...] <MIN | MAX> [COUNT count]",
    WRITE | BLOCKING,
    since="7.0.0",
    keys=counted_keys(2),
)
def bzmpop(db: Database, timeout: bytes, *arguments: bytes) -> Any:
    """Pop like ZMPOP, but wait if none of the keys exists.  O(K) + O(M*log N), K keys, M members popped."""
    keys, name, count = _multi_pop_arguments(arguments)
    wait_ms = timeout_ms(timeout, db.now_ms)
    return _multi_pop(db, keys, name, count) or Wait(keys, wait_ms, SortedSet)


def _multi_pop_arguments(arguments: tuple[bytes, ...]) -> tuple[tuple[bytes, ...], str, int]:
    """Parse the arguments of ZMPOP into (keys, "zpopmin" or "zpopmax", count)."""
    key_count = integer_between(arguments[0], 1, INT64_MAX, "ERR numkeys should be greater than 0")
    if key_count + 1 >= len(arguments):
        raise SyntaxFault
    keys = arguments[1 : key_count + 1]
    end = arguments[key_count + 1].upper()
    options = arguments[key_count + 2 :]
    if end not in (b"MIN", b"MAX"):
        raise SyntaxFault
    count = 1
    if options:
        if len(options) < 2 or options[0].upper() != b"COUNT":
            raise SyntaxFault
        count = integer_between(options[1], 1, INT64_MAX, "ERR count should be greater than 0")
        if len(options) > 2:
            raise SyntaxFault
    return keys, "zpopmin" if end == b"MIN" else "zpopmax", count


def _multi_pop(db: Database, keys: Sequence[bytes], name: str, count: int) -> list[Any] | None:
    """Pop from the first of `keys` that exists, and return the reply.  Return None if no key exists."""
    for key in keys:
        stored = db.write(key, SortedSet)
        if stored is not None:
            taken = _take(db, name, key, stored, count)
            db.engine.propagate_instead(db.index, [name.upper().encode(), key, b"%d" % len(taken)])
            return [key, [[member, score] for score, member in taken]]
    return None


@command("BZPOPMIN key [key ...] timeout", WRITE | BLOCKING | FAST, since="5.0.0")
def bzpopmin(db: Database, *arguments: bytes) -> Any:
    """Pop the lowest member of the first key that has one; wait for it if none has.  O(log N)."""
    return _blocking_pop(db, "zpopmin", arguments)


@command("BZPOPMAX key [key ...] timeout", WRITE | BLOCKING | FAST, since="5.0.0")
def bzpopmax(db: Database, *arguments: bytes) -> Any:
    """Pop the highest member of the first key that has one; wait for it if none has.  O(log N)."""
    return _blocking_pop(db, "zpopmax", arguments)


def _blocking_pop(db: Database, name: str, arguments: tuple[bytes, ...]) -> Any:
    *keys, timeout = arguments
    wait_ms = timeout_ms(timeout, db.now_ms)
    for key in keys:
        stored = db.write(key, SortedSet)
        if stored is not None:
            [(score, member)] = _take(db, name, key, stored, 1)
            db.engine.propagate_instead(db.index, [name.upper().encode(), key])
            return [key, member, score]
    return Wait(keys, wait_ms, SortedSet)
