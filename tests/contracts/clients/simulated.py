"""Our asynchronous clients as a user gets them, with their default timeouts.  Each runs on a host of its own.

A client lets one request of each user pass.  `ask` returns PASSED, DENIED or UNAVAILABLE.
"""

import asyncio
import json

from starlette.requests import Request

from lb.config.configuration import Files
from lb.config.reading import read_configuration
from lb.config.values import registry_url
from lb.discovery.entries import registered_backend
from lb.discovery.heartbeats import keep_listed
from lb.discovery.registry import registry_at
from lb.options import OPTIONS as LB_OPTIONS
from lb.server import Machine
from lb.server import Server as Balancer
from ratelimit import RateLimitMiddleware, RedisStore, RouteLimit, idempotency
from ratelimit.config.reload import RulesFile
from ratelimit.routes import TooManyRequests
from ratelimit.server import Server, store_of
from ratelimit.service.options import OPTIONS
from ratelimit.stores.redis_link import RedisLink
from ratelimit.timeout import TIMEOUT_MS
from serving.background import Background
from serving.clock import steady_clock
from tests.contracts.servers.lb.lifecycle import Echo, post
from tests.contracts.servers.ratelimit.fairness import PORT
from tests.contracts.subject import Subject

PASSED = 200
DENIED = 429
UNAVAILABLE = 503
RULE = '[[rules]]\nname = "all"\nwho = "path"\nlimit = "{}"\non_failure = "{}"\n'
ONCE = RULE.format("1/day", "closed")
LEASE_S = 3


def rules_file(rules=ONCE):
    return RulesFile("rules.toml", read=lambda _: rules, sign=len)


class Client:
    """One client of the servers at `url`.  It fails closed, so no answer without the store looks like one with it."""

    timeout_s = TIMEOUT_MS / 1000
    limit = "1/day"
    on_failure = "closed"

    def __init__(self, world, name, url):
        self.world = world
        self.name = name
        self.url = url
        self.host = world.start(name, lambda _: asyncio.Event().wait())

    async def start(self):
        await self.world.spawn(self.name, self._start())

    async def ask(self, user):
        return await self.ask_shared(f"{self.name}-{user}")

    async def ask_shared(self, user):
        """Ask for a user whom all clients know by this name."""
        return await self.world.spawn(self.name, self._ask(user))

    def rules(self):
        return RULE.format(self.limit, self.on_failure)

    def link(self):
        return RedisLink(self.url, random=self.host.random)


async def hello(scope, receive, send):
    await send({"type": "http.response.start", "status": 200, "headers": []})
    await send({"type": "http.response.body", "body": b""})


def scope_of(user):
    headers = [(b"idempotency-key", user.encode())]
    return {"type": "http", "method": "POST", "path": f"/{user}", "query_string": b"", "headers": headers}


class Route(Client):
    async def _start(self):
        store = RedisStore(self.link())
        self.route = RouteLimit(self.limit, key=lambda scope: scope["path"], store=store, on_failure=self.on_failure)

    async def _ask(self, user):
        try:
            await self.route.count(Request(scope_of(user)))
        except TooManyRequests as denial:
            return denial.status_code
        return PASSED


class Middleware(Client):
    async def _start(self):
        self.app = RateLimitMiddleware(hello, rules_file(self.rules()), RedisStore(self.link()))

    async def _ask(self, user):
        received = asyncio.Queue()
        received.put_nowait({"type": "http.request"})
        sent = asyncio.Queue()
        await self.app(scope_of(user), received.get, sent.put)
        head = sent.get_nowait()
        return outcome(head["status"], [name.decode().lower() for name, _ in head["headers"]])


def outcome(status, fields):
    """Return DENIED for a duplicate that was not executed, and otherwise the status."""
    return DENIED if status == 409 or "idempotent-replayed" in fields else status


class Idempotency(Middleware):
    application = staticmethod(hello)

    async def _start(self):
        store = idempotency.RedisStore(self.link())
        random = self.host.random
        self.app = idempotency.IdempotencyMiddleware(self.application, store, idempotency.anyone, random=random)


class Service(Client):
    timeout_s = OPTIONS.load().store_timeout_ms / 1000

    async def _start(self):
        settings = OPTIONS.load()
        settings.bind = self.name
        settings.store = self.url
        await Server(settings, rules_file(self.rules()), store_of(settings, self.host.random), Background()).start()

    async def _ask(self, user):
        status, _, _ = await post(PORT, "/check", json.dumps({"path": f"/{user}"}).encode(), host=self.name)
        return status


class Backend(Subject):
    hosts = ("b1",)
    work_s = 0

    def build(self, host, request_stop):
        return Echo(self, host)

    def fields_of(self, backend):
        return {}


class LbLimits(Client):
    timeout_s = LB_OPTIONS.load().store_timeout_ms / 1000
    listener = 'limit_rules = "rules.toml"'

    async def _start(self):
        await self._balancer(self.url, 'backends = ["b1:8000"]').start()

    def _balancer(self, store, pool):
        settings = LB_OPTIONS.load()
        settings.store = store
        files = Files(lambda _: self.rules().encode(), len, None)
        now = asyncio.get_running_loop().time
        machine = Machine(now, self.host.clock.now_ms, self.host.random, b"key", files, None, steady_ms=steady_clock())
        text = f'[[listeners]]\nlisten = "{self.name}:80"\npool = "web"\n{self.listener}\n[pools.web]\n{pool}'
        return Balancer(settings, lambda: read_configuration(text, files), machine, Background())

    async def _ask(self, user):
        status, fields, _ = await post(80, f"/{user}", b"", {"idempotency-key": user}, host=self.name)
        return outcome(status, fields)


class LbIdempotency(LbLimits):
    listener = 'idempotency.who = "anyone"'


class LbDiscovery(LbLimits):
    """A balancer whose backends register at `url`.  It is not ready without its registry, so nobody waits for that."""

    listener = ""

    async def _start(self):
        self.balancer = self._balancer("memory", f'registry = "{self.url}"')
        self._starting = asyncio.create_task(self.balancer.start())

    def backends(self):
        return {backend.address.host for backend in self.balancer.pools["web"].backends.values()}


def register(world, name, url):
    """Run `mini lb register` on the host `name`."""

    async def send_heartbeats(host):
        registry = registry_at(registry_url(url), "web", host.random)
        await keep_listed(registry, registered_backend(f"{name}:8000"), LEASE_S, asyncio.Event())

    world.start(name, send_heartbeats)


CLIENTS = (Route, Middleware, Idempotency, Service, LbLimits, LbIdempotency)
