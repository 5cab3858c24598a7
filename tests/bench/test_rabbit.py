"""The benchmark measures what it says; its own figures are not judged here."""

import json

import pytest
from click.testing import CliRunner

from bench.rabbit import rows as rabbit
from bench.rabbit import tls
from bench.rabbit.load import Preparing, drive
from bench.rabbit.rows import BASELINE, OURS, ROWS, Contestant, Figures, Results, Size
from cli.main import main
from tooling.processes.child import ChildError
from tooling.processes.peer import running
from tooling.processes.rabbit import mini_rabbit

TINY = Size(rounds=1, seconds=0.1, drained=500, restarted=500)
BY_KEY = {row.key: row for row in ROWS}


@pytest.mark.processes
def test_every_row_is_measured_on_the_baseline(monkeypatch):
    monkeypatch.setattr(rabbit, "REST_S", 0)
    monkeypatch.setattr(rabbit, "BACKLOG_BYTES", 1_000_000)
    rows = [row for row in ROWS if row.kind not in ("restart", "client")]
    results = rabbit.run(TINY, rows, [BASELINE])
    assert (results.faults, results.absent) == ([], {})
    assert set(results.figures) == {(row.key, "floor") for row in rows}
    assert all(len(results.figures[row.key, "floor"].rates) == 1 for row in rows if row.kind != "start")
    assert results.figures["transient", "floor"].median("rates") > 0


@pytest.mark.processes
def test_pika_is_measured_on_ours_and_not_on_the_baseline():
    results = rabbit.run(TINY, [BY_KEY["pika"]], [OURS, BASELINE])
    assert (results.faults, set(results.figures)) == ([], {("pika", "mini")})
    assert results.figures["pika", "mini"].median("rates") > 0


@pytest.mark.processes
def test_the_second_row_of_pika_has_a_quorum_queue():
    with (
        mini_rabbit() as broker,
        rabbit.prepared(broker.port, BY_KEY["pika-quorum"]),
        Preparing(broker.port) as client,
        pytest.raises(ChildError, match=r"inequivalent arg 'x-queue-type'.*current is.*'quorum'"),
    ):
        client.queue("q0", durable=True, arguments={"x-queue-type": "classic"})


@pytest.mark.processes
def test_each_row_is_measured_with_tls_and_without():
    results = tls.run(TINY, tls.ROWS, [each for each in tls.CONTESTANTS if each.name == "mini"])
    rounds = {key: (len(each.tls_us), len(each.plain_us)) for key, each in results.figures.items()}
    assert (results.absent, rounds) == ({}, {(row.text, "mini"): (1, 1) for row in tls.ROWS})


@pytest.mark.processes
def test_ours_has_all_messages_after_a_kill(monkeypatch):
    monkeypatch.setattr(rabbit, "REST_S", 0)
    results = rabbit.run(TINY, [BY_KEY["restart"]], [OURS])
    assert (results.faults, results.absent) == ([], {})
    assert results.figures["restart", "mini"].median("start_ms") > 0


@pytest.mark.processes
def test_a_broker_that_does_not_start_is_named_and_the_rest_goes_on():
    lost = Contestant("lost", lambda: running("lost", lambda *_: ["/nonexistent/server"], bool))
    results = rabbit.run(TINY, [BY_KEY["transient"]], [lost, BASELINE])
    assert "lost cannot be started" in results.absent["lost"]
    assert set(results.figures) == {("transient", "floor")}


@pytest.mark.processes
def test_each_message_is_counted_once_for_each_queue():
    with rabbit.baseline() as broker, rabbit.prepared(broker.port, BY_KEY["fanout"]):
        measured = drive(broker.port, *BY_KEY["fanout"].load, "--count=100", "--seconds=10")
    assert (measured.published, measured.delivered) == (100, 1000)


@pytest.mark.processes
def test_confirms_are_counted_and_the_messages_are_there():
    with rabbit.baseline() as broker, Preparing(broker.port) as client:
        client.queue("q0", durable=True)
        measured = drive(broker.port, *BY_KEY["kept-100"].load, "--count=300", "--seconds=10")
        assert (measured.published, measured.confirmed, client.queue("q0", passive=True)) == (300, 300, 300)


@pytest.mark.processes
def test_a_broker_that_refuses_ends_the_driver_with_its_own_words():
    with mini_rabbit() as broker, pytest.raises(ChildError, match="NOT_FOUND - no queue 'q0'"):
        drive(broker.port, "--consumers=1", "--count=1", "--seconds=5")


def judged(row, figure, **medians):
    """Return a row of the table.  Each broker gets its figure, one lower outlier and one higher outlier."""
    results = Results(TINY)
    for name, value in medians.items():
        results.figures[row, name] = Figures(**{figure: [value * 9, value, value / 9]})
    return " ".join(rabbit.lines(results)[-1].split())


def test_a_rate_is_judged_by_that_of_rabbitmq():
    assert "| 2.50 | rate >=2.5 of RabbitMQ ok |" in judged("kept-100", "rates", RabbitMQ=1000.0, mini=2500.0)
    assert "| 2.40 | rate >=2.5 of RabbitMQ SHORT |" in judged("kept-100", "rates", RabbitMQ=1000.0, mini=2400.0)


def test_a_latency_is_judged_by_that_of_rabbitmq():
    assert judged("latency", "p50_ms", RabbitMQ=0.2, mini=0.1).endswith("| p50 <=1 of RabbitMQ ok |")
    assert judged("latency", "p50_ms", RabbitMQ=0.1, mini=0.2).endswith("| p50 <=1 of RabbitMQ OVER |")


@pytest.mark.processes
def test_the_command_prints_a_table_and_keeps_every_figure(tmp_path):
    kept = tmp_path / "figures.json"
    words = ["bench", "rabbit", "--quick", "--seconds", "0.1", "--rows", "transient", "--servers", "floor"]
    ended = CliRunner().invoke(main, [*words, "--json", str(kept)])
    assert ended.exit_code == 0, ended.output
    assert "| transient, to a waiting auto-ack consumer |" in ended.output
    assert [(each["row"], each["server"]) for each in json.loads(kept.read_text())["figures"]] == [
        ("transient", "floor")
    ]
