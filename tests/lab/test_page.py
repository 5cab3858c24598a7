"""The server of the dashboard: its guards, its feed and `mini dashboard`.  tests/page/test_lab_page.py has a browser."""

import asyncio
import json
import socket
import stat
import threading
import time
from contextlib import asynccontextmanager
from types import SimpleNamespace
from urllib.request import ProxyHandler, build_opener

import pytest
from yarl import URL

from cli.open import address_with_ticket
from lab.dashboard import feed, readers, routes, tickets
from lab.dashboard.address import ADDRESS_FILE
from lab.events import Event
from tests.lab.rig import fetch
from tests.terminal import Terminal


@asynccontextmanager
async def listening(page, view="stack"):
    """Yield a function that waits for the next message of a kind, and returns its content."""

    async def next_of(kind):
        async with asyncio.timeout(20):
            await response.content.readuntil(f"event: {kind}\ndata: ".encode())
            return json.loads(await response.content.readline())

    async with page.client.get(f"{page.address}feed?view={view}") as response:
        yield next_of


KILL = {"method": "POST", "json": {"do": "kill", "name": "redis"}}
REQUESTS = [
    ("", {}),
    ("page.js", {}),
    ("feed", {}),
    ("source/raft/driver.py", {}),
    ("act", KILL),
    ("ticket", {"method": "POST"}),
]


@pytest.mark.heavy
async def test_nothing_is_served_without_the_token(page):
    origin, token = page.address.rstrip("/").rsplit("/", 1)
    for wrong in ("", f"{token[:-1]}/", f"{token}0/", f"{'0' * len(token)}/", "%ff%00%C3%A9/"):
        statuses = [(await fetch(page, path, base=f"{origin}/{wrong}", **how)).status for path, how in REQUESTS]
        assert statuses == [403] * len(REQUESTS)
    assert page.asked == []
    assert (await fetch(page, base=f"{origin}/{token}")).url == URL(page.address)


@pytest.mark.heavy
@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": "https://other.example"},
        {"Origin": "http://127.0.0.1:1"},
        {"Origin": "null"},
        {"Host": "rebound.example"},
        {"Host": "rebound.example", "Origin": "http://rebound.example"},
    ],
    ids=str,
)
async def test_a_foreign_origin_or_host_is_refused_even_with_the_token(page, headers):
    assert [(await fetch(page, path, headers=headers, **how)).status for path, how in REQUESTS] == [403] * len(REQUESTS)
    assert page.asked == []


async def test_a_ticket_leads_to_the_dashboard_once(page, monkeypatch):
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:1")  # it must not be asked
    address = await asyncio.to_thread(address_with_ticket, page.address)
    assert URL(page.address).path not in address
    assert (await fetch(page, "0", base=address)).status == 403
    assert (await fetch(page, base=address, headers={"Host": "rebound.example"})).status == 403
    assert (await fetch(page, base=address)).url == URL(page.address)
    assert (await fetch(page, base=address)).status == 403


def test_a_ticket_expires():
    now = 0
    issued = tickets.Tickets(lambda: now)
    first = issued.issue()
    second = issued.issue()
    now = tickets.LIFETIME_S - 1
    assert issued.redeem(first)
    now = tickets.LIFETIME_S
    assert not issued.redeem(second)


async def test_no_response_may_be_framed_or_load_anything_from_elsewhere(page):
    for response in [await fetch(page), await fetch(page, "missing"), await fetch(page, headers={"Origin": "null"})]:
        assert response.headers["X-Frame-Options"] == "DENY"
        policy = response.headers["Content-Security-Policy"].split("; ")
        assert {"default-src 'self'", "frame-ancestors 'none'"} <= set(policy)


async def test_only_the_listed_source_files_are_served(page):
    source = await fetch(page, "source/lab/dashboard/routes.py")
    assert (source.status, source.content_type) == (200, "text/plain")
    others = [
        "pyproject.toml",
        "tests/conftest.py",
        "lab/../pyproject.toml",
        "lab%2f..%2fpyproject.toml",
        "lab/",
        "%00",
    ]
    for path in [*(f"source/{other}" for other in others), "../routes.py", "%2e%2e/routes.py"]:
        assert (await fetch(page, path)).status == 404, path


async def test_only_the_actions_of_the_page_reach_the_supervisor(page):
    garbage = [
        "",
        "[]",
        "\xff",
        "[" * 100_000,
        '{"do": "kill"}',
        '{"do": [], "name": ""}',
        '{"do": "down", "name": ""}',
    ]
    assert [(await fetch(page, "act", "POST", data=body)).status for body in garbage] == [400] * len(garbage)
    assert (await fetch(page, "act", json=KILL["json"])).status == 404  # a GET changes nothing
    await fetch(page, "act", **KILL)
    await fetch(page, "act", "POST", json={"do": "slow", "name": "kv-1 kv-2", "delay_ms": 200})
    assert page.asked == [("kill", "redis", {}), ("slow", "kv-1 kv-2", {"delay_ms": 200})]


async def test_a_press_that_has_waited_for_a_frozen_lab_is_not_carried_out(page):
    async def press(clock):
        async with page.client.post(f"{page.address}act", json=KILL["json"] | {"clock": clock}) as response:
            return await response.json()

    late = await press(int(time.time()) - 60)
    assert not late["ok"] and "too late" in late["text"]
    assert page.asked == []
    assert (await press(int(time.time())))["ok"]
    assert page.asked == [("kill", "redis", {})]


async def test_no_event_is_lost_if_a_feed_is_cancelled_while_it_reads_the_logs(tmp_path):
    unread = [Event(1.0, "lab", "killed", "Killed redis", "lab/faults/actions.py:1")]
    is_reading = threading.Event()
    is_cancelled = threading.Event()

    def new_events():
        events = unread.copy()
        unread.clear()
        is_reading.set()
        is_cancelled.wait(20)
        return events

    story = feed.Story(tmp_path, 0, SimpleNamespace(new_events=new_events))
    reading = asyncio.create_task(story.after(0))
    await asyncio.to_thread(is_reading.wait, 20)
    reading.cancel()
    await asyncio.wait([reading])
    is_cancelled.set()
    assert [event["text"] for event in await story.after(0)] == ["Killed redis"]


async def test_a_server_that_hangs_or_fails_stalls_nothing_else(page, monkeypatch):
    thaw = threading.Event()
    monkeypatch.setitem(readers.READERS, "rabbit", lambda *_: thaw.wait() and 1 / 0)
    async with listening(page) as next_of:
        try:
            assert [(await next_of("status"))["server"] for _ in range(5)] == ["redis"] * 5
            assert (await fetch(page, "act", **KILL)).status == 200
        finally:
            thaw.set()
        while (message := await next_of("status"))["server"] != "rabbit":
            pass
        assert message["error"] == "division by zero"


async def test_servers_are_read_only_while_a_page_is_open_and_pages_are_few(page, monkeypatch):
    monkeypatch.setattr(routes, "FEEDS_MAX", 1)
    await fetch(page)
    assert page.readings == []
    async with listening(page) as next_of:
        await next_of("status")
        async with listening(page) as next_of_second:
            assert await next_of_second("full") == 1
    async with asyncio.timeout(20):
        while any("Feed." in task.get_coro().__qualname__ for task in asyncio.all_tasks()):
            await fetch(page)


async def test_a_visitor_who_changes_views_quickly_counts_as_one_dashboard(page, monkeypatch):
    monkeypatch.setattr(feed, "TICK_S", 3600)  # so no failed write shows that a feed was closed
    for _ in range(3 * routes.FEEDS_MAX):
        async with page.client.get(f"{page.address}feed?view=kafka") as response:  # no Kafka, so no status is written
            assert (await response.content.readuntil(b"event: nodes")).startswith(b"event: hello")


async def test_the_feed_tells_the_events_of_this_run_and_marks_the_faults(page, tmp_path):
    line = "{}-01-01 00:00:00.000 notice  lab: {} [killed, lab/supervisor.py:1]\n"
    (tmp_path / "logs/lab.log").write_text(line.format(2001, "earlier run") + line.format(2999, "this run"))
    async with listening(page) as next_of:
        assert [(event["text"], event["fault"]) for event in await next_of("events")] == [("this run", True)]


def test_each_view_has_its_drawing():
    assert {path.stem for path in (routes.STATIC / "views").iterdir()} == {"stack", *readers.READERS}


@pytest.mark.processes
def test_up_prints_the_address_keeps_it_private_and_open_finds_it(tmp_path, monkeypatch):
    mini = Terminal(variables={"MINI_DATA": str(tmp_path), "DISPLAY": ":0"})
    opened = []
    monkeypatch.setattr("webbrowser.open", lambda address: opened.append(address) or True)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        started = mini(f"up -d redis --port redis=0 --port page={port}")
    try:
        address = mini("dashboard").strip()
        assert address in started and URL(address).port != port
        (argument,) = opened
        assert URL(address).path not in argument
        with build_opener(ProxyHandler({})).open(argument) as response:
            assert response.url == address
        token = URL(address).path.encode()
        holders = [path for path in tmp_path.rglob("*") if path.is_file() and token in path.read_bytes()]
        assert tmp_path / ADDRESS_FILE in holders
        assert {stat.S_IMODE(path.stat().st_mode) for path in holders} == {0o600}
    finally:
        mini("down")
    assert not (tmp_path / ADDRESS_FILE).exists()
    assert "no lab runs" in mini.refusal("dashboard")
