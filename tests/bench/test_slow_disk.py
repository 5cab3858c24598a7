"""`mini bench slow-disk` measures what it says.  Its figures are not judged here."""

import socket
from contextlib import nullcontext
from itertools import pairwise
from statistics import mean, stdev
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from bench.slow_disk import arrivals, rows
from bench.slow_disk.arrivals import poisson_arrivals, waits_s
from cli.bench import bench
from tests.bench.rig import cells
from tooling.processes.child import ChildError
from tooling.processes.peer import PeerMissing


def run(*options):
    return CliRunner().invoke(bench, ["slow-disk", "--rounds=1", "--seconds=0.1", *options], catch_exceptions=False)


@pytest.fixture
def rates(monkeypatch):
    """Replace the servers with stand-ins, which report the rates in the returned dict."""
    found = dict.fromkeys(rows.SERVERS, 200.0)
    monkeypatch.setattr(rows, "slow_disk", nullcontext)
    for name in found:
        server = SimpleNamespace(rate=lambda *_, name=name: found[name], waits_s=lambda *_: [0.005], version=str)
        monkeypatch.setitem(rows.SERVERS, name, lambda server=server: nullcontext(server))
    return found


@pytest.mark.processes
def test_the_delay_reaches_each_store_and_each_row_has_figures(monkeypatch):
    def missing():
        raise PeerMissing("it starts too slowly for this test")

    monkeypatch.setitem(rows.SERVERS, "RabbitMQ", missing)
    monkeypatch.setitem(rows.SERVERS, "Apache Kafka", missing)
    result = run("--delays=4", "--clients=2")
    assert result.exit_code == 0
    assert "- RabbitMQ did not take part" in result.stdout
    assert "a delay before each fsync, and not a real device" in " ".join(result.stdout.split())
    found = cells(result.stdout.splitlines())
    for store in ("miniredis", "kvstore", "minikafka", "minirabbit"):
        for row in ("2 clients", "500 a second: mean", "500 a second: p99"):
            original, ours, ratio = found[f"{store}, {row}"]
            assert float(ours) > 0
            assert (original == "-") == (ratio == "-") == (store in ("minikafka", "minirabbit"))


def test_the_aims_hold_only_for_their_delay_and_their_clients(rates):
    rates["kvstore"] = 240.0
    found = cells(run("--stores=kvstore", "--delays=4", "--clients=2,8,50").stdout.splitlines())
    assert found["kvstore, 2 clients"] == ["200", "240", "1.20", "-"]
    assert found["kvstore, 8 clients"] == ["200", "240", "1.20", "rate >=1.5 of original SHORT"]
    assert found["kvstore, 50 clients"] == ["200", "240", "1.20", "rate >=1.1 of original ok"]
    assert "aim" not in run("--delays=0,2").stdout


def test_a_server_that_is_faster_than_the_delay_allows_is_a_fault_and_gets_no_figure(rates):
    rates["RabbitMQ"] = 2000.0
    result = run("--delays=4", "--clients=8")
    assert result.exit_code == 1
    assert "- FAULT: RabbitMQ answers a lone client in 0.50 ms, with fsyncs delayed by 4 ms" in result.stdout
    assert cells(result.stdout.splitlines())["minirabbit, 8 clients"] == ["-", "200", "-", "-"]


@pytest.mark.parametrize("option", ["--delays=-1", "--delays=nan", "--delays=", "--clients=1,65", "--stores=kafka"])
def test_a_wrong_option_is_refused(option):
    result = run(option)
    assert result.exit_code == 2
    assert option.partition("=")[0] in result.stderr


def test_arrivals_repeat_with_their_seed_and_have_exponential_gaps():
    times = poisson_arrivals(1000, 5, seed=1)
    assert times == poisson_arrivals(1000, 5, seed=1) != poisson_arrivals(1000, 5, seed=2)
    gaps = [later - earlier for earlier, later in pairwise(times)]
    assert (mean(gaps), stdev(gaps)) == pytest.approx((0.001, 0.001), rel=0.1)


@pytest.mark.parametrize(("reply", "reason"), [(b"-MISCONF\r\n", "MISCONF"), (b"", "no reply")])
def test_a_write_that_is_not_acknowledged_gives_no_wait(monkeypatch, reply, reason):
    monkeypatch.setattr(arrivals, "DEADLINE_S", 0.01)
    client, server = socket.socketpair()
    with client, server, pytest.raises(ChildError, match=reason):
        server.sendall(reply)
        waits_s([client], b"request", b"+OK", [0.0])
