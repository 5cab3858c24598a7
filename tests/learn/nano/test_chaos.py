"""Each one-file server keeps the guarantee in its head.  A thorough run has 20 faults, and `-s` shows what they cost.

Redis, Dynamo and Kafka are tested by the stages of `mini build`.  For Kafka, this adds a real client and other faults.
"""

import json
from contextlib import suppress
from functools import partial
from itertools import cycle, islice

import confluent_kafka
import pika
import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.effort import THOROUGH
from tests.learn.nano.cluster import HOST, Cluster, Load, request, run
from tests.waiting import until

pytestmark = pytest.mark.processes


def faults(*kinds):
    return enumerate(islice(cycle(kinds), 20 if THOROUGH else len(kinds)))


def test_ratelimit_places_each_order_once_but_forgets_its_counters(tmp_path):
    def order(number):
        headers = {"X-Api-Key": str(number), "Idempotency-Key": "k"}
        attempt = partial(request, port, "/token-bucket", "POST", "book", headers)
        first, retry = (until(lambda: (got := attempt())[0] == 201 and got[1]) for _ in range(2))
        return first == retry

    with Cluster("ratelimit", tmp_path) as cluster:
        port, admitted = cluster.ports[0], []
        with Load(order, threads=4) as load:
            for _, kind in faults("kill", "kill"):
                load.goes_on(2)
                until(lambda: request(port, "/sliding-window-log")[0] == 429)
                with cluster.fault(kind, 0):
                    pass
                admitted.append([request(port, "/sliding-window-log")[0] for _ in range(7)].count(200))
    callers = [int(json.loads(line)["caller"]) for line in (tmp_path / "0/orders.jsonl").read_text().splitlines()]
    assert (sorted(callers), load.failed, min(admitted)) == (sorted(load.done), [], 5)
    print(f"\nratelimit: {len(callers)} orders; {sum(admitted)} excess admissions")


def test_lb_hides_dead_and_frozen_backends_from_a_get(tmp_path):
    def asking(method):
        return Load(lambda _: request(cluster.ports[0], "/", method)[0] == 200)

    with Cluster("lb", tmp_path, 4) as cluster, asking("GET") as gets, asking("POST") as posts:
        for number, kind in faults("kill", "freeze"):
            for port in cluster.ports[1:]:  # the last victim must be in rotation again
                until(lambda port=port: str(port) in request(cluster.ports[0], "/")[1])
            with cluster.fault(kind, 1 + number % 3):
                gets.goes_on()
                posts.goes_on()
    assert gets.failed == []
    print(f"\nlb: {len(gets.done)} GETs; {len(posts.failed)} of {len(posts.done + posts.failed)} POSTs failed")


def test_rabbit_delivers_every_confirmed_message_although_broker_and_consumers_die(tmp_path):
    def on_channel(work):
        with suppress(pika.exceptions.AMQPError), pika.BlockingConnection(parameters) as connection:
            channel = connection.channel()
            channel.confirm_delivery()
            channel.queue_declare("jobs", durable=True)
            return work(channel)

    def publish(number):
        return on_channel(lambda channel: not channel.basic_publish("", "jobs", str(number), persistent))

    def consume(channel):
        method, _, body = channel.basic_get("jobs")
        if method:
            worked.append(int(body))
            channel.basic_get("jobs")  # this one is never acknowledged
            channel.basic_ack(method.delivery_tag)
        return "worked" if method else "empty"

    with Cluster("rabbit", tmp_path) as cluster:
        parameters, worked = pika.ConnectionParameters(HOST, cluster.ports[0]), []
        persistent = pika.BasicProperties(delivery_mode=2)
        with Load(publish) as load, Load(lambda _: on_channel(consume), threads=1):
            for _, kind in faults("kill", "kill"):
                load.goes_on(20)
                with cluster.fault(kind, 0):
                    pass
        until(lambda: on_channel(consume) == "empty")
    assert set(load.done) <= set(worked)
    print(f"\nrabbit: {len(load.done)} confirmed; {len(worked) - len(set(worked))} duplicated")


def test_kafka_keeps_each_acknowledged_record_once_and_a_group_reads_them_all(tmp_path):
    def produce(number):
        producer.produce("t", str(number), partition=0, on_delivery=on_delivery)
        return producer.poll(0)

    def on_delivery(error, record):
        if not error:
            acknowledged[int(record.value())] = record.offset()

    def consume(_=None):
        seen.update(
            (record.offset(), int(record.value())) for record in consumer.consume(500, 0.1) if not record.error()
        )

    def state():
        return json.loads((tmp_path / "0/controller.json").read_text())["partitions"]["t-0"]

    def wait_for_an_append(broker):
        size = (log := tmp_path / f"{broker}/t-0.log").stat().st_size
        until(lambda: log.stat().st_size > size)

    with Cluster("kafka", tmp_path, 4) as cluster:
        brokers, acknowledged, seen = ",".join(f"{HOST}:{port}" for port in cluster.ports[1:]), {}, set()
        common = {"bootstrap.servers": brokers, "log_level": 0, "reconnect.backoff.max.ms": 200}
        common |= {"topic.metadata.refresh.interval.ms": 1000, "metadata.max.age.ms": 60000}
        producer = confluent_kafka.Producer(common | {"enable.idempotence": True, "request.timeout.ms": 1000})
        group = {"group.id": "g", "auto.offset.reset": "earliest", "session.timeout.ms": 6000}
        consumer = confluent_kafka.Consumer(common | group)
        consumer.subscribe(["t"])
        cluster.callback(consumer.close)
        with Load(produce, threads=1, pause_s=0.01) as load, Load(consume, threads=1):
            for _, (kind, victim) in faults(("freeze", "follower"), ("freeze", "leader"), ("kill", "controller")):
                load.goes_on()
                before = until(lambda: len((now := state())["isr"]) == 3 and now)
                leader = before["leader"]
                with cluster.fault(kind, {"controller": 0, "leader": leader, "follower": leader % 3 + 1}[victim]):
                    if victim == "leader":
                        until(lambda epoch=before["epoch"]: state()["epoch"] > epoch)
                    elif victim == "follower":  # the leader takes the second batch after the first has timed out
                        wait_for_an_append(leader)
                        wait_for_an_append(leader)
            load.goes_on()
        assert producer.flush(60) == 0
        until(lambda: consume() or acknowledged.keys() <= {value for _, value in seen})
        until(lambda: len({path.read_bytes() for path in tmp_path.glob("*/t-0.log")}) == 1)
        values = list(map(int, run("kcat", "-b", brokers, "-C", "-t", "t", "-p", 0, "-e").stdout.split()))
    # If a batch times out and the next one succeeds, librdkafka reports both as stored, but the first without offsets.
    assert {(offset, value) for value, offset in acknowledged.items() if offset is not None} <= seen
    assert seen <= set(enumerate(values))
    assert values == sorted(set(values))
    print(f"\nkafka: {len(acknowledged)} acknowledged")


def test_raft_applies_each_acknowledged_write_once_although_its_leaders_fail(tmp_path):
    def ask(node, *words):
        options = {"protocol": 2, "socket_timeout": 10, "decode_responses": True, "retry": Retry(NoBackoff(), 0)}
        with suppress(redis.RedisError), redis.Redis(HOST, cluster.ports[node], **options) as client:
            return client.execute_command(*words)

    def write(number):
        return ask([node for node in range(3) if node != victim][number % 2], "RPUSH", "numbers", number)

    victim = None
    with Cluster("raft", tmp_path, 3) as cluster:
        with Load(write, threads=4) as load:
            for _, kind in faults("kill", "freeze"):
                load.goes_on()
                victim, *_ = until(lambda: [node for node in range(3) if "leader" in (ask(node, "ROLE") or [])])
                with cluster.fault(kind, victim):
                    load.goes_on(60)  # so the others take a snapshot meanwhile
        for node in cluster.nodes:
            node.kill()
        cluster.start(0, 1, 2)
        numbers = list(map(int, until(lambda: ask(0, "LRANGE", "numbers", 0, -1))))
    assert len(numbers) == len(set(numbers)) and set(load.done) <= set(numbers)
    print(f"\nraft: {len(load.done)} writes were acknowledged, and {len(load.failed)} were not")
