"""A decision as a call to Redis: the script, its arguments, and its reply.

    EVALSHA sha n key... now (algorithm cost R P B options)...      a group for each key, or one if all groups are equal
    <── allowed remaining retry_after_ms reset_ms delay_ms          for each ask

R, P and B are the limit's rate, period and burst.

The script is a few constants, prelude.lua, the algorithms that a call needs, and driver.lua.
It has one of four modes.  `hit` consumes from all asks or from none.  `try` consumes nothing, but stores what a denied hit
would store.  `peek` changes nothing.  `each` is a batch of hits, and decides every ask by itself.

A limit's arguments are the same at every hit, so they are packed once and cached.  Only the key is built
each time.  Next: redis_link.py sends the calls.
"""

import hashlib
from collections.abc import Sequence
from functools import cache, lru_cache
from importlib import resources
from typing import Any, Literal, NamedTuple

from ..algorithms import ALGORITHMS, algorithm
from ..decision import Ask, CostTooHigh, Decision, new_decision
from ..limit import REMEMBERED_MS, Limit

DECISION_VALUES = len(Decision._fields)
"""How many values a script's reply has for each ask."""
PREFIX = "ratelimit:"
SERVER_SLACK_MS = 1
"""What is added to a key's TTL, because that counts from the moment the script began, in whole milliseconds."""
CLIENT_SLACK_MS = 60_000
"""By how much a caller's clock may lag behind the server's before a key expires too early."""
OPTIONS = (
    ("e", "start_full", False),
    ("q", "queue", True),
    ("u", "aligned", False),
    ("f", "rounding", "floor"),
    ("d", "log_denied", True),
)
"""A letter for each option that is not at its default, as the algorithms in Lua read them."""

ALONE = {name: frozenset([name]) for name in ALGORITHMS}
"""A ready set for each single algorithm, since most calls need only one."""

Word = str | bytes | int
Mode = Literal["hit", "try", "peek", "each"]


class Script(NamedTuple):
    """A Lua script, and the SHA-1 by which Redis knows it."""

    sha: str
    text: str


@cache
def text_of(name: str) -> str:
    """Return the text of a Lua file, which lies beside this module or in algorithms/."""
    package = __package__.removesuffix(".stores") if name.startswith("algorithms/") else __package__
    return resources.files(package).joinpath(name).read_text(encoding="utf-8")


@cache
def script(algorithms: frozenset[str], mode: Mode, client_time: bool) -> Script:
    """Return the driver with only the needed algorithms, because each one in the text costs time at every call."""
    is_batch = mode == "each"
    constants = {
        "MODE": "'hit'" if is_batch else f"'{mode}'",
        "IS_BATCH": "true" if is_batch else "false",
        "TTL_SLACK_MS": CLIENT_SLACK_MS if client_time else SERVER_SLACK_MS,
        "REMEMBERED_MS": REMEMBERED_MS,
    }
    definitions = [f"local {name} = {value}" for name, value in constants.items()]
    files = ["prelude.lua", *(f"algorithms/{name}.lua" for name in sorted(algorithms)), "driver.lua"]
    text = "\n".join([*definitions, *map(text_of, files)])
    return Script(hashlib.sha1(text.encode(), usedforsecurity=False).hexdigest(), text)


@lru_cache(maxsize=10_000)
def words_of(limit: Limit, cost: int) -> tuple[Word, ...]:
    """Return the arguments of driver.lua for one ask.  Raises CostTooHigh."""
    if not 0 < cost <= limit.capacity:
        raise CostTooHigh(cost, limit.capacity)
    letters = "".join(letter for letter, option, value in OPTIONS if getattr(limit, option) == value)
    return limit.algorithm, cost, *limit.reduced_rate, limit.capacity, letters


@lru_cache(maxsize=10_000)
def packed_words(limit: Limit, cost: int) -> tuple[str, bytes]:
    """Return the suffix of an ask's key, and its arguments in RESP.  Raises CostTooHigh."""
    return f":{limit.fingerprint}", b"".join(map(bulk, words_of(limit, cost)))


@lru_cache(maxsize=1000)
def packed_head(script: Script, asks: int, limits: int, whole: bool) -> bytes:
    """Pack a command up to its first key: EVALSHA, or EVAL if `whole`.  `limits` counts the argument groups that follow."""
    head: tuple[Word, ...] = ("EVAL", script.text, asks) if whole else ("EVALSHA", script.sha, asks)
    count = len(head) + asks + 1 + 6 * limits  # a key for each ask, the time, and six arguments for each limit
    return b"*%d\r\n" % count + b"".join(map(bulk, head))


def giving_back(prefix: str, ask: Ask) -> tuple[Any, ...]:
    """Return the arguments of the EVAL that runs give_back.lua for `ask`."""
    limit, key, cost = ask
    name = f"{prefix}{tagged(key)}:{limit.fingerprint}"
    return text_of("give_back.lua"), 1, name, limit.algorithm, cost, *limit.reduced_rate, limit.capacity


def overdrawing(prefix: str, ask: Ask, now_ms: int | None) -> tuple[Word, ...]:
    """Return the arguments of the EVAL that runs overdraw.lua for `ask`.  Without `now_ms`, the server's clock counts."""
    limit, key, cost = ask
    name = f"{prefix}{tagged(key)}:{limit.fingerprint}"
    time_and_slack: tuple[Word, int] = ("", SERVER_SLACK_MS) if now_ms is None else (now_ms, CLIENT_SLACK_MS)
    _algorithm, _cost, *of_limit = words_of(limit, 1)  # `words_of` would refuse a cost above the capacity
    return text_of("overdraw.lua"), 1, name, *time_and_slack, REMEMBERED_MS, limit.algorithm, cost, *of_limit


def bulk(word: Word) -> bytes:
    """Return one argument as a bulk string of RESP."""
    data = word if isinstance(word, bytes) else str(word).encode()
    return b"$%d\r\n%b\r\n" % (len(data), data)


def tagged(key: str) -> str:
    """Return `key` in braces, as a hash tag, unless it already has a tag, as in `{user:7}:login`."""
    has_tag = key.startswith("{") and "}:" in key
    return key if has_tag else "{" + key + "}"


def tag_of(key: str) -> str:
    """Return the part of a key that Redis Cluster hashes: between the first { and the next }, unless that is empty."""
    key = tagged(key)
    return key[1 : key.index("}", 1)] or key


def algorithms_of(asks: Sequence[Ask]) -> frozenset[str]:
    """Return the names of the algorithms that the script for `asks` must contain."""
    if len(asks) == 1:
        return ALONE[asks[0].limit.algorithm]
    return frozenset([ask.limit.algorithm for ask in asks])


def moment(now_ms: int | None) -> bytes:
    """Pack the time argument.  An empty string means the server's clock."""
    return b"$0\r\n\r\n" if now_ms is None else bulk(now_ms)


def named(prefix: str, ask: Ask) -> tuple[bytes, bytes]:
    """Return the packed key and the packed arguments of one ask.  Raises CostTooHigh."""
    limit, key, cost = ask
    fingerprint, limit_arguments = packed_words(limit, cost)
    name = f"{prefix}{tagged(key)}{fingerprint}".encode()
    return b"$%d\r\n%b\r\n" % (len(name), name), limit_arguments


class Command(NamedTuple):
    """A call of a script, as it is sent."""

    program: Script
    asks: int  # the number of keys
    limits: int  # the number of argument groups
    rest: bytes
    """The packed command from its first key on."""

    def packed(self, whole: bool) -> bytes:
        """Return the command in RESP.  It has the script's text if `whole`, and otherwise only its SHA-1."""
        return packed_head(self.program, self.asks, self.limits, whole) + self.rest


def command(program: Script, keys: Sequence[bytes], words: Sequence[bytes], now_ms: int | None) -> Command:
    """Return a call of `program` with the keys and arguments that `named` has packed."""
    if len(keys) == 1:
        return Command(program, 1, 1, b"%b%b%b" % (keys[0], moment(now_ms), words[0]))
    if len(set(words)) == 1:  # arguments that are the same for all keys are sent only once
        words = words[:1]
    rest = b"".join([*keys, moment(now_ms), *words])
    return Command(program, len(keys), len(words), rest)


def decisions_of(reply: Sequence[Any]) -> list[Decision]:
    """Return the decisions in a script's reply.  Raises ReplyError if one of them is an error."""
    return [decision_of(reply, first) for first in range(0, len(reply), DECISION_VALUES)]


def decision_of(reply: Sequence[Any], first: int = 0) -> Decision:
    """Return the decision whose five values begin at `first`.  Raises ReplyError."""
    allowed = reply[first]
    if type(allowed) is not int:
        raise allowed  # it is the error with which this ask has failed
    remaining, retry_after_ms, reset_ms, delay_ms = reply[first + 1 : first + DECISION_VALUES]
    return new_decision((allowed == 1, remaining, retry_after_ms, reset_ms, delay_ms))


# Several asks at once


def closed(asks: Sequence[Ask]) -> bool:
    """Return whether some limit has a rate of 0, which denies without a store.  Raises ValueError for duplicate asks."""
    if len(asks) > 1 and len({(limit, key) for limit, key, _ in asks}) < len(asks):
        raise ValueError("two asks about the same limit and key")
    return any(not ask.limit.rate for ask in asks)


def with_closed(asks: Sequence[Ask], decided: Sequence[Decision]) -> list[Decision]:
    """Return the decisions of all asks: a denial for each rate of 0, and the store's `decided` for the others."""
    rest = iter(decided)
    return [next(rest) if ask.limit.rate else algorithm(ask.limit).peek(None, 0) for ask in asks]


def by_tag(asks: Sequence[Ask]) -> list[list[Ask]]:
    """Group `asks` by their hash tags.  In a Redis Cluster, one script can use only keys of one slot."""
    groups: dict[str, list[Ask]] = {}
    for ask in asks:
        groups.setdefault(tag_of(ask.key), []).append(ask)
    return list(groups.values())


def in_order(asks: Sequence[Ask], groups: list[list[Ask]], decided: list[list[Decision]]) -> list[Decision]:
    """Return the decisions of all `groups` in the order of `asks`."""
    found = {
        ask: decision
        for group, decisions in zip(groups, decided, strict=True)
        for ask, decision in zip(group, decisions, strict=True)
    }
    return [found[ask] for ask in asks]
