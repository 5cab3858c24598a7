"""The lab starts after a power failure under real ext4, and each store has what docs/durability.md guarantees.

This also checks the simulator's assumptions: a file may keep its name without its bytes, and its size with zeros.
"""

import json

import httpx
import pika
import redis
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from tests.hosts.conftest import skip_unless_required
from tests.hosts.disk import BLOCK_BYTES
from tests.waiting import until

PROJECT = """
[redis]
port = 0

[kafka]
port = 0
topics.flushed = { partitions = 1, replicas = 3, settings = { flush.messages = 1, min.insync.replicas = 2 } }

[rabbit]
port = 0
queues.confirmed = {}

[kv]
port = 0
settings = { sync = "always" }

[ratelimit]
port = 0

[demo]
port = 0

[lb]
port = 0
"""
FILES_OF_THE_LAB = (".gitignore", "kafka.nodes", "lb/lb.toml", "lb/backends.txt", "ratelimit/rules.toml")
INCREMENT = "data/redis/appendonlydir/appendonly.aof.1.incr.aof"
ITEMS = [f"item-{number}" for number in range(20)]
HOST = "127.0.0.1"
TIMEOUT_S = 60


def mini_up(machine):
    """Start the lab, and return the port of each node."""
    rows = json.loads(machine.run("mini up --detach --data disk/data --port page=0 --json"))
    return {row["name"]: row["port"] for row in rows}


def files_of_the_lab(machine):
    return {name: (machine.disk / "data" / name).read_bytes() for name in FILES_OF_THE_LAB}


def write_items(ports):
    """Give each store the items, and wait until it has acknowledged them as durable."""
    with redis.Redis(HOST, ports["redis"]) as client:
        until(client.dbsize)  # the traffic has begun
        client.rpush("items", *ITEMS)
        assert client.waitaof(1, 0, 0) == [1, 0]

    errors = []
    producer = Producer({"bootstrap.servers": f"{HOST}:{ports['kafka-1']}", "enable.idempotence": True})
    for item in ITEMS:
        producer.produce("flushed", item, on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT_S)
    assert errors == [None] * len(ITEMS)

    with pika.BlockingConnection(pika.ConnectionParameters(HOST, ports["rabbit"])) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for item in ITEMS:
            channel.basic_publish("", "confirmed", item, pika.BasicProperties(delivery_mode=2))

    with kv_client(ports) as client:
        for item in ITEMS:
            client.put(item, content=item, headers={"Content-Type": "text/plain"}).raise_for_status()


def read_items(ports):
    """Return the items that each store has."""
    found = {}
    with redis.Redis(HOST, ports["redis"], decode_responses=True) as client:
        found["redis"] = client.lrange("items", 0, -1)

    consumer = Consumer({"bootstrap.servers": f"{HOST}:{ports['kafka-1']}", "group.id": "unused"})
    consumer.assign([TopicPartition("flushed", 0, OFFSET_BEGINNING)])
    found["kafka"] = [record.value().decode() for record in consumer.consume(len(ITEMS), TIMEOUT_S)]
    consumer.close()

    with pika.BlockingConnection(pika.ConnectionParameters(HOST, ports["rabbit"])) as connection:
        channel = connection.channel()
        bodies = [channel.basic_get("confirmed")[2] for _ in ITEMS]
        found["rabbit"] = [body.decode() for body in bodies if body]

    with kv_client(ports) as client:
        found["kv"] = [client.get(item).text for item in ITEMS]
    return found


def kv_client(ports):
    url = f"http://{HOST}:{ports['kv-1']}/buckets/items/keys/"
    return httpx.Client(base_url=url, timeout=TIMEOUT_S, trust_env=False)


def leave_an_unsynced_append(machine, ports):
    """Bring about what most power failures meet by chance: Redis has appended to a synced block, and not synced again."""
    machine.freeze(but_in="data/redis")
    with redis.Redis(HOST, ports["redis"]) as client:

        def is_synced_up_to_a_partial_block():
            client.incr("synced")
            assert client.waitaof(1, 0, 0) == [1, 0]
            return 0 < (machine.disk / INCREMENT).stat().st_size % BLOCK_BYTES < BLOCK_BYTES - 100

        until(is_synced_up_to_a_partial_block)
        client.config_set("appendfsync", "no")  # so that the next fsync cannot come before the power failure
        client.incr("unsynced")


def test_the_lab_starts_after_a_power_failure_and_has_all_durable_writes(machine):
    (machine.folder / "mini.toml").write_text(PROJECT)

    # The power fails just after the first start, long before the kernel writes anything by itself.
    mini_up(machine)
    written = files_of_the_lab(machine)
    machine.cut_power()
    machine.power_on()
    assert files_of_the_lab(machine) == written

    # The power fails under traffic.
    ports = mini_up(machine)
    machine.run("mini traffic start --data disk/data")
    write_items(ports)
    leave_an_unsynced_append(machine, ports)
    machine.cut_power()
    machine.power_on()
    has_zeros = (machine.disk / INCREMENT).read_bytes().endswith(b"\0")

    ports = mini_up(machine)
    assert read_items(ports) == dict.fromkeys(("redis", "kafka", "rabbit", "kv"), ITEMS)
    if not has_zeros:
        skip_unless_required("the ext4 of this kernel has left no zeros in the append-only file")
