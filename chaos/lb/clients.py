"""The clients of the balancer's scenario.  Requests arrive at a fixed rate, whether earlier ones are answered or not."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass
from random import Random

from h2.events import DataReceived, ResponseReceived

from chaos import recording
from chaos.lb.http2 import Http2Client
from chaos.lb.wire import BROKEN, content_of, message, read_body, read_head

BEHAVIOURS = ("plain", "pipelined", "http10", "half_close", "leaves", "slow_reader", "keyed", "tcp", "tcp_slow_reader")
TIMEOUT_S = 150.0
"""By default, the balancer itself waits a minute for a silent backend."""
KEEP_ALIVE_S = 30.0
"""A client reuses a connection for this long, which is less than the balancer's default `idle_timeout`."""
ALSO_IN_HTTP2 = ("plain", "leaves", "keyed")
Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


def layer_of(behaviour: str) -> str:
    """Return "L4" for a behaviour of the TCP listener's clients, and "L7" for one of the HTTP listener's."""
    return "L4" if behaviour.startswith("tcp") else "L7"


@dataclass
class Call:
    """One request, and what its client has seen.  `behaviour` is one of BEHAVIOURS, and says how the client behaves."""

    number: int
    behaviour: str
    method: str
    sent: int  # bytes of its body
    wanted: int  # bytes of the response's body
    began: float
    ended: float = 0.0
    status: int = 0  # 0 until the head of the response has come
    backend: str = ""
    whole: bool = False
    wrong: str = ""  # a violation that no fault can excuse

    def __str__(self) -> str:
        got = f"{self.status} from {self.backend or 'the balancer'}" if self.status else "no response"
        end = ", which broke off" if self.status and not self.whole else ""
        asked = f"{self.method} /{self.number} ({self.behaviour}, with a body of {self.sent} bytes)"
        return f"{asked} began at {self.began:.3f} s, and by {self.ended:.3f} s its client got {got}{end}"

    @property
    def layer(self) -> str:
        """The layer at which the balancer handles the request: L4 or L7."""
        return layer_of(self.behaviour)

    @property
    def chunked(self) -> bool:
        """Whether the request's body is sent without a Content-Length."""
        return self.behaviour != "http10" and self.sent > 0 and self.number % 3 == 0

    @property
    def repeatable(self) -> bool:
        """Whether the balancer may send the request to a second backend."""
        return self.method != "POST" and self.sent <= 65536 and self.layer == "L7"


class Clients:
    """Makes calls through the balancer's two listeners.  `backend_fault` is what the requests tell the backends to do."""

    def __init__(self, http: tuple[str, int], tcp: tuple[str, int], random: Random, large: float) -> None:
        self._http = http
        self._tcp = tcp
        self._random = random
        self._large = large
        self._loop = asyncio.get_running_loop()
        self._idle: list[tuple[Streams, float]] = []  # each with the time until which it may be reused
        self._forgotten = 0  # the calls of `forget_connections` so far
        self.calls: list[Call] = []
        self.backend_fault = "none"
        self.stopping = False
        self.expects_restart = False  # the balancer may then refuse connections, and forget idempotency keys
        self.http2 = False  # whether every second call of some behaviours is a stream of HTTP/2
        self._shared: list[tuple[Http2Client, float]] = []  # as in `_idle`; only the last one gets new streams

    async def run(self, rate: float, behaviours: tuple[str, ...]) -> None:
        """Begin `rate` visits a second until `stopping` is set, and wait for their end."""
        due = self._loop.time()
        async with asyncio.TaskGroup() as visits:
            while not self.stopping:
                due += self._random.expovariate(rate)
                await asyncio.sleep(due - self._loop.time())
                visits.create_task(self._visit(self._random.choice(behaviours)))
        for (_, writer), _ in self._idle:
            writer.close()
        for client, _ in self._shared:
            client.transport.close()

    def forget_connections(self) -> None:
        """Reuse none of the present connections, since the balancer has closed them."""
        self._forgotten += 1
        self._idle = [(streams, 0.0) for streams, _ in self._idle]
        self._shared = [(client, 0.0) for client, _ in self._shared]

    def _call(self, behaviour: str) -> Call:
        random = self._random
        method = "POST" if behaviour == "keyed" else random.choice(("GET", "GET", "GET", "HEAD", "PUT", "POST"))
        sent, wanted = (
            random.choice((60_000, 150_000) if random.random() < self._large else (0, 9, 900)) for _ in "12"
        )
        if behaviour.endswith("slow_reader") and random.random() < 0.1:
            wanted = 1_200_000
        if method not in ("PUT", "POST"):
            sent = 0
        self.calls.append(Call(len(self.calls), behaviour, method, sent, wanted, self._loop.time()))
        return self.calls[-1]

    async def _visit(self, behaviour: str) -> None:
        if behaviour == "keyed" and self.expects_restart:
            behaviour = "plain"
        calls = [self._call(behaviour) for _ in range(3 if behaviour == "pipelined" else 1)]
        in_http2 = self.http2 and behaviour in ALSO_IN_HTTP2 and calls[0].number % 2
        send_calls = self._send_calls_in_http2 if in_http2 else self._send_calls
        if behaviour == "keyed":  # an impatient client sends the request, leaves, and sends it again
            await send_calls(calls, "leaves")
            await asyncio.sleep(self._random.choice((0.0, 0.5)))
        try:
            await send_calls(calls, behaviour)
        except ConnectionError:
            if not self.expects_restart:
                raise
            for call in calls:
                call.ended = self._loop.time()

    async def _send_calls(self, calls: list[Call], behaviour: str) -> None:
        """Send `calls` on one connection, and note what comes back."""
        tcp = behaviour.startswith("tcp")
        if self._idle and not tcp and self._loop.time() < self._idle[-1][1]:
            (reader, writer), _ = self._idle.pop()
        else:
            reader, writer = await asyncio.open_connection(*(self._tcp if tcp else self._http))
        forgotten = self._forgotten
        data = b"".join(map(self._request, calls))
        reusable = False
        unanswered = list(calls)
        try:
            async with asyncio.timeout(TIMEOUT_S):
                with suppress(*BROKEN):
                    if behaviour == "leaves":
                        writer.write(data[: self._random.choice((len(data), len(data) * 9 // 10))])
                        await asyncio.sleep(self._random.uniform(0, 0.03))
                        return
                    writer.write(data)
                    if tcp or behaviour == "half_close":
                        writer.write_eof()
                    await asyncio.sleep(1 if behaviour.endswith("slow_reader") else 0)
                    while unanswered and await self._read_response(unanswered.pop(0), reader):
                        reusable = not unanswered and not tcp and behaviour != "half_close"
        except (TimeoutError, ValueError, asyncio.LimitOverrunError) as error:
            calls[0].wrong = "was never answered" if isinstance(error, TimeoutError) else "got malformed bytes"
        finally:
            for call in calls:
                call.ended = self._loop.time()
                if behaviour != "leaves":
                    recording.answered(call.whole and call.status < 500)
            if behaviour == "pipelined":
                for call in unanswered:
                    call.behaviour = "leaves"  # the connection has ended at an earlier call, which is the one to judge
            if reusable and forgotten == self._forgotten:
                self._idle.append(((reader, writer), self._loop.time() + KEEP_ALIVE_S))
            else:
                writer.transport.abort()

    async def _send_calls_in_http2(self, calls: list[Call], behaviour: str) -> None:
        """Send one call as a stream of the shared connection, and note what comes back."""
        (call,), until = calls, self._loop.time() + KEEP_ALIVE_S
        if self._shared and self._shared[-1][0].has_room and self._loop.time() < self._shared[-1][1]:
            client = self._shared.pop()[0]
        else:
            client = (await self._loop.create_connection(Http2Client, *self._http))[1]
        self._shared.append((client, until))
        start = {":method": call.method, ":scheme": "http", ":path": f"/{call.number}"}
        request_fields = start | self._fields(call) | ({} if call.chunked else {"content-length": call.sent})
        id = client.begin(
            [(name, str(value)) for name, value in request_fields.items()], content_of(call.number, call.sent)
        )
        fields: dict[str, str] = {}
        body = b""
        try:
            async with asyncio.timeout(self._random.uniform(0, 0.03) if behaviour == "leaves" else TIMEOUT_S):
                async for event in client.response(id):
                    if isinstance(event, ResponseReceived):
                        fields = {str(name): str(value) for name, value in event.headers}
                        call.status, call.backend = int(fields[":status"]), fields.get("x-backend", "")
                    elif isinstance(event, DataReceived):
                        body += event.data
                self._judge(call, fields, None if call.method == "HEAD" else body)
        except OSError as error:
            if isinstance(error, TimeoutError) and behaviour != "leaves":
                call.wrong = "was never answered"
        finally:
            client.leave(id)
            call.ended = self._loop.time()

    def _fields(self, call: Call) -> dict[str, object]:
        fields = {"host": "shop", "x-sent": call.sent, "x-wanted": call.wanted, "x-trouble": self.backend_fault}
        fields["x-user"] = call.number % 23
        if call.behaviour == "keyed":
            fields["idempotency-key"] = f'"key-{call.number}"'
        if call.behaviour.startswith("tcp"):
            fields["x-await-end"] = "yes"
        return fields

    def _request(self, call: Call) -> bytes:
        old = call.behaviour == "http10"
        first_line = f"{call.method} /{call.number} HTTP/1.{0 if old else 1}"
        return b"".join(message(first_line, self._fields(call), content_of(call.number, call.sent), call.chunked))

    async def _read_response(self, call: Call, reader: asyncio.StreamReader) -> bool:
        """Read the response to `call`, and return whether the connection stays open."""
        (_, status, _), fields = await read_head(reader)
        call.status, call.backend = int(status), fields.get("x-backend", "")
        self._judge(call, fields, None if call.method == "HEAD" else await read_body(reader, fields))
        return fields.get("connection") != "close"

    def _judge(self, call: Call, fields: dict[str, str], body: bytes | None) -> None:
        """Note that the response to `call` looks whole, and whether it is the right one."""
        call.whole = True
        if call.backend and fields["x-number"] != str(call.number):
            call.wrong = "got the answer to another request"
        elif call.backend and body not in (None, content_of(call.number, call.wanted)):
            call.wrong = "got a corrupt body as if it were whole"
