"""The alarms of minikafka."""

import asyncio

from pytest import approx

from chaos.planted import Change
from minikafka import metrics
from minikafka.client import admin
from minikafka.records.record import Record
from tests.contracts.alarms.cases import (
    METRICS_PORT,
    Alarm,
    Gauge,
    fails,
    fill_disk,
    free_disk,
    heal,
    killing,
    nothing,
    partitioning,
    starting,
)
from tests.contracts.servers.kafka.full_disk import Replicated
from tests.contracts.servers.kafka.subject import produce_request

PAUSE_S = 1.5  # less than a session, so the broker is not fenced


class Scraped(Replicated):
    """Three nodes.  n1 leads the partition of the items, which needs all three replicas for acks=all."""

    topic_settings = "min.insync.replicas=3"

    def settings_of(self, name):
        return super().settings_of(name) | {"admin-bind": name, "admin-port": METRICS_PORT}

    def build(self, host, request_stop):
        node = super().build(host, request_stop)
        node.make_admin = metrics.admin_of
        return node


async def create_topic_on_n3(subject):
    async with subject.client() as client:
        await admin.create_topic(client, "alone", assignments=[[3]])


async def write_item(subject):
    await subject.put([0])


async def write_without_a_follower(subject):
    """Kill n3, and write with acks=1.  The leader cannot commit that record before n3 is in sync again."""
    subject.world.kill("n3")
    request = produce_request(subject.batch([Record(b"1", b"uncommitted")]))
    request.acks = 1
    async with subject.client() as client:
        await client.ask(1, request)


async def write_to_a_full_leader(subject):
    """Let n1 refuse a batch.  It then asks to be fenced for a moment, so that another broker leads."""
    await fill_disk(subject)
    async with subject.client() as client:
        await client.ask(1, produce_request(subject.batch([Record(b"1", subject.item(1))])))


async def stall(subject):
    subject.world.pause("n1")
    await asyncio.sleep(PAUSE_S)
    subject.world.resume("n1")


ALARMS = {
    "the only replica is killed": Alarm(
        Scraped,
        killing("n3"),
        starting("n3"),
        [
            Gauge("minikafka_offline_partitions", hosts=("n1",)),
            Gauge("minikafka_offline_partitions", hosts=("n2",)),
            Gauge("minikafka_fenced_brokers"),
        ],
        prepare=create_topic_on_n3,
    ),
    "a follower is killed": Alarm(
        Scraped,
        write_without_a_follower,
        starting("n3"),
        [
            Gauge("minikafka_under_replicated_partitions"),
            Gauge("minikafka_under_min_isr_partitions"),
            Gauge("minikafka_high_watermark_lag_records"),
        ],
        prepare=write_item,
    ),
    # n1 cannot learn that it is fenced, so only the others show the fault.
    "a leader is isolated": Alarm(
        Scraped,
        partitioning(["n1"], ["n2", "n3"]),
        heal,
        [
            Gauge("minikafka_fenced_brokers", hosts=("n2",)),
            Gauge("minikafka_under_replicated_partitions", hosts=("n2", "n3")),
        ],
        prepare=write_item,
    ),
    "the controllers have no majority": Alarm(
        Scraped,
        partitioning(["n1"], ["n2"], ["n3"]),
        heal,
        [Gauge("minikafka_active_controller", healthy=1, faulty=0, hosts=Scraped.hosts)],
    ),
    # The fence lasts only for FENCED_FOR_S.
    "the disk of a leader is full": Alarm(
        Scraped, write_to_a_full_leader, free_disk, [Gauge("minikafka_fenced"), fails()], write_item, steady_s=1.0
    ),
    # The lag is sampled twice a second, and decays by itself.
    "the event loop stalls": Alarm(
        Scraped,
        stall,
        nothing,
        [Gauge("minikafka_loop_lag_seconds", healthy=approx(0, abs=0.01), faulty=approx(PAUSE_S, abs=0.6))],
        steady_s=0.0,
    ),
}
OTHER_GAUGES = """
    minikafka_connections minikafka_partitions minikafka_leaders minikafka_waiting_requests minikafka_fetch_sessions
    minikafka_log_size_bytes minikafka_deleted_bytes minikafka_metadata_offset minikafka_quorum_term
    minikafka_quorum_committed_offset minikafka_topics
"""
PLANTED_BUGS = {
    "a broker counts only its own offline replicas": (
        "the only replica is killed",
        Change(
            metrics.broker_metrics,
            "_, _, partition in broker.image.partitions()",
            "partition in broker.partitions.values()",
        ),
        "under the fault, minikafka_offline_partitions of n1 is 0",
    ),
}
