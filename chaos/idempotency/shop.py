"""A shop behind the idempotency middleware: an ASGI application, and just enough HTTP to serve it.

    HTTP/1.1, one request a connection ─▶ ASGI ─▶ IdempotencyMiddleware ─▶ Shop ─▶ ledger

Any ASGI server would do, but none of them runs on virtual time.  The shop sleeps, may check that it still holds the
key, writes the order into the ledger, and sleeps again.  So a fault may strike before or after that write.  No fault
changes the ledger, which models a database with transactions.
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from random import Random

from chaos.frame import Note, quiet
from chaos.idempotency.scenario import LedgerEntry
from ratelimit.idempotency.answer import Answer
from ratelimit.idempotency.asgi import SCOPE_KEY, Application, Message, Receive, Scope, Send, once, say
from ratelimit.idempotency.execution import Execution

HEAD_BYTES_MAX = 8192


@dataclass
class Ledger:
    """The orders that were executed.  A fenced ledger remembers their keys, and so executes each order only once."""

    fenced: bool
    now: Callable[[], float]
    entries: list[LedgerEntry] = field(default_factory=list)
    _orders: dict[str, str] = field(default_factory=dict)
    delayed: set[str] = field(default_factory=set)  # the records about which the store has answered late
    note: Note = quiet

    def carry_out(self, execution: Execution, worker: int) -> str:
        """Execute an order and return its number."""
        key = execution.key.decode()
        if self.fenced and key in self._orders:
            return self._orders[key]
        order = self._orders[key] = f"order {len(self.entries) + 1}"
        self.entries.append(LedgerEntry(key, order, worker, execution.fence, execution.attempt, self.now()))
        self.note(f"worker-{worker} writes {order} into the ledger, for the key {key}")
        return order

    def carry_out_unguarded(self, key: str, worker: int) -> str:
        """Execute an order that the middleware has let pass without its store, and return its number."""
        self.entries.append(LedgerEntry(key, f"order {len(self.entries) + 1}", worker, 0, 0, self.now()))
        return self.entries[-1].order


@dataclass(frozen=True)
class Shop:
    """An ASGI application.

    think_s   longest time before the order is executed, and after it
    failing   chance of a 503, before anything is done
    looks     whether it asks the store once more, right before it executes the order
    """

    ledger: Ledger
    worker: int
    random: Random
    think_s: float
    failing: float
    looks: bool

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        execution: Execution | None = scope.get(SCOPE_KEY)
        await receive()
        if execution is None:
            key = dict(scope["headers"])[b"idempotency-key"].decode().strip('"')
            return await say(text(201, self.ledger.carry_out_unguarded(key, self.worker)), send)
        self.ledger.note(
            f"worker-{self.worker} acquires the key {execution.key.decode()}, as attempt {execution.attempt}"
        )
        await asyncio.sleep(self.random.uniform(0, self.think_s))
        if self.random.random() < self.failing:
            return await say(text(503, "out of paper"), send)
        if self.looks and not await execution.still_holds():
            return await say(text(503, "the lease may be lost"), send)
        order = self.ledger.carry_out(execution, self.worker)
        await asyncio.sleep(self.random.uniform(0, self.think_s))
        return await say(text(201, order), send)


def text(status: int, body: str) -> Answer:
    data = body.encode()
    return Answer(status, [(b"content-length", b"%d" % len(data))], data)


async def serve(app: Application, host: str | None, port: int) -> asyncio.Server:
    """Serve `app` over HTTP/1.1."""
    return await asyncio.start_server(partial(answer_one, app), host, port, limit=HEAD_BYTES_MAX)


async def answer_one(app: Application, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Serve one request of a well-behaved client, and close the connection."""

    async def send(message: Message) -> None:
        if message["type"] == "http.response.start":
            lines = [
                b"HTTP/1.1 %d -" % message["status"],
                *(name + b": " + value for name, value in message["headers"]),
            ]
            writer.write(b"\r\n".join([*lines, b"connection: close", b"", b""]))
        else:
            writer.write(message["body"])
            await writer.drain()

    async def gone() -> Message:
        await reader.read()
        return {"type": "http.disconnect"}

    with suppress(OSError, EOFError):
        first, *lines = (await reader.readuntil(b"\r\n\r\n")).rstrip().split(b"\r\n")
        method, target, _ = first.split()
        headers = [(name.lower(), value.strip()) for name, _, value in (line.partition(b":") for line in lines)]
        body = await reader.readexactly(int(dict(headers).get(b"content-length", b"0")))
        path = target.partition(b"?")[0]
        scope: Scope = {
            "type": "http",
            "method": method.decode(),
            "raw_path": path,
            "path": path.decode(),
            "query_string": target.partition(b"?")[2],
            "headers": headers,
        }
        await app(scope, once(body, gone), send)
    writer.close()
    with suppress(OSError):
        await writer.wait_closed()
