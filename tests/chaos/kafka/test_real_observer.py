"""What the lab sees of a cluster, from answers as brokers give them."""

import asyncio

import pytest

from chaos.kafka.real_observer import NodeState, Watch, figures_of
from chaos.kafka.wire import LeaderAndIsr


@pytest.fixture
async def watch():
    said = []
    watch = Watch("chaos", 1, {1: 0, 2: 0, 3: 0}, {1: 0, 2: 0, 3: 0}, said.append)
    watch.said = said
    return watch


def node_state(leaders, **figures):
    return NodeState(0.0, leaders, figures)


def test_metrics_are_read_without_labels_and_prefix():
    text = (
        "# HELP minikafka_leaders Partitions led here.\n"
        "minikafka_leaders 3.0\n"
        "minikafka_isr_shrinks_total 2.0\n"
        'minikafka_connections_dropped_total{limit="idle"} 0.0\n'
        "process_open_fds 12.0\n"
    )
    assert figures_of(text) == {"leaders": 3.0, "isr_shrinks": 2.0}


async def test_a_higher_leader_epoch_is_news_and_a_lower_one_is_not(watch):
    watch._compare(1, node_state({0: LeaderAndIsr(1, 0, (1, 2, 3))}))
    watch._compare(2, node_state({0: LeaderAndIsr(2, 1, (2, 3))}))
    watch._compare(1, node_state({0: LeaderAndIsr(1, 0, (1, 2, 3))}))
    assert watch.leaders == {0: LeaderAndIsr(2, 1, (2, 3))}
    assert (watch.said, watch.elections) == (["  partition 0 is led by kafka-2 in epoch 1"], 1)


async def test_of_an_in_sync_set_the_leader_is_believed(watch):
    watch._compare(1, node_state({0: LeaderAndIsr(1, 0, (1, 2, 3))}))
    watch._compare(2, node_state({0: LeaderAndIsr(1, 0, (1, 2), (1, 2, 3))}))
    assert watch.said == []
    watch._compare(1, node_state({0: LeaderAndIsr(1, 0, (1, 3), (1, 2, 3))}))
    assert watch.said == ["  kafka-2 is out of the in-sync replicas (ISR)"]


async def test_the_active_controller_is_the_one_of_the_highest_term(watch):
    watch._compare(1, node_state({}, active_controller=1, quorum_term=1))
    watch._compare(2, node_state({}, active_controller=1, quorum_term=2))
    watch._compare(1, node_state({}, active_controller=1, quorum_term=1))
    assert (watch.controller(), watch.takeovers) == (2, 1)
    assert watch.said == ["  kafka-2 is elected as the active controller"]


async def test_what_a_node_is_in_charge_of_is_told_with_its_fault(watch):
    watch._compare(2, node_state({0: LeaderAndIsr(2, 0, (1, 2, 3))}, active_controller=1, quorum_term=1))
    assert (watch.role_of(1), watch.role_of(2)) == ("a follower", "the active controller and the leader of partition 0")


async def test_what_is_missing_to_be_whole_is_named(watch):
    watch._compare(2, node_state({0: LeaderAndIsr(2, 0, (2, 3))}))
    now = asyncio.get_running_loop().time()
    watch.node_states[1] = NodeState(now, {}, {"fenced": 1})
    watch.node_states[2] = NodeState(now, {}, {"fenced": 0, "under_replicated_partitions": 2})
    assert watch.missing() == [
        "kafka-1 is fenced",
        "kafka-2 leads 2 under-replicated partitions",
        "kafka-3 does not answer",
        "partition 0 has in sync 2 3",
    ]
