import socket
from functools import partial
from math import inf

import aiohttp
import pytest
from aiohttp import web
from prometheus_client.exposition import choose_encoder
from prometheus_client.parser import text_string_to_metric_families

from serving.admin import Admin, Histogram, Metric, connection_metrics
from serving.listener import AddressInUse
from serving.open_connections import OpenConnections
from serving.system import LINUX


class Health:
    reason = None


@pytest.fixture
async def admin_client():
    async def hello(request):
        return web.Response(text="hello")

    latency = Histogram((0.1, 1.0, inf), (2, 1, 1), 7.5)
    metrics = [
        Metric("commands", "counter", "Commands executed.", lambda: 41 + 1),
        Metric("keys", "gauge", "Keys held.", lambda: {("0",): 3, ("9",): 4}, labels=("database",)),
        Metric("latency_seconds", "histogram", "Time taken.", lambda: latency),
        *connection_metrics(OpenConnections()),
    ]
    admin = Admin("mini", metrics, lambda: Health.reason, [("GET", "/hello", hello)])
    await admin.start("127.0.0.1", 0)
    async with aiohttp.ClientSession(f"http://127.0.0.1:{admin.address[1]}") as session:
        yield session
    await admin.stop()


@pytest.mark.parametrize("accept", ["text/plain", "application/openmetrics-text; version=1.0.0"])
async def test_a_large_metric_is_encoded_in_slices_as_it_would_be_at_once(accept, monkeypatch):
    figures = {(f"#{number}",): number for number in range(101)}
    metrics = [Metric(name, "counter", "Many.", lambda: figures, labels=("queue",)) for name in "ab"]
    admin = Admin("mini", [*metrics, Metric("c", "gauge", "None.", dict)], lambda: None, process_metrics=False)
    await admin.start("127.0.0.1", 0)
    async with aiohttp.request(
        "GET", f"http://127.0.0.1:{admin.address[1]}/metrics", headers={"Accept": accept}
    ) as got:
        body = await got.read()
    await admin.stop()
    monkeypatch.setattr("serving.admin.FIGURES_PER_TURN", len(figures))
    assert body == choose_encoder(accept)[0](admin.registry)


async def test_metrics_are_read_when_they_are_asked_for(admin_client):
    async with admin_client.get("/metrics") as response:
        text = await response.text()
        assert response.headers["Content-Type"].startswith("text/plain; version=")
    samples = {
        (sample.name, tuple(sample.labels.values())): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }
    assert {key: value for key, value in samples.items() if key[0].startswith("mini_")} == {
        ("mini_commands_total", ()): 42,
        ("mini_keys", ("0",)): 3,
        ("mini_keys", ("9",)): 4,
        ("mini_latency_seconds_bucket", ("0.1",)): 2,
        ("mini_latency_seconds_bucket", ("1.0",)): 3,
        ("mini_latency_seconds_bucket", ("+Inf",)): 4,
        ("mini_latency_seconds_count", ()): 4,
        ("mini_latency_seconds_sum", ()): 7.5,
        ("mini_connections", ()): 0,
        ("mini_connections_accepted_total", ()): 0,
        ("mini_connections_refused_total", ()): 0,
        ("mini_connections_dropped_total", ("idle",)): 0,
        ("mini_connections_dropped_total", ("output buffer",)): 0,
        ("mini_connections_dropped_total", ("query buffer",)): 0,
    }
    assert (("process_resident_memory_bytes", ()) in samples) is LINUX  # the library reads it from /proc


async def test_health_is_200_or_503_with_the_reason(admin_client, monkeypatch):
    async with admin_client.get("/health") as response:
        assert (response.status, await response.json()) == (200, {"status": "ok"})
    monkeypatch.setattr(Health, "reason", "loading")
    async with admin_client.get("/health") as response:
        assert (response.status, await response.json()) == (
            503,
            {"status": "unavailable", "reason": "loading"},
        )


async def test_a_server_adds_routes(admin_client):
    async with admin_client.get("/hello") as response:
        assert await response.text() == "hello"


async def test_an_added_route_for_get_serves_head_too(admin_client):
    async with admin_client.head("/hello") as response:
        assert (response.status, response.content_length) == (200, len("hello"))


@pytest.mark.parametrize("method", ["HEAD", "*"])
async def test_a_server_may_have_its_own_route_for_head(method):
    async def answer(status, request):
        return web.Response(status=status)

    routes = [("GET", "/own", partial(answer, 200)), (method, "/own", partial(answer, 204))]
    admin = Admin("mini", [], lambda: None, iter(routes))
    await admin.start("127.0.0.1", 0)
    async with aiohttp.request("HEAD", f"http://127.0.0.1:{admin.address[1]}/own") as response:
        status = response.status
    await admin.stop()
    assert status == 204


async def test_a_taken_admin_port_is_told_as_any_other():
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        with pytest.raises(AddressInUse, match=rf"^127\.0\.0\.1:{port} \(admin\) is taken"):
            await Admin("mini", [], lambda: None).start("127.0.0.1", port)
