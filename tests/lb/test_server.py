"""Reloads, discovery, the admin port, and the end."""

import asyncio

import h11
import httpx
import pytest
from click.testing import CliRunner
from prometheus_client.parser import text_string_to_metric_families

from cli.lb.admin import show
from cli.main import main
from lb.admin.status import status_of
from tests.lb.rig import HOST, admin_of, now, ok, on_sockets, request, simulated
from tests.terminal import Terminal
from tests.waiting import eventually
from tooling.status.lb import with_shares


@simulated
async def test_a_request_keeps_its_configuration_and_its_connection_gets_the_next(rig):
    old, new = await rig.several("on")
    old.delay = 1
    await rig.start('response_headers.set.V = "1"', backends=old.port)
    client = await rig.connect()
    client.write(request() * 2)
    await eventually(lambda: old.requests)
    await rig.reload('response_headers.set.V = "2"', backends=new.port)
    assert [(each.body, each["v"]) for each in (await client.ask(), await client.ask())] == [(b"o", "1"), (b"n", "2")]


@simulated
async def test_health_survives_a_reload_unless_the_check_is_removed(rig):
    origin = await rig.origin()
    await rig.start(pool=(check := 'check = { path = "/", status = 204 }\n'))
    await asyncio.sleep(10)
    await rig.reload(pool=check.replace("}", ", interval = 1 }") + 'algorithm = "random"')
    assert rig.backend(origin).state(now()) == "down"
    await rig.reload()
    probes = len(origin.requests)
    await asyncio.sleep(10)
    assert (rig.backend(origin).state(now()), len(origin.requests)) == ("up", probes)


@on_sockets
async def test_warnings_are_told_at_the_start_and_at_a_reload(rig, caplog):
    await rig.start(pool="timeouts.connect = 5000", backends=1)
    assert caplog.text.count("not milliseconds") == 1
    arguments = ["lb", "reload", "--admin-port", await admin_of(rig)]
    assert "not milliseconds" in (await asyncio.to_thread(CliRunner().invoke, main, arguments)).output
    assert caplog.text.count("not milliseconds") == 2


@simulated
async def test_a_refused_reload_changes_nothing(rig):
    a, b = await rig.several("ab")
    await rig.start(backends=a.port)
    more = "".join(f'[[listeners]]\nlisten = {port}\npool = "web"\n' for port in (81, a.port))
    assert "is taken" in await rig.reload(more, backends=b.port)
    assert "line 4" in await rig.reload("typo = 1", backends=b.port)
    assert await rig.who() == "a"
    with pytest.raises(ConnectionRefusedError):
        await rig.connect(81)


@pytest.mark.parametrize("change", ["moved", "protected", "stopped"])
@simulated
async def test_a_request_in_flight_is_finished_when_its_listener_goes(rig, change):
    origin = await rig.origin()
    origin.delay = 1
    await rig.start(drain_seconds=5)
    busy, idle = await rig.connect(), await rig.connect()
    await idle.ask(request())
    busy.write(request())
    await eventually(lambda: len(origin.requests) == 2)
    rig.content = rig.content.replace(
        "listen = 0", "listen = 81" if change == "moved" else 'listen = 0\naccept_proxy = "::1"'
    )
    await (rig.server.stop() if change == "stopped" else rig.server.reloaded())
    answer = await busy.ask()
    assert (answer.body, answer["connection"], await idle.reader.read()) == (b"a", "close", b"")


@simulated
async def test_a_file_of_backends_is_followed_but_not_into_a_mistake(rig):
    (a, b), file = await rig.several("ab"), rig.folder / "backends.txt"
    file.write_text(f"{a.port}\n")
    await rig.start(pool='backends_file = "backends.txt"', backends="[]")
    assert await rig.who(2) == "aa"
    for content in f"\ufeff{HOST}:{b.port} weight=2 # new\r\n{a.port} standby\r\n", "", "what?", None:
        file.unlink() if content is None else file.write_text(content)
        await asyncio.sleep(1.5)
        assert await rig.who(2) == "bb"


@on_sockets
async def test_the_commands_steer_a_running_balancer(rig):
    a, b, spare = await rig.several("abs")
    await rig.start(
        backends=f"[{a.port}, {b.port}, {{ address = {spare.port}, standby = true }}]", admin_password="sésame"
    )
    mini = Terminal(f"lb {{}} --admin {await admin_of(rig)} --password sésame")
    for line, said, serving in [
        (f"drain {a.port} --wait", "drained", "b"),
        ("reload", "reloaded lb.toml", "b"),
        (f"enable {a.port}", "up", "ab"),
        ("failover web", "failed over", "s"),
        ("failback web", "standby", "ab"),
        (f"disable {spare.port}", "disabled", "ab"),
        ("failover web", "no standby that is up", "ab"),
        ("drain 1", "there is no backend", "ab"),
        ("status --json", '"p99_ms"', "ab"),
    ]:
        assert said in (await asyncio.to_thread(mini.run, line)).output
        assert set(await rig.who(2)) == set(serving)


def shown_row(status, capsys):
    """Return the cells of the only backend in the table of `mini lb status`, by their columns."""
    show(with_shares(status))
    _, head, row = capsys.readouterr().out.splitlines()
    return dict(zip(head.split(), row.split(), strict=True))


@pytest.mark.parametrize("fast_paths", [True, False])
@simulated
async def test_a_backend_that_answers_500_at_once_shows_its_failures_and_its_real_latency(rig, capsys, fast_paths):
    origin = await rig.origin()
    origin.delay = 0.02
    await rig.start(fast_paths=fast_paths)
    for status in (200, 404, 500, 503):
        origin.answer = ok(status=status)
        await asyncio.sleep(5)  # the earlier samples fade
        await rig.ask()

    status = status_of(rig.server)
    (backend,) = status["pools"][0]["backends"]
    assert (backend["failures"], backend["errors"], round(backend["recent_ms"])) == (0, 2, 1000)
    row = shown_row(status, capsys)
    assert (row["failures"], float(row["latency_ms"])) == ("2", pytest.approx(20, abs=5))


@pytest.mark.parametrize("fast_paths", [True, False])
@pytest.mark.parametrize("status", [200, 500])
@simulated
async def test_a_response_that_breaks_off_is_one_failure(rig, capsys, status, fast_paths):
    origin = await rig.origin()
    await rig.start(fast_paths=fast_paths)
    origin.answer = ok(status=500)
    await rig.ask()
    origin.answer = ok(b"whole", status=status)[:-1]
    origin.closes = True
    with pytest.raises((h11.RemoteProtocolError, ConnectionError)):
        await rig.ask()

    row = shown_row(status_of(rig.server), capsys)
    assert (row["requests"], row["failures"]) == ("2", "2")


@on_sockets
async def test_the_admin_port_reaches_a_backend_with_braces_in_its_address(rig):
    await rig.start(backends='["unix:/missing/${name}.sock"]')
    async with httpx.AsyncClient(base_url=await admin_of(rig), trust_env=False) as http:
        response = await http.post("/api/pools/web/backends/unix%3A%2Fmissing%2F%24%7Bname%7D.sock/disable")
        assert (response.status_code, [each.mode for each in rig.pool.backends.values()]) == (200, ["disabled"])


@on_sockets
async def test_the_admin_port_has_metrics_and_refuses_unauthorized_requests(rig):
    await rig.origin()
    await rig.start()
    await rig.who(3)
    async with httpx.AsyncClient(base_url=await admin_of(rig), trust_env=False) as http:
        families = text_string_to_metric_families((await http.get("/metrics")).text)
        samples = {sample.name: sample.value for family in families for sample in family.samples}
        assert [
            samples[f"lb_{name}"] for name in ("answers_total", "backend_up", "backend_response_seconds_count")
        ] == [3, 1, 3]
        for headers in {"Origin": "http://other.test"}, {"Origin": "null"}, {"Host": "rebound.test"}:
            assert (await http.post("/api/reload", headers=headers)).status_code == 403
        assert (await http.get("/", auth=("", "needless"))).status_code == 200
        rig.server.settings.admin_password = "right"
        assert (await http.get("/", auth=("", "right"), headers={"Host": "lb.test"})).status_code == 200
        statuses = [(await http.get("/", auth=auth)).status_code for auth in (None, ("", "wrong"), ("", "right"))]
        assert (statuses, rig.server.reloads["done"]) == ([401, 401, 200], 0)
