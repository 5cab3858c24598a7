"""Union, intersection and difference of sorted sets.  A plain set may take part, and its members have the score 1.

The scores are combined too.  Each is multiplied by the weight of its set, and then the sum, the minimum or the maximum
is taken.  A sum that is not a number (inf plus -inf) counts as 0.

As in Redis, the sets are taken smallest first, because an intersection cannot be larger than the smallest set.  Clients
can see this order, because a sum of floats depends on it.

Source: Redis 7.2 `t_zset.c`, zunionInterDiffGenericCommand.
"""

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any

from miniredis.command import DENYOOM, READONLY, WRITE, command
from miniredis.commands.options import counted_keys, named_options
from miniredis.commands.sorted_set_ranges import GROUP, store_result
from miniredis.commands.sorted_sets import with_scores
from miniredis.errors import RedisError, SyntaxFault, WrongType
from miniredis.numbers import INT64_MAX, float_number, integer, integer_between
from miniredis.values.sets import Set
from miniredis.values.sorted_sets import SortedSet

if TYPE_CHECKING:
    from miniredis.database import Database
    from miniredis.wire.requests import Request

Scores = dict[bytes, float]
Operand = Mapping[bytes, float | None]
"""member -> score; None throughout for a plain set."""


def _sum(one: float, other: float) -> float:
    total = one + other
    return 0.0 if math.isnan(total) else total


def _minimum(one: float, other: float) -> float:
    return other if other < one else one


def _maximum(one: float, other: float) -> float:
    return other if other > one else one


AGGREGATES: dict[bytes, Callable[[float, float], float]] = {b"SUM": _sum, b"MIN": _minimum, b"MAX": _maximum}


def _operands(db: Database, name: str, arguments: Sequence[bytes]) -> tuple[list[Operand], Sequence[bytes]]:
    """Return the sets named by `numkeys key [key ...]`, and the arguments after them."""
    count = integer(arguments[0])
    if count < 1:
        raise RedisError(f"ERR at least 1 input key is needed for '{name}' command")
    if count > len(arguments) - 1:
        raise SyntaxFault
    operands: list[Operand] = []
    for key in arguments[1 : count + 1]:
        value = db.find(key)
        if type(value) is SortedSet:
            operands.append(value.scores)
        elif type(value) is Set:
            operands.append(value)
        elif value is None:
            operands.append({})
        else:
            raise WrongType
    return operands, arguments[count + 1 :]


class _Options:
    """WEIGHTS, AGGREGATE and WITHSCORES, as far as the command takes them."""

    def __init__(self, words: Sequence[bytes], operand_count: int, *, weighing: bool, storing: bool) -> None:
        self.weights = [1.0] * operand_count
        self.aggregate: Callable[[float, float], float] = _sum
        self.scores = False
        at = 0
        while at < len(words):
            word = words[at].upper()
            words_left = len(words) - at - 1
            if word == b"WEIGHTS" and weighing and words_left >= operand_count:
                texts = words[at + 1 : at + 1 + operand_count]
                self.weights = [float_number(text, "ERR weight value is not a float") for text in texts]
                at += operand_count + 1
            elif word == b"AGGREGATE" and weighing and words_left:
                name = words[at + 1].upper()
                if name not in AGGREGATES:
                    raise SyntaxFault
                self.aggregate = AGGREGATES[name]
                at += 2
            elif word == b"WITHSCORES" and not storing:
                self.scores = True
                at += 1
            else:
                raise SyntaxFault


def _by_size(operands: Sequence[Operand], weights: Sequence[float]) -> list[tuple[Operand, float]]:
    """Return each set with its weight, the smallest set first."""
    return sorted(zip(operands, weights, strict=True), key=lambda operand: len(operand[0]))


def _times(score: float | None, weight: float) -> float:
    """Return `score` times `weight`.  None is the score of a plain set's member, which counts as 1."""
    return weight if score is None else score * weight


def _weighted_score(score: float | None, weight: float) -> float:
    """Return `score` times `weight`, or 0 if that is not a number, as for inf times 0."""
    weighed = _times(score, weight)
    return 0.0 if math.isnan(weighed) else weighed


def union(operands: Sequence[Operand], options: _Options) -> Scores:
    result: Scores = {}
    aggregate = options.aggregate
    for scores, weight in _by_size(operands, options.weights):
        for member, score in scores.items():
            weighed = _weighted_score(score, weight)
            result[member] = aggregate(result[member], weighed) if member in result else weighed
    return result


def intersection(operands: Sequence[Operand], options: _Options) -> Scores:
    (smallest, weight), *others = _by_size(operands, options.weights)
    result: Scores = {}
    aggregate = options.aggregate
    for member, score in smallest.items():
        total = _weighted_score(score, weight)
        for scores, other_weight in others:
            if member not in scores:
                break
            total = aggregate(total, _times(scores[member], other_weight))
        else:
            result[member] = total
    return result


def difference(operands: Sequence[Operand], options: _Options) -> Scores:
    first, *others = operands
    members: Iterable[bytes] = first
    for other in others:
        members = [member for member in members if member not in other]
    return {member: _times(first[member], 1.0) for member in members}


Combination = Callable[[Sequence[Operand], _Options], Scores]


def _combined_reply(
    db: Database, name: str, combine: Combination, arguments: Sequence[bytes], *, weighing: bool = True
) -> Any:
    operands, words = _operands(db, name, arguments)
    options = _Options(words, len(operands), weighing=weighing, storing=False)
    pairs = sorted((score, member) for member, score in combine(operands, options).items())
    return with_scores(pairs) if options.scores else [member for _, member in pairs]


def _store(
    db: Database,
    name: str,
    combine: Combination,
    destination: bytes,
    arguments: Sequence[bytes],
    *,
    weighing: bool = True,
) -> int:
    operands, words = _operands(db, name, arguments)
    options = _Options(words, len(operands), weighing=weighing, storing=True)
    result = make_sorted_set(db, combine(operands, options))
    return store_result(db, destination, result, name)


def make_sorted_set(db: Database, scores: Mapping[bytes, float]) -> SortedSet:
    """Build a sorted set from `scores`.  Its encoding follows from its final size."""
    settings = db.engine.settings
    if len(scores) <= settings.zset_max_listpack_entries:
        longest = max(map(len, scores), default=0)
        if longest <= settings.zset_max_listpack_value:
            # A new set is a listpack, which has no minus zero.
            return SortedSet((member, score or 0.0) for member, score in scores.items())

    result = SortedSet(scores.items())
    result.encoding = "skiplist"
    return result


OPTIONS = "[WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX>]"


@command(
    f"ZUNION numkeys key [key ...] {OPTIONS} [WITHSCORES]", READONLY, since="6.2.0", group=GROUP, keys=counted_keys(1)
)
def zunion(db: Database, *arguments: bytes) -> Any:
    """Return the members that are in any of the sets.  O(N + M*log M), N members in all, M in the result."""
    return _combined_reply(db, "zunion", union, arguments)


@command(
    f"ZINTER numkeys key [key ...] {OPTIONS} [WITHSCORES]", READONLY, since="6.2.0", group=GROUP, keys=counted_keys(1)
)
def zinter(db: Database, *arguments: bytes) -> Any:
    """Return the members that all sets have.  O(N*K + M*log M), N members in the smallest of K sets, M in the result."""
    return _combined_reply(db, "zinter", intersection, arguments)


@command("ZDIFF numkeys key [key ...] [WITHSCORES]", READONLY, since="6.2.0", group=GROUP, keys=counted_keys(1))
def zdiff(db: Database, *arguments: bytes) -> Any:
    """Return the members that only the first set has.  O(N*K + M*log M), N in the first of K sets, M in the result."""
    return _combined_reply(db, "zdiff", difference, arguments, weighing=False)


def _destination_and_keys(request: Request) -> Sequence[bytes]:
    sources = counted_keys(2)(request)
    return [request[1], *sources] if sources else ()


@command(
    f"ZUNIONSTORE destination numkeys key [key ...] {OPTIONS}",
    WRITE | DENYOOM,
    since="2.0.0",
    group=GROUP,
    keys=_destination_and_keys,
)
def zunionstore(db: Database, destination: bytes, *arguments: bytes) -> int:
    """Store the result of ZUNION, and return its size.  O(N + M*log M), as ZUNION."""
    return _store(db, "zunionstore", union, destination, arguments)


@command(
    f"ZINTERSTORE destination numkeys key [key ...] {OPTIONS}",
    WRITE | DENYOOM,
    since="2.0.0",
    group=GROUP,
    keys=_destination_and_keys,
)
def zinterstore(db: Database, destination: bytes, *arguments: bytes) -> int:
    """Store the result of ZINTER, and return its size.  O(N*K + M*log M), as ZINTER."""
    return _store(db, "zinterstore", intersection, destination, arguments)


@command(
    "ZDIFFSTORE destination numkeys key [key ...]",
    WRITE | DENYOOM,
    since="6.2.0",
    group=GROUP,
    keys=_destination_and_keys,
)
def zdiffstore(db: Database, destination: bytes, *arguments: bytes) -> int:
    """Store the result of ZDIFF, and return its size.  O(N*K + M*log M), as ZDIFF."""
    return _store(db, "zdiffstore", difference, destination, arguments, weighing=False)


@command("ZINTERCARD numkeys key [key ...] [LIMIT limit]", READONLY, since="7.0.0", group=GROUP, keys=counted_keys(1))
def zintercard(db: Database, *arguments: bytes) -> int:
    """Count the members that all sets have, up to `limit`.  O(N*K), N members in the smallest of K sets."""
    operands, words = _operands(db, "zintercard", arguments)
    limit = 0
    for _, value in named_options(words, with_value=(b"LIMIT",)):
        limit = integer_between(value, 0, INT64_MAX, "ERR LIMIT can't be negative")
    smallest, *others = sorted(operands, key=len)
    shared: Iterable[bytes] = smallest
    for other in others:
        shared = filter(other.__contains__, shared)
    return len(list(islice(shared, limit or None)))
