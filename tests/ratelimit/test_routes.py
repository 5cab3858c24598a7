"""A limit for one route of FastAPI and of Starlette."""

import functools
from collections.abc import AsyncIterable, Iterable
from contextlib import suppress
from typing import Annotated
from unittest.mock import patch

import fastapi
import pydantic
import pytest
from fastapi.sse import EventSourceResponse
from starlette.applications import Starlette
from starlette.endpoints import HTTPEndpoint
from starlette.middleware.gzip import GZipMiddleware
from starlette.requests import Request
from starlette.responses import PlainTextResponse
from starlette.routing import Host, Mount, Route, Router

import ratelimit
from ratelimit import (
    AsyncLimiter,
    Limit,
    Limiter,
    LimitError,
    RateLimited,
    RateLimitMiddleware,
    RouteLimit,
)
from ratelimit.routes import TooManyRequests
from ratelimit.stores.failing import GuardedStore
from ratelimit.stores.redis import RedisStore
from tests.contracts.clients.simulated import scope_of
from tests.contracts.clients.topologies import OneRedis
from tests.contracts.subject import play
from tests.ratelimit.rig import client_of, limit_of, statuses_of


def shop(limit):
    """Build an application with two pages that depend on one limit."""
    app = fastapi.FastAPI()

    @app.get("/items/{number}", dependencies=[fastapi.Depends(limit)])
    def item(number: int):
        return number

    @app.get("/free", dependencies=[fastapi.Depends(limit)])
    async def free():
        return "free"

    return app


async def test_a_route_that_depends_on_a_limit_answers_429_by_itself():
    async with client_of(shop(limit_of("2/minute; 100/hour"))) as client:
        answers = [await client.get(f"/items/{number}") for number in range(3)]
        other = await client.get("/free")
    assert [answer.status_code for answer in (*answers, other)] == [200, 200, 429, 200]
    assert answers[0].headers["ratelimit"] == '"2 per minute";r=1;t=30, "100 per hour";r=99;t=3564'
    assert (answers[2].headers["retry-after"], answers[2].json()) == ("30", {"detail": "Ask again in 30 s."})


async def test_routes_of_one_name_share_their_count():
    async with client_of(shop(limit_of("2/minute", name="shop"))) as client:
        assert [(await client.get(path)).status_code for path in ("/items/1", "/free", "/free")] == [200, 200, 429]


async def test_whom_and_how_much_may_depend_on_the_request():
    plans = {"gold": None, "silver": "2/minute"}
    limit = limit_of(
        lambda request: plans.get(request.headers.get("x-plan"), "1/minute"),
        key=lambda request: request.headers["x-user"],
    )
    async with client_of(shop(limit)) as client:

        async def passed(**headers):
            fields = {name.replace("_", "-"): value for name, value in headers.items()}
            return sum([(await client.get("/free", headers=fields)).is_success for _ in range(4)])

        assert [await passed(x_user="ann", x_plan="gold"), await passed(x_user="ben", x_plan="silver")] == [4, 2]
        assert [await passed(x_user="cas"), await passed(x_user="dee")] == [1, 1]


async def test_another_answer_is_made_by_an_exception_handler():
    app = shop(limit_of("1/minute"))

    @app.exception_handler(TooManyRequests)
    async def slow_down(request, denied):
        return PlainTextResponse(f"{denied.limit} is enough", 429, denied.headers)

    async with client_of(app) as client:
        answers = [await client.get("/free") for _ in range(2)]
    assert (answers[1].text, answers[1].headers["retry-after"]) == ("1 per minute is enough", "60")


async def test_an_endpoint_of_starlette_is_decorated():
    limit = limit_of("1/minute")

    @limit.around
    def page(request):
        return PlainTextResponse(request.path_params["name"])

    async with client_of(Starlette(routes=[Route("/{name}", page)])) as client:
        answers = [await client.get("/a"), await client.get("/b")]
    assert [(answer.status_code, answer.headers["ratelimit"]) for answer in answers] == [
        (200, '"1 per minute";r=0;t=60'),
        (429, '"1 per minute";r=0;t=60'),
    ]


async def test_fastapi_still_sees_the_parameters_of_a_decorated_endpoint():
    app = fastapi.FastAPI()

    @app.get("/items/{number}")
    @limit_of("1/minute").around
    async def item(request: Request, number: int):
        return number + 1

    async with client_of(app) as client:
        answers = [await client.get("/items/7") for _ in range(2)]
    assert [(answer.status_code, answer.json()) for answer in answers] == [
        (200, 8),
        (429, {"detail": "Ask again in 60 s."}),
    ]


async def test_a_closed_limit_without_its_store_is_unavailable():
    store = RedisStore("redis://127.0.0.1:1")
    async with client_of(shop(RouteLimit("1/minute", store=store, on_failure="closed"))) as client:
        assert (await client.get("/free")).status_code == 503
    await store.close()


@pytest.mark.parametrize(
    ("make", "error"),
    [
        (lambda: RouteLimit("lots"), LimitError),
        (lambda: RouteLimit("1/s;1/s"), LimitError),
        (lambda: RouteLimit(7), TypeError),
        (lambda: RouteLimit("1/s", key="ip"), TypeError),
        (lambda: RouteLimit("1/s", store="redis://127.0.0.1"), TypeError),
        (lambda: RouteLimit("1/s").around(lambda number: number), TypeError),
    ],
)
def test_what_could_never_work_is_refused_when_it_is_made(make, error):
    with pytest.raises(error):
        make()


def test_the_package_offers_what_people_look_for():
    from ratelimit.asgi import RateLimitMiddleware as defined

    assert RateLimitMiddleware is defined
    assert all(getattr(ratelimit, name) for name in ratelimit.__all__)
    with pytest.raises(AttributeError, match="no attribute 'Limitre'"):
        ratelimit.Limitre  # noqa: B018


async def test_a_queue_delays_the_requests_that_it_admits():
    limit = RouteLimit(Limit.parse("1 per hour burst 2", algorithm="leaking_bucket", queue=True))
    with patch("asyncio.sleep") as sleep:
        for _ in range(2):
            await limit.count(Request({"type": "http"}))
    assert [round(call.args[0] / 3600) for call in sleep.call_args_list] == [1]


async def test_each_method_of_an_endpoint_class_has_its_own_count():
    limit = limit_of("1/minute")

    class Form(HTTPEndpoint):
        @limit.around
        async def get(self, request):
            return PlainTextResponse("form")

        @limit.around
        async def post(self, request):
            return PlainTextResponse("sent")

    async with client_of(Starlette(routes=[Route("/", Form)])) as client:
        assert [(await client.request(method, "/")).status_code for method in ("GET", "POST", "HEAD")] == [
            200,
            200,
            429,
        ]


async def test_a_key_that_is_a_memory_address_is_refused():
    limit = limit_of("9/minute", key=lambda request: type("Account", (), {})())
    with pytest.raises(TypeError, match="Account has no text but its memory address"):
        await limit.count(Request({"type": "http"}))


def in_an_included_router(*mounts):
    app = fastapi.FastAPI()
    app.include_router(fastapi.APIRouter(routes=list(mounts)), prefix="/t")
    return app


@pytest.mark.parametrize(
    "app_of",
    [
        lambda routes: Starlette(routes=[Mount("/t/{id}", routes=routes)]),
        lambda routes: Starlette(routes=[Mount("/t", GZipMiddleware(Router([Mount("/{id}", routes=routes)])))]),
        lambda routes: Starlette(routes=[Host("{host}", Router([Mount("/t/{host}", routes=routes)]))]),
        lambda routes: in_an_included_router(Mount("/{id}", routes=routes)),
    ],
)
async def test_a_mount_s_parameter_gives_no_fresh_count_although_the_route_repeats_its_name(app_of):
    page = limit_of("1/minute").around(lambda request: PlainTextResponse("page"))
    assert await statuses_of(app_of([Route("/{id}/{host}", page)]), "/t/a/1/1", "/t/b/1/1") == [200, 429]


async def test_mounts_without_parameters_count_a_route_with_parameters_separately():
    routes = [Route("/{id}", limit_of("1/minute").around(lambda request: PlainTextResponse("page")))]
    app = Starlette(routes=[Mount(path, routes=routes) for path in ("/v1", "/v2", "/{id}")])
    assert await statuses_of(app, "/v1/1", "/v2/1", "/v1/2") == [200, 200, 429]


async def numbers(request: Request, first: Annotated[int, fastapi.Query()] = 1) -> AsyncIterable[int]:
    yield first


def numbers_in_a_thread(request: Request, first: int = 1) -> Iterable[int]:
    yield first


@pytest.mark.parametrize("endpoint", [numbers, numbers_in_a_thread])
@pytest.mark.parametrize(
    ("options", "body"),
    [({}, "7\n"), ({"response_class": EventSourceResponse}, "data: 7\n\n")],
    ids=["lines", "events"],
)
async def test_a_decorated_stream_is_denied_before_its_head_is_sent(endpoint, options, body, caplog):
    app = fastapi.FastAPI()
    app.get("/", **options)(limit_of("1/minute").around(limit_of("9/hour").around(endpoint)))
    async with client_of(app) as client:
        first, second = [await client.get("/?first=7") for _ in range(2)]
    assert (first.text, first.headers["ratelimit"]) == (body, '"1 per minute";r=0;t=60, "9 per hour";r=8;t=3200')
    assert (second.status_code, caplog.text) == (429, "")
    assert [one["name"] for one in app.openapi()["paths"]["/"]["get"]["parameters"]] == ["first"]


async def test_a_decorated_generator_that_is_called_directly_is_counted():
    limited, request = limit_of("1/minute").around(numbers_in_a_thread), Request({"type": "http"})
    assert list(await limited(request)) == [1]
    with pytest.raises(TooManyRequests):
        await limited(request)


@pytest.mark.parametrize(
    "decorate",
    [
        lambda: AsyncLimiter("1/s").limited("all")(numbers),
        lambda: AsyncLimiter("1/s").limited("all")(numbers_in_a_thread),
        lambda: limit_of("1/s").around(functools.wraps(numbers)(lambda request: numbers(request))),
    ],
)
def test_a_decorator_that_cannot_deny_a_stream_names_depends(decorate, caplog):
    decorate()
    assert "use Depends(RouteLimit(...))" in caplog.text


@pytest.mark.parametrize("endpoint", [numbers, numbers_in_a_thread])
async def test_a_synchronous_limiter_denies_a_stream_before_its_head_is_sent(endpoint):
    app = fastapi.FastAPI(exception_handlers={RateLimited: lambda *_: PlainTextResponse("", 429)})
    app.get("/")(Limiter("1/hour").limited("all")(endpoint))
    assert await statuses_of(app, "/", "/") == [200, 429]


async def test_the_parameter_called_request_may_be_the_body():
    class Question(pydantic.BaseModel):
        text: str

    app = fastapi.FastAPI()

    @app.post("/")
    @limit_of("1/minute").around
    def ask(request: Question):
        return request.text

    async with client_of(app) as client:
        first, second = [await client.post("/", json={"text": "why"}) for _ in range(2)]
    assert (first.json(), second.status_code) == ("why", 429)


async def test_an_endpoint_that_gets_no_request_says_so():
    with pytest.raises(TypeError, match="use Depends"):
        await limit_of("1/minute").around(lambda request: None)("a query parameter")


def test_a_route_waits_for_its_own_timeout_and_the_others_for_theirs():
    async def scenario(servers):
        await servers.set_up()
        store = RedisStore(servers.url)
        login = RouteLimit("2/hour", name="both", store=store, timeout_ms=3000)
        search = RouteLimit("2/hour", name="both", store=store, on_failure="open")
        for limit in (login, search):
            await limit.count(Request(scope_of("ann")))

        servers.world.pause("store")
        servers.world.loop.call_later(2.9, servers.world.resume, "store")
        assert await search.count(Request(scope_of("ann"))) == {}
        with pytest.raises(TooManyRequests, match="429"):
            await login.count(Request(scope_of("ann")))
        await store.close()
        assert not login.store.store.link.connected
        assert not servers.said("no effect")

    play(OneRedis, scenario)


@pytest.mark.parametrize("fault", ["pause", "kill"])
def test_by_default_a_limit_holds_while_redis_is_slow_or_down(fault):
    async def scenario(servers):
        await servers.set_up()
        store = RedisStore(servers.url)
        limit = RouteLimit("5/hour", name="login", store=store)
        await limit.count(Request(scope_of("ann")))

        getattr(servers.world, fault)("store")
        passed = 0
        for _ in range(200):
            with suppress(TooManyRequests):
                await limit.count(Request(scope_of("ann")))
                passed += 1
        assert passed == 4
        await store.close()

    play(OneRedis, scenario)


def test_a_timeout_that_cannot_apply_is_refused():
    url = "redis://127.0.0.1:1"
    for store in (GuardedStore(RedisStore(url)), ratelimit.SyncRedisStore.from_url(url)):
        with pytest.raises(ValueError, match="has its own timeout"):
            RouteLimit("1/hour", store=store, timeout_ms=3000)
    with pytest.raises(ValueError, match="1 or more"):
        RouteLimit("1/hour", timeout_ms=0)
