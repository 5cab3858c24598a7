"""The dimensions of the limiter service, which counts in memory."""

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from bench.scaling.http_client import Client, connect_many
from bench.scaling.meter import CONSTANT, Dimension, Meter
from mini_infra.testing.servers import RateLimiter
from ratelimit.service.questions import BATCH_MAX


def rule(name: str = "all", more: str = "") -> str:
    return f'[[rules]]\nname = "{name}"\nwho = "ip"\nlimit = "100000 per hour"\n{more}\n'


def rules_for_paths(count: int) -> str:
    return "".join(rule(f"rule-{number}", f'path = "/api/{number}/**"') for number in range(count))


@contextmanager
def measured(server: RateLimiter, meter: Meter) -> Iterator[None]:
    with Client(server.port) as other, meter(server, lambda: other.call("GET", "/status")):
        yield


def check(server: RateLimiter, checks: Sequence[object]) -> None:
    """Send checks in batches that are as large as allowed.  All of them must pass."""
    with Client(server.port) as client:
        for first in range(0, len(checks), BATCH_MAX):
            batch = checks[first : first + BATCH_MAX]
            response = client.call("POST", "/check/batch", json.dumps(batch).encode())
            assert response.replace(b" ", b"").count(b'"allowed":true') >= len(batch), response[:200]


def parts(n: int, meter: Meter) -> None:
    with RateLimiter(rules=rule()) as server, measured(server, meter):
        for _ in range(10):
            check(server, [{"ip": "203.0.113.9"}] * n)


def keys(n: int, meter: Meter) -> None:
    with RateLimiter(rules=rule()) as server, measured(server, meter):
        check(server, [{"ip": f"10.0.{number // 256}.{number % 256}"} for number in range(n)])


def log(n: int, meter: Meter) -> None:
    with RateLimiter(rules=rule() + rule("log", 'algorithm = "sliding_window_log"')) as server:
        check(server, [{"ip": "203.0.113.9", "cost": n}])
        with measured(server, meter):
            check(server, [{"ip": "203.0.113.9"}] * 3000)


def connections(n: int, meter: Meter) -> None:
    with RateLimiter(rules=rule()) as server, measured(server, meter):
        connect_many(server.port, "/auth", n)


def rules(n: int, meter: Meter) -> None:
    with RateLimiter(rules=rules_for_paths(n)) as server, meter(server):
        server.restart()


def routes(n: int, meter: Meter) -> None:
    with RateLimiter(rules=rule()) as server, meter(server):
        server.rules = rule() + "".join(f'[[rules.routes]]\npath = "/api/{each}/**"\ncost = 2\n' for each in range(n))
        server.restart()


def matching(n: int, meter: Meter) -> None:
    with RateLimiter(rules=rules_for_paths(n)) as server, measured(server, meter):
        check(server, [{"ip": "203.0.113.9", "path": f"/api/{number % n}/{number}"} for number in range(1000)])


DIMENSIONS = (
    Dimension("parts", "ten batches of n checks", 100, parts),
    Dimension("keys", "n callers have a hit each", 3000, keys),
    Dimension("log", "3,000 checks by two rules, one with a log of n hits", 9000, log, CONSTANT),
    Dimension("connections", "n clients send a request each", 300, connections),
    Dimension("rules", "a start with n rules", 200, rules),
    Dimension("routes", "a start with n routes in one rule", 100, routes),
    Dimension("matching", "1,000 checks of new paths among n rules", 100, matching, CONSTANT),
)
