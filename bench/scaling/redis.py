"""The dimensions of miniredis.  The server has an append-only file, as in `mini up`.

Most jobs are written as commands, in which `#` stands for a number that counts up from 0.
"""

import socket
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import hiredis

from bench.scaling.meter import CONSTANT, Dimension, Meter
from mini_infra.testing import Redis
from miniredis.wire.replies import encode2

TIMEOUT_SECONDS = 60
PIPELINE = 1000  # requests that are sent before their replies are read
VALUE = "v" * 100

Requests = Callable[[int], list[bytes]]
"""Returns the encoded requests for a size n."""
Job = Callable[[int, Meter], None]


def encode(line: str) -> bytes:
    return encode2(line.encode().split())


def numbered(text: str, numbers: Iterable[int]) -> Iterator[str]:
    return (text.replace("#", str(number)) for number in numbers)


def each(*lines: str, times: int = 0) -> Requests:
    """Repeat the commands n times, or `times` times."""
    return lambda n: [encode(line.replace("#", str(number))) for number in range(times or n) for line in lines]


def once(*lines: str) -> Requests:
    return each(*lines, times=1)


def wide(command: str, element: str, requests: int = 100) -> Requests:
    """Give a command n elements, in so many requests."""
    return lambda n: [
        encode(" ".join([command, *numbered(element, range(part * n // requests, (part + 1) * n // requests))]))
        for part in range(requests)
    ]


class Client:
    """A client that does little work, so that it does not delay the probe's thread."""

    def __init__(self, server: Redis, stack: ExitStack) -> None:
        self.socket = stack.enter_context(socket.create_connection((server.host, server.port), TIMEOUT_SECONDS))
        self._reader = hiredis.Reader()

    def reply(self) -> Any:
        """Return the next reply, or raise it if it is an error."""
        while (reply := self._reader.gets()) is False:
            if not (data := self.socket.recv(2**16)):
                raise ConnectionError("the server has closed the connection")
            self._reader.feed(data)
        if isinstance(reply, Exception):
            raise reply
        return reply

    def ask(self, line: str = "PING") -> Any:
        self.socket.sendall(encode(line))
        return self.reply()

    def run(self, requests: list[bytes]) -> None:
        for start in range(0, len(requests), PIPELINE):
            batch = requests[start : start + PIPELINE]
            self.socket.sendall(b"".join(batch))
            for _ in batch:
                self.reply()

    def wait_for(self, field: str) -> None:
        """Wait until INFO has this field with this value.  Raises TimeoutError."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while field.encode() not in self.ask("INFO all").replace(b",", b" ").split():
            if time.monotonic() > deadline:
                raise TimeoutError(f"INFO does not show {field}")
            time.sleep(0.1)


@contextmanager
def started(n: int, *given: Requests) -> Iterator[tuple[Redis, Callable[[], Client]]]:
    """Yield a new server that has run the `given` requests, and a function that connects a client."""
    # A rewrite of the log would begin only at the larger size.
    with Redis({"auto-aof-rewrite-percentage": 0, "repl-diskless-sync-delay": 0}) as server, ExitStack() as stack:
        for requests in given:
            Client(server, stack).run(requests(n))
        yield server, lambda: Client(server, stack)


def job(*parts: Requests, given: Iterable[Requests] = ()) -> Job:
    """Measure the requests of one client."""

    def run(n: int, meter: Meter) -> None:
        requests = [request for part in parts for request in part(n)]
        with started(n, *given) as (server, connect), meter(server, connect().ask):
            connect().run(requests)

    return run


def clients(command: str, ready: str, then: Requests) -> Job:
    """Measure n clients that connect, send `command` and leave.  When INFO shows `ready`, another one sends `then`."""

    def run(n: int, meter: Meter) -> None:
        with started(n) as (server, connect), meter(server, connect().ask):
            other = connect()
            many = [connect() for _ in range(n)]
            for client in many:
                client.socket.sendall(encode(command))
            other.wait_for(ready.replace("#", str(n)))
            other.run(then(n))
            for client in many:
                client.reply()
                client.socket.close()
            other.wait_for("connected_clients:2")

    return run


def restart(*given: Requests) -> Job:
    def run(n: int, meter: Meter) -> None:
        with started(n, *given) as (server, connect), meter(server):
            server.restart()
            connect().wait_for("loading:0")

    return run


def replica(*given: Requests, then: Requests) -> Job:
    """Measure a replica that gets the `given` data in a full resync, and `then` in the stream."""

    def run(n: int, meter: Meter) -> None:
        requests = then(n)
        with started(n, *given) as (master, to_master), started(n) as (server, connect):
            client = connect()
            other = connect()
            with meter(server, lambda: other.ask("ROLE")):
                client.ask(f"REPLICAOF {master.host} {master.port}")
                client.wait_for("master_link_status:up")
                to_master().run([*requests, encode("WAIT 1 0")])

    return run


def expiry(n: int, meter: Meter) -> None:
    with started(n) as (server, connect), meter(server, connect().ask):
        connect().run(each("SET # v PX 300")(n))
        connect().wait_for(f"expired_keys:{n}")


def unlink(n: int, meter: Meter) -> None:
    with started(n, HASH) as (server, connect), meter(server, connect().ask):
        client = connect()
        client.ask("UNLINK k")
        for _ in range(200):  # each takes a turn, so the freeing ends within the measurement
            client.ask()


def _keys(n: int, meter: Meter) -> None:
    """Write and delete n keys, 100 in each request.  Longer requests would leave the fast paths only at the larger size."""
    requests = n // 100
    write_and_delete = job(wide("MSET", "# v", requests), wide("DEL", "#", requests))
    write_and_delete(n, meter)


def _hscan(n: int, meter: Meter) -> None:
    """Follow the cursor of HSCAN, as a client does.  Invented cursors would make the server build its whole index."""
    with started(n, HASH) as (server, connect), meter(server, connect().ask):
        client = connect()
        cursor = b"0"
        for _ in range(1000):
            cursor, _fields = client.ask(f"HSCAN k {cursor.decode()}")


def beside(data: Requests, *lines: str) -> Job:
    """Measure 1,000 rounds of the commands, whatever the size of the data."""
    return job(each(*lines, times=1000), given=[data])


KEYS = wide("MSET", "# v")
LIST = wide("RPUSH k", "#")
SET = wide("SADD k", "m#")
HASH = wide("HSET k", "f# v")
SORTED_SET = wide("ZADD k", "# m#")
STREAM = each("XADD k 1-# f v")
LONG_REQUEST = wide("RPUSH k", VALUE, requests=1)
GROUP = once("XGROUP CREATE k g 0")

# fmt: off
DIMENSIONS = (
    # One request or transaction
    Dimension("arguments", "one RPUSH of n elements", 10_000, job(LONG_REQUEST)),
    Dimension("batches", "the same in 100 requests", 10_000, job(wide("RPUSH k", VALUE))),
    Dimension("value", "SET and GET of n bytes", 2_000_000, job(lambda n: [encode("SET k " + "v" * n)], once("GET k"))),
    Dimension("reply", "one LRANGE of n elements", 20_000, job(once("LRANGE k 0 -1"), given=[LIST])),
    Dimension("transaction", "WATCH and SET n keys", 1000,
              job(each("WATCH #"), once("MULTI"), each("SET # v"), once("EXEC"))),
    # Data that grows
    Dimension("keys", "write and delete n keys", 25_000, _keys),  # both sizes are above SPLIT_KEYS, so both have shards
    Dimension("expiry", "n keys expire", 4000, expiry),
    Dimension("eviction", "n SETs, with room for half", 1500,
              job(lambda n: [encode(f"CONFIG SET maxmemory {110 * n} maxmemory-policy allkeys-lru")], each("SET # v"))),
    Dimension("append", "n APPENDs to one string", 5000, job(each(f"APPEND k {VALUE}"))),
    Dimension("fields", "a hash gets n fields", 100_000, job(wide("HSET k", "f# v", requests=2000))),
    Dimension("field-expiry", "n fields get a time to live", 2000, job(each("HEXPIRE k 600 FIELDS 1 f#"), given=[HASH])),
    Dimension("scores", "add and pop n scored members", 3000, job(SORTED_SET, each("ZPOPMIN k"))),
    Dimension("pending", "n consumers read, then acknowledge", 1000,
              job(each("XREADGROUP GROUP g c# COUNT 1 STREAMS k >"), each("XACK k g 1-#"), given=[STREAM, GROUP])),
    Dimension("groups", "n groups of a stream", 1000, job(each("XGROUP CREATE k g# $ MKSTREAM", "XADD k * f v"))),
    Dimension("scripts", "n different scripts", 500, job(each("EVAL return(#) 0"))),
    Dimension("users", "n users", 500, job(each("ACL SETUSER u# on >secret ~* +get"), each("ACL DELUSER u#"))),
    # Small requests beside much data
    Dimension("scan", "1,000 SCANs of n keys", 10_000, beside(KEYS, "SCAN #"), CONSTANT),
    Dimension("hscan", "the first 1,000 HSCANs of n fields", 100_000, _hscan, CONSTANT),
    Dimension("spop", "the first 1,000 SPOPs of n members", 100_000, beside(SET, "SPOP k"), CONSTANT),
    Dimension("zscan", "the first 1,000 ZSCANs of n members", 20_000, beside(SORTED_SET, "ZSCAN k #"), CONSTANT),
    Dimension("sintercard", "1,000 times LIMIT 1 of n members", 10_000, beside(SET, "SINTERCARD 2 k k LIMIT 1"), CONSTANT),
    Dimension("lrem", "1,000 LREMs at the head of n", 2500, beside(LIST, "LREM k 1 #"), CONSTANT),
    Dimension("ltrim", "1,000 LPUSHes and LTRIMs of n", 200, beside(LIST, "LPUSH k #", "LTRIM k 0 -2"), CONSTANT),
    Dimension("xtrim", "1,000 XTRIMs of n entries", 2000, beside(STREAM, "XTRIM k MINID 1-#"), CONSTANT),
    Dimension("unlink", "UNLINK of n fields", 100_000, unlink),
    # Clients
    Dimension("connections", "n clients come and go", 500, clients("PING", "loading:0", once())),
    Dimension("blocked", "n clients wait in BLPOP", 800, clients("BLPOP k 0", "blocked_clients:#", each("RPUSH k v"))),
    Dimension("subscribers", "10 messages to n clients", 300,
              clients("SUBSCRIBE c", "cmdstat_subscribe:calls=#", each("PUBLISH c m", times=10))),
    Dimension("channels", "n subscriptions", 2000, job(each("SUBSCRIBE c#"), each("UNSUBSCRIBE c#"))),
    Dimension("patterns", "100 messages beside n patterns", 500,
              job(each("PUBLISH c m", times=100), given=[each("PSUBSCRIBE p#.*")])),
    Dimension("tracking", "n cached keys change", 3000, job(once("CLIENT TRACKING on"), each("GET #"), KEYS)),
    # Files and replicas
    Dimension("restart", "a log of n keys and an RPUSH of n", 10_000, restart(KEYS, wide("RPUSH k", "#", requests=1))),
    Dimension("resync", "a replica loads n keys and n fields", 6000, replica(KEYS, HASH, then=once("SET a b"))),
    Dimension("replica", "it follows one RPUSH of n", 3000, replica(then=LONG_REQUEST)),
)
# fmt: on
