"""A user's function may be annotated with a type that only type checkers import.  Whatever wraps it must cope."""

from typing import TYPE_CHECKING

import pytest
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Route

from mini_infra.testing import simulated
from ratelimit import Limiter, MemoryStore, RateLimited, RouteLimit
from tests.ratelimit.rig import NOW, client_of

if TYPE_CHECKING:
    from decimal import Decimal

    from starlette.requests import Request


def test_a_limited_function():
    @Limiter("1/hour").limited(key=lambda user: user)
    def pay(user: str, amount: Decimal):
        return amount

    assert pay("a", 1) == pay("b", 1) == 1
    with pytest.raises(RateLimited):
        pay("a", 1)


async def test_a_limited_route():
    @RouteLimit("1/hour", store=MemoryStore(now_ms=lambda: NOW)).around
    async def page(incoming: Request):
        return PlainTextResponse("page")

    async with client_of(Starlette(routes=[Route("/", page)])) as client:
        assert [(await client.get("/")).status_code for _ in range(2)] == [200, 429]


def test_a_simulated_test():
    async def test(sim, amount: Decimal):
        pass

    assert "amount" in simulated(seeds=1)(test).__signature__.parameters
