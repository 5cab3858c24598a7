"""Lists: fast at both ends, and so the usual queue on which clients wait for work.

A blocking command is a plain one that returns a `Wait` if it finds nothing.  It is run again when one of its keys
appears (clients/blocking.py).  It is logged as the pop that happened, because a replay of the log must never block.
"""

from collections.abc import Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any

from miniredis.clients.blocking import Wait, timeout_ms
from miniredis.command import BLOCKING, DENYOOM, FAST, READONLY, WRITE, command
from miniredis.commands.options import counted_keys
from miniredis.errors import IndexOutOfRange, NoSuchKey, RedisError, SyntaxFault
from miniredis.numbers import INT64_MAX, integer, integer_between
from miniredis.values.lists import List
from miniredis.wire.replies import NULL_ARRAY, OK, Status

if TYPE_CHECKING:
    from miniredis.database import Database

LEFT = b"LEFT"
RIGHT = b"RIGHT"
EVENTS = {(LEFT, "push"): "lpush", (RIGHT, "push"): "rpush", (LEFT, "pop"): "lpop", (RIGHT, "pop"): "rpop"}
LONG = 1 << 15  # this many elements never fit into one listpack, whatever `list-max-listpack-size` is
MUST_BE_POSITIVE = "ERR value is out of range, must be positive"


def side(text: bytes) -> bytes:
    """Parse a word into LEFT or RIGHT.  Raises SyntaxFault."""
    word = text.upper()
    if word == LEFT:
        return LEFT
    if word == RIGHT:
        return RIGHT
    raise SyntaxFault


# -- pushing ------------------------------------------------------------------------------------------------------


def _push(db: Database, key: bytes, elements: tuple[bytes, ...], where: bytes) -> int:
    """Add elements at one end of the list at `key`, which is created if necessary.  Return the new length."""
    stored = db.get_or_create(key, List)
    # A quicklist whose sizes are not tracked needs no bookkeeping.
    if stored.encoding == "listpack" or stored.packed_size is not None or stored.element_bytes is not None:
        stored.make_room(elements, db.engine.settings)
    if where is LEFT:
        stored.extendleft(elements)
        db.changed(key, "lpush", len(elements))
    else:
        stored.extend(elements)
        db.changed(key, "rpush", len(elements))
    return len(stored)


@command("LPUSH key element [element ...]", WRITE | DENYOOM | FAST)
def lpush(db: Database, key: bytes, *elements: bytes) -> int:
    """Put elements at the head, one after the other, and return the new length.  O(1) for each."""
    return _push(db, key, elements, LEFT)


@command("RPUSH key element [element ...]", WRITE | DENYOOM | FAST)
def rpush(db: Database, key: bytes, *elements: bytes) -> int:
    """Put elements at the tail, and return the new length.  O(1) for each."""
    return _push(db, key, elements, RIGHT)


@command("LPUSHX key element [element ...]", WRITE | DENYOOM | FAST, since="2.2.0")
def lpushx(db: Database, key: bytes, *elements: bytes) -> int:
    """Push like LPUSH, but only if the list exists.  O(1) for each."""
    return 0 if db.write(key, List) is None else _push(db, key, elements, LEFT)


@command("RPUSHX key element [element ...]", WRITE | DENYOOM | FAST, since="2.2.0")
def rpushx(db: Database, key: bytes, *elements: bytes) -> int:
    """Push like RPUSH, but only if the list exists.  O(1) for each."""
    return 0 if db.write(key, List) is None else _push(db, key, elements, RIGHT)


@command("LINSERT key <BEFORE | AFTER> pivot element", WRITE | DENYOOM, since="2.2.0")
def linsert(db: Database, key: bytes, where: bytes, pivot: bytes, element: bytes) -> int:
    """Put an element beside the first `pivot`.  Return the new length, or -1 if there is no pivot.  O(N) to find it."""
    word = where.upper()
    if word not in (b"BEFORE", b"AFTER"):
        raise SyntaxFault
    stored = db.write(key, List)
    if stored is None:
        return 0
    try:
        at = stored.index(pivot)
    except ValueError:
        return -1
    if word == b"AFTER":
        at += 1
    stored.make_room((element,), db.engine.settings)
    stored.insert(at, element)
    db.changed(key, "linsert")
    return len(stored)


# -- popping ------------------------------------------------------------------------------------------------------


def take(db: Database, key: bytes, stored: List, where: bytes, count: int) -> list[bytes]:
    """Pop and return up to `count` elements.  Report the change, and remove the list if it is now empty."""
    count = min(count, len(stored))
    pop = stored.popleft if where is LEFT else stored.pop
    taken = [pop() for _ in range(count)]
    if stored:
        stored.give_back(taken, db.engine.settings)
    db.changed(key, EVENTS[where, "pop"], count)
    db.removed_if_empty(key, stored)
    return taken


def _take_one(db: Database, key: bytes, stored: List, where: bytes) -> bytes:
    """Pop and return one element.  This is the fast path of `take`."""
    element = stored.popleft() if where is LEFT else stored.pop()
    remaining = len(stored)
    tracks_size = stored.packed_size is not None or stored.element_bytes is not None
    if remaining and (tracks_size or remaining < LONG):  # a short list may become a listpack again
        stored.give_back((element,), db.engine.settings)
    db.changed(key, "lpop" if where is LEFT else "rpop")
    if not remaining:
        db.removed_if_empty(key, stored)
    return element


def _pop(db: Database, key: bytes, counts: tuple[bytes, ...], where: bytes, name: str) -> Any:
    """Run LPOP or RPOP.  The reply is an array if `counts` has a count, and otherwise one element."""
    if len(counts) > 1:
        raise RedisError(f"ERR wrong number of arguments for '{name}' command")
    if not counts:
        stored = db.write(key, List)
        return None if stored is None else _take_one(db, key, stored, where)
    count = integer_between(counts[0], 0, INT64_MAX, MUST_BE_POSITIVE)
    stored = db.write(key, List)
    if stored is None:
        return NULL_ARRAY
    return take(db, key, stored, where, count) if count else []


@command("LPOP key [count]", WRITE | FAST)
def lpop(db: Database, key: bytes, *count: bytes) -> Any:
    """Take elements from the head.  O(1) for each."""
    return _pop(db, key, count, LEFT, "lpop")


@command("RPOP key [count]", WRITE | FAST)
def rpop(db: Database, key: bytes, *count: bytes) -> Any:
    """Take elements from the tail.  O(1) for each."""
    return _pop(db, key, count, RIGHT, "rpop")


def _first_list(db: Database, keys: Sequence[bytes]) -> tuple[bytes, List] | None:
    """Return (key, list) for the first of `keys` that exists, or None.  Raises WrongType if it is not a list."""
    for key in keys:
        stored = db.write(key, List)
        if stored is not None:
            return key, stored
    return None


def _pop_or_wait(db: Database, arguments: tuple[bytes, ...], where: bytes) -> Any:
    """Run BLPOP or BRPOP: pop from the first list that exists, or return a Wait for all the keys."""
    *keys, timeout = arguments
    wait_ms = timeout_ms(timeout, db.now_ms)
    found = _first_list(db, keys)
    if found is None:
        return Wait(keys, wait_ms, List)
    key, stored = found
    (element,) = take(db, key, stored, where, 1)
    db.engine.propagate_instead(db.index, (b"LPOP" if where is LEFT else b"RPOP", key))
    return [key, element]


@command("BLPOP key [key ...] timeout", WRITE | BLOCKING, since="2.0.0")
def blpop(db: Database, *arguments: bytes) -> Any:
    """Take the head of the first list that exists, or wait for one.  Return [key, element].  O(N) in the keys."""
    return _pop_or_wait(db, arguments, LEFT)


@command("BRPOP key [key ...] timeout", WRITE | BLOCKING, since="2.0.0")
def brpop(db: Database, *arguments: bytes) -> Any:
    """Take the tail of the first list that exists, or wait for one.  Return [key, element].  O(N) in the keys."""
    return _pop_or_wait(db, arguments, RIGHT)


def _parse_mpop(words: Sequence[bytes]) -> tuple[Sequence[bytes], bytes, int]:
    """Parse `numkeys key ... LEFT|RIGHT [COUNT n]` into (keys, side, count)."""
    numkeys = integer_between(words[0], 1, INT64_MAX, "ERR numkeys should be greater than 0")
    if numkeys + 1 >= len(words):
        raise SyntaxFault
    keys = words[1 : 1 + numkeys]
    where = side(words[1 + numkeys])
    options = words[2 + numkeys :]
    if not options:
        return keys, where, 1

    if len(options) < 2 or options[0].upper() != b"COUNT":
        raise SyntaxFault
    count = integer_between(options[1], 1, INT64_MAX, "ERR count should be greater than 0")
    if len(options) > 2:
        raise SyntaxFault
    return keys, where, count


def _mpop(db: Database, keys: Sequence[bytes], where: bytes, count: int) -> Any:
    found = _first_list(db, keys)
    if found is None:
        return None
    key, stored = found
    taken = take(db, key, stored, where, count)
    db.engine.propagate_instead(db.index, (b"LPOP" if where is LEFT else b"RPOP", key, b"%d" % len(taken)))
    return [key, taken]


@command("LMPOP numkeys key [key ...] <LEFT | RIGHT> [COUNT count]", WRITE, since="7.0.0", keys=counted_keys(1))
def lmpop(db: Database, *words: bytes) -> Any:
    """Take elements from the first list that exists.  Return [key, elements].  O(N+M) in keys and elements."""
    keys, where, count = _parse_mpop(words)
    reply = _mpop(db, keys, where, count)
    return NULL_ARRAY if reply is None else reply


@command(
    "BLMPOP timeout numkeys key [key ...] <LEFT | RIGHT> [COUNT count]",
    WRITE | BLOCKING,
    since="7.0.0",
    keys=counted_keys(2),
)
def blmpop(db: Database, timeout: bytes, *words: bytes) -> Any:
    """Take elements like LMPOP, but wait if none of the lists exists.  O(N+M) in keys and elements."""
    wait_ms = timeout_ms(timeout, db.now_ms)
    keys, where, count = _parse_mpop(words)
    reply = _mpop(db, keys, where, count)
    return Wait(list(keys), wait_ms, List) if reply is None else reply


# -- moving -------------------------------------------------------------------------------------------------------


def _move(db: Database, source: bytes, destination: bytes, take_from: bytes, put_to: bytes) -> bytes | None:
    """Move one element, and return it.  Return None if `source` does not exist."""
    stored = db.write(source, List)
    if stored is None:
        return None
    target = stored if source == destination else db.write(destination, List)

    settings = db.engine.settings
    element = stored.popleft() if take_from is LEFT else stored.pop()
    if stored is not target:  # a rotation of one list does not change its size
        stored.give_back((element,), settings)
        if target is None:
            target = db.get_or_create(destination, List)
        target.make_room((element,), settings)
    if put_to is LEFT:
        target.appendleft(element)
    else:
        target.append(element)

    db.changed(destination, EVENTS[put_to, "push"])
    db.changed(source, EVENTS[take_from, "pop"], 0)  # there are two events, but they count as one change
    db.removed_if_empty(source, stored)
    return element


@command("LMOVE source destination <LEFT | RIGHT> <LEFT | RIGHT>", WRITE | DENYOOM, since="6.2.0")
def lmove(db: Database, source: bytes, destination: bytes, take_from: bytes, put_to: bytes) -> bytes | None:
    """Move an element from an end of one list to an end of another, and return it.  O(1)."""
    return _move(db, source, destination, side(take_from), side(put_to))


@command("RPOPLPUSH source destination", WRITE | DENYOOM, since="1.2.0")
def rpoplpush(db: Database, source: bytes, destination: bytes) -> bytes | None:
    """Move the tail of one list to the head of another, and return that element.  O(1)."""
    return _move(db, source, destination, RIGHT, LEFT)


def _move_or_wait(
    db: Database, source: bytes, destination: bytes, take_from: bytes, put_to: bytes, timeout: bytes
) -> Any:
    wait_ms = timeout_ms(timeout, db.now_ms)
    element = _move(db, source, destination, take_from, put_to)
    if element is None:
        return Wait((source,), wait_ms, List, refused_reply=None)
    db.engine.propagate_instead(db.index, (b"LMOVE", source, destination, take_from, put_to))
    return element


@command(
    "BLMOVE source destination <LEFT | RIGHT> <LEFT | RIGHT> timeout",
    WRITE | DENYOOM | BLOCKING,
    since="6.2.0",
)
def blmove(db: Database, source: bytes, destination: bytes, take_from: bytes, put_to: bytes, timeout: bytes) -> Any:
    """Move an element like LMOVE, but wait if the source is empty.  O(1)."""
    return _move_or_wait(db, source, destination, side(take_from), side(put_to), timeout)


@command("BRPOPLPUSH source destination timeout", WRITE | DENYOOM | BLOCKING, since="2.2.0")
def brpoplpush(db: Database, source: bytes, destination: bytes, timeout: bytes) -> Any:
    """Move an element like RPOPLPUSH, but wait if the source is empty.  O(1)."""
    wait_ms = timeout_ms(timeout, db.now_ms)
    element = _move(db, source, destination, RIGHT, LEFT)
    if element is None:
        return Wait((source,), wait_ms, List, refused_reply=None)
    db.engine.propagate_instead(db.index, (b"RPOPLPUSH", source, destination))
    return element


# -- reading ------------------------------------------------------------------------------------------------------


@command("LLEN key", READONLY | FAST)
def llen(db: Database, key: bytes) -> int:
    """Count the elements.  A list that does not exist has 0.  O(1)."""
    stored = db.read(key, List)
    return 0 if stored is None else len(stored)


@command("LINDEX key index", READONLY)
def lindex(db: Database, key: bytes, index: bytes) -> bytes | None:
    """Return the element at a position.  Negative positions count from the tail.  O(N/64) to the position."""
    stored = db.read(key, List)
    if stored is None:
        return None
    at = integer(index)
    return stored[at] if -len(stored) <= at < len(stored) else None


@command("LRANGE key start stop", READONLY)
def lrange(db: Database, key: bytes, start: bytes, stop: bytes) -> list[bytes]:
    """Return the elements from `start` to `stop`, both included.  O(S+N), S elements skipped and N returned."""
    first = integer(start)
    last = integer(stop)
    stored = db.read(key, List)
    if stored is None:
        return []

    size = len(stored)
    first = max(first + size, 0) if first < 0 else first
    last = last + size if last < 0 else min(last, size - 1)
    if first > last:
        return []
    return stored.slice(first, last + 1)


@command("LPOS key element [RANK rank] [COUNT num-matches] [MAXLEN len]", READONLY, since="6.0.6")
def lpos(db: Database, key: bytes, element: bytes, *options: bytes) -> Any:
    """Return the position of an element, or with COUNT several positions.  O(N)."""
    rank = 1
    count = None
    max_length = 0
    for at in range(0, len(options), 2):
        name = options[at].upper()
        if at + 1 == len(options):
            raise SyntaxFault
        value = options[at + 1]
        if name == b"RANK":
            rank = integer(value)
            if rank < -INT64_MAX:
                raise RedisError(f"ERR value is out of range, value must between {-INT64_MAX} and {INT64_MAX}")
            if rank == 0:
                raise RedisError(
                    "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use "
                    "negative to start from the end of the list"
                )
        elif name == b"COUNT":
            count = integer_between(value, 0, INT64_MAX, "ERR COUNT can't be negative")
        elif name == b"MAXLEN":
            max_length = integer_between(value, 0, INT64_MAX, "ERR MAXLEN can't be negative")
        else:
            raise SyntaxFault

    stored = db.read(key, List)
    if stored is None:
        return [] if count is not None else None
    size = len(stored)

    # A negative RANK searches from the tail.  For MAXLEN and COUNT, 0 means no limit.
    if rank > 0:
        walk = zip(range(size), stored, strict=True)
    else:
        walk = zip(reversed(range(size)), reversed(stored), strict=True)
    compared = islice(walk, max_length or size)
    positions = (at for at, candidate in compared if candidate == element)
    from_rank = islice(positions, abs(rank) - 1, None)
    if count is None:
        return next(from_rank, None)
    return list(islice(from_rank, count or None))


# -- changing in the middle ---------------------------------------------------------------------------------------


@command("LSET key index element", WRITE | DENYOOM)
def lset(db: Database, key: bytes, index: bytes, element: bytes) -> Status:
    """Replace the element at a position.  O(N/64) to the position."""
    stored = db.write(key, List)
    if stored is None:
        raise NoSuchKey
    at = integer(index)
    if not -len(stored) <= at < len(stored):
        raise IndexOutOfRange
    stored.make_room((element,), db.engine.settings)
    old = stored[at]
    stored[at] = element
    stored.give_back((old,), db.engine.settings)
    db.changed(key, "lset")
    return OK


@command("LREM key count element", WRITE)
def lrem(db: Database, key: bytes, count: bytes, element: bytes) -> int:
    """Remove `count` copies of `element`: from the head if positive, from the tail if negative, all if 0.  O(N)."""
    limit = integer(count)
    stored = db.write(key, List)
    if stored is None:
        return 0
    from_head = limit >= 0
    search_order = stored if from_head else reversed(stored)
    if element not in search_order:
        return 0

    # Pop only as far as the last copy to remove, because the worker of a queue finds its job near one end.
    pop = stored.popleft if from_head else stored.pop
    put_back = stored.extendleft if from_head else stored.extend
    kept: list[bytes] = []
    removed = 0
    while stored:
        candidate = pop()
        if candidate != element:
            kept.append(candidate)
            continue
        removed += 1
        if removed == abs(limit):
            break
    put_back(reversed(kept))

    stored.give_back([element] * removed, db.engine.settings)
    db.changed(key, "lrem", removed)
    db.removed_if_empty(key, stored)
    return removed


@command("LTRIM key start stop", WRITE)
def ltrim(db: Database, key: bytes, start: bytes, stop: bytes) -> Status:
    """Keep only the elements from `start` to `stop`.  O(N) in what is removed."""
    first = integer(start)
    last = integer(stop)
    stored = db.write(key, List)
    if stored is None:
        return OK

    size = len(stored)
    first = max(first + size, 0) if first < 0 else first
    last = last + size if last < 0 else min(last, size - 1)
    if first > last:  # an empty range keeps nothing
        first = size
        last = size - 1
    stored.keep(first, last + 1, db.engine.settings)
    db.changed(key, "ltrim", size - len(stored))
    db.removed_if_empty(key, stored)
    return OK
