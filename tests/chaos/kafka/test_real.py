"""Kafka chaos tests: some with real brokers, with and without librdkafka, and what their report says."""

import asyncio
import sys
from dataclasses import replace

import pytest

from chaos.frame import Violated, report_lines
from chaos.kafka.checker import History
from chaos.kafka.real import CHAOS_TESTS, SHORT, Plan, RealNemesis, Report, count
from chaos.kafka.real_clients import Outages
from chaos.kafka.real_cluster import ANSWER_S, RealCluster
from chaos.kafka.wire import Stored, batch_of
from chaos.real import all_chaos_tests, run
from chaos.violations import story_of


@pytest.mark.processes
def test_a_longer_test_needs_no_librdkafka_and_its_setup_outlasts_frozen_brokers(monkeypatch):
    create_topic = RealCluster.create_topic

    async def create_while_frozen(cluster, *arguments):
        for child in cluster.children.values():
            child.pause()
            asyncio.get_running_loop().call_later(ANSWER_S + 0.2, child.resume)
        await create_topic(cluster, *arguments)

    monkeypatch.setattr(RealCluster, "create_topic", create_while_frozen)
    monkeypatch.setitem(sys.modules, "confluent_kafka", None)
    report = run(
        CHAOS_TESTS["kafka-kill-leader"], rounds=1, outage=20
    )  # tests share a machine, so they do not judge times
    assert (report.violations, sum(report.faults.values())) == ([], 1)
    assert report.acknowledged > 0


@pytest.mark.processes
def test_partitions_that_move_while_brokers_are_killed_lose_nothing():
    report = run(all_chaos_tests()["kafka-rebalance"], seconds=1, outage=20)
    assert (report.violations, report.lost, sum(report.faults.values())) == ([], 0, 2)


@pytest.mark.processes
def test_an_election_from_outside_the_isr_is_caught_and_the_rounds_end_there():
    chaos_test = replace(SHORT, plan=Plan(("kill_after_shrink", "kill_member")))
    report = run(chaos_test, bug="unclean-election")
    title, *moments = story_of(report.violations, report.faults_by_round)
    assert title == "An acknowledged record is lost."
    assert any("although the ISR was only" in moment for moment in moments)
    assert not any("not in sync after" in violation for violation in report.violations)
    assert report.summary().rows()["left out"] == "the round for a consumer group"


def test_records_that_a_group_has_read_twice_are_permitted():
    summary = Report(faults={"kill_member": 1}, acknowledged=100, read_twice=7).summary()
    assert summary.rows()["permitted"] == "7 read twice, after a rebalance"
    assert [anomaly.number for anomaly in summary.guaranteed.anomalies] == [0]


@pytest.mark.parametrize("chaos_test", CHAOS_TESTS.values(), ids=lambda chaos_test: chaos_test.name)
def test_every_fault_of_a_chaos_test_is_one_that_the_nemesis_knows(chaos_test):
    assert all(callable(getattr(RealNemesis, fault)) for fault in chaos_test.plan.faults)


def test_a_report_names_faults_losses_and_outages():
    report = Report(
        seconds=120,
        faults={"pause_leader": 2, "kill_leader": 3},
        elections=5,
        takeovers=1,
        acknowledged=12_345,
        lost=1,
        refused={"_MSG_TIMED_OUT": 2},
        twice=4,
        moved=3,
        delivered=12_350,
        outages={0: (3.456, 17.0), 1: (0.5, 2.0)},
        slowest_s=3.5,
        violations=["partition 0: gone"],
    )
    assert report_lines(report) == [
        "faults                  3 kill leader, 2 pause leader; in 120 s",
        "elections               5 of partition leaders, 1 of controllers",
        "acknowledged            12,345",
        "  of them lost          1",
        "given up by producers   2 _MSG_TIMED_OUT",
        "stored twice            4 of the plain producer, 0 of the idempotent",
        "stored out of order     3 of the plain producer, 0 of the idempotent",
        "delivered to consumers  12,350",
        "longest unavailability  3.46 s",
        "  of partition 0        3.46 s, until 17.00 s",
        "  of partition 1        0.50 s, until 2.00 s",
        "slowest record          3.50 s from the producer to its acknowledgement",
        "VIOLATION  partition 0: gone",
    ]


def test_lost_and_repeated_records_are_counted():
    history = History()
    plain, idempotent = history.producer("plain", 0, False), history.producer("idempotent", 0, True)
    plain.values, plain.offsets = [b"a", b"b", b"c"], {0: 0, 1: 1}
    idempotent.values, idempotent.offsets = [b"x"], {0: 2}
    report = Report()
    count(history, 0, [Stored(0, b"a"), Stored(1, b"a"), Stored(2, b"x"), Stored(3, b"x")], report)
    assert (report.lost, report.twice, report.twice_idempotent) == (1, 1, 1)


def test_records_that_stand_before_what_was_sent_before_them_are_counted():
    history = History()
    plain = history.producer("plain", 0, False)
    plain.values = [b"a", b"b", b"c", b"d"]
    report = Report()
    count(history, 0, [Stored(at, value) for at, value in enumerate((b"b", b"c", b"a", b"d"))], report)
    assert (report.moved, report.moved_idempotent) == (1, 0)


@pytest.mark.parametrize("idempotent", [True, False])
def test_a_duplicate_is_certain_once_it_is_read_but_only_for_an_idempotent_producer(idempotent):
    history = History()
    history.producer("ann", 0, idempotent).values = [b"a"]
    history.was_read(0, Stored(0, b"a"))
    history.was_read(0, Stored(0, b"a"))
    assert not history.has_read_a_violation()
    history.was_read(0, Stored(1, b"a"))
    assert history.has_read_a_violation() == idempotent


def test_the_checker_asks_order_only_of_clients_that_keep_it():
    log = batch_of([b"b", b"a"], 0)
    for ordered in (False, True):
        history = History()
        sent = history.producer("plain", 0, False)
        sent.values, sent.ordered = [b"a", b"b"], ordered
        if ordered:
            with pytest.raises(Violated, match="reordered"):
                history.verify({0: {1: log}})
        else:
            history.verify({0: {1: log}})


def test_an_outage_is_the_longest_pause_between_two_acknowledgements_of_a_partition():
    outages = Outages()
    for partition, now in ((0, 1.0), (1, 1.0), (0, 4.0), (1, 1.5), (0, 5.0), (1, 2.0)):
        outages.served(partition, now)
    assert outages.longest == {0: (3.0, 4.0), 1: (0.5, 1.5)}
