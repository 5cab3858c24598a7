"""What the stream rows of `mini bench redis` need beside redis-benchmark: a stream with entries, and consumers for it."""

from collections.abc import Iterable
from itertools import islice
from pathlib import Path

from chaos.redis.wire import Command, encode
from tooling.compiler import compiled, output_of
from tooling.processes import redis

DEADLINE_S = 300
PIPED_MAX = 20_000  # redis-cli reads replies late, and those that wait would count as memory of the stream
BATCH = 100  # entries that one request makes pending


def pipe(port: int, commands: Iterable[Command]) -> None:
    """Send commands through `redis-cli --pipe`.  Raises ChildError if one of them fails."""
    output_of([redis.tool("redis-cli"), "-p", str(port), "--pipe"], DEADLINE_S, b"".join(map(encode, commands)))


def fill(port: int, entries: int) -> None:
    """Create the stream `events` with the group `workers`, and add entries of two short fields whose values vary."""
    pipe(port, [(b"XGROUP", b"CREATE", b"events", b"workers", b"0", b"MKSTREAM")])
    readings = (
        (b"sensor", b"%d" % (number * 7919 % 10_000), b"value", b"%.1f" % (number * 613 % 997 / 10))
        for number in range(entries)
    )
    for _ in range(0, entries, PIPED_MAX):
        pipe(port, ((b"XADD", b"events", b"*", *fields) for fields in islice(readings, PIPED_MAX)))


def make_pending(port: int, entries: int) -> None:
    """Deliver entries to a consumer that never acknowledges them."""
    read = (b"XREADGROUP", b"GROUP", b"workers", b"idler", b"COUNT", b"%d" % BATCH, b"STREAMS", b"events", b">")
    output_of(
        [redis.tool("redis-cli"), "-p", str(port), "-r", str(entries // BATCH), *map(bytes.decode, read)], DEADLINE_S
    )


def consume(port: int, connections: int, entries: int) -> float:
    """Read and acknowledge entries one by one, with consumers.c.  Returns the requests per second."""
    program = compiled(Path(__file__).with_name("consumers.c"))
    return float(output_of([program, str(port), str(connections), str(entries)], DEADLINE_S))
