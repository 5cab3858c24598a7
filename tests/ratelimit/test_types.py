"""mypy accepts the documented uses, and knows the types of their results."""

import re
import subprocess
import sys

import pytest

from chaos.planted import ROOT

PROGRAM = """
from collections.abc import AsyncIterable, AsyncIterator
from typing import assert_type

from starlette.requests import Request
from starlette.responses import Response

from ratelimit import AsyncLimiter, Limiter, RateLimitMiddleware, RedisStore, RouteLimit, RouteLimitHeaders, SyncRedisStore
from ratelimit import idempotency, wsgi
from ratelimit.stores.redis_link import RedisLink

search = RouteLimit(lambda request: "9/hour" if request.user.pays else None, key=lambda request: request.user.name)
outgoing, blocking = AsyncLimiter("3/s", RedisStore("redis://")), Limiter("3/s", SyncRedisStore.from_url("redis://"))

@search.around
async def find(request: Request) -> Response: return Response()
@search.around
def find_in_a_thread(request: Request) -> Response: return Response()
@search.around
async def stream(request: Request) -> AsyncIterable[int]: yield 1
@outgoing.limited(key="partner")
async def fetch(number: int) -> bytes: return b""
@outgoing.limited(key=lambda number: str(number), wait=True)
def compute(number: int) -> int: return number
@outgoing.limited(key="feed")
async def feed(number: int) -> AsyncIterator[str]: yield ""
@blocking.limited(key=lambda user: user)
def greet(user: str) -> str: return user

async def use(request: Request, wsgi_app: wsgi.App) -> None:
    assert_type(await find(request), Response)
    assert_type(await find_in_a_thread(request), Response)
    assert_type(stream(request), AsyncIterable[int])
    assert_type(await asyncio.create_task(fetch(1)), bytes)
    assert_type(await compute(1), int)
    assert_type([item async for item in feed(1)], list[str])
    assert_type(greet("ann"), str)
    await fetch("one")  # type: ignore[arg-type]
    async with outgoing.waiting("mails") as decision:
        assert_type(decision.remaining, int)
    wsgi.RateLimitMiddleware(wsgi_app, "rules.toml", SyncRedisStore.from_url("redis://"))
    app.add_middleware(RouteLimitHeaders)
    app.add_middleware(RateLimitMiddleware, rules="rules.toml", charge=lambda scope, status: status >= 400)
    keys = idempotency.RedisStore(RedisLink("redis://"))
    app.add_middleware(idempotency.IdempotencyMiddleware, store=keys, who=idempotency.header("authorization"))
"""


@pytest.mark.processes
def test_mypy_accepts_the_documented_uses(tmp_path):
    """The snippets of the reference come first.  They have no annotations, and one of them defines `app`."""
    snippets = re.findall(r"```python\n(.*?)```", (ROOT / "docs/ratelimit.md").read_text(encoding="utf-8"), re.DOTALL)
    (tmp_path / "readme.py").write_text("\n".join(snippets))
    (tmp_path / "user.py").write_text(f"import asyncio\nfrom readme import app\n{PROGRAM}")
    options = ["--config-file=", "--follow-imports=silent", "--check-untyped-defs", "--warn-unused-ignores"]
    command = [
        sys.executable,
        "-m",
        "mypy",
        *options,
        f"--cache-dir={tmp_path}/cache",
        *map(str, tmp_path.glob("*.py")),
    ]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert result.stdout + result.stderr == "Success: no issues found in 2 source files\n"
