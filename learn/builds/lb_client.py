"""The clients of `mini build lb`.  A request knows its plan, so it can compare what both sides of the balancer have seen."""

from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager, closing, nullcontext
from dataclasses import replace

from chaos.redis.wire import Streams

from .cluster import STARTS, Cluster
from .connection import Connection, Reply, as_text, first_difference
from .failure import Failure, under_rule
from .lb_backends import BALANCER, Act, HttpBackend, Plan
from .lb_http import WITHOUT_BODY, Headers, Message, read_response
from .node import HOST

TIMEOUT_S = 3  # the time that the tasks give a backend
WITH_BODY = ("POST", "PUT", "PATCH")
OWN_HEADERS = ("connection", "content-length", "x-forwarded-for")  # a balancer may change these


async def start_balancer(cluster: Cluster, layer: int, algorithm: str, weights: Sequence[int] = ()) -> None:
    """Start the program with these flags, after ending it if it runs."""
    cluster.rule = STARTS
    if cluster.is_healthy(BALANCER):
        await cluster.kill(BALANCER)
    flags = ["--layer", str(layer), "--algorithm", algorithm]
    if weights:
        flags += ["--weights", *map(str, weights)]
    cluster.events.clear()  # a new process knows nothing of them
    await cluster.start(BALANCER, flags=flags)


class Pool:
    """The backends of a stage, and the balancer in front of them."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.plans: dict[str, Plan] = {}
        self.backends = [HttpBackend(cluster, node, self.plans) for node in cluster.backend_states]
        self.layer = 7
        self.checks_forwarded_for = True
        self.is_trying_forwarding = False
        self.weights: Counter[int] = Counter()
        self.checks_without_verdict = 0  # see lb_shares.py

    async def start(self, algorithm: str = "round_robin", layer: int = 7, weights: Sequence[int] = ()) -> None:
        """Start a new balancer."""
        self.layer = layer
        for index, backend in enumerate(self.backends):
            self.weights[backend.node] = weights[index] if weights else 1
        await start_balancer(self.cluster, layer, algorithm, weights)

    def under_forwarding_rule(self, rule: str) -> AbstractContextManager[None]:
        """Report a changed message under this rule, except in the stage that has more exact rules for that."""
        return nullcontext() if self.is_trying_forwarding else under_rule(rule)

    def shuffled(self) -> list[HttpBackend]:
        """Return the backends in a drawn order."""
        return self.cluster.random.sample(self.backends, len(self.backends))

    async def spread(self, count: int) -> list[int]:
        """Send requests one after the other, and return the node that has served each."""
        return [await Request(self).succeeds() for _ in range(count)]

    async def expect_rounds(self, rounds: int, without: Sequence[HttpBackend] = ()) -> None:
        """Expect each backend to serve its weight in each round, but those in `without` to serve nothing."""
        shares = self.shares(rounds)
        for backend in without:
            shares[backend.node] = 0
        expect_shares(await self.spread(shares.total()), shares, "one after the other")

    async def reach(self, *backends: HttpBackend, rounds: int = 15) -> None:
        """Send requests until each of these backends has served one.  Fail if that takes more `rounds`."""
        served: list[int] = []
        for backend in backends:
            while backend.node not in served:
                if len(served) == rounds * self.weights.total():
                    sent = f"{len(served)} requests, one after the other"
                    raise Failure(BALANCER, sent=sent, expected=f"some at node {backend.node}", received=tally(served))
                served.append(await Request(self).succeeds())

    def shares(self, rounds: int) -> Counter[int]:
        """Return how many requests each node gets in so many rounds."""
        return Counter({node: rounds * weight for node, weight in self.weights.items()})


def tally(nodes: Iterable[int]) -> str:
    """Return how often each node occurs, in words."""
    return ", ".join(f"{count} at node {node}" for node, count in sorted(Counter(nodes).items())) or "none"


def expect_shares(served: Sequence[int], shares: Counter[int], manner: str) -> None:
    """Expect each node to have served its share, give or take one.  A share of 0 is exact."""
    for node, share in shares.items():
        if abs(served.count(node) - share) > min(share, 1):
            expected = f"about {tally(shares.elements())}"
            raise Failure(BALANCER, sent=f"{len(served)} requests, {manner}", expected=expected, received=tally(served))


class Request:
    """A new request.  The backends treat its attempts as `acts` say.  With a `size`, the bodies are so many drawn bytes."""

    def __init__(
        self,
        pool: Pool,
        method: str = "GET",
        *acts: Act,
        status: int = 200,
        size: int | None = None,
        query: str = "",
        source: str = HOST,
        work_s: float = 0,
    ) -> None:
        self.pool = pool
        self.connection = Connection(pool.cluster, BALANCER, source=source)
        name = pool.cluster.draw("page")
        self.message = Message(f"{method} /{name}{query} HTTP/1.1", [("Host", "shop.test"), ("Connection", "close")])
        if method in WITH_BODY:
            self.message.body = self._draw_body("order", size)
            self.message.headers.append(("Content-Length", str(len(self.message.body))))
        body = b"" if status in WITHOUT_BODY else self._draw_body("text", size)
        self.plan = Plan(Message.response(status, body), acts, work_s)
        pool.plans[name] = self.plan

    def _draw_body(self, prefix: str, size: int | None) -> bytes:
        cluster = self.pool.cluster
        return cluster.draw(prefix).encode() if size is None else cluster.draw_bytes(size)

    @property
    def nodes(self) -> list[int]:
        """The backends at which the request has arrived, in order."""
        return [attempt.node for attempt in self.plan.attempts]

    async def send(self, split: bool = False) -> Reply[Message]:
        """Send the request, and return whatever response comes."""

        async def read(streams: Streams) -> Message:
            return await read_response(streams[0], self.message.method)

        sent = self.message.summary()
        if self.connection.source != HOST:
            sent += f" from {self.connection.source}"
        with closing(self.connection):
            try:
                reply = await self.connection.exchange(sent, self.message.encode(), read, "an HTTP response", split)
            except Failure as failure:
                failure.details["backends"] = self.journey()
                raise
        reply.received = reply.value.summary()
        reply.notes["backends"] = self.journey()
        return reply

    def journey(self) -> str:
        """Return what the backends have done with the request, for the report."""
        steps = []
        for number, attempt in enumerate(self.plan.attempts):
            if number < len(self.plan.acts):
                steps.append(f"node {attempt.node} {self.plan.acts[number]}")
            else:
                steps.append(f"node {attempt.node} {Act.RESPOND if attempt.is_answered else 'gives no response'}")
        return "; then ".join(steps) or "none has got the whole request"

    async def succeeds(self, split: bool = False) -> int:
        """Send the request, expect the backend's response, and return that backend's node."""
        self.expect_success(await self.send(split))
        return self.nodes[-1]

    async def fails(self, *statuses: int) -> Reply[Message]:
        """Send the request, and expect an error of the balancer."""
        reply = await self.send()
        self.expect_safe_attempts(reply)
        reply.expect(reply.value.status in statuses, " or ".join(map(str, statuses)))
        return reply

    def expect_success(self, reply: Reply[Message]) -> None:
        """Expect that the request and the response have both arrived unchanged."""
        response = self.plan.response
        self.expect_safe_attempts(reply)
        reply.expect(self.nodes and reply.value.status == response.status, f"the backend's {response.summary()}")
        self._expect_arrived_whole(reply)
        with self.pool.under_forwarding_rule("The headers and the body of a response reach its client unchanged."):
            expect_headers(reply, response.headers)
            if self.message.method == "HEAD":
                expect_header(reply, "Content-Length", response.values("Content-Length"))
            else:
                expect_body(reply, response.body)

    def expect_safe_attempts(self, reply: Reply[Message]) -> None:
        """Expect no attempt that the tasks forbid."""
        arrivals = replace(reply, received=f"{tally(self.nodes)}; the client got {reply.received}")
        if self.message.method in ("POST", "PATCH"):
            with under_rule("A POST or PATCH that may have arrived is not sent again."):
                arrivals.expect(len(self.nodes) <= 1, f"this {self.message.method} at one backend at most")
        with under_rule("A retry goes to a backend that the request has not tried."):
            arrivals.expect(len(set(self.nodes)) == len(self.nodes), "this request at most once at each backend")
        answers = [attempt for attempt in self.plan.attempts if attempt.is_answered]
        with under_rule("A response is passed on, and not retried, even if it is an error."):
            arrivals.expect(len(answers) <= 1, "no retry of a request that a backend answers")

    def _expect_arrived_whole(self, reply: Reply[Message]) -> None:
        request = self.plan.attempts[-1].request
        prefix = f"at node {self.nodes[-1]}, "
        arrival = replace(reply, value=request, received=prefix + request.summary())
        is_same = request.method == self.message.method and request.target == self.message.target
        with self.pool.under_forwarding_rule("Each attempt has the client's method, target, headers and body."):
            arrival.expect(is_same, prefix + self.message.summary())
            expect_body(arrival, self.message.body, prefix)
            expect_headers(arrival, self.message.headers, prefix)
        if self.pool.checks_forwarded_for and self.pool.layer == 7:
            addresses = [*self.message.values("X-Forwarded-For"), self.connection.source]
            with self.pool.under_forwarding_rule("The client's address is added to X-Forwarded-For, and only once."):
                expect_header(arrival, "X-Forwarded-For", addresses, prefix)


def expect_headers(reply: Reply[Message], headers: Headers, prefix: str = "") -> None:
    """Expect those of the headers that a balancer must pass on."""
    for name, _ in headers:
        if name.lower() not in OWN_HEADERS:
            expect_header(reply, name, Message("", headers).values(name), prefix)


def expect_header(reply: Reply[Message], name: str, values: list[str], prefix: str = "") -> None:
    """Expect exactly these values of a header."""
    found = reply.value.values(name)
    received = f"{name}: {found}" if found else f"no {name}"
    replace(reply, received=prefix + received).expect(found == values, f"{prefix}{name}: {values}")


def expect_body(reply: Reply[Message], body: bytes, prefix: str = "") -> None:
    """Expect exactly this body."""
    if reply.value.body != body:
        reply.notes["differs"] = first_difference(body, reply.value.body)
        if not reply.value.body:
            reply = replace(reply, received=f"{reply.received}, with an empty body")
        reply.expect(False, f"{prefix}the body {as_text(body)}")
