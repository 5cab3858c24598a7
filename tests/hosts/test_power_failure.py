"""With no durability setting named, each acknowledged write survives a power failure under real ext4.

The power fails just after the last write, so a store that syncs only now and then would lose it.  The test of the lab also
checks the simulator's assumptions: a file may keep its name without its bytes, and its size with zeros.
"""

from contextlib import closing
from functools import partial

import httpx
import pika
import pytest
import redis
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.hosts.conftest import skip_unless_required
from tests.hosts.disk import BLOCK_BYTES
from tests.waiting import until
from tooling.processes.kafka import brokers_alive
from tooling.processes.kv import is_member
from tooling.processes.rabbit import rabbit_answers
from tooling.processes.redis import redis_answers

PROJECT = """
[redis]
[kafka]
settings = { offsets.topic.num.partitions = 1, transaction.state.log.num.partitions = 1 }  # 50 would take longer
[rabbit]
[kv]
[ratelimit]
[demo]
[lb]

[named]
kind = "redis"
port = 6390
"""
REDIS_PORT = 6379
NAMED_REDIS_PORT = 6390
KAFKA_PORT = 9092
RABBIT_PORT = 5672
KV_PORT = 8098
REDIS_HA_PORT = 6400
REDIS_CLUSTER_PORT = 6500
RABBIT_CLUSTER_PORT = 5681
HOST = "127.0.0.1"
KAFKA = {"bootstrap.servers": f"{HOST}:{KAFKA_PORT}"}

FILES_OF_THE_LAB = (".gitignore", "kafka.nodes", "lb/lb.toml", "lb/backends.txt", "ratelimit/rules.toml")
INCREMENT = "data/redis/appendonlydir/appendonly.aof.1.incr.aof"
ITEMS = [f"item-{number}" for number in range(20)]
DELETED = 5
COMMITTED_OFFSET = 7
TIMEOUT_S = 60

ACKNOWLEDGED = {
    "redis": ITEMS,
    "kafka records": ITEMS,
    "kafka transaction": ITEMS,
    "kafka after DeleteRecords": ITEMS[DELETED:],
    "kafka offset": COMMITTED_OFFSET,
    "rabbit messages": ITEMS,
    "rabbit binding": True,
    "kv": ITEMS,
}


def write_to_redis(port):
    with redis.Redis(HOST, port) as client:
        client.rpush("items", *ITEMS)


def read_redis(port):
    with redis.Redis(HOST, port, decode_responses=True) as client:
        return client.lrange("items", 0, -1)


def produce_items(producer, topic):
    errors = []
    for item in ITEMS:
        producer.produce(topic, item, on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT_S)
    assert errors == [None] * len(ITEMS)


def write_to_kafka():
    """Each kind of write has its own topic, so that the fsync of one does not save another."""
    admin = AdminClient(KAFKA)
    for creation in admin.create_topics([NewTopic(name, 1) for name in ("records", "transaction", "trimmed")]).values():
        creation.result(TIMEOUT_S)

    producer = Producer({**KAFKA, "enable.idempotence": True})
    produce_items(producer, "records")
    produce_items(producer, "trimmed")

    transactional = Producer({**KAFKA, "transactional.id": "items"})
    transactional.init_transactions(TIMEOUT_S)
    transactional.begin_transaction()
    produce_items(transactional, "transaction")
    transactional.commit_transaction(TIMEOUT_S)

    with closing(Consumer({**KAFKA, "group.id": "items"})) as consumer:
        consumer.committed([TopicPartition("records", 0)], TIMEOUT_S)  # this waits until the group has a coordinator
        [commit] = consumer.commit(offsets=[TopicPartition("records", 0, COMMITTED_OFFSET)], asynchronous=False)
        assert commit.error is None

    [deletion] = admin.delete_records([TopicPartition("trimmed", 0, DELETED)]).values()
    assert deletion.result(TIMEOUT_S).low_watermark == DELETED


def read_kafka():
    settings = {**KAFKA, "group.id": "items", "enable.auto.commit": False, "isolation.level": "read_committed"}
    with closing(Consumer({**settings, "fetch.wait.max.ms": 10})) as consumer:

        def first_records(topic, count):
            consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
            return [record.value().decode() for record in consumer.consume(count, TIMEOUT_S)]

        [commit] = consumer.committed([TopicPartition("records", 0)], TIMEOUT_S)
        return {
            "kafka records": first_records("records", len(ITEMS)),
            "kafka transaction": first_records("transaction", len(ITEMS)),
            "kafka after DeleteRecords": first_records("trimmed", len(ITEMS) - DELETED),
            "kafka offset": commit.offset,
        }


def rabbit_connection(port):
    return pika.BlockingConnection(pika.ConnectionParameters(HOST, port))


def write_to_rabbit(port=RABBIT_PORT, kind="classic"):
    """The binding comes last, so that the fsync of a message does not save it."""
    with rabbit_connection(port) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("items", durable=True, arguments={"x-queue-type": kind})
        for item in ITEMS:
            channel.basic_publish("", "items", item, pika.BasicProperties(delivery_mode=2))
        channel.queue_declare("late", durable=True)
        channel.queue_bind("late", "amq.direct", "late")


def read_rabbit(port=RABBIT_PORT):
    with rabbit_connection(port) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        bodies = [channel.basic_get("items")[2] for _ in ITEMS]
        try:
            channel.basic_publish("amq.direct", "late", "probe", mandatory=True)
        except pika.exceptions.UnroutableError:
            is_bound = False
        else:
            is_bound = True
    return {"rabbit messages": [body.decode() for body in bodies if body], "rabbit binding": is_bound}


def kv_client():
    return httpx.Client(base_url=f"http://{HOST}:{KV_PORT}/buckets/items/keys/", timeout=TIMEOUT_S, trust_env=False)


def write_to_kv():
    with kv_client() as client:
        for item in ITEMS:
            client.put(item, content=item, headers={"Content-Type": "text/plain"}).raise_for_status()


def read_kv():
    with kv_client() as client:
        return [client.get(item).text for item in ITEMS]


def read_all_stores():
    return {"redis": read_redis(REDIS_PORT), **read_kafka(), **read_rabbit(), "kv": read_kv()}


# The lab


def mini_up(machine, name=""):
    machine.run(f"mini up --detach --data disk/data {name}")


def files_of_the_lab(machine):
    return {name: (machine.disk / "data" / name).read_bytes() for name in FILES_OF_THE_LAB}


def leave_an_unsynced_append(machine):
    """Bring about what a power failure meets by chance: Redis has appended to a synced block, and not synced again."""
    with redis.Redis(HOST, REDIS_PORT) as client:

        def is_synced_up_to_a_partial_block():
            client.incr("synced")
            return 0 < (machine.disk / INCREMENT).stat().st_size % BLOCK_BYTES < BLOCK_BYTES - 100

        until(is_synced_up_to_a_partial_block)
        client.config_set("appendfsync", "no")  # so that the next fsync cannot come before the power failure
        client.incr("unsynced")


def test_the_lab_starts_after_a_power_failure_and_has_all_acknowledged_writes(machine):
    (machine.folder / "mini.toml").write_text(PROJECT)

    # The power fails just after the first start, long before the kernel writes anything by itself.
    mini_up(machine)
    written = files_of_the_lab(machine)
    machine.cut_power()
    machine.power_on()
    assert files_of_the_lab(machine) == written

    # The power fails under traffic.
    mini_up(machine)
    machine.run("mini traffic start --data disk/data")
    with machine.network():
        with redis.Redis(HOST, REDIS_PORT) as client:
            until(client.dbsize)  # the traffic has begun
        write_to_kafka()
        write_to_kv()
        write_to_redis(NAMED_REDIS_PORT)
        write_to_rabbit()
        machine.freeze(but_in="data/redis")
        write_to_redis(REDIS_PORT)
        leave_an_unsynced_append(machine)
    machine.cut_power()
    machine.power_on()
    has_zeros = (machine.disk / INCREMENT).read_bytes().endswith(b"\0")

    mini_up(machine)
    with machine.network():
        assert read_all_stores() == ACKNOWLEDGED
        assert read_redis(NAMED_REDIS_PORT) == ITEMS
    if not has_zeros:
        skip_unless_required("the ext4 of this kernel has left no zeros in the append-only file")


# The clusters that `mini up` starts only by name


def write_to_redis_cluster():
    """The keys are spread over all masters."""
    with redis.RedisCluster(HOST, REDIS_CLUSTER_PORT) as client:
        for item in ITEMS:
            client.set(item, item)


def read_redis_cluster():
    with redis.RedisCluster(HOST, REDIS_CLUSTER_PORT, decode_responses=True) as client:
        return [client.get(item) for item in ITEMS]


CLUSTERS = {
    # the name: how to write, how to read, and what was acknowledged
    "redis-ha": (partial(write_to_redis, REDIS_HA_PORT), partial(read_redis, REDIS_HA_PORT), ITEMS),
    "redis-cluster": (write_to_redis_cluster, read_redis_cluster, ITEMS),
    "rabbit-cluster": (
        partial(write_to_rabbit, RABBIT_CLUSTER_PORT, "quorum"),
        partial(read_rabbit, RABBIT_CLUSTER_PORT),
        {"rabbit messages": ITEMS, "rabbit binding": True},
    ),
}


@pytest.mark.parametrize("name", CLUSTERS)
def test_a_cluster_of_the_lab_has_all_acknowledged_writes_after_a_power_failure(machine, name):
    write, read, acknowledged = CLUSTERS[name]
    mini_up(machine, name)
    with machine.network():
        write()
    machine.cut_power()
    machine.power_on()

    mini_up(machine, name)
    with machine.network():
        assert read() == acknowledged


# Servers without arguments


def start_bare_servers(machine):
    machine.run("cd disk; for server in redis kafka rabbit kv; do mini $server start >> ../$server.log 2>&1 & done")
    with machine.network():
        until(lambda: redis_answers(REDIS_PORT))
        until(lambda: brokers_alive(KAFKA_PORT))
        until(lambda: rabbit_answers(RABBIT_PORT))
        until(lambda: is_member(KV_PORT))


def test_servers_without_arguments_have_all_acknowledged_writes_after_a_power_failure(machine):
    start_bare_servers(machine)
    with machine.network():
        write_to_kafka()
        write_to_kv()
        write_to_redis(REDIS_PORT)
        write_to_rabbit()
    machine.cut_power()
    machine.power_on()

    start_bare_servers(machine)
    with machine.network():
        assert read_all_stores() == ACKNOWLEDGED
