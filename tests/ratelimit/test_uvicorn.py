"""Both ASGI middlewares on uvicorn, around an application that gives its headers as a generator, as Sanic does."""

import asyncio
import socket
from contextlib import asynccontextmanager

import httpx
import uvicorn

from ratelimit import RateLimitMiddleware
from ratelimit.config.rules_file import read_rules
from ratelimit.idempotency import IdempotencyMiddleware, MemoryStore, anyone
from serving.clock import SystemClock

OWN = {"location": "/there", "set-cookie": "cart=7", "content-type": "text/plain"}


async def shop(scope, receive, send):
    headers = ((name.encode(), value.encode()) for name, value in OWN.items())
    await send({"type": "http.response.start", "status": 302, "headers": headers})
    await send({"type": "http.response.body", "body": b"see ", "more_body": True})
    await send({"type": "http.response.body", "body": b"there"})


@asynccontextmanager
async def served(app):
    """Run `app` on uvicorn, and yield a client of it."""
    server = uvicorn.Server(uvicorn.Config(app, lifespan="off", ws="none", log_config=None))
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = "http://{}:{}".format(*listener.getsockname())
        running = asyncio.create_task(server.serve([listener]))
        try:
            async with httpx.AsyncClient(base_url=url, timeout=30, trust_env=False) as client:
                yield client
        finally:
            server.should_exit = True
            await running


def own_headers(response):
    return {name: response.headers.get(name) for name in OWN}


async def test_a_limited_response_has_the_headers_of_the_application_and_ours():
    rules = read_rules('[[rules]]\nname = "all"\nlimit = "2/minute"\n')
    async with served(RateLimitMiddleware(shop, rules)) as client:
        response = await client.get("/")
    assert own_headers(response) == OWN
    assert response.headers["ratelimit-policy"] == '"all";q=2;w=60'


async def test_a_response_in_pieces_and_its_replay_have_the_headers_of_the_application():
    async with served(IdempotencyMiddleware(shop, MemoryStore(SystemClock().now_ms), anyone)) as client:
        first = await client.post("/", headers={"Idempotency-Key": "k"})
        replay = await client.post("/", headers={"Idempotency-Key": "k"})
    assert own_headers(first) == own_headers(replay) == OWN
    assert replay.headers["idempotent-replayed"] == "true"
