"""Limited ASGI and WSGI applications, the limiter as a service, and clients of them."""

import asyncio
import json
from contextlib import asynccontextmanager
from wsgiref.util import setup_testing_defaults

import aiohttp
import httpx

from ratelimit import RouteLimit
from ratelimit.config.reload import RulesFile
from ratelimit.server import Server
from ratelimit.service.metrics import admin_of
from ratelimit.service.options import OPTIONS
from ratelimit.stores.memory import MemoryStore
from ratelimit.wsgi import ENVIRON_KEY
from serving.background import Background
from serving.config import Given

NOW = 1_700_000_000_000
AROUND = """
daemon off; pid {at}/pid; error_log stderr; events {{}}
http {{
    access_log off;
    client_body_temp_path {at}/1; proxy_temp_path {at}/2; fastcgi_temp_path {at}/3;
    uwsgi_temp_path {at}/4; scgi_temp_path {at}/5;
    server {{ listen 127.0.0.1:{port}; {snippet} }}
}}
"""
RULES = """
[[rules]]
name = "per-address"
who = "ip"
limit = "2 per minute"

[[rules]]
name = "sign-in"
who = "ip"
path = "/login"
limit = "1 per hour"
shadow = true
"""


def store():
    return MemoryStore(now_ms=lambda: NOW)


@asynccontextmanager
async def client_of(app, **options):
    transport = httpx.ASGITransport(app, **options)
    async with httpx.AsyncClient(transport=transport, base_url="http://test") as client:
        yield client


def limit_of(limit, **options):
    return RouteLimit(limit, store=MemoryStore(now_ms=lambda: NOW), **options)


async def statuses_of(app, *paths):
    async with client_of(app) as client:
        return [(await client.get(path)).status_code for path in paths]


class Live:
    """A started service, and a client of it."""

    def __init__(self, server, client):
        self.server, self.client = server, client

    async def call(self, method, path, body=None, **headers):
        """Send a request.  Return status, header fields, and the body, parsed if it is JSON."""
        fields = {name.replace("_", "-"): value for name, value in headers.items()}
        data = json.dumps(body) if isinstance(body, dict | list) else body
        async with self.client.request(method, path, data=data, headers=fields) as answer:
            text = await answer.text()
            return answer.status, answer.headers, json.loads(text) if "json" in answer.content_type else text

    async def check(self, body):
        return await self.call("POST", "/check", body)


@asynccontextmanager
async def live_service(rules=RULES, store=None, **settings):
    given = [Given(name.replace("_", "-"), [str(value)], "test") for name, value in {"port": 0, **settings}.items()]
    file = RulesFile("rules.toml", now_ms=lambda: NOW, read=lambda path: rules, sign=lambda path: 0)
    background = Background()
    store = store or MemoryStore(now_ms=lambda: NOW)
    server = Server(OPTIONS.load(given), file, store, background, now_ms=lambda: NOW)
    server.admin = admin_of(server)
    await server.start()
    try:
        url = f"http://127.0.0.1:{server.addresses()[0][1]}"
        async with asyncio.timeout(20), aiohttp.ClientSession(url) as client:
            yield Live(server, client)
    finally:
        await server.stop()
        await background.stop()


class Dead:
    """A Redis that is not there."""

    async def hit(self, asks, now_ms=None):
        raise ConnectionError("nobody listens")

    peek = overdraw = hit

    async def reset(self, limit, key):
        raise ConnectionError("nobody listens")


def hello(environ, start_response):
    start_response("200 OK", [("Content-Type", "text/plain")])
    return [b"hello" if environ[ENVIRON_KEY].allowed else b""]


def call(app, path="/", method="GET", **environ):
    own = {"PATH_INFO": path, "REQUEST_METHOD": method, "REMOTE_ADDR": "203.0.113.9"}
    environ = {"SCRIPT_NAME": "", "QUERY_STRING": "", **own, **environ}
    setup_testing_defaults(environ)
    heard = []

    def start_response(status, headers, exc_info=None):
        heard.append((status, dict(headers)))
        return lambda data: None

    body = app(environ, start_response)
    content = b"".join(body)
    body.close()
    (status, headers), = heard  # fmt: skip
    return status, headers, content
