"""SORT, which orders the elements of a list, set or sorted set by their own values or by the values of other keys.

    SORT team BY weight_* GET name_* GET #        BY weight_*      the string at weight_7, for element 7
                                                  BY player:*->age  the field `age` of the hash at player:7
                                                  GET #             the element itself
                                                  BY nosort         any pattern without a star: leave the order as it is

Numbers are compared as doubles.  If two are equal, the elements are compared as bytes, so the reply does not depend on
how they are stored.  ALPHA compares texts as C does: up to a zero byte, unless the result is stored.

Source: Redis 7.2 `sort.c`.
"""

from collections import deque
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from miniredis.command import COMMANDS, DENYOOM, READONLY, WRITE, command
from miniredis.commands import reply_limits
from miniredis.errors import RedisError, SyntaxFault, WrongType
from miniredis.keyspace.field_expiry import live_value
from miniredis.keyspace.slots import hash_tag, key_slot
from miniredis.numbers import float_number, integer
from miniredis.values.hashes import Hash
from miniredis.values.lists import List
from miniredis.values.sets import Set
from miniredis.values.sorted_sets import SortedSet
from miniredis.values.strings import STRING

if TYPE_CHECKING:
    from miniredis.database import Database
    from miniredis.session import Session
    from miniredis.wire.requests import Request

GROUP = "keys"
SPACE = b" \t\n\v\f\r"
NOT_A_SCORE = "ERR One or more scores can't be converted into double"

_Rank = Callable[[bytes, bytes | None], tuple[float, bytes]]
"""Returns the sort key of an element, from the element and its weight: the value that BY names, or else the element."""


class _Options:
    """The options after the key.  Raises SyntaxFault or NotAnInteger."""

    def __init__(self, words: Sequence[bytes], *, may_store: bool) -> None:
        self.descending = self.alpha = False
        self.offset = 0
        self.count = -1
        self.by: bytes | None = None
        self.get: list[bytes] = []
        self.destination: bytes | None = None

        # Each option that names other keys, with its pattern.  A BY counts even if a later one replaces it.
        self.reading_keys: list[tuple[str, bytes]] = []
        remaining = deque(words)
        while remaining:
            match remaining.popleft().upper():
                case b"ASC":
                    self.descending = False
                case b"DESC":
                    self.descending = True
                case b"ALPHA":
                    self.alpha = True
                case b"LIMIT" if len(remaining) >= 2:
                    self.offset = integer(remaining.popleft())
                    self.count = integer(remaining.popleft())
                case b"STORE" if may_store and remaining:
                    self.destination = remaining.popleft()
                case b"BY" if remaining:
                    self.by = remaining.popleft()
                    if b"*" in self.by:
                        self.reading_keys.append(("BY", self.by))
                case b"GET" if remaining:
                    pattern = remaining.popleft()
                    self.get.append(pattern)
                    self.reading_keys.append(("GET", pattern))
                case _:
                    raise SyntaxFault

    def part(self, size: int) -> slice:
        """Return the slice of `size` elements that LIMIT selects.  A negative count means no limit."""
        start = max(self.offset, 0)
        return slice(start, size if self.count < 0 else start + self.count)


def sort_keys(request: Request) -> Sequence[bytes]:
    """Return the keys of a SORT request: the source, and the last destination that STORE names."""
    arguments = {b"LIMIT": 2, b"GET": 1, b"BY": 1}
    at = 2
    stores = []
    while at < len(request):
        word = request[at].upper()
        if word == b"STORE" and at + 1 < len(request):
            stores = [request[at + 1]]
            at += 1
        at += 1 + arguments.get(word, 0)
    return [request[1], *stores]


@command(
    "SORT key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA] "
    "[STORE destination]",
    WRITE | DENYOOM,
    keys=sort_keys,
    group=GROUP,
)
def sort(session: Session, key: bytes, *words: bytes) -> Any:
    """Sort elements, and return or store them or the values that GET names.  O(N*log N + M), N sorted, M returned."""
    db = session.database
    options = _Options(words, may_store=True)
    _check_patterns(session, options, (b"SORT", key, *words))
    found = _sorted(db, key, options, scripted=session.in_script)
    if options.destination is None:
        return found
    return _store(db, options.destination, [element or b"" for element in found])


@command(
    "SORT_RO key [BY pattern] [LIMIT offset count] [GET pattern [GET pattern ...]] [ASC | DESC] [ALPHA]",
    READONLY,
    since="7.0.0",
    keys=lambda request: request[1:2],
    group=GROUP,
)
def sort_ro(session: Session, key: bytes, *words: bytes) -> list[bytes | None]:
    """Sort like SORT, but without STORE, so that replicas can run it.  O(N*log N + M), N sorted, M returned."""
    options = _Options(words, may_store=False)
    _check_patterns(session, options, (b"SORT_RO", key, *words))
    return _sorted(session.database, key, options, scripted=session.in_script)


def _check_patterns(session: Session, options: _Options, request: Request) -> None:
    """Raise RedisError if BY or GET would read keys that may be on another node, or that the user may not read."""
    if not options.reading_keys or session.engine.replaying:  # a command in the log was allowed when it was written
        return
    name, key, *_ = request
    if session.engine.cluster:
        for option, pattern in options.reading_keys:
            if not _stays_in_slot(pattern, key):
                reason = (
                    " when keys formed by the pattern may be in different slots"
                    if session.engine.is_at_least_7_4
                    else ""
                )
                raise RedisError(f"ERR {option} option of SORT denied in Cluster mode{reason}.")
    if not session.account.may_read_any_key(COMMANDS[name], request):
        option, _ = options.reading_keys[0]
        raise RedisError(f"ERR {option} option of SORT denied due to insufficient ACL permissions.")


def _stays_in_slot(pattern: bytes, key: bytes) -> bool:
    """Return whether all keys that `pattern` can name are in the slot of `key`."""
    if pattern == b"#":
        return True
    prefix, _, _ = pattern.partition(b"*")
    if not hash_tag(prefix):  # only a hash tag before the star gives all such keys one slot
        return False
    return key_slot(prefix) == key_slot(key)


def _store(db: Database, destination: bytes, elements: list[bytes]) -> int:
    if elements:
        db.store(destination, List.from_chain(elements, db.engine.settings))
        db.changed(destination, "sortstore", len(elements))
    elif db.displace(destination):
        db.changed(destination, "del")
    return len(elements)


def _sorted(db: Database, key: bytes, options: _Options, *, scripted: bool) -> list[bytes | None]:
    """Return the selected elements in order, or the values that GET names for them.  Raises WrongType or RedisError."""
    value = db.find(key)
    by = options.by
    alpha = options.alpha
    leave_order = by is not None and b"*" not in by
    must_be_repeatable = options.destination is not None or scripted
    if leave_order and type(value) is Set and must_be_repeatable:
        # A set has no order that every replica would agree on, so it is sorted by its members.
        leave_order = False
        alpha = True
        by = None

    elements = _elements(value)
    if leave_order:
        if options.descending and type(value) is not Set:
            elements.reverse()
    else:
        rank: _Rank = _numeric_rank
        if alpha:
            rank = _text_rank if options.destination is None else _binary_rank
        elements.sort(key=_sort_key(db, by, rank), reverse=options.descending)

    chosen = elements[options.part(len(elements))]
    if not options.get:
        return [*chosen]
    return _Lookups(db).values(options.get, chosen)


def _elements(value: Any) -> list[bytes]:
    if value is None:
        return []
    if type(value) is List:
        return list(value)
    if type(value) is Set:
        return list(value.members())
    if type(value) is SortedSet:
        value.encoding = "skiplist"  # Redis converts it permanently in order to iterate over it
        return [member for _, member in value.order]
    raise WrongType


class _Lookups:
    """Reads the values that GET names.  Each element may name the same long string, so there are limits."""

    def __init__(self, db: Database) -> None:
        self.db = db
        self.is_limited = not db.engine.replaying  # a command in the log was allowed when it was written
        self.bytes_read = 0

    def values(self, patterns: list[bytes], elements: list[bytes]) -> list[bytes | None]:
        """Return the value of each pattern for each element.  Raises RedisError."""
        has_many_patterns = len(patterns) > reply_limits.FEW_NAMES
        if self.is_limited and has_many_patterns and len(patterns) * len(elements) > reply_limits.PICKS_MAX:
            raise RedisError(f"ERR SORT would look up more than {reply_limits.PICKS_MAX} values")
        return [self.value(pattern, element) for element in elements for pattern in patterns]

    def value(self, pattern: bytes, element: bytes) -> bytes | None:
        """Return the value of one pattern for one element.  Raises RedisError."""
        value = look_up(self.db, pattern, element)
        self.bytes_read += len(value or b"")
        if self.is_limited and self.bytes_read > reply_limits.PICKED_BYTES_MAX:
            raise RedisError(f"ERR SORT would look up more than {reply_limits.PICKED_BYTES_MAX} bytes")
        return value


def _sort_key(db: Database, by: bytes | None, rank: _Rank) -> Callable[[bytes], tuple[float, bytes]]:
    """Return the function that gives each element its sort key."""
    if by is None:
        return lambda element: rank(element, element)

    # A list may repeat an element, and its weight may be long.  So the weight is copied and parsed only once.
    known: dict[bytes, tuple[float, bytes]] = {}

    def by_weight(element: bytes) -> tuple[float, bytes]:
        weight = _stored_value(db, by, element)  # each repetition counts as a hit or a miss, as in Redis
        if element not in known:
            known[element] = rank(element, None if weight is None else bytes(weight))
        return known[element]

    return by_weight


def _numeric_rank(element: bytes, weight: bytes | None) -> tuple[float, bytes]:
    """Return the sort key without ALPHA.  A missing weight counts as 0.  Raises RedisError."""
    number = 0.0 if weight is None else score(weight)
    return number, element


def _text_rank(element: bytes, weight: bytes | None) -> tuple[bool, bytes]:
    """Return the sort key under ALPHA, which ends at a zero byte.  A missing weight comes first."""
    if weight is None:
        return False, b""
    text, _, _ = weight.partition(b"\0")
    return True, text


def _binary_rank(element: bytes, weight: bytes | None) -> tuple[bool, bytes]:
    """Return the sort key under ALPHA with STORE, in which all bytes count.  A missing weight comes first."""
    return weight is not None, weight or b""


def score(text: bytes) -> float:
    """Parse a number as strtod does: after spaces and up to a zero byte.  An empty text is 0.  Raises RedisError."""
    plain = text.partition(b"\0")[0]
    return float_number(plain.lstrip(SPACE), NOT_A_SCORE) if plain else 0.0


def look_up(db: Database, pattern: bytes, element: bytes) -> bytes | None:
    """Return the string or hash field that `pattern` names for `element`, or None if there is none."""
    value = _stored_value(db, pattern, element)
    return None if value is None else bytes(value)


def _stored_value(db: Database, pattern: bytes, element: bytes) -> bytes | bytearray | None:
    """Return the same as `look_up`, but do not copy a string that is stored as a bytearray."""
    if pattern == b"#":
        return element
    before, star, after = pattern.partition(b"*")
    if not star:
        return None
    rest, _, field = after.partition(b"->")
    key = before + element + (rest if field else after)
    value = db.find(key)
    if field:
        return live_value(db, key, value, field) if type(value) is Hash else None
    return value if isinstance(value, STRING) else None
