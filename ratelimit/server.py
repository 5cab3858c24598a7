"""The limiter as a service: anything that speaks HTTP asks, and is answered 200 or 429.

    POST   /check           a request described in JSON, or a rule and a key: counts it
    POST   /check/batch     many of them at once, each by itself
    GET    /auth            the same for proxies that ask before they pass a request on: nginx, Traefik, Caddy
    GET    /limits/{key}    what a key has left; changes nothing            ?rule=NAME
    DELETE /limits/{key}    forget what a key has spent                     ?rule=NAME
    GET    /rules           what is limited, and whether the file is valid
    GET    /busiest         the keys with the most hits                     ?top=20

Every answer of /check and /auth carries the header fields that the application's own responses should carry.  An invalid
question is answered with 400 and the reason, as application/problem+json, and is not counted.

With `grpc-port` it also answers Envoy: see envoy.py.

The service has no authentication and no TLS: it listens on loopback, for the proxy or application beside it.  Its state
is in memory, or in a Redis that several such services share.
"""

from __future__ import annotations

import asyncio
import json
import logging
import socket
from collections.abc import Awaitable, Callable, Mapping, Sequence
from random import Random
from typing import Any

from aiohttp import web

from serving.background import Background
from serving.config import Settings
from serving.listener import listen_error
from serving.program import StartError
from serving.site import Guard, Site

from .clock import steady_ms
from .config.reload import SETTLE_MS, RulesFile
from .decision import CostTooHigh
from .matching.rules import Asked, Policy, RuleSet
from .matching.verdicts import Verdict
from .responses import problem
from .responses.headers import Field
from .responses.problem import Denial
from .service import questions
from .service.answers import described, described_rule
from .service.busiest import Busiest
from .stores.circuit_breaker import CircuitBreaker
from .stores.failing import GuardedStore
from .stores.memory import MemoryStore

logger = logging.getLogger("ratelimit")

TOP_MOST = 200
DECIDING = frozenset({"/check", "/check/batch", "/auth"})
"""A proxy asks these routes with its client's `Host`, `Origin` and `User-Agent`, so the site does not judge those."""
FORBIDDEN = 403
"""The status of a denial at `/auth?denied=403`.  nginx's auth_request takes any denial but 401 or 403 for a failure."""

USAGE = """mini ratelimit

curl -i localhost:{port}/auth                                             200, or 429 when you asked too often
curl -i localhost:{port}/check -d '{{"method": "GET", "path": "/", "ip": "203.0.113.9"}}'
curl localhost:{port}/limits/ip=203.0.113.9                               what is left; -X DELETE forgets what was spent
curl localhost:{port}/rules
curl localhost:{port}/busiest
"""

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


def store_of(settings: Settings, random: Random) -> MemoryStore | GuardedStore:
    """Create the store that the settings name.  Raises StartError."""
    if settings.store == "memory":
        return MemoryStore(settings.max_keys)
    try:
        from .stores.redis import RedisStore
        from .stores.redis_link import AddressError, RedisLink
    except ImportError:
        raise StartError("a store in Redis needs hiredis: pip install hiredis") from None

    try:
        link = RedisLink(settings.store, timeout_ms=settings.store_timeout_ms, random=random)
    except AddressError as error:
        raise StartError(str(error)) from None
    timeout_ms = settings.store_timeout_ms
    return GuardedStore(RedisStore(link), timeout_ms=timeout_ms, nodes=settings.nodes, breaker=CircuitBreaker())


class Awaited:
    """A MemoryStore with the interface of an asynchronous store."""

    def __init__(self, store: MemoryStore) -> None:
        self.hit, self.peek, self.reset = _awaited(store.hit), _awaited(store.peek), _awaited(store.reset)
        self.give_back = _awaited(store.give_back)


def _awaited(function: Callable[..., Any]) -> Callable[..., Any]:
    async def call(*args: Any) -> Any:
        return function(*args)

    return call


class Server:
    """The service of one process."""

    def __init__(
        self,
        settings: Settings,
        rules: RulesFile,
        store: MemoryStore | GuardedStore,
        background: Background,
        now_ms: Callable[[], int] = steady_ms,
    ) -> None:
        self.settings, self.rules_file, self.store, self.background = settings, rules, store, background
        self.now_ms = now_ms
        self.admin: Any = None  # /metrics and /health, if `admin-port` is set
        self.decided: dict[tuple[str, str], int] = {}  # by policy and result: see `decide`
        self.answered: dict[tuple[str, str], int] = {}  # by route and status
        self.busiest = Busiest(now_ms())
        if isinstance(store, MemoryStore):
            rules.keep_small(store)
        self._asked: Awaited | GuardedStore = Awaited(store) if isinstance(store, MemoryStore) else store
        self._app = web.Application(client_max_size=settings.max_body, middlewares=[self._answer])
        self._app.add_routes(
            [
                web.get("/", self._get_usage),
                web.post("/check", self._post_check),
                web.post("/check/batch", self._post_batch),
                web.get("/auth", self._get_auth),
                web.get("/limits/{key:.+}", self._get_limits),
                web.delete("/limits/{key:.+}", self._delete_limits),
                web.get("/rules", self._get_rules),
                web.get("/busiest", self._get_busiest),
            ]
        )
        guard = Guard(settings.allowed_hosts, is_exempt=lambda request: request.path in DECIDING, refusal=_forbidden)
        self._site = Site(self._app, guard, settings.drain_seconds)
        self._addresses: list[tuple[str, int] | str] = []
        self._grpc: Any = None

    # Starting and stopping

    def addresses(self) -> list[tuple[str, int] | str]:
        return self._addresses

    async def start(self) -> None:
        """Connect to the store and listen.  Raises AddressInUse, ListenError; an unreachable store is only a warning."""
        if isinstance(self.store, GuardedStore):
            await self.store.connect()
        await self._site.start(self.settings.bind, self.settings.port)
        self._addresses = [*self._site.addresses]
        if self.settings.grpc_port:
            await self.start_grpc(self.settings.grpc_port)
        self.background.every(lambda: max(SETTLE_MS, self.rules_file.wait_ms) / 1000, self._look, "rules file")
        if self.admin is not None:
            await self.admin.start(self.settings.admin_bind, self.settings.admin_port)
        logger.info("%d rules from %s", len(self.rules_file.rules.rules), self.rules_file.path)

    async def start_grpc(self, port: int) -> None:
        """Listen for Envoy; 0 lets the kernel choose.  Raises AddressInUse, ListenError, StartError."""
        try:
            from .service.envoy import RateLimitService, grpc_server
        except ImportError:
            raise StartError("grpc-port needs grpclib: pip install grpclib") from None
        self._grpc = grpc_server(RateLimitService(lambda: self.rules_file.rules, self.decide, self.now_ms, self._asked))
        bind = self.settings.bind
        try:
            family = socket.AF_INET6 if ":" in bind else socket.AF_INET
            listening = socket.create_server((bind, port), family=family)
            await self._grpc.start(sock=listening)
        except OSError as error:
            raise listen_error(error, f"{bind}:{port} (gRPC)") from None
        self._addresses.append(listening.getsockname()[:2])

    async def stop(self) -> None:
        if self.admin is not None:
            await self.admin.stop()
        if self._grpc is not None:
            self._grpc.close()  # its connections end with the process: Envoy never closes them
        await self._site.stop()
        if isinstance(self.store, GuardedStore):
            await self.store.close()

    def reload(self) -> None:
        """Read the rules again.  SIGHUP calls this."""
        self.rules_file.reload()

    def _look(self) -> None:
        self.rules_file.follow()

    # Around every answer

    @web.middleware
    async def _answer(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Call `handler`, turn its errors into problem documents, and count the response."""
        resource = request.match_info.route.resource
        route = "none" if resource is None else resource.canonical
        try:
            response = await handler(request)
        except questions.BadQuestion as error:
            title = "No such rule" if error.status == 404 else "Bad question"
            response = as_response(problem.answer(problem.document(error.status, title, str(error))))
        except CostTooHigh as error:
            response = as_response(problem.answer(problem.never(str(error))))
        except web.HTTPException as error:
            response = as_response(problem.answer(problem.document(error.status, error.reason, error.text or "")))
            if isinstance(error, web.HTTPMethodNotAllowed):
                response.headers["Allow"] = ", ".join(sorted(error.allowed_methods))
        except OSError as error:  # from a peek or a reset; a hit is decided by on_failure
            document = problem.document(503, "The store does not answer", str(error))
            response = as_response(problem.answer(document, [(b"retry-after", b"1")]))
        key = route, str(response.status)
        self.answered[key] = self.answered.get(key, 0) + 1
        return response

    # Questions

    async def decide(self, rules: RuleSet, asked: Asked) -> Verdict:
        verdict = await rules.decide_async(asked, self._asked)
        now_ms = self.now_ms()
        for ask in asked.asks:
            self.busiest.count(ask.key, verdict.allowed, now_ms)
        for policy, decision in verdict.parts:
            self._count(policy, "allowed" if verdict.allowed else "denied" if not decision.allowed else "held back")
        for policy, decision in verdict.shadows:
            self._count(policy, "would allow" if decision.allowed else "would deny")
        return verdict

    def _count(self, policy: Policy, result: str) -> None:
        key = policy.name, result
        self.decided[key] = self.decided.get(key, 0) + 1

    async def _post_check(self, request: web.Request) -> web.Response:
        rules = self.rules_file.rules
        asked = questions.asked_by(rules, questions.json_of(await request.read()))
        verdict = await self.decide(rules, asked)
        said = described(verdict, asked.silent)
        if not verdict.allowed:
            return as_response(problem.denial(rules, verdict, self.now_ms, **said))
        return json_response(said, rules.fields(verdict, self.now_ms))

    async def _post_batch(self, request: web.Request) -> web.Response:
        rules = self.rules_file.rules
        results = []
        for question in questions.batch_of(questions.json_of(await request.read())):
            try:
                asked = questions.asked_by(rules, question)
                verdict = await self.decide(rules, asked)
            except questions.BadQuestion as error:
                results.append({"status": error.status, "detail": str(error)})
            except CostTooHigh as error:
                results.append({"status": 400, "detail": str(error)})
            else:
                status = 200 if verdict.allowed else 503 if verdict.blind else 429
                results.append({"status": status, **described(verdict, asked.silent)})
        return json_response({"results": results})

    async def _get_auth(self, request: web.Request) -> web.Response:
        rules = self.rules_file.rules
        headers: dict[str, str] = {}
        for raw, value in request.raw_headers:  # bytes, as asgi.py has them: the same bytes make the same key
            name, text = raw.decode("latin-1").lower(), value.decode("latin-1")
            headers[name] = f"{headers[name]}, {text}" if name in headers else text
        asked = rules.asks(questions.forwarded_request(rules, request.remote or "", headers))
        verdict = await self.decide(rules, asked)
        if verdict.allowed:
            if verdict.delay_ms:  # the proxy waits for this answer, so this delays its client
                await asyncio.sleep(verdict.delay_ms / 1000)
            return as_response(Denial(200, rules.fields(verdict, self.now_ms), b""))
        denial = problem.denial(rules, verdict, self.now_ms)
        return as_response(denial._replace(status=FORBIDDEN) if request.query.get("denied") == "403" else denial)

    # Peeking and resetting

    def _about(self, request: web.Request) -> tuple[str, list[tuple[Policy, Any]]]:
        """Return the key in the URL's path, and the policies that may have counted it.  Raises BadQuestion."""
        key, rule = questions.named_key("key", request.match_info["key"]), request.query.get("rule", "")
        about = self.rules_file.rules.asks_about(key, rule)
        if not about:
            of_rule = f" of rule {rule!r}" if rule else ""
            names = sorted({"&".join(one.who.names) or "everyone" for one in self.rules_file.rules.rules})
            reason = f"no limit{of_rule} counts {key!r}; keys look like NAME=VALUE, with one of: {', '.join(names)}"
            raise questions.BadQuestion(reason, 404)
        return key, about

    async def _get_limits(self, request: web.Request) -> web.Response:
        key, about = self._about(request)
        decisions = await self._asked.peek([ask for _, ask in about])
        limits = [
            {
                "rule": policy.name,
                "limit": str(policy.limit),
                "algorithm": policy.limit.algorithm,
                "remaining": decision.remaining,
                "retry_after_ms": decision.retry_after_ms,
            }
            for (policy, _), decision in zip(about, decisions, strict=True)
        ]
        return json_response({"key": key, "limits": limits})

    async def _delete_limits(self, request: web.Request) -> web.Response:
        key, about = self._about(request)
        forgotten = [policy.name for policy, ask in about if await self._asked.reset(ask.limit, ask.key)]
        return json_response({"key": key, "forgotten": forgotten})

    async def _get_rules(self, request: web.Request) -> web.Response:
        file = self.rules_file
        return json_response(
            {
                "file": file.path,
                "loaded": file.loaded,
                "refused": file.refused,
                "trouble": file.trouble,
                "rules": [described_rule(rule) for rule in file.rules.rules],
            }
        )

    async def _get_busiest(self, request: web.Request) -> web.Response:
        text = request.query.get("top", "20")
        if not text.isdecimal() or not 1 <= int(text) <= TOP_MOST:
            raise questions.BadQuestion(f"top: expected 1 to {TOP_MOST}")
        busy = self.busiest.top(int(text), self.now_ms())
        rows = []
        for key, passed, denied in busy:
            who, _, rule = key[1:].rpartition("}:")
            rows.append({"key": who, "rule": rule, "passed_per_s": round(passed, 2), "denied_per_s": round(denied, 2)})
        return json_response({"busiest": rows})

    async def _get_usage(self, request: web.Request) -> web.Response:
        return web.Response(text=USAGE.format(port=self._addresses[0][1]))


def as_response(denial: Denial) -> web.Response:
    """Convert a response to aiohttp's type."""
    response = web.Response(status=denial.status, body=denial.body, headers={"Cache-Control": "no-store"})
    for name, value in denial.fields:
        response.headers[FIELD_NAMES.get(name) or name.decode().title()] = value.decode()
    return response


def _forbidden(reason: str) -> web.Response:
    return as_response(problem.answer(problem.document(403, "Forbidden", reason)))


FIELD_NAMES = {b"ratelimit": "RateLimit", b"ratelimit-policy": "RateLimit-Policy"}
"""The draft's spelling of the field names.  Case does not matter in HTTP, but people read these."""


def json_response(content: Mapping[str, Any], fields: Sequence[Field] = ()) -> web.Response:
    """Return a 200 response with `content` as JSON."""
    body = json.dumps(content, ensure_ascii=False).encode("utf-8", "replace") + b"\n"
    return as_response(Denial(200, [(b"content-type", b"application/json"), *fields], body))
