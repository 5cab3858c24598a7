"""A load balancer in one file: layers 4 and 7, six algorithms, health checks, safe retries and a circuit breaker.

    python nano_lb.py    starts a balancer and three backends, and prints what to type

The idea.  Clients know one address.  For each connection, the balancer picks one of the backends that are *in rotation*.

    client ──> in rotation: healthy, and allowed by a circuit breaker ──> the algorithm picks one ──> backend
                   ^                                                                                    │
                   └───────────────── it failed, and a retry is safe: pick another ─────────────────────┘

The layers are those of the OSI model.  At layer 4, the transport, the balancer copies the bytes of a TCP connection.
At layer 7, the application, it reads the HTTP request.  So it can resend one that is *idempotent*: harmless to repeat.

Guarantee.  At layer 7, a GET survives dead and frozen backends, as long as one backend works and is in rotation.  A PUT or
a DELETE survives dead ones.  A request that is not idempotent, such as POST, reaches at most one backend.

A POST fails if its backend dies or freezes after accepting the connection.  At layer 4, any request then fails or hangs.
A response without a Content-Length may be truncated unnoticed.  A frozen backend may still run its request later.  A request
that is too slow or too large for every backend counts against all their breakers.  Nothing works while the balancer is down.

Left out, and where the full server has it:
    keep-alive, streamed bodies, WebSockets, routes    lb/l7/
    HTTP/2                                             lb/http2/
    a hash ring, two random choices                    lb/balancing/
    a retry budget                                     lb/retries.py
    a cache                                            lb/cache/
"""

import argparse
import asyncio
import hashlib
import logging
import shlex
import signal
import socket
import subprocess
import sys
import time
from asyncio import StreamReader, StreamWriter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from http import HTTPStatus
from time import monotonic

say = logging.getLogger(__name__).info  # prints what the node decides

HOST = "127.0.0.1"
TIMEOUT = 3.0  # seconds for a backend to accept a connection, and again to respond
CHECK_INTERVAL = 1.0  # seconds between two health checks of a backend
CHECKS_TO_CHANGE = 2  # so many health checks in a row must agree, or one hiccup would remove a backend
FAILURES_TO_OPEN = 3  # see CircuitBreaker
COOL_DOWN = 5.0  # seconds for which a circuit breaker stays open
SMOOTHING = 0.3  # the weight of the newest response time in a backend's moving average
MEASURE_AFTER_ROUNDS = 3  # see least_response_time; a round is as many picks as there are backends
MAX_BODY_BYTES = 16 * 1024 * 1024
READ_BYTES = 64 * 1024

IDEMPOTENT = {"GET", "HEAD", "OPTIONS", "TRACE", "PUT", "DELETE"}  # twice has the same effect as once: RFC 9110, 9.2.2
IDEMPOTENT_WRITES = {"PUT", "DELETE"}
FAILURES = (OSError, EOFError, ValueError, asyncio.LimitOverrunError)  # TimeoutError is an OSError

# ---- 1. What the balancer knows of a backend


@dataclass
class CircuitBreaker:
    """Watches real requests.  A backend may pass its health check and still fail those.

    closed       requests pass, like current in a closed circuit; FAILURES_TO_OPEN failures in a row open the breaker
    open         no request passes for COOL_DOWN seconds
    half-open    one trial request passes; its success closes the breaker, and its failure opens it again
    """

    port: int
    failures: int = 0  # in a row
    next_trial_at: float = 0
    is_half_open: bool = False

    @property
    def is_closed(self) -> bool:
        return self.failures < FAILURES_TO_OPEN

    def allows_request(self) -> bool:
        return self.is_closed or monotonic() >= self.next_trial_at

    def begin_request(self) -> None:
        """Make the request a trial, unless the breaker is closed."""
        if not self.is_closed:
            say(f"the breaker of {self.port} is half-open: sending one trial request")
            self.is_half_open = True
            self.next_trial_at = monotonic() + COOL_DOWN  # keeps other requests out during the trial

    def record(self, success: bool) -> None:
        """Count the outcome of a request, which may open or close the breaker."""
        if not self.is_closed and not self.is_half_open:
            return  # this request began before the breaker opened
        if success and self.is_half_open:
            say(f"the breaker of {self.port} closes")
        self.failures = 0 if success else self.failures + 1
        self.is_half_open = False
        if not self.is_closed:
            say(f"the breaker of {self.port} is open after {self.failures} failures")
            self.next_trial_at = monotonic() + COOL_DOWN


class Backend:
    """One server behind the balancer, with its health and its load."""

    def __init__(self, port: int, weight: int) -> None:
        self.port = port
        self.weight = weight
        self.healthy = True  # the verdict of the health checks
        self.breaker = CircuitBreaker(port)
        self.connections = 0
        self.response_time = 0.0  # a moving average; at layer 4, of the time that a connection lasts
        self.picked_at = 0  # the number of the last pick that chose this backend
        self.credit = 0  # see weighted_round_robin

    @property
    def in_rotation(self) -> bool:
        return self.healthy and self.breaker.allows_request()

    @contextmanager
    def in_use(self) -> Iterator[None]:
        """Count and time one attempt."""
        started = monotonic()
        self.breaker.begin_request()
        self.connections += 1
        try:
            yield
        finally:
            self.connections -= 1
            seconds = monotonic() - started
            self.response_time = (1 - SMOOTHING) * self.response_time + SMOOTHING * seconds

    async def connect(self) -> tuple[StreamReader, StreamWriter]:
        async with asyncio.timeout(TIMEOUT):
            return await asyncio.open_connection(HOST, self.port)


# ---- 2. Six algorithms.  The first three follow a plan, and the last three look at the load.


def round_robin(backends: list[Backend], client_ip: str) -> Backend:
    """Take turns: pick the backend that has waited longest."""
    return min(backends, key=lambda each: each.picked_at)


def weighted_round_robin(backends: list[Backend], client_ip: str) -> Backend:
    """Add each backend's weight to its credit.  Pick the richest, and charge it the sum of the weights.

    With weights 2 and 1, the credits at each pick are (2, 1), (1, 2) and (3, 0).  That gives A, B, A, and then it repeats.
    """
    for each in backends:
        each.credit += each.weight
    richest = max(backends, key=lambda each: each.credit)
    richest.credit -= sum(each.weight for each in backends)
    return richest


def ip_hash(backends: list[Backend], client_ip: str) -> Backend:
    """Keep a client on one backend: the one whose hash with the client's address is highest.  This is rendezvous hashing.

    If a backend leaves the rotation, only its own clients move.  With `hash % len(backends)`, most clients would.
    """

    def score(each: Backend) -> bytes:
        return hashlib.sha256(f"{client_ip} {each.port}".encode()).digest()

    return max(backends, key=score)


def least_connections(backends: list[Backend], client_ip: str) -> Backend:
    """Pick the least busy backend.  A slow one holds its connections longer, so it gets fewer.  Equals take turns."""
    return min(backends, key=lambda each: (each.connections, each.picked_at))


def weighted_least_connections(backends: list[Backend], client_ip: str) -> Backend:
    """Let a backend with twice the weight hold twice the connections."""
    return min(backends, key=lambda each: (each.connections / each.weight, each.picked_at))


def least_response_time(backends: list[Backend], client_ip: str) -> Backend:
    """Pick the shortest expected wait.  The danger is that a backend which fails at once looks fast."""
    # Only a request measures a backend.  So one that looks slow must get a few, or it would look slow forever.
    neglected = round_robin(backends, client_ip)
    latest_pick = max(each.picked_at for each in backends)
    picks_missed = latest_pick - neglected.picked_at
    if picks_missed >= MEASURE_AFTER_ROUNDS * len(backends):
        return neglected

    def expected_wait(each: Backend) -> float:
        return (each.connections + 1) * each.response_time  # the new request counts too

    return min(backends, key=lambda each: (expected_wait(each), each.picked_at))


Algorithm = Callable[[list[Backend], str], Backend]
ALGORITHMS: dict[str, Algorithm] = {
    "round_robin": round_robin,
    "weighted_round_robin": weighted_round_robin,
    "ip_hash": ip_hash,
    "least_connections": least_connections,
    "weighted_least_connections": weighted_least_connections,
    "least_response_time": least_response_time,
}

# ---- 3. Picking backends, and checking their health


class Pool:
    """Backends that can stand in for each other, and the algorithm that picks among them."""

    def __init__(self, backends: list[Backend], algorithm: Algorithm) -> None:
        self.backends = backends
        self.algorithm = algorithm
        self.picks = 0

    def attempts(self, client_ip: str) -> Iterator[Backend]:
        """Yield a backend for the first attempt, and another for each retry.  None is tried twice, so the retries end."""
        untried = list(self.backends)
        while candidates := [each for each in untried if each.in_rotation]:
            backend = self.algorithm(candidates, client_ip)
            untried.remove(backend)
            self.picks += 1
            backend.picked_at = self.picks
            yield backend


async def check_forever(backend: Backend, layer: int) -> None:
    """Probe a backend, so that its death and its return are noticed without risking a client's request."""
    disagreeing = 0  # checks in a row that contradict `healthy`
    while True:
        await asyncio.sleep(CHECK_INTERVAL)
        passed = await passes_check(backend, layer)
        disagreeing = 0 if passed == backend.healthy else disagreeing + 1
        if disagreeing == CHECKS_TO_CHANGE:
            backend.healthy = passed
            disagreeing = 0
            say(f"health check: {backend.port} is {'up' if passed else 'down'}")


async def passes_check(backend: Backend, layer: int) -> bool:
    """Return whether a backend accepts a connection, and at layer 7 also answers a GET without a server error."""
    try:
        reader, writer = await backend.connect()
        with closing(writer):
            if layer == 4:
                return True  # a frozen process passes too, because its kernel accepts the connection
            request = Message("GET /health HTTP/1.0", [("host", HOST)])
            response = await exchange(request, reader, writer)
            return response.status < 500
    except FAILURES:
        return False


# ---- 4. Layer 4: copy bytes


async def serve_tcp(pool: Pool, from_client: StreamReader, to_client: StreamWriter) -> None:
    """Connect a client to the first backend that accepts, and copy bytes both ways until both sides have ended."""
    with closing(to_client):
        for backend in pool.attempts(ip_of(to_client)):
            with backend.in_use():
                try:
                    from_backend, to_backend = await backend.connect()
                except OSError as error:
                    say(f"connection -> {backend.port}: {error!r}")
                    backend.breaker.record(success=False)
                    continue  # no byte was sent, so a retry is safe in any protocol
                say(f"connection -> {backend.port}")
                backend.breaker.record(success=True)
                with closing(to_backend):
                    await asyncio.gather(copy(from_client, to_backend), copy(from_backend, to_client))
                return


async def copy(source: StreamReader, target: StreamWriter) -> None:
    """Copy one direction of a connection until it ends."""
    try:
        while data := await source.read(READ_BYTES):
            target.write(data)
            await target.drain()  # backpressure: read no faster than the target takes the bytes
        if not target.is_closing():
            target.write_eof()  # a half-close: the other direction may still carry the response
    except OSError:
        target.transport.abort()


def ip_of(client: StreamWriter) -> str:
    ip, _port = client.get_extra_info("peername")
    return str(ip)


# ---- 5. Layer 7: forward requests


@dataclass
class Message:
    """An HTTP request or response."""

    start_line: str  # "GET /path HTTP/1.1" or "HTTP/1.1 200 OK"
    headers: list[tuple[str, str]]  # the names are in lower case, and may repeat
    body: bytes = b""

    @property
    def method(self) -> str:
        method, _, _ = self.start_line.partition(" ")
        return method

    @property
    def status(self) -> int:
        _version, _, status_and_reason = self.start_line.partition(" ")
        return int(status_and_reason[:3])  # a status has three digits


async def serve_http(pool: Pool, reader: StreamReader, writer: StreamWriter) -> None:
    """Answer one request, and close the connection."""
    with closing(writer):
        try:
            request = await read_request(reader)
        except FAILURES as error:
            response = plain_response(HTTPStatus.BAD_REQUEST, f"bad request: {error}")
        else:
            request.headers.append(("x-forwarded-for", ip_of(writer)))  # the backend sees only our address
            response = await forward(pool, request, ip_of(writer))
        writer.write(encode(response))


async def forward(pool: Pool, request: Message, client_ip: str) -> Message:
    """Return the response of the first backend that gives one, or an error of our own."""
    response = plain_response(HTTPStatus.SERVICE_UNAVAILABLE, "no backend is in rotation")
    for backend in pool.attempts(client_ip):
        may_have_arrived = False
        try:
            with backend.in_use():
                reader, writer = await backend.connect()
                may_have_arrived = True
                with closing(writer):
                    response = await exchange(request, reader, writer)
            say(f"{request.start_line!r} -> {backend.port}: {response.status}")
            backend.breaker.record(success=response.status < 500)
            return response  # also a 500: retrying those would multiply the load of backends that are in trouble
        except FAILURES as error:
            say(f"{request.start_line!r} -> {backend.port}: {type(error).__name__}")
            backend.breaker.record(success=False)
            status = HTTPStatus.GATEWAY_TIMEOUT if isinstance(error, TimeoutError) else HTTPStatus.BAD_GATEWAY
            response = plain_response(status, f"backend {backend.port} gave no response")
        if may_have_arrived and request.method not in IDEMPOTENT:
            say("no retry: the backend may have done the work before it failed")
            break
        if may_have_arrived and status == HTTPStatus.GATEWAY_TIMEOUT and request.method in IDEMPOTENT_WRITES:
            say("no retry: the backend may still do the work, and undo a later write")
            break
    return response


async def exchange(request: Message, reader: StreamReader, writer: StreamWriter) -> Message:
    """Send a request, and read the whole response.  The client has seen none of it yet, so a retry is still possible."""
    async with asyncio.timeout(TIMEOUT):
        writer.write(encode(request))
        response = await read_head(reader)
        if request.method != "HEAD" and response.status not in (HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED):
            length = content_length(response)
            if length is None:  # the body ends with the connection, and may be truncated
                response.body = await reader.read()
            else:
                response.body = await reader.readexactly(length)
        return response


# ---- 6. HTTP on the wire: a start line, header lines, an empty line, and a body

HOP_BY_HOP = {"connection", "keep-alive", "te", "upgrade", "expect"}  # headers about one connection are not passed on
END_OF_HEAD = b"\r\n\r\n"


async def read_request(reader: StreamReader) -> Message:
    """Read a whole request, and turn it into one of HTTP/1.0."""
    request = await read_head(reader)
    method, target, _version = request.start_line.split(" ")
    request.start_line = f"{method} {target} HTTP/1.0"  # HTTP/1.1 would allow a response in chunks of its own format
    request.body = await reader.readexactly(content_length(request) or 0)
    return request


async def read_head(reader: StreamReader) -> Message:
    """Read the start line and the headers of a request or a response."""
    head = await reader.readuntil(END_OF_HEAD)
    text = head.removesuffix(END_OF_HEAD).decode("latin-1")
    start_line, *lines = text.split("\r\n")
    headers = []
    for line in lines:
        name, value = line.split(":", 1)
        headers.append((name.lower(), value.strip()))
    return Message(start_line, headers)


def content_length(message: Message) -> int | None:
    """Return the length of the body, if it is given.  Refuse two lengths, since the backend might believe the other."""
    lengths = [int(value) for name, value in message.headers if name == "content-length"]
    is_chunked = "transfer-encoding" in dict(message.headers)
    if is_chunked or len(lengths) > 1 or sum(lengths) > MAX_BODY_BYTES:
        raise ValueError(f"a body needs one Content-Length of at most {MAX_BODY_BYTES}")
    return lengths[0] if lengths else None


def encode(message: Message) -> bytes:
    lines = "".join(f"{name}: {value}\r\n" for name, value in message.headers if name not in HOP_BY_HOP)
    head = f"{message.start_line}\r\n{lines}connection: close\r\n\r\n"
    return head.encode("latin-1") + message.body


def plain_response(status: HTTPStatus, text: str) -> Message:
    body = f"{text}\n".encode()
    headers = [("content-type", "text/plain; charset=utf-8"), ("content-length", str(len(body)))]
    return Message(f"HTTP/1.1 {status} {status.phrase}", headers, body)


# ---- 7. Starting, and a backend to try it with

TRY_IT = """
The first node is the balancer.  Open http://127.0.0.1:{0}/ in a browser, or try in another terminal.
With [1-6], curl sends six requests:
    curl '127.0.0.1:{0}/?[1-6]'
Let one backend fail its requests, and watch its circuit breaker:
    curl '127.0.0.1:{0}/fail/{1}?[1-15]'
Then kill a backend while one of these runs.  Only a POST can fail:
    curl '127.0.0.1:{0}/slow?[1-20]'
    curl -d order '127.0.0.1:{0}/slow?[1-20]'
"""


async def serve_example(reader: StreamReader, writer: StreamWriter) -> None:
    """Answer one request as a backend.  /slow takes two seconds, and /fail/PORT fails on the backend with that port."""
    _host, port = writer.get_extra_info("sockname")
    with closing(writer), suppress(*FAILURES):
        request = await read_request(reader)
        line = request.start_line
        await asyncio.sleep(2 if " /slow" in line else 0)
        status = HTTPStatus.INTERNAL_SERVER_ERROR if f" /fail/{port}" in line else HTTPStatus.OK
        writer.write(encode(plain_response(status, f"{status.phrase} from backend {port}")))


async def run_node(port: int, peers: list[int], options: argparse.Namespace) -> None:
    """Run the balancer if `port` is the first of the `peers`, and otherwise a backend."""
    listener = socket.create_server((HOST, port))
    balancer_port, *backend_ports = peers
    if port == balancer_port:
        weights = options.weights or [1] * len(backend_ports)
        backends = [Backend(each, weight) for each, weight in zip(backend_ports, weights, strict=True)]
        pool = Pool(backends, ALGORITHMS[options.algorithm])
        serve = serve_tcp if options.layer == 4 else serve_http
        server = await asyncio.start_server(lambda reader, writer: serve(pool, reader, writer), sock=listener)
        checks = [check_forever(backend, options.layer) for backend in pool.backends]
    else:
        server = await asyncio.start_server(serve_example, sock=listener)
        checks = []
    say("ready")
    await asyncio.gather(server.serve_forever(), *checks)


def run_cluster(peers: list[int]) -> None:
    """Run each node as a process, until Ctrl-C or until one of them exits with an error."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # a plain `kill` acts like Ctrl-C
    with ExitStack() as cleanup, suppress(KeyboardInterrupt):
        nodes = []
        for port in peers:
            command = [sys.executable, *sys.argv, "--port", str(port)]
            node = subprocess.Popen(command)
            nodes.append(node)
            cleanup.callback(node.kill)
            print(f"[{port}] to kill: kill -9 {node.pid}    to restart: {shlex.join(command)}")
        print(TRY_IT.format(*peers), flush=True)
        while all(node.poll() != 1 for node in nodes):  # 1 is the exit code of an error, and not of a killed node
            time.sleep(0.2)
        sys.exit(1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--port", type=int, help="run only the node with this port")
    parser.add_argument("--dir", help="not used, because a balancer stores nothing")
    parser.add_argument("--peers", type=int, nargs="+", help="the ports of all nodes; the first is the balancer")
    parser.add_argument("--layer", type=int, choices=[4, 7], default=7)
    parser.add_argument("--algorithm", choices=ALGORITHMS, default="round_robin")
    parser.add_argument("--weights", type=int, nargs="+", help="one for each backend, for the weighted algorithms")
    options = parser.parse_args()

    peers = options.peers or [8410, 8411, 8412, 8413]
    has_duplicates = len(set(peers)) < len(peers)
    if len(peers) < 2 or has_duplicates or options.port not in (None, *peers):
        parser.error("--peers needs at least 2 different ports, and --port must be one of them")
    backend_count = len(peers) - 1
    if options.weights and (len(options.weights) != backend_count or min(options.weights) < 1):
        parser.error("--weights needs one positive number for each backend")

    if options.port is None:
        return run_cluster(peers)
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # there is no graceful shutdown: every stop is a crash
    logging.basicConfig(stream=sys.stdout, level=logging.INFO, format=f"[{options.port}] %(message)s")
    try:
        asyncio.run(run_node(options.port, peers, options))
    except (OSError, OverflowError, ValueError) as error:
        sys.exit(f"[{options.port}] cannot start: {error}")


if __name__ == "__main__":
    main()
