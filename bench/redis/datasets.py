"""Data as applications store it, for `mini bench redis-data`.  Each dataset yields the requests that write it.

redis-benchmark stores short keys with one value.  These have text, numbers, times to live, and many small collections.
"""

import json
from collections.abc import Callable, Iterator
from random import Random
from typing import NamedTuple

Request = tuple[str | int | float, ...]

NOW_S = 1_790_000_000
DAY_S = 24 * 3600
NAMES = ("amber", "birch", "cedar", "delta", "ember", "fjord", "grove", "heath", "inlet", "jasper", "kelp", "larch")
CITIES = ("Lisbon", "Nairobi", "Osaka", "Quito", "Tallinn", "Toronto")
STATES = ("paid", "packed", "shipped", "returned")


def words(random: Random, count: int) -> str:
    return " ".join(random.choices(NAMES, k=count))


def order(random: Random, number: int) -> dict[str, object]:
    """Return an order of a shop.  As JSON, it has about 1.7 KB."""
    items = [
        {
            "sku": f"SKU-{random.randrange(10**6):06}",
            "title": words(random, 4),
            "quantity": random.randrange(1, 9),
            "price": random.randrange(100, 20_000) / 100,
        }
        for _ in range(18)
    ]
    return {"id": number, "city": random.choice(CITIES), "state": random.choice(STATES), "items": items}


def json_texts(random: Random, count: int) -> Iterator[Request]:
    for number in range(count):
        yield "SET", f"order:{number}", json.dumps(order(random, number))


def sessions(random: Random, count: int) -> Iterator[Request]:
    for number in range(count):
        session = json.dumps({"user": number, "cart": random.randrange(10**6), "csrf": random.randbytes(16).hex()})
        yield "SET", f"session:{random.randbytes(16).hex()}", session, "EX", DAY_S + random.randrange(DAY_S)


def users(random: Random, count: int) -> Iterator[Request]:
    for number in range(count):
        name = random.choice(NAMES)
        yield (
            *("HSET", f"user:{number}"),
            *("name", words(random, 2)),
            *("email", f"{name}{number}@example.com"),
            *("city", random.choice(CITIES)),
            *("visits", random.randrange(1000)),
            *("created", NOW_S - random.randrange(1000 * DAY_S)),
            *("plan", random.choice(("free", "team", "business"))),
        )


def histories(random: Random, count: int) -> Iterator[Request]:
    for number in range(count):
        pages = [f"/products/{random.choice(NAMES)}/{random.randrange(10**5)}" for _ in range(10)]
        yield "RPUSH", f"history:{number}", *pages


def tags(random: Random, count: int) -> Iterator[Request]:
    for number in range(count):
        yield "SADD", f"tags:{number}", *random.sample(NAMES, 8)


def timelines(random: Random, count: int) -> Iterator[Request]:
    """Yield sorted sets whose scores are times with fractions of a second."""
    for number in range(count):
        request: Request = ("ZADD", f"timeline:{number}")
        for _ in range(10):
            request += (NOW_S - random.random() * DAY_S, f"post:{random.randrange(10**7)}")
        yield request


def events(random: Random, count: int) -> Iterator[Request]:
    for number in range(count):
        yield (
            *("XADD", "events", f"{1000 * NOW_S + 7 * number}-0"),
            *("order", random.randrange(10**7)),
            *("state", random.choice(STATES)),
            *("city", random.choice(CITIES)),
            *("total", random.randrange(100, 20_000) / 100),
        )


def large_json(size: int) -> str:
    """Return one JSON text of about `size` bytes."""
    random = Random(1)
    return json.dumps([order(random, number) for number in range(max(size // 1695, 1))])


class Dataset(NamedTuple):
    """One row of each table."""

    title: str
    requests: Callable[[Random, int], Iterator[Request]]
    size: int  # the number of requests


DATASETS = {
    "json": Dataset("JSON texts of 1.7 KB", json_texts, 15_000),
    "sessions": Dataset("sessions with a time to live", sessions, 50_000),
    "hashes": Dataset("hashes with six fields", users, 50_000),
    "lists": Dataset("lists of ten paths", histories, 30_000),
    "sets": Dataset("sets of eight words", tags, 30_000),
    "sorted-sets": Dataset("sorted sets of ten posts", timelines, 30_000),
    "stream": Dataset("stream entries with four fields", events, 100_000),
}
"""The datasets, by their names for `--rows`."""
