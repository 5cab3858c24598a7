"""The middleware around applications: bare ones, Starlette's and FastAPI's."""

import asyncio
import json
from contextlib import asynccontextmanager

import fastapi
import http_sf
import pytest
from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.responses import PlainTextResponse, StreamingResponse
from starlette.routing import Mount, Route, WebSocketRoute

from ratelimit.asgi import SCOPE_KEY, RateLimitMiddleware
from ratelimit.config.reload import RulesFile
from ratelimit.config.rules_file import RulesError, read_rules
from ratelimit.config.watched_file import SETTLE_MS
from ratelimit.stores.failing import GuardedStore
from ratelimit.stores.memory import MemoryStore
from tests.ratelimit.rig import NOW, client_of, store

TWO = '[[rules]]\nname = "per-address"\nwho = "ip"\nlimit = "2 per minute"\n'


async def hello(request):
    return PlainTextResponse("hello", headers={"RateLimit": "mine"} if "own" in request.query_params else None)


async def socket(websocket):
    await websocket.accept()
    await websocket.send_text("hello")
    await websocket.close()


def starlette(rules, **options):
    options.setdefault("store", store())
    limited = Middleware(RateLimitMiddleware, rules=rules, now_ms=lambda: NOW, **options)
    routes = [Route("/", hello), WebSocketRoute("/ws", socket), Mount("/sub", routes=[Route("/x", hello)])]
    return Starlette(routes=routes, middleware=[limited])


async def test_the_third_of_two_per_minute_is_denied_with_all_that_a_client_wants_to_know():
    async with client_of(starlette(read_rules(TWO))) as client:
        answers = [await client.get("/") for _ in range(3)]
    assert [answer.status_code for answer in answers] == [200, 200, 429]
    assert [answer.headers["ratelimit"] for answer in answers] == [
        '"per-address";r=1;t=30',
        '"per-address";r=0;t=30',
        '"per-address";r=0;t=30',
    ]
    assert {answer.headers["ratelimit-policy"] for answer in answers} == {'"per-address";q=2;w=60'}
    denied = answers[2]
    assert denied.headers["retry-after"] == "30"
    assert denied.headers["content-type"] == "application/problem+json"
    assert denied.headers["cache-control"] == "no-store"
    assert int(denied.headers["content-length"]) == len(denied.content)
    assert denied.json()["violated-policies"] == ["per-address"]
    http_sf.parse(denied.headers["ratelimit"].encode(), tltype="list")


@pytest.mark.parametrize("path", ["/hello", "/api/hello"])
async def test_a_rule_for_an_application_below_a_prefix_may_name_the_prefix_or_not(path):
    """uvicorn --root-path /api: the middleware is told /api/hello, and the prefix."""
    rules = read_rules(TWO + f'path = "{path}"\n')
    app = Starlette(routes=[Route("/hello", hello)], middleware=[Middleware(RateLimitMiddleware, rules=rules)])
    async with client_of(app, root_path="/api") as client:
        assert [(await client.get("/api/hello")).status_code for _ in range(3)] == [200, 200, 429]


async def test_a_rule_of_a_mounted_application_counts_its_own_paths():
    limited = Middleware(RateLimitMiddleware, rules=read_rules(TWO + 'path = "/hello"\n'))
    part = Starlette(routes=[Route("/hello", hello)], middleware=[limited])
    async with client_of(Starlette(routes=[Mount("/part", part)])) as client:
        assert [(await client.get("/part/hello")).status_code for _ in range(3)] == [200, 200, 429]


async def test_callers_over_a_unix_socket_are_counted_as_one():
    async with client_of(starlette(read_rules(TWO)), client=None) as client:
        assert [(await client.get("/")).status_code for _ in range(3)] == [200, 200, 429]


@asynccontextmanager
async def lifespan_of(app):
    """Return the messages that `app` sends to a starting server."""
    heard, said = asyncio.Queue(), asyncio.Queue()
    running = asyncio.create_task(app({"type": "lifespan", "asgi": {"version": "3.0"}}, heard.get, said.put))
    await heard.put({"type": "lifespan.startup"})
    try:
        yield await said.get()
    finally:
        await heard.put({"type": "lifespan.shutdown"})
        await running


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"rules": "bad.toml"}, "bad.toml, line 3: rules.a.limit: 'lots' is not a limit"),
        ({"rules": "missing.toml"}, "No such file"),
        ({"rules": 7}, "rules are the path of a file, a RulesFile or a RuleSet, not 7"),
        ({"rules": read_rules(TWO), "user": "ann"}, "user must be a function, not 'ann'"),
        ({"rules": read_rules(TWO), "store": {}}, "a store is a MemoryStore"),
    ],
)
async def test_a_mistake_fails_the_start_although_starlette_builds_middleware_late(
    options, reason, tmp_path, monkeypatch
):
    """ASGI 3.0, Lifespan: an exception would only mean that the application has none."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "bad.toml").write_text('[[rules]]\nname = "a"\nlimit = "lots"\n')
    app = Starlette(routes=[Route("/", hello)], middleware=[Middleware(RateLimitMiddleware, **options)])
    with pytest.raises((RulesError, OSError, TypeError)):  # without it, Starlette's TestClient hangs
        async with lifespan_of(app) as answer:
            pass
    assert answer["type"] == "lifespan.startup.failed"
    assert reason in answer["message"]
    with pytest.raises((RulesError, OSError, TypeError)):
        await asyncio.to_thread(RateLimitMiddleware, app, **options)  # no loop runs there


async def test_a_good_start_goes_on_to_the_application():
    async with lifespan_of(starlette(read_rules(TWO))) as answer:
        assert answer["type"] == "lifespan.startup.complete"


async def test_a_path_object_a_number_as_user_and_a_cost_of_nothing_are_taken(tmp_path):
    file = tmp_path / "rules.toml"
    file.write_text(TWO.replace('"ip"', '"user"'))
    app = starlette(file, user=lambda scope: 42, cost=lambda scope: int(scope["path"] != "/sub/x"))
    async with client_of(app) as client:
        free = [await client.get("/sub/x") for _ in range(3)]
        paid = [await client.get("/") for _ in range(3)]
    assert [answer.status_code for answer in free + paid] == [200, 200, 200, 200, 200, 429]
    assert "ratelimit" not in free[0].headers


async def test_failures_alone_may_count_and_a_cost_may_be_known_afterwards():
    async def sign_in(request):
        return PlainTextResponse("", 200 if "right" in request.query_params else 401)

    def client(**options):
        limited = Middleware(RateLimitMiddleware, rules=read_rules(TWO), store=store(), **options)
        return client_of(Starlette(routes=[Route("/", sign_in)], middleware=[limited]))

    async with client(charge=lambda scope, status: status >= 400) as client_of_failures:
        tries = ["/?right", "/?right", "/?right", "/", "/", "/?right"]
        answers = [(await client_of_failures.get(target)).status_code for target in tries]
    assert answers == [200, 200, 200, 401, 401, 429]

    async with client(cost=lambda scope: 2, charge=lambda scope, status: 1) as client_of_costs:
        assert [(await client_of_costs.get("/?right")).status_code for _ in range(2)] == [200, 429]


async def test_an_application_may_answer_denials_itself():
    app = starlette(read_rules(TWO), denied=PlainTextResponse("Slow down, please.", 429))
    async with client_of(app) as client:
        answers = [await client.get("/") for _ in range(3)]
    assert (answers[2].status_code, answers[2].text) == (429, "Slow down, please.")
    assert (answers[2].headers["retry-after"], answers[2].headers["ratelimit"]) == ("30", '"per-address";r=0;t=30')


@pytest.mark.heavy
async def test_fastapi_takes_it_by_add_middleware():
    app = fastapi.FastAPI()
    app.add_middleware(RateLimitMiddleware, rules=read_rules(TWO), store=store())

    @app.get("/items/{number}")
    async def item(number: int, request: fastapi.Request):
        return {"number": number, "left": request.scope[SCOPE_KEY].decision.remaining}

    async with client_of(app) as client:
        answers = [await client.get("/items/7") for _ in range(3)]
    assert [answer.json() for answer in answers[:2]] == [{"number": 7, "left": 1}, {"number": 7, "left": 0}]
    assert answers[2].status_code == 429


async def test_the_application_s_own_fields_stand():
    async with client_of(starlette(read_rules(TWO))) as client:
        answer = await client.get("/?own")
    assert answer.headers.get_list("ratelimit") == ["mine"]
    assert answer.headers["ratelimit-policy"] == '"per-address";q=2;w=60'


async def test_clients_behind_a_proxy_are_told_apart_and_cannot_forge_others():
    top = '[client]\ntrusted_proxies = ["10.0.0.0/8"]\n'
    async with client_of(starlette(read_rules(top + TWO)), client=("10.0.0.1", 1)) as client:
        chains = ["203.0.113.9", "1.1.1.1, 203.0.113.9", "2.2.2.2, 203.0.113.9", "203.0.113.10"]
        answers = [await client.get("/", headers={"X-Forwarded-For": chain}) for chain in chains]
    assert [answer.status_code for answer in answers] == [200, 200, 429, 200]


async def test_several_lines_of_the_field_are_one_chain():
    top = '[client]\ntrusted_proxies = ["10.0.0.0/8"]\n'
    rules = read_rules(top + TWO)
    async with client_of(starlette(rules), client=("10.0.0.1", 1)) as client:
        lines = [("X-Forwarded-For", "1.1.1.1"), ("X-Forwarded-For", "203.0.113.9")]
        await client.get("/", headers=lines)
        answer = await client.get("/", headers=[("X-Forwarded-For", "203.0.113.9")])
    assert answer.headers["ratelimit"] == '"per-address";r=0;t=30'


async def test_users_are_whom_the_application_says():
    rules = read_rules('[[rules]]\nname = "u"\nwho = "user"\nlimit = "1/h"\n')
    users = iter(["ann", "bob", "ann"])
    async with client_of(starlette(rules, user=lambda scope: next(users))) as client:
        assert [(await client.get("/")).status_code for _ in range(3)] == [200, 200, 429]


async def test_a_request_that_could_never_pass_is_a_mistake_not_a_denial():
    async with client_of(starlette(read_rules(TWO), cost=lambda scope: 3)) as client:
        answer = await client.get("/")
    assert (answer.status_code, answer.json()["detail"]) == (
        400,
        "a cost of 3 can never pass: the limit admits 2 at most",
    )


async def test_a_denied_head_has_no_body():
    rules = read_rules('[[rules]]\nname = "none"\nlimit = "0/s"\n')
    async with client_of(starlette(rules)) as client:
        answer = await client.head("/")
    assert (answer.status_code, answer.content) == (429, b"")


async def test_mounted_applications_are_limited_by_their_whole_path():
    rules = read_rules('[[rules]]\nname = "none"\nlimit = "0/s"\npath = "/sub/*"\n')
    async with client_of(starlette(rules)) as client:
        assert [(await client.get(path)).status_code for path in ("/", "/sub/x")] == [200, 429]


async def test_a_store_that_must_be_awaited():
    class Awaited(MemoryStore):
        async def hit(self, asks, now_ms=None):
            await asyncio.sleep(0)
            return MemoryStore.hit(self, asks, now_ms)

    async with client_of(starlette(read_rules(TWO), store=Awaited(now_ms=lambda: NOW))) as client:
        assert [(await client.get("/")).status_code for _ in range(3)] == [200, 200, 429]


async def test_rules_that_change_while_it_runs():
    texts, now = [TWO], [NOW]
    file = RulesFile("r", now_ms=lambda: now[0], read=lambda path: texts[-1], sign=lambda path: len(texts))
    async with client_of(starlette(file)) as client:
        before = (await client.get("/")).headers["ratelimit-policy"]
        texts.append(TWO.replace("2 per", "9 per"))
        now[0] += 1000
        await client.get("/")  # sees that the file has changed
        now[0] += SETTLE_MS
        after = (await client.get("/")).headers["ratelimit-policy"]
    assert (before, after) == ('"per-address";q=2;w=60', '"per-address";q=9;w=60')


async def test_no_fields_are_added_if_no_rule_matches():
    async with client_of(starlette(read_rules(""))) as client:
        answer = await client.get("/")
    assert not [name for name in answer.headers if "ratelimit" in name]


async def test_a_stream_is_passed_on_piece_by_piece():
    sent = []

    async def pieces():
        for piece in (b"one", b"two"):
            yield piece

    async def send(message):
        sent.append((message["type"], message.get("body")))

    app = RateLimitMiddleware(StreamingResponse(pieces()), read_rules(TWO), store())
    scope = {
        "type": "http",
        "method": "GET",
        "path": "/",
        "headers": [],
        "client": None,
        "asgi": {"spec_version": "2.4"},
    }
    await app(scope, None, send)
    bodies = [body for kind, body in sent if kind == "http.response.body"]
    assert bodies == [b"one", b"two", b""]


async def conversation(app, scope, *incoming):
    """Return what `app` sends while it receives `incoming`."""
    sent, messages = [], iter(incoming)

    async def receive():
        return next(messages)

    async def send(message):
        sent.append(message)

    await app(scope, receive, send)
    return sent


async def test_lifespan_passes_untouched():
    events = []

    @asynccontextmanager
    async def lifespan(app):
        events.append("up")
        yield
        events.append("down")

    app = Starlette(lifespan=lifespan, middleware=[Middleware(RateLimitMiddleware, rules=read_rules(TWO))])
    scope = {"type": "lifespan", "asgi": {"version": "3.0"}, "state": {}}
    sent = await conversation(app, scope, {"type": "lifespan.startup"}, {"type": "lifespan.shutdown"})
    assert [message["type"] for message in sent] == ["lifespan.startup.complete", "lifespan.shutdown.complete"]
    assert events == ["up", "down"]


NONE = '[[rules]]\nname = "none"\nlimit = "0/h"\n'
HANDSHAKE = {"type": "websocket", "path": "/ws", "headers": [], "client": None}
CONNECT = {"type": "websocket.connect"}


async def test_a_rule_without_a_path_counts_no_handshakes():
    sent = await conversation(starlette(read_rules(NONE)), dict(HANDSHAKE), CONNECT)
    assert [message["type"] for message in sent] == ["websocket.accept", "websocket.send", "websocket.close"]


async def test_a_limited_handshake_is_answered_with_429_where_the_server_can():
    scope = HANDSHAKE | {"extensions": {"websocket.http.response": {}}}
    start, body = await conversation(starlette(read_rules(NONE), websockets=True), scope, CONNECT)
    assert (start["type"], start["status"]) == ("websocket.http.response.start", 429)
    assert (b"retry-after", b"3600") in start["headers"]
    assert json.loads(body["body"])["violated-policies"] == ["none"]


async def test_a_limited_handshake_is_closed_where_the_server_cannot_send_429():
    sent = await conversation(starlette(read_rules(NONE), websockets=True), dict(HANDSHAKE), CONNECT)
    assert sent == [{"type": "websocket.close", "code": 1013, "reason": "Try again later"}]


async def test_an_open_handshake_carries_the_fields():
    accept, *_ = await conversation(starlette(read_rules(TWO), websockets=True), dict(HANDSHAKE), CONNECT)
    assert (b"ratelimit", b'"per-address";r=1;t=30') in accept["headers"]


@pytest.mark.parametrize("where", ['path = "/ws"\n', '[[rules.routes]]\npath = "/ws"\ncost = 1\n'])
async def test_a_rule_that_names_the_path_of_a_websocket_counts_its_handshakes(where):
    app = starlette(read_rules(f'{NONE}[[rules]]\nname = "sockets"\nlimit = "1/h"\n{where}'))
    firsts = [(await conversation(app, dict(HANDSHAKE), CONNECT))[0] for _ in range(2)]
    assert [message["type"] for message in firsts] == ["websocket.accept", "websocket.close"]


async def test_functions_for_http_requests_do_not_get_a_handshake_that_no_rule_names():
    rules = read_rules(f'{NONE}[[rules]]\nname = "pages"\nlimit = "1/h"\npath = "/pages/**"\n')
    app = starlette(rules, user=lambda scope: scope["method"], cost=lambda scope: len(scope["method"]))
    accept, *_ = await conversation(app, dict(HANDSHAKE), CONNECT)
    assert accept["type"] == "websocket.accept"


async def test_handshakes_can_be_exempted_from_all_rules():
    app = starlette(read_rules(NONE + 'path = "/ws"\n'), websockets=False)
    accept, *_ = await conversation(app, dict(HANDSHAKE), CONNECT)
    assert accept["type"] == "websocket.accept"


@pytest.mark.parametrize(
    "where",
    [
        '[[rules.routes]]\npath = "/ws"\nmethod = "POST"\ncost = 1\n',
        'path = "/**"\n[allow]\npath = "/ws"\n',
        'path = "/**"\nallow.path = "/ws"\n',
    ],
)
async def test_functions_do_not_get_a_handshake_that_is_allowed_or_named_only_for_post(where):
    app = starlette(read_rules(TWO + where), user=lambda scope: scope["method"])
    accept, *_ = await conversation(app, dict(HANDSHAKE), CONNECT)
    assert accept["type"] == "websocket.accept"


async def test_the_error_of_a_function_that_cannot_read_a_handshake_names_the_remedy():
    app = starlette(read_rules(TWO + 'path = "/ws"\n'), user=lambda scope: scope["method"])
    with pytest.raises(KeyError, match="websockets=False"):
        await conversation(app, dict(HANDSHAKE), CONNECT)


class Unsteady:
    """An asynchronous store that misses the hits with the given numbers."""

    def __init__(self, missed):
        self.memory = store()
        self.missed = missed
        self.hits = 0

    async def hit(self, asks, now_ms=None):
        self.hits += 1
        if self.hits in self.missed:
            raise OSError("down")
        return self.memory.hit(asks)

    async def give_back(self, asks):
        self.memory.give_back(asks)


async def test_a_rule_without_on_failure_follows_the_guard():
    guard = GuardedStore(Unsteady(missed=range(9)), on_failure="open")
    async with client_of(starlette(read_rules(TWO), store=guard)) as client:
        assert [(await client.get("/")).status_code for _ in range(3)] == [200, 200, 200]


async def test_a_refund_goes_to_the_counter_of_its_own_hit():
    """The first request is counted locally.  While it runs, the store counts a second one, which is charged."""

    async def charge(scope, status):
        if status == 200:
            await client.get("/missing")
        return status >= 400

    local = MemoryStore()
    guard = GuardedStore(Unsteady(missed={1}), timeout_ms=None, memory=local)
    async with client_of(starlette(read_rules(TWO), store=guard, charge=charge)) as client:
        await client.get("/")
        in_store = await client.get("/missing")
    assert ";r=0;" in in_store.headers["ratelimit"]
    [table] = local._tables.values()
    [key] = [key for shard in table._shards for key in shard.states]
    assert table.peek(key).remaining == 2
