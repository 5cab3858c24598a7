"""Limiters and idempotency handlers of two releases on one Redis.  Each goes on from what the other has stored."""

import json
from itertools import cycle, islice

from chaos.planted import Change
from ratelimit import routes
from tests.contracts.releases.cases import History, Misread
from tests.contracts.releases.nodes import start, start_redis
from tooling.processes.child import free_port, our_program
from tooling.processes.kv import http
from tooling.processes.lb import http_status
from tooling.processes.ratelimit import ratelimit_answers

LIMITS = [
    ("gcra", ""),
    ("token_bucket", "burst = 4"),
    ("leaking_bucket", ""),
    ("fixed_window", ""),
    ("fixed_window", "aligned = false"),
    ("sliding_window_log", "log_denied = true"),
    ("sliding_window_counter", 'aligned = false\nrounding = "floor"'),
]
CALLERS = ['"ip"', '"user"', '"api_key"', '["ip", "path"]']
RULE = '[[rules]]\nname = "r{0}"\npath = "/{0}"\nwho = {1}\nlimit = "4 per year"\nalgorithm = "{2}"\n{3}\n'
APPLICATION = """
import uuid
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse
from starlette.routing import Route
from ratelimit.idempotency import IdempotencyMiddleware, RedisStore as Keys, header
from ratelimit.routes import RouteLimit
from ratelimit.stores.failing import GuardedStore
from ratelimit.stores.redis import RedisStore
from ratelimit.stores.redis_link import RedisLink

link = RedisLink("{url}", timeout_ms=60_000)

async def order(request):
    return PlainTextResponse(uuid.uuid4().hex, 201, {{"Location": "/orders/7"}})

store = GuardedStore(RedisStore(link), timeout_ms=None)
routes = [
    Route("/", order, methods=["GET", "POST"]),
    Route("/named", RouteLimit("4 per year", name="named", store=store).around(order)),
    Route("/unnamed/{{item}}", RouteLimit("4 per year", store=store).around(order)),
]
app = IdempotencyMiddleware(Starlette(routes=routes), Keys(link), who=header("authorization"))
"""


def start_service(source, name, folder, url):
    port = free_port()
    options = ("--port", str(port), "--store", url, "--store-timeout-ms", "60000")
    command = our_program("cli.main", "ratelimit", "start", str(folder / "rules.toml"), *options)
    start(source, name, command, folder, lambda: ratelimit_answers(port))
    return "127.0.0.1", port


def start_application(source, name, folder):
    port = free_port()
    command = our_program("uvicorn", "shop:app", "--app-dir", str(folder), "--port", str(port), "--ws", "none")
    start(source, name, command, folder, lambda: http_status(port, "/") == 201)
    return "127.0.0.1", port


def check_one_limit(addresses, what, *request):
    """Send a request to the addresses in turn.  Together they must let it pass four times."""
    statuses = [http(address, *request).status for address in islice(cycle(addresses), 6)]
    assert [status == 429 for status in statuses] == [False] * 4 + [True] * 2, f"{what} has no common count: {statuses}"


def check_one_execution(first, second, path):
    """Send a request with an idempotency key to the address `first`.  The address `second` must replay the response."""
    headers = {"Host": "shop.example", "Authorization": "ann", "Idempotency-Key": f'"{first[1]}"'}
    executed, replayed = (http(address, "POST", path, b"a book", headers) for address in (first, second))
    assert (replayed.status, replayed.headers["Location"]) == (201, "/orders/7")
    assert replayed.body == executed.body, "a request was executed twice"
    assert http(second, "POST", path, b"a car", headers).status == 422


def run(old, new, folder):
    url = f"redis://127.0.0.1:{start_redis(new, 'redis', folder)}"
    sources = {"old": old, "new": new}

    (folder / "shop.py").write_text(APPLICATION.format(url=url))
    applications = [start_application(source, f"{name}-application", folder) for name, source in sources.items()]
    check_one_limit(applications, "a named route", "GET", "/named")
    check_one_limit(applications, "a route", "GET", "/unnamed/7")
    for first, second in (applications, applications[::-1]):
        check_one_execution(first, second, "/")

    rules = [RULE.format(number, who, *limit) for (number, limit), who in zip(enumerate(LIMITS), cycle(CALLERS))]
    (folder / "rules.toml").write_text("".join(rules))
    services = [start_service(source, f"{name}-service", folder, url) for name, source in sources.items()]
    for number, limit in enumerate(LIMITS):
        for ip, addresses in (("203.0.113.9", services), ("2001:db8::1", services[::-1])):
            check = {"method": "GET", "path": f"/{number}", "ip": ip, "user": ip, "headers": {"x-api-key": ip}}
            check_one_limit(addresses, limit, "POST", "/check", json.dumps(check).encode())
    return {f"algorithm {algorithm}" for algorithm, _ in LIMITS}


HISTORIES = {"one Redis": History(run, covers=("algorithm *",))}
PLANTED_BUGS = {
    "a route is counted under another key": Misread(
        "one Redis",
        (Change(routes.route_of, "scope = request.scope", 'scope = request.scope | {"endpoint": route_of}'),),
        "a route has no common count",
    )
}
