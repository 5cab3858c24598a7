"""The benchmark measures what it says; its own figures are not judged here."""

import json
from contextlib import nullcontext
from itertools import chain, count, repeat

import pytest
from click.testing import CliRunner

from bench.kafka import rows as kafka
from bench.kafka import tls
from bench.kafka.driver import Measured
from bench.kafka.rows import ROWS, Figures, Results, Size
from bench.kafka.servers import BASELINE, OURS, REAL, Contestant
from cli.main import main
from tooling.processes.peer import running

TINY = Size(rounds=1, seconds=0.1)
BY_KEY = {row.key: row for row in ROWS}
RATES = ["full", "100", "10", "1", "small", "idempotent", "consume", "consume4"]


@pytest.mark.processes
def test_every_row_of_one_broker_is_measured_on_the_baseline(monkeypatch):
    monkeypatch.setattr(kafka, "FILL_BYTES", 10 * kafka.MB)
    monkeypatch.setattr(kafka, "VOLUME", 10 * kafka.MB)
    monkeypatch.setattr(kafka, "REST_S", 0)
    results = kafka.run(TINY, [row for row in ROWS if row.brokers == 1], [BASELINE])
    assert (results.faults, results.absent) == ([], {})
    assert set(results.figures) == {(key, "floor") for key in [*RATES, "latency", "crowd", "start"]}
    assert all(results.figures[key, "floor"].median("rates") > 0 for key in [*RATES, "latency", "crowd"])
    assert all(len(results.figures[key, "floor"].cpu_ms) == 1 for key in RATES)  # in ticks of 10 ms: may well be 0
    assert 5 < results.figures["start", "floor"].median("memory_mb") < 200
    assert set(results.warm_up) == {(key, "floor") for key in [*RATES, "latency", "crowd"]}


@pytest.mark.processes
@pytest.mark.parametrize("key", ["librdkafka", "compacted", "stream"])
def test_librdkafka_is_measured_on_ours(monkeypatch, key):
    monkeypatch.setattr(kafka, "CLIENT_BYTES", kafka.MB)
    monkeypatch.setattr(kafka, "VOLUME", kafka.MB)
    results = kafka.run(Size(rounds=0), [BY_KEY[key]], [OURS])
    assert (results.faults, results.absent) == ([], {})
    assert results.warm_up[key, "mini"].cpu_us[0] > 0


@pytest.mark.processes
def test_the_synced_rows_are_measured_on_a_broker_with_our_defaults(monkeypatch):
    settings = []
    monkeypatch.setattr(kafka, "VOLUME", kafka.MB)
    monkeypatch.setattr(
        kafka,
        "wait_gone",
        lambda broker, *_: settings.append((broker.nodes[0].directory / "server.properties").read_text()),
    )
    keys = ["synced-1", "window-100", "commits"]
    results = kafka.run(Size(rounds=0, seconds=0.1), [BY_KEY[key] for key in keys], [OURS, BASELINE])
    assert (results.faults, results.absent) == ([], {})
    assert set(results.warm_up) == {(key, "mini") for key in keys}
    assert all(figures.rates[0] > 0 for figures in results.warm_up.values())
    assert settings
    assert not any("log.flush" in text for text in settings)


@pytest.mark.parametrize(
    "key, said, not_said", [("commits", kafka.SYNCED, kafka.NOT_SYNCED), ("full", kafka.NOT_SYNCED, kafka.SYNCED)]
)
def test_a_report_says_whether_the_brokers_waited_for_an_fsync(key, said, not_said):
    report = " ".join(kafka.lines(Results(1, 1.0, {(key, "mini"): Figures(rates=[1.0])})))
    assert said in report
    assert not_said not in report


@pytest.mark.processes
def test_the_command_measures_each_row_with_tls_and_without(tmp_path, monkeypatch):
    monkeypatch.setattr(kafka, "CLIENT_BYTES", kafka.MB // 10)
    monkeypatch.setattr(kafka, "wait_gone", lambda *_: None)
    file = tmp_path / "figures.json"
    options = ["--tls", "--quick", "--seconds", "0.1", "--servers", "mini", "--json", str(file)]
    result = CliRunner().invoke(main, ["bench", "kafka", *options])
    assert result.exit_code == 0, result.output
    figures = json.loads(file.read_text())["figures"]
    rounds = {each["row"]: (len(each["tls_us"]), len(each["plain_us"])) for each in figures}
    assert rounds == {row.text: (1, 1) for row in tls.ROWS}


@pytest.mark.processes
def test_a_move_is_timed_with_and_without_a_throttle(monkeypatch):
    monkeypatch.setattr(kafka, "FILL_BYTES", 5 * kafka.MB)
    monkeypatch.setattr(kafka, "THROTTLED_S", 1)
    results = kafka.run(Size(rounds=0), [BY_KEY["move"], BY_KEY["throttle"]], [OURS])
    assert (results.faults, results.absent) == ([], {})
    assert results.warm_up["move", "mini"].rates[0] > 0 and results.warm_up["throttle", "mini"].rate_percent[0] > 0


@pytest.mark.processes
def test_a_server_that_does_not_start_is_named_and_the_rest_goes_on():
    lost = Contestant("lost", lambda size: running("lost", lambda *_: ["/nonexistent/server"], bool), sizes=(1,))
    results = kafka.run(TINY, [BY_KEY["1"]], [lost, BASELINE])
    assert "lost cannot be started" in results.absent["lost, one broker"]
    assert set(results.figures) == {("1", "floor")}


def test_acknowledged_messages_without_an_offset_of_their_own_are_a_fault():
    sound = Measured(1, 10, 100, 10, 1.0, {}, 0.1, {})
    kafka.no_faults(sound)
    with pytest.raises(kafka.Fault, match="11 messages acknowledged, by their offsets 10"):
        kafka.no_faults(Measured(1, 11, 100, 10, 1.0, {}, 0.1, {}))
    with pytest.raises(kafka.Fault, match=r"errors by code: \{'6': 1\}"):
        kafka.no_faults(Measured(1, 10, 100, 10, 1.0, {}, 0.1, {"6": 1}))


def test_kafka_is_measured_once_its_rate_is_steady_and_a_row_that_keeps_rising_is_dropped(monkeypatch):
    rates = {"1": chain(range(10, 100, 10), repeat(100)), "10": count(100, 3)}
    monkeypatch.setitem(kafka.MEASURE, "produce", lambda _, row, *rest: rest[-1].add(rates=next(rates[row.key])))
    results, jvm = Results(1, 0.1), Contestant(REAL.name, nullcontext)
    kafka.measure_loads(results, 1, [[BY_KEY[key] for key in rates]], [jvm], TINY, print)
    assert results.figures == {("1", "kafka"): Figures(rates=[100])}
    assert "- The row 10 did not take part: Apache Kafka's rate was not steady after 45 runs" in kafka.lines(results)


def judged(row, figure, **medians):
    """Return the line of a row.  Each server gets its figure, one lower outlier and one higher outlier."""
    results = Results(3, 1.0)
    for name, value in medians.items():
        results.figures[row, name] = Figures(**{figure: [value * 9, value, value / 9]})
    return " ".join(kafka.lines(results)[-1].strip("| ").split())


def test_rates_are_judged_by_kafka_and_by_the_baseline():
    assert judged("full", "rates", mini=150.0, kafka=100.0, floor=300.0).endswith(
        "rate >=1.5 of kafka ok, rate >=0.5 of floor ok"
    )
    assert judged("full", "rates", mini=149.0, kafka=100.0, floor=300.0).endswith(
        "rate >=1.5 of kafka SHORT, rate >=0.5 of floor SHORT"
    )
    assert judged("consume", "rates", mini=90.0, kafka=100.0).endswith("rate >=0.9 of kafka ok")
    assert judged("synced-1", "rates", mini=199.0, kafka=100.0).endswith("rate >=2 of kafka SHORT")
    assert judged("3-10", "rates", mini=129.0, kafka=100.0).endswith("rate >=1.3 of kafka SHORT")


@pytest.mark.parametrize(
    "row, figure, most",
    [
        ("latency", "p50_ms", 0.2),
        ("latency", "p99_ms", 0.5),
        ("crowd", "p99_ms", 10),
        ("throttle", "rate_percent", 120),
        ("start", "start_ms", 500),
        ("start", "memory_mb", 60),
        ("3-latency", "p50_ms", 0.55),
        ("3-start", "start_ms", 2000),
    ],
)
def test_what_has_a_bound_of_its_own_is_judged_by_it(row, figure, most):
    results = Results(1, 1.0, {(row, "mini"): Figures(**{figure: [most]})})
    assert kafka.lines(results)[-1].endswith(" ok |")
    results = Results(1, 1.0, {(row, "mini"): Figures(**{figure: [most * 1.01]})})
    assert kafka.lines(results)[-1].endswith(" OVER |")


def test_cpu_is_judged_by_kafka():
    assert judged("small", "cpu_ms", mini=1.0, kafka=2.0).endswith("CPU <=0.5 of kafka ok")
    assert judged("small", "cpu_ms", mini=1.1, kafka=2.0).endswith("CPU <=0.5 of kafka OVER")


@pytest.mark.processes
def test_the_command_measures_the_rows_and_servers_it_is_told_to(tmp_path, monkeypatch):
    file = tmp_path / "figures.json"
    options = ["--rounds", "1", "--seconds", "0.1", "--rows", "1,latency", "--servers", "floor", "--json", str(file)]
    result = CliRunner().invoke(main, ["bench", "kafka", *options])
    assert result.exit_code == 0, result.output
    assert "1 KB, 1 a batch" in result.output
    kept = json.loads(file.read_text())
    assert [(row["row"], row["server"], len(row["rates"])) for row in kept["rows"]] == [
        ("1", "floor", 1),
        ("latency", "floor", 1),
    ]


@pytest.mark.parametrize("wrong", [["--rows", "none"], ["--servers", "none"]])
def test_an_unknown_name_is_refused_with_the_valid_ones(wrong):
    result = CliRunner().invoke(main, ["bench", "kafka", *wrong])
    assert result.exit_code == 2
    assert "none; there are" in result.output


def test_kafka_and_ours_form_clusters_of_three():
    assert [contestant.sizes for contestant in (REAL, OURS, BASELINE)] == [(1, 2, 3), (1, 2, 3), (1,)]
