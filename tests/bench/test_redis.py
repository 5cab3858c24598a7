"""The benchmark measures what it says; its own figures are not judged here."""

import json
import sys

import pytest
from click.testing import CliRunner

from bench.redis import cluster, fsync, jobs, replication, stored_data
from bench.redis import rows as redis
from bench.redis.datasets import DATASETS
from bench.redis.rows import BASELINE, OURS, REAL, Figures, Load, Results, Size
from cli.main import main
from tooling.processes.peer import running

TINY = Size(rounds=1, requests=500, keys=2000, load_rounds=1)
BY_NAME = {test.name: test for test in redis.TESTS}


@pytest.mark.processes
def test_each_test_runs_on_the_real_server_and_on_the_baseline():
    results = Results(1, TINY.keys)
    redis.measure_rates(results, "off", redis.OFF, (REAL, BASELINE), TINY, lambda _: None)
    measured = {(depth, test, name) for _, depth, test, name in results.figures}
    everywhere = {(16, test.name, name) for test in redis.TESTS for name in ("redis-server", "floor")}
    unpipelined = {
        (1, test.name, name) for test in redis.TESTS if not test.pipelined_only for name in ("redis-server", "floor")
    }
    assert measured == everywhere | unpipelined | {(1, test.name, "redis-server") for test in redis.STREAM_TESTS}
    assert all(figures.rate > 0 for figures in results.figures.values())


@pytest.mark.processes
def test_a_server_that_does_not_start_is_named_and_the_rest_goes_on():

    lost = redis.Contestant("lost", lambda *_: running("lost", lambda *_: ["/nonexistent/server"], bool))
    results = Results(1, TINY.keys)
    redis.measure_rates(results, "off", (), (lost,), TINY, lambda _: None)
    assert "lost cannot be started" in results.absent["lost"]


@pytest.mark.processes
def test_a_bulk_load_reports_its_keys_and_memory():
    results = Results(1, TINY.keys)
    redis.measure_loads(results, (REAL,), TINY, lambda _: None)
    load = results.loads["redis-server"]
    assert load.rates[0] > 0
    assert 1 < load.private_mb[0] <= load.resident_mb[0] < 100


def test_the_file_of_sets_is_what_a_client_would_send(tmp_path):
    redis.write_sets(str(tmp_path / "sets"), 2)
    assert (tmp_path / "sets").read_bytes() == (
        b"*3\r\n$3\r\nSET\r\n$16\r\nkey:000000000000\r\n$7\r\nvalue:0\r\n"
        b"*3\r\n$3\r\nSET\r\n$16\r\nkey:000000000001\r\n$7\r\nvalue:1\r\n"
    )


def judged(test, depth, ours, real, baseline):
    results = Results(1, 10)
    for contestant, rate in ((OURS, ours), (REAL, real), (BASELINE, baseline)):
        results.figures["off", depth, test, contestant.name] = Figures([rate, rate * 9, rate / 9], [1.0])
    return next(line for line in redis.lines(results) if line.startswith(f"| {test}"))


def test_medians_ratios_and_aims_stand_in_the_table():
    assert "100,000" in judged("GET", 1, 90_000, 100_000, 100_000)
    assert "0.95 of redis-server ok" in judged("GET", 1, 95_000, 100_000, 50_000)
    assert "0.95 of redis-server SHORT" in judged("GET", 1, 94_000, 100_000, 50_000)
    assert "0.35 of redis-server ok" in judged("SET", 16, 35_000, 100_000, 900_000)
    assert "0.6 of redis-server SHORT" in judged("XADD", 1, 59_000, 100_000, 100_000)


def test_the_memory_of_a_stream_is_judged_against_the_real_server():
    results = Results(1, 10, stream_mb={"redis-server": (20, 100), "mini": (40, 201)})
    assert redis.lines(results)[-1].endswith("2.01 | memory <=2 of redis-server OVER |")


def test_memory_and_load_are_judged_too():
    results = Results(1, 10, loads={"mini": Load([240_000.0], [401.0], [500.0])})
    rate, private, _ = redis.lines(results)[-3:]
    assert rate.endswith("rate >=250000 SHORT |") and private.endswith("private <=400 MB OVER |")


@pytest.mark.processes
def test_the_command_prints_the_tables_and_keeps_every_figure(tmp_path, monkeypatch):
    monkeypatch.setattr(redis, "QUICK", TINY)
    monkeypatch.setattr(redis, "OURS", REAL)
    monkeypatch.setattr(
        redis,
        "measure_rates",
        lambda results, kind, *_: results.figures.update({(kind, 1, "GET", "mini"): Figures([5.0], [2.0])}),
    )
    monkeypatch.setattr(redis, "measure_loads", lambda *_: None)
    monkeypatch.setattr(redis, "measure_jobs", lambda *_: None)
    file = tmp_path / "figures.json"
    result = CliRunner().invoke(main, ["bench", "redis", "--quick", "--json", str(file)])
    assert result.exit_code == 0, result.output
    assert "-P 1, persistence off" in result.output
    assert [(row["test"], row["requests_per_s"]) for row in json.loads(file.read_text())["rates"]] == [
        ("GET", [5.0])
    ] * 2


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("--rows get-16,set --persistence off", ["off, -P 1, SET", "off, -P 16, GET"]),
        ("--rows rpop-16 --persistence everysec", ["everysec, -P 16, LPUSH", "everysec, -P 16, RPOP"]),
        ("--rows set", ["off, -P 1, SET", "everysec, -P 1, SET"]),
    ],
)
def test_only_the_chosen_rates_are_measured_and_those_that_make_their_data(monkeypatch, options, expected):
    measured = []

    def measure_rates(results, persistence, directives, contestants, size, note, rows):
        measured.extend(f"{persistence}, -P {depth}, {test.name}" for depth, test in rows)

    monkeypatch.setattr(redis.redis, "tool", str)
    monkeypatch.setattr(redis, "measure_rates", measure_rates)
    for part in ("measure_jobs", "measure_loads", "measure_stream_memory"):
        monkeypatch.setattr(redis, part, lambda *_: None)
    result = CliRunner().invoke(main, ["bench", "redis", *options.split()])
    assert (result.exit_code, measured) == (0, expected)


@pytest.mark.parametrize(
    ("options", "complaint"),
    [
        ("--rows mset", "mset; there are ping_mbulk, get, set"),
        ("--persistence always", "always; there are off, everysec"),
        ("--rows set --only-jobs", "go with neither"),
    ],
)
def test_a_choice_of_rates_that_cannot_be_measured_is_refused(options, complaint):
    result = CliRunner().invoke(main, ["bench", "redis", *options.split()])
    assert result.exit_code == 2
    assert complaint in result.output


@pytest.mark.processes
def test_the_jobs_are_measured_and_a_missing_library_is_named(tmp_path, monkeypatch):
    monkeypatch.setattr(jobs, "JOBS", {title: job._replace(repeats=2) for title, job in jobs.JOBS.items()})
    monkeypatch.setattr(jobs, "NODE_MODULES", tmp_path)
    monkeypatch.delenv("NODE_PATH", raising=False)
    file = tmp_path / "figures.json"
    result = CliRunner().invoke(main, ["bench", "redis", "--only-jobs", "--rounds", "1", "--json", str(file)])
    assert result.exit_code == 0, result.output
    assert "- bullmq did not take part: it is not installed" in result.output
    assert "CPU <=3 of redis-server" in result.output
    measured = json.loads(file.read_text())["jobs"]
    libraries = {"", "limits"} if jobs.is_installed("limits") else {""}
    assert list(measured) == [title for title, job in jobs.JOBS.items() if job.library in libraries]
    assert all(row[name]["cpu_us"][0] > 0 for row in measured.values() for name in ("redis-server", "mini"))


@pytest.mark.processes
def test_a_cluster_is_measured_and_judged(monkeypatch):
    monkeypatch.setattr(cluster, "SERVERS", {"mini": REAL.start})
    monkeypatch.setattr(cluster, "ROWS", {"SET, -P 16": ("SET", 16)})
    monkeypatch.setattr(cluster, "TURNS", 2)
    report = "\n".join(cluster.run(1, 2000, lambda _: None))
    assert report.count("| SET, -P 16") == 2 and "mini µs" in report


@pytest.mark.processes
def test_replication_is_measured_and_judged(monkeypatch):
    monkeypatch.setitem(replication.SERVERS, "mini", REAL.start)
    report = "\n".join(replication.run(1, 800, 100, lambda _: None))
    assert "kept >=0.55" in report and "start <=6 of redis-server" in report


@pytest.mark.processes
def test_each_dataset_is_written_and_loaded_again(monkeypatch):
    monkeypatch.setitem(replication.SERVERS, "mini", REAL.start)
    report = "\n".join(stored_data.run(stored_data.ROWS, 1, lambda _: None, share=0.002))
    assert report.count("| 100 hashes with six fields") == len(stored_data.STEPS)
    assert "source <=0.3 s" in report


@pytest.mark.processes
def test_our_server_keeps_an_applications_data_through_both_kinds_of_start():
    """There are enough keys for the fast paths."""
    requests = [each for dataset in DATASETS.values() for each in stored_data.requests_of(dataset, 0.02)[1]]
    with OURS.start("--appendonly", "yes", "--enable-debug-command", "yes") as peer:
        stored_data.write(peer, requests)
        written = stored_data.digest_of(peer)
        redis.say(peer.port, (b"SAVE",))
        for appendonly in ("yes", "no"):
            peer.child.command += ["--appendonly", appendonly]
            stored_data.start_cpu_s(peer)
            assert stored_data.digest_of(peer) == written


@pytest.mark.processes
def test_both_servers_sync_before_each_reply_in_the_report_on_the_fsync(monkeypatch):
    policies = []

    def measure(peer, *arguments, **options):
        with replication.client_of(peer) as client:
            policies.append((client.config_get("appendonly"), client.config_get("appendfsync")))
        return real_measure(peer, *arguments, **options)

    real_measure = fsync.measure
    monkeypatch.setattr(fsync, "measure", measure)
    result = CliRunner().invoke(main, ["bench", "redis-fsync", "--rounds", "1", "--requests", "10"])
    assert "| SET from 50 clients" in result.output and "| SET from one client" in result.output
    assert "mini / everysec" in result.output
    in_a_row = [({"appendonly": "yes"}, {"appendfsync": policy}) for policy in ("always", "always", "everysec")]
    assert policies == in_a_row * 2  # redis-server, miniredis, and the second miniredis that shows the price


def test_a_benchmark_without_its_client_library_says_how_to_get_it(monkeypatch):
    monkeypatch.setitem(sys.modules, "redis", None)
    monkeypatch.delitem(sys.modules, "bench.redis.replication")
    monkeypatch.delattr("bench.redis.replication")
    result = CliRunner().invoke(main, ["bench", "redis-replication"])
    assert result.exit_code == 1
    assert "this benchmark needs the client redis-py" in result.output
