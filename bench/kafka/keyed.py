"""The records of the row `compacted`: changes of a table, as a connector or Kafka Streams writes them.

Each has a key, a short JSON text and a header, about 130 bytes in all.  A compacted topic must find a key in every record,
so the broker decompresses each batch and walks over its records.  The other rows never make it do that.
"""

import json
from functools import cache
from random import Random
from typing import NamedTuple

TOPIC_SETTINGS = ("cleanup.policy=compact",)
PRODUCER_SETTINGS = {"compression.type": "lz4", "queue.buffering.max.messages": 1_000_000}
STATES = ("paid", "packed", "shipped", "returned")


class Produced(NamedTuple):
    """One record for a producer."""

    key: bytes
    value: bytes
    headers: list[tuple[str, bytes]] | None = None


@cache
def changes(count: int) -> list[Produced]:
    """Return `count` changes of random orders."""
    random = Random(1)
    records = []
    for _ in range(count):
        number = random.randrange(10**6)
        order = {"id": number, "state": random.choice(STATES), "total": random.randrange(20_000) / 100}
        order |= {"customer": random.randrange(10**7), "currency": "EUR"}
        trace_id = random.randbytes(8).hex().encode()
        records.append(Produced(b"order:%d" % number, json.dumps(order).encode(), [("trace-id", trace_id)]))
    return records
