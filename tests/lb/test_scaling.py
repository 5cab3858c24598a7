"""Many routes, pools and backends cost neither a reload nor a request more than their share.  These tests count calls."""

from itertools import product
from unittest.mock import patch

import pytest

from lb.config import consistency, pitfalls
from lb.config.listeners import ListenerSettings, Route
from lb.config.reading import configuration_of
from lb.config.values import Address
from lb.l7 import routes
from lb.machine import files_in
from lb.wire.http1 import parse_request
from tests.lb.rig import now, simulated
from tests.ratelimit.matching.rig import counting_matches


def test_the_candidates_include_every_route_that_matches():
    hosts, paths = [(), ("a.org",), ("*.org",), ("b.org", "*.a.org"), ("[::1]",)], [(), ("/x/**",), ("/y", "**.png")]
    table = tuple(Route(host=host, path=path) for host, path in product(hosts, paths))
    listener = ListenerSettings(listen=Address("127.0.0.1", 80), routes=table)
    for sent in product([b"/", b"//x/1", b"/%79?q", b"/z.png"], [b"A.org.:80", b"b.org", b"w.a.org", b"[::1]", b"c"]):
        head = parse_request(b"GET %b HTTP/1.1\r\nHost: %b\r\n\r\n" % sent)
        matching = [route for route in table if routes.match([route], head)]
        assert [route for route in routes.candidates(listener, head) if route in matching] == matching


def test_reading_compares_a_route_with_few_routes_and_pools(tmp_path):
    table = [{"path": f"/{number}/**", "pool": f"p{number}"} for number in [*range(100), 50]]
    pools = {route["pool"]: {"backends": [8001]} for route in table}
    document = {"listeners": [{"listen": 8080, "routes": table}], "pools": pools}
    with counting_matches() as matches, patch.object(consistency, "pools_used", wraps=consistency.pools_used) as used:
        [warning] = configuration_of(document, files_in(tmp_path), "lb.toml").warnings
    assert "route 51 takes all its traffic" in warning
    assert matches.call_count < 200
    assert used.call_count == 2


@pytest.mark.parametrize(
    "route",
    [
        lambda n: {"path": f"/api/{{version}}/page{n}"},
        lambda n: {"path": f"/**/*.kind{n}"},
        lambda n: {"host": f"*.tenant{n}.example"},
        lambda n: {"header": {"X-Tenant": str(n)}},
        lambda n: {"path": f"/{n}/**", "strip_prefix": f"/{n}", "add_prefix": f"/v{n}"},
    ],
    ids=["below a wildcard", "by the ending", "by a host with a wildcard", "by a header", "with prefixes"],
)
def test_reading_compares_few_routes_whatever_they_differ_in(tmp_path, route):
    table = [route(number) | {"pool": "p"} for number in [*range(100), 50]]
    document = {"listeners": [{"listen": 8080, "routes": table}], "pools": {"p": {"backends": [8001]}}}
    with (
        patch.object(pitfalls, "_covers", wraps=pitfalls._covers) as covers,
        patch.object(pitfalls, "_denies_access", wraps=pitfalls._denies_access) as denies,
    ):
        [warning] = configuration_of(document, files_in(tmp_path), "lb.toml").warnings
    assert "route 51 takes all its traffic" in warning
    assert covers.call_count + denies.call_count < 1000


@simulated
async def test_a_request_tries_few_routes(rig):
    await rig.several("a")
    await rig.start(listener="".join(f'[[listeners.routes]]\npath = "/{each}"\npool = "web"\n' for each in range(100)))
    with counting_matches() as matches:
        assert await rig.who(target="/99") == "a"
    assert 0 < matches.call_count < 5


@simulated
async def test_only_the_ejection_of_the_last_healthy_backend_sorts_the_pool(rig):
    await rig.start(backends=list(range(8001, 8051)))
    backends = list(rig.pool.backends.values())
    with patch.object(rig.pool, "_sort_into_tiers", wraps=rig.pool._sort_into_tiers) as sort:
        for number, backend in enumerate(backends):
            assert rig.pool.tier((), now()) == backends[number:]
            assert rig.pool.tier(backends[number:], now()) == backends[:number]
            rig.pool.failed(backend, "connection refused", now())
    assert sort.call_count == 1
