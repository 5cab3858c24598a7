"""Several limiters on one request: each store, limit and key is hit once, and the fields list every policy."""

import fastapi
import httpx
import pytest
from starlette.requests import Request
from starlette.responses import Response

from ratelimit import MemoryStore, RateLimitMiddleware, RedisStore, RouteLimit, RouteLimitHeaders, SyncRedisStore, wsgi
from ratelimit.config.rules_file import read_rules
from ratelimit.routes import TooManyRequests
from ratelimit.stores.failing import GuardedStore
from ratelimit.stores.redis_link import RedisLink
from tests.contracts.options.probes import AsyncDown
from tests.ratelimit.rig import client_of, limit_of, statuses_of, store

RULE = '[[rules]]\nname = "all"\nlimit = "2 per minute"\n'
ALL, HOURLY = '"all";r=1;t=30', '"100 per hour";r=99;t=3564'


def page(request: Request):
    return "page"


def own_response(request: Request):
    return Response()


def shop(*limits, endpoint=page):
    app = fastapi.FastAPI()
    app.get("/", dependencies=[*map(fastapi.Depends, limits)])(endpoint)
    return app


async def admitted(app):
    return (await statuses_of(app, *["/"] * 7)).count(200)


async def field_of(app, name="ratelimit"):
    async with client_of(app) as client:
        return (await client.get("/")).headers.get_list(name)


@pytest.mark.parametrize(("costs", "expected"), [((1, 1), 6), ((1, 3), 2), ((3, 1), 2), ((1, 2, 3), 2)])
async def test_limits_with_one_store_limit_and_key_take_the_highest_cost_once(costs, expected):
    shared = store()
    assert await admitted(shop(*(RouteLimit("6/hour", store=shared, cost=cost) for cost in costs))) == expected


async def test_only_the_limit_that_two_have_in_common_is_skipped():
    shared = store()
    assert await admitted(shop(RouteLimit("6/hour", store=shared), RouteLimit("6/hour; 4/day", store=shared))) == 4


async def test_an_equal_limit_in_another_store_is_hit_too():
    second = limit_of("6/hour")
    assert (await admitted(shop(limit_of("6/hour"), second)), await admitted(shop(second))) == (6, 0)


async def test_two_clients_of_one_redis_are_one_store(redis_port):
    url = f"redis://127.0.0.1:{redis_port}"
    one = GuardedStore(RedisStore(RedisLink(url, timeout_ms=60_000)), timeout_ms=None)
    other = SyncRedisStore.from_url(url, timeout_ms=60_000)
    with other.client:
        assert await admitted(shop(RouteLimit("6/hour", store=one), RouteLimit("6/hour", store=other))) == 6
    await one.close()


async def test_a_limit_that_is_both_dependency_and_decorator_counts_once():
    limit = limit_of("6/hour")
    assert await admitted(shop(limit, endpoint=limit.around(page))) == 6


async def test_a_limit_that_is_asked_again_counts_again():
    """A WebSocket's handler may count each message."""
    shared, request = store(), Request({"type": "http"})
    limits = [RouteLimit("2/hour", store=shared) for _ in range(2)]
    for limit in limits * 2:
        await limit.count(request)
    with pytest.raises(TooManyRequests):
        await limits[0].count(request)


async def test_a_limit_that_failed_open_does_not_stand_in_for_one_that_fails_closed():
    down = AsyncDown()
    limits = [RouteLimit("6/hour", store=down, on_failure=policy) for policy in ("open", "closed")]
    assert await statuses_of(shop(*limits), "/") == [503]


async def test_a_denied_request_has_consumed_from_the_earlier_limits_only():
    earlier, later = limit_of("5/hour"), limit_of("5/hour")
    assert await statuses_of(shop(earlier, limit_of("1/hour"), later), "/", "/", "/") == [200, 429, 429]
    assert (await admitted(shop(earlier)), await admitted(shop(later))) == (2, 4)


async def test_nested_middlewares_with_one_store_count_once():
    shared, app = store(), shop()
    for _ in range(2):
        app = RateLimitMiddleware(app, read_rules(RULE), shared)
    assert (await field_of(app), await admitted(app)) == ([ALL], 1)


def test_nested_wsgi_middlewares_count_once_and_list_every_policy():
    def app(environ, start_response):
        start_response("200 OK", [])
        return [b""]

    shared = MemoryStore(now_ms=lambda: 0)
    for rules in RULE + '[[rules]]\nname = "inner"\nlimit = "100 per hour"', RULE:
        app = wsgi.RateLimitMiddleware(app, read_rules(rules), shared)
    with httpx.Client(transport=httpx.WSGITransport(app)) as client:
        responses = [client.get("http://shop/") for _ in range(3)]
    assert [response.status_code for response in responses] == [200, 200, 429]
    assert responses[0].headers.get_list("ratelimit") == [f'{ALL}, "inner";r=99;t=3564']


@pytest.mark.parametrize(
    "app_of",
    [
        lambda first, second: shop(first, second),
        lambda first, second: shop(first, endpoint=second.around(page)),
        lambda first, second: shop(endpoint=first.around(second.around(own_response))),
        lambda first, second: RouteLimitHeaders(shop(first, second, endpoint=own_response)),
    ],
)
async def test_the_fields_list_the_policies_of_all_route_limits(app_of):
    app = app_of(limit_of("2/minute"), limit_of("100/hour"))
    assert await field_of(app) == [f'"2 per minute";r=1;t=30, {HOURLY}']
    assert await field_of(app, "ratelimit-policy") == ['"2 per minute";q=2;w=60, "100 per hour";q=100;w=3600']


@pytest.mark.parametrize("endpoint", [page, own_response])
async def test_the_fields_list_the_policies_of_the_middleware_and_of_the_route(endpoint):
    app = RateLimitMiddleware(shop(limit_of("100/hour"), endpoint=endpoint), read_rules(RULE), store())
    assert await field_of(app) == [f"{ALL}, {HOURLY}"]


async def test_a_denial_lists_the_policies_that_were_asked_before():
    async with client_of(shop(limit_of("100/hour"), limit_of("1/minute"))) as client:
        _, denied = [await client.get("/") for _ in range(2)]
    assert (denied.headers["ratelimit"], denied.headers["retry-after"]) == (
        '"100 per hour";r=98;t=3528, "1 per minute";r=0;t=60',
        "60",
    )
