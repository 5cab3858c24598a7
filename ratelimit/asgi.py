"""The rules as ASGI middleware.  It decides before the application runs, and adds header fields to the response.

    app = Starlette(middleware=[Middleware(RateLimitMiddleware, rules="rules.toml")])
    app.add_middleware(RateLimitMiddleware, rules="rules.toml")                           FastAPI

    request ──> asks of the rules ──> store.hit ──> allowed: the application, its response with RateLimit fields
                                                └──> denied: 429, problem+json; the application is not called

With a store in the process, a decision awaits nothing and waits for no lock.  With Redis it takes one round trip.  If n
workers each have their own store, they admit n times the limit, so let them share a Redis.

A mistake in the rules or the options fails the start of the server (late_start.py).  Other lifespan events pass
untouched.  A WebSocket's handshake counts as a request under the rules that name its path.  A denied handshake gets a
429 if the server supports that, and is closed otherwise.  The application finds the verdict in the scope, under SCOPE_KEY.

Source: ASGI specification 3.0, HTTP & WebSocket message format, "WebSocket Denial Response".
"""

import asyncio
from collections.abc import Awaitable, Callable, MutableMapping, Sequence
from typing import Any, cast

from .callbacks import MaybeAwaitable, awaited, key_text, warn_if_async
from .clock import steady_ms
from .config.reload import RulesFile, Source, rules_of, warn_in_middleware
from .config.rules_file import RulesError
from .decision import Ask, CostTooHigh, Decision
from .late_start import fail_the_start, in_a_loop
from .ledger import LEDGER_KEY, record, unpaid_rules
from .limiter import AsyncStore, Store, awaits, check_functions
from .matching.callers import Request
from .matching.client_address import UNIX_SOCKET
from .matching.paths import if_ambiguous
from .matching.policies import Policy
from .matching.rules import Query, RuleSet
from .matching.verdicts import Verdict
from .responses.headers import Field, added
from .responses.problem import Denial, answer, denial, never
from .stores.failing import Blind, GuardedStore, give_back, guarded, hit
from .stores.memory import MemoryStore

Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
App = Callable[[Scope, Receive, Send], Awaitable[None]]
Hit = tuple[Ask, tuple[Policy, Decision]]
"""An ask that the store has counted, with the policy that made it and the store's decision."""

SCOPE_KEY = "mini.ratelimit"
"""The key of the Verdict in the scope."""

DENIAL_EXTENSION = "websocket.http.response"
HANDSHAKE_ADVICE = (
    "RateLimitMiddleware gave this function the scope of a WebSocket's handshake.  "
    "Let it accept such a scope, or pass websockets=False to count no handshakes."
)
PERCENT = ord("%")


class RateLimitMiddleware:
    """An ASGI application around another.

    rules        a path, a RulesFile, or a RuleSet; a file is read again when it changes
    store        keeps the state; None creates a MemoryStore.  A store in Redis is wrapped in a guard, unless it has one
    user         returns the signed-in user of a scope, as text or number, for rules that count by user
    cost         returns the cost of a scope's request, which multiplies the rules' own cost; 0 passes uncounted
    charge       returns the final cost, from the scope and the response's status.  The difference to `cost` is given
                 back, or taken from what is left.  `lambda scope, status: status >= 400` counts only failures
    denied       an ASGI application that answers denied HTTP requests, such as a Starlette response; it finds the
                 Verdict in the scope, and the fields of the limits are added to its response
    websockets   which rules count a handshake: True means all, False none, and None those whose `path` matches.
                 `user`, `cost` and `charge` then get its scope too, which has no method
    now_ms       the wall clock, for legacy fields and for the duration of a request that is charged

    `user`, `cost` and `charge` may be `async def`.
    """

    def __init__(
        self,
        app: App,
        rules: Source,
        store: Store | AsyncStore | None = None,
        *,
        user: Callable[[Scope], MaybeAwaitable[str | int | None]] | None = None,
        cost: Callable[[Scope], MaybeAwaitable[int]] | None = None,
        charge: Callable[[Scope, int], MaybeAwaitable[int]] | None = None,
        denied: App | None = None,
        websockets: bool | None = None,
        now_ms: Callable[[], int] = steady_ms,
    ) -> None:
        """Load the rules.  Raises RulesError, OSError, TypeError; in a running loop, the lifespan's start fails instead."""
        self.app = app
        self._user = user
        self._cost = cost
        self._charge = charge
        self._denied = denied
        self._now_ms = now_ms
        self._websockets = websockets
        self._limited = frozenset({"http"} if websockets is False else {"http", "websocket"})
        self._mistake: Exception | None = None  # an error in the setup, which is reported when the server starts
        try:
            check_functions(app=app, user=user, cost=cost, charge=charge, denied=denied, now_ms=now_ms)
            warn_if_async(now_ms=now_ms)
            self._configure(rules, store)
        except (RulesError, OSError, TypeError, ValueError) as error:
            if not in_a_loop():
                raise
            self._mistake = error

    def _configure(self, rules: Source, store: Store | AsyncStore | None) -> None:
        self.store = store = guarded(store)
        self._awaits = awaits(store)
        source = rules_of(rules)
        warn_in_middleware(source, store, knows_users=self._user is not None)
        self._rules = source if isinstance(source, RuleSet) else None
        self._file = source if isinstance(source, RulesFile) else None
        if self._file is not None and isinstance(store, MemoryStore):
            self._file.keep_small(store)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] not in self._limited:
            if scope["type"] == "lifespan":
                await self._start_up(receive, send)
            await self.app(scope, receive, send)
            return
        if self._mistake is not None:
            raise self._mistake.with_traceback(None)  # or its traceback would grow with each request

        # Decide about the request.
        rules = self._rules or cast(RulesFile, self._file).current()
        if scope["type"] == "websocket" and self._websockets is None:
            # `user` and `cost` may expect an HTTP request, so they get only the handshakes that a rule asks for.
            rules = rules.for_handshakes
            if not rules.applies_to(request_of(rules, scope)):
                await self.app(scope, receive, send)
                return
        try:
            user = None if self._user is None else await awaited(self._user(scope))
            cost = 1 if self._cost is None else await awaited(self._cost(scope))
        except Exception as error:
            if scope["type"] == "websocket":
                error.add_note(HANDSHAKE_ADVICE)
            raise
        request = request_of(rules, scope, user if user is None else key_text(user))
        if cost == 0:
            await self.app(scope, receive, send)
            return
        began_ms = 0 if self._charge is None else self._now_ms()
        try:
            query = rules.asks(request, cost)
            if LEDGER_KEY in scope:  # an outer limiter has seen this request, and nothing is counted twice
                query = unpaid_rules(scope, self, self.store, query)
            if self._awaits:
                verdict = await rules.decide_async(query, cast(AsyncStore, self.store))
            else:
                verdict = rules.decide(query, cast(Store, self.store))
        except CostTooHigh as error:
            await deny(answer(never(str(error))), scope, receive, send)
            return
        if verdict.parts or SCOPE_KEY not in scope:  # otherwise the verdict of an outer middleware says more
            scope[SCOPE_KEY] = verdict

        # A denied request never reaches the application.
        if not verdict.allowed:
            response = denial(rules, verdict, self._now_ms)
            record(scope, self, self.store, (), verdict.decision, response.fields)
            if self._denied is None or scope["type"] != "http":
                await deny(response, scope, receive, send)
            else:
                await self._denied(scope, receive, with_fields(send, response.limits))
            return

        # An admitted request waits if its limit is a queue, and then runs.
        if verdict.delay_ms:
            await asyncio.sleep(verdict.delay_ms / 1000)
        fields = rules.fields(verdict, self._now_ms)
        record(scope, self, self.store, query.asks, verdict.decision, fields)
        send_response = with_fields(send, fields) if fields else send
        hits = None if self._charge is None else _counted_hits(query, verdict)
        if hits:
            await self._run_and_charge(scope, receive, send_response, hits, cost, began_ms)
        else:
            await self.app(scope, receive, send_response)

    async def _run_and_charge(
        self, scope: Scope, receive: Receive, send: Send, hits: list[Hit], cost: int, began_ms: int
    ) -> None:
        """Call the application, then settle the difference between its charge and `cost`.  An exception counts as a 500."""
        status = 500

        def send_and_record_status(message: Message) -> Awaitable[None]:
            nonlocal status
            # An accepted handshake is a 101.  A message without a status, such as a body, changes nothing.
            status = 101 if message["type"] == "websocket.accept" else message.get("status", status)
            return send(message)

        assert self._charge is not None
        try:
            await self.app(scope, receive, send_and_record_status)
        finally:
            extra = int(await awaited(self._charge(scope, status))) - cost
            elapsed_ms = self._now_ms() - began_ms
            refunds = []
            decisions = []
            for (limit, key, paid), (policy, decision) in hits:
                owed = paid * extra // cost  # in proportion, because a rule may multiply the cost
                if owed > 0:
                    await self._take_up_to(policy, key, min(owed, limit.capacity))
                elif refund := limit.still_counted(-owed, decision.reset_ms - elapsed_ms):
                    refunds.append(Ask(limit, key, refund))
                    decisions.append(decision)
            if refunds:
                await give_back(self.store, refunds, decisions)

    async def _take_up_to(self, policy: Policy, key: str, cost: int) -> None:
        """Consume `cost`, or all that is left if that is less."""
        while cost > 0:
            [decision] = await hit(self.store, [Ask(policy.limit, key, cost)], policy.rule.on_failure)
            # After a denial, try what is left.  The cost falls each time, so the loop ends.
            cost = 0 if decision.allowed else min(cost - 1, decision.remaining)

    async def _start_up(self, receive: Receive, send: Send) -> None:
        """Report and raise a mistake in the setup, or else connect to the store."""
        if self._mistake is not None:
            await fail_the_start("RateLimitMiddleware", self._mistake, receive, send)
        if isinstance(self.store, GuardedStore):
            await self.store.connect()


def _counted_hits(query: Query, verdict: Verdict) -> list[Hit]:
    """Return the hits that a store has counted for an admitted request, including those of shadow rules."""
    asks = [*query.asks, *(ask for _, shadow_asks in query.shadows for ask in shadow_asks)]
    parts = [*verdict.parts, *verdict.shadows]

    # A rule has counted nothing if one of its policies denied, or failed open (Blind).
    uncounted = {policy.rule for policy, decision in parts if not decision.allowed or isinstance(decision, Blind)}
    hits = zip(asks, parts, strict=True)
    return [(ask, (policy, decision)) for ask, (policy, decision) in hits if policy.rule not in uncounted]


def with_fields(send: Send, fields: Sequence[Field]) -> Send:
    """Return a `send` that adds `fields` to the head of the response."""

    def send_with_fields(message: Message) -> Awaitable[None]:
        if message["type"] in ("http.response.start", "websocket.accept"):
            message = {**message, "headers": added(message.get("headers", ()), fields)}
        return send(message)

    return send_with_fields


async def deny(response: Denial, scope: Scope, receive: Receive, send: Send) -> None:
    """Send a denial without calling the application."""
    status, fields, body = response
    prefix = ""
    if scope["type"] == "websocket":
        await receive()  # websocket.connect
        if DENIAL_EXTENSION not in scope.get("extensions", {}):
            await send({"type": "websocket.close", "code": 1013, "reason": "Try again later"})
            return
        prefix = "websocket."
    elif scope["method"] == "HEAD":
        body = b""
    await send({"type": f"{prefix}http.response.start", "status": status, "headers": fields})
    await send({"type": f"{prefix}http.response.body", "body": body})


def request_of(rules: RuleSet, scope: Scope, user: str | None = None) -> Request:
    """Return the Request of a scope, with only the headers that the rules read."""
    client = scope.get("client")
    peer = client[0] if client else ""
    method = scope.get("method", "GET")  # a handshake is a GET, and has no method
    root = scope.get("root_path", "")
    path = scope["path"]
    raw_path = scope.get("raw_path")
    # The path as it was sent is needed only if servers disagree about its escapes (matching/paths.py).
    target = if_ambiguous(raw_path.decode("utf-8", "replace")) if raw_path and PERCENT in raw_path else ""
    reads = rules.reads_raw
    if not reads:
        return Request(method, path, peer or UNIX_SOCKET, {}, user, root, target)

    headers: dict[str, str] = {}
    for name, value in scope["headers"]:
        header = reads.get(name)
        if header is not None:
            text = value.decode("latin-1")
            headers[header] = f"{headers[header]}, {text}" if header in headers else text
    if rules.proxies.trusted:
        peer = rules.proxies.client(peer, headers.get(rules.proxies.field, ""))
    return Request(method, path, peer or UNIX_SOCKET, headers, user, root, target)
