"""The data of `mini bench redis-commands`: what the lower-case words in a cell's request stand for.

A word in STORED is a key that is filled before the cell begins.  A word in ARGUMENTS is drawn again for each repetition.
Within a repetition, a word keeps its value; `member#2` is a second draw of `member`.
All data follows from a seed.  Texts have unequal lengths, because equal ones would flatter a server's shortcuts.
"""

import hashlib
import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain, count, cycle
from random import Random
from typing import NamedTuple
from uuid import UUID

from bench.redis.datasets import CITIES, DAY_S, NAMES, NOW_S, STATES, order, words
from chaos.redis.wire import Command, as_bytes

Word = bytes | str | int
Words = Sequence[Word]
Requests = Iterable[Words]

SCORE_MAX = 1_000_000
FIRST_ENTRY_MS = 1000 * NOW_S
YEAR_2100_S = 4_102_444_800
WEEK = 7  # keys, as for the visitors of each day
BATCH = 1000  # elements in one request that fills a key

LIMITER = """
local hits = redis.call('INCR', KEYS[1])
if hits == 1 then redis.call('EXPIRE', KEYS[1], ARGV[1]) end
return hits
"""
UNLOCK = "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0"
READ_LIST = "return redis.call('LRANGE', KEYS[1], 0, -1)"
COUNT_ITEMS = "return #cjson.decode(redis.call('GET', KEYS[1]))"
LIBRARY = f"""#!lua name=bench
redis.register_function('LIMIT', function(KEYS, ARGV) {LIMITER} end)
redis.register_function{{function_name='READ', callback=function(KEYS) {READ_LIST} end, flags={{'no-writes'}}}}
"""


class Size(NamedTuple):
    """How large the values of a cell are."""

    name: str
    elements: int  # of a collection
    text_bytes: int
    saved_keys: int  # in a snapshot

    def scaled(self, factor: float) -> Size:
        """Return a size with `factor` times the elements and bytes."""
        return self._replace(elements=round(self.elements * factor), text_bytes=round(self.text_bytes * factor))


SMALL = Size("small", elements=20, text_bytes=200, saved_keys=2500)
LARGE = Size("large", elements=10_000, text_bytes=1_000_000, saved_keys=1)


def without_number(word: str) -> str:
    return word.partition("#")[0]


class Data:
    """The source of one cell's keys and arguments."""

    def __init__(self, size: Size, seed: str) -> None:
        self.size = size
        self.random = Random(seed)
        self.serials = count()
        self.members = self.names(size.elements)  # all collections of the cell have these, in this order
        self.shuffled_members = cycle(self.random.sample(self.members, size.elements))
        self.shuffled_indexes = cycle(self.random.sample(range(size.elements), size.elements))
        self.oldest_indexes = count()
        self.new_indexes = count(size.elements)
        self.payload = b""  # for RESTORE; it comes from redis-server

    def name(self) -> str:
        """Return a short text that no earlier call has returned."""
        return f"{self.random.choice(NAMES)}:{self.random.randrange(10 ** self.random.randrange(1, 7))}:{next(self.serials)}"

    def names(self, number: int) -> list[str]:
        return [self.name() for _ in range(number)]

    def phrase(self) -> str:
        return words(self.random, self.random.randrange(1, 7))

    def text(self, length: int) -> str:
        """Return prose of `length` bytes."""
        return words(self.random, length // 4)[:length]

    def score(self) -> str:
        """Return a whole number, or a price with two decimals."""
        whole = self.random.randrange(SCORE_MAX)
        return self.random.choice((f"{whole}", f"{whole}.{self.random.randrange(100):02}"))

    def position(self) -> Words:
        """Return a longitude and a latitude, in an area of about 70 by 110 km."""
        return f"{self.random.uniform(10, 11):.6f}", f"{self.random.uniform(50, 51):.6f}"

    def event(self) -> Words:
        """Return the fields and values of a stream's entry."""
        return (
            *("order", self.random.randrange(10**7)),
            *("state", self.random.choice(STATES)),
            *("city", self.random.choice(CITIES)),
            *("total", self.score()),
        )

    def with_phrases(self, names: Iterable[str]) -> Words:
        return [word for name in names for word in (name, self.phrase())]

    def with_scores(self, names: Iterable[str]) -> Words:
        return [word for name in names for word in (self.score(), name)]

    def some_members(self) -> list[str]:
        """Return half of the members, but at most 100."""
        return self.random.sample(self.members, min(self.size.elements // 2, 100))

    def keys_of(self, word: str) -> list[str]:
        """Return the keys that a word of STORED stands for."""
        number = STORED[word].keys(self.size)
        return [word] if number == 1 else [f"{word}:{index}" for index in range(number)]

    def filling(self, word: str) -> Iterator[Command]:
        """Yield the requests that fill the keys of a word of STORED.  Only the first key gets `members`."""
        for index, key in enumerate(self.keys_of(word)):
            members = self.names(self.size.elements) if index else self.members
            yield from map(as_bytes, STORED[word].fill(self, key, members))

    def requests(self, template: str, drawn: dict[str, Words]) -> list[Command]:
        """Return the requests of a template.  `drawn` keeps the arguments, so that other templates can share them."""
        requests = []
        for request in filter(None, template.split(";")):
            arguments: list[Word] = []
            for word in request.split():
                if word not in drawn:
                    drawn[word] = self._draw(without_number(word))
                arguments += drawn[word]
            requests.append(as_bytes(arguments))
        return requests

    def _draw(self, word: str) -> Words:
        if word in STORED:
            return self.keys_of(word)
        if word.islower():
            return ARGUMENTS[word](self)
        return [word]


# -- stored keys ------------------------------------------------------------------------------------------------------


def in_batches(command: str, key: str, elements: Iterable[Words]) -> Requests:
    """Yield requests that add the `elements` to a key."""
    listed = list(elements)
    for first in range(0, len(listed), BATCH):
        yield command, key, *chain.from_iterable(listed[first : first + BATCH])


def entry_id(index: int) -> str:
    return f"{FIRST_ENTRY_MS + 7 * index}-0"


def string(data: Data, key: str, members: list[str]) -> Requests:
    yield "SET", key, data.text(data.size.text_bytes)


def paragraph(data: Data, key: str, members: list[str]) -> Requests:
    """Yield a text for LCS, whose time grows with the square of the length."""
    yield "SET", key, data.text(min(data.size.text_bytes // 4, 1000))


def document(data: Data, key: str, members: list[str]) -> Requests:
    orders = [order(data.random, number) for number in range(data.size.elements // 100 + 1)]
    yield "SET", key, json.dumps(orders)


def bitmap(data: Data, key: str, members: list[str]) -> Requests:
    yield "SET", key, data.random.randbytes(data.size.text_bytes)


def late_bit(data: Data, key: str, members: list[str]) -> Requests:
    yield "SETBIT", key, 8 * data.size.text_bytes - 1, 1


def keyspace(data: Data, key: str, members: list[str]) -> Requests:
    """Yield a string for each member, with a time to live."""
    for member in members:
        yield "SET", member, data.phrase(), "EX", DAY_S + data.random.randrange(DAY_S)


def plain(command: str, data: Data, key: str, members: list[str]) -> Requests:
    return in_batches(command, key, ([member] for member in members))


def numbers(command: str, data: Data, key: str, members: list[str]) -> Requests:
    return in_batches(command, key, ([number] for number in data.random.sample(range(10**7), len(members))))


def hash_of_phrases(data: Data, key: str, members: list[str]) -> Requests:
    return in_batches("HSET", key, ((member, data.phrase()) for member in members))


def expiring_hash(data: Data, key: str, members: list[str]) -> Requests:
    yield from hash_of_phrases(data, key, members)
    yield "HEXPIREAT", key, YEAR_2100_S, "FIELDS", len(members), *members


def sorted_set(data: Data, key: str, members: list[str]) -> Requests:
    return in_batches("ZADD", key, ((data.score(), member) for member in members))


def equal_scores(data: Data, key: str, members: list[str]) -> Requests:
    return in_batches("ZADD", key, ((0, member) for member in members))


def places(data: Data, key: str, members: list[str]) -> Requests:
    return in_batches("GEOADD", key, ((*data.position(), member) for member in members))


def stream(data: Data, key: str, members: list[str]) -> Requests:
    for index in range(len(members)):
        yield "XADD", key, entry_id(index), *data.event()


def queue(data: Data, key: str, members: list[str]) -> Requests:
    """Yield a stream whose entries are all pending for the consumer ANN of the group WORKERS."""
    yield from stream(data, key, members)
    yield "XGROUP", "CREATE", key, "WORKERS", 0
    yield "XREADGROUP", "GROUP", "WORKERS", "ANN", "STREAMS", key, ">"


Fill = Callable[[Data, str, list[str]], Requests]


def overlapping(fill: Fill) -> Fill:
    """Return a `fill` that takes the newer half of the members, and as many others."""
    return lambda data, key, members: fill(data, key, members[len(members) // 2 :] + data.names(len(members) // 2))


def resized(fill: Fill, factor: float) -> Fill:
    """Return a `fill` that takes `factor` times as many members."""
    return lambda data, key, members: fill(data, key, data.names(round(factor * len(members))))


class Stored(NamedTuple):
    """Keys of one kind."""

    fill: Fill
    keys: Callable[[Size], int] = lambda size: 1


def for_a_week(fill: Fill) -> Stored:
    return Stored(fill, lambda size: WEEK)


def for_a_snapshot(fill: Fill) -> Stored:
    return Stored(fill, lambda size: size.saved_keys)


plain_list = partial(plain, "RPUSH")
plain_set = partial(plain, "SADD")
hyperloglog = partial(plain, "PFADD")

STORED = {
    "string": Stored(string),
    "paragraphs": Stored(paragraph, lambda size: 2),
    "json": Stored(document),
    "keyspace": Stored(keyspace),
    "bitmap": Stored(bitmap),
    "bitmap2": Stored(bitmap),
    "7_bitmaps": for_a_week(bitmap),
    "late_bit": Stored(late_bit),
    "hll": Stored(hyperloglog),
    "7_hlls": for_a_week(hyperloglog),
    "fuller_hll": Stored(resized(hyperloglog, 40)),  # at the small size, it still has the sparse encoding
    "7_fuller_hlls": for_a_week(resized(hyperloglog, 40)),
    "list": Stored(plain_list),
    "tenfold_list": Stored(resized(plain_list, 10)),
    "number_list": Stored(partial(numbers, "RPUSH")),
    "hash": Stored(hash_of_phrases),
    "expiring_hash": Stored(expiring_hash),
    "set": Stored(plain_set),
    "set2": Stored(overlapping(plain_set)),
    "number_set": Stored(partial(numbers, "SADD")),
    "zset": Stored(sorted_set),
    "zset2": Stored(overlapping(sorted_set)),
    "tenfold_zset": Stored(resized(sorted_set, 10)),
    "lex_zset": Stored(equal_scores),
    "places": Stored(places),
    "stream": Stored(stream),
    "queue": Stored(queue),
    "strings": for_a_snapshot(string),
    "lists": for_a_snapshot(plain_list),
    "hashes": for_a_snapshot(hash_of_phrases),
    "sets": for_a_snapshot(plain_set),
    "zsets": for_a_snapshot(sorted_set),
    "streams": for_a_snapshot(stream),
}


# -- arguments --------------------------------------------------------------------------------------------------------


def page(first: int) -> Words:
    """Return the first and the last index of ten elements."""
    return first, first + 9


def sha_of(script: str) -> Words:
    return [hashlib.sha1(script.encode()).hexdigest()]


ARGUMENTS: dict[str, Callable[[Data], Words]] = {
    # Keys and members.  `key` is deleted after each turn.
    "key": lambda data: [data.name()],
    "new": lambda data: [data.name()],
    "20_new": lambda data: data.names(20),
    "1000_uuids": lambda data: [str(UUID(bytes=data.random.randbytes(16))) for _ in range(1000)],
    "member": lambda data: [next(data.shuffled_members)],
    "members": Data.some_members,
    "all_members": lambda data: data.members,
    "pattern": lambda data: [f"{data.random.choice(NAMES)}:*"],
    # Values.
    "text": lambda data: [data.text(data.size.text_bytes)],
    "phrase": lambda data: [data.phrase()],
    "number": lambda data: [data.random.randrange(1, 1000)],
    "price": lambda data: [f"{data.random.randrange(200)}.{data.random.randrange(100):02}"],
    "score": lambda data: [data.score()],
    "position": Data.position,
    "event": Data.event,
    "pairs": lambda data: data.with_phrases(data.some_members()),
    "pair_count": lambda data: [len(data.some_members())],
    "all_pairs": lambda data: data.with_phrases(data.members),
    "all_scored": lambda data: data.with_scores(data.members),
    "payload": lambda data: [data.payload],
    # Places in a value.
    "index": lambda data: [next(data.shuffled_indexes)],
    "half": lambda data: [data.size.elements // 2],
    "middle_page": lambda data: page(data.size.elements // 2),
    "tenfold_middle_page": lambda data: page(5 * data.size.elements),
    "offset": lambda data: [data.random.randrange(data.size.text_bytes)],
    "bit": lambda data: [data.random.randrange(8 * data.size.text_bytes - 8)],
    "lower_half": lambda data: ["-inf", SCORE_MAX // 2],
    "prefix_range": lambda data: ["[birch", "(cedar"],
    "id": lambda data: [entry_id(next(data.shuffled_indexes))],
    "middle_id": lambda data: [entry_id(data.size.elements // 2)],
    "oldest_id": lambda data: [entry_id(next(data.oldest_indexes))],
    "new_id": lambda data: [entry_id(next(data.new_indexes))],
    "length": lambda data: [data.size.elements],
    "u8": lambda data: ["u8"],
    # Times.
    "ttl": lambda data: [DAY_S + data.random.randrange(DAY_S)],
    "ttl_ms": lambda data: [1000 * DAY_S + data.random.randrange(1000 * DAY_S)],
    "time": lambda data: [YEAR_2100_S + data.random.randrange(DAY_S)],
    "time_ms": lambda data: [1000 * YEAR_2100_S + data.random.randrange(1000 * DAY_S)],
    # Scripts.
    "limiter": lambda data: [LIMITER],
    "limiter_sha": lambda data: sha_of(LIMITER),
    "unlock": lambda data: [UNLOCK],
    "read_list": lambda data: [READ_LIST],
    "read_list_sha": lambda data: sha_of(READ_LIST),
    "count_items": lambda data: [COUNT_ITEMS],
    "library": lambda data: [LIBRARY],
}
