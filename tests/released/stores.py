"""What the archives in folders_COMMIT/ hold: how real clients wrote it, and how they read it back.

The archives were made by `python -P tests/released/stores.py FOLDER`, with an export of that release in PYTHONPATH.  Each
store is there twice, shut down gracefully and killed.  up.tar.xz is the folder of a whole `mini up`, without its logs.
From 134e189d on, redis-fields.tar.xz has hash fields that expire.
From b0b47ef8 on, rabbit-4.2.tar.xz has run as RabbitMQ 4.2.
From 6fed682d on, redis-moved.tar.xz has a log that CONFIG SET dir has moved from `data` to `data/new`.
From 332a93bf on, there are these archives too:

    redis-default.tar.xz   the log that a server keeps if nothing is set, and the snapshot that it continues
    rabbit-routes.tar.xz   a consistent-hash exchange whose row has a gap, and a message with the header BCC
    *-fsync-failed.tar.xz  a killed store, and the empty file of a failed fsync.  This module has added that file
    up-named.tar.xz        the folder of a lab whose mini.toml names a server

From f5e83d1e on, rabbit-4.4.tar.xz has run as RabbitMQ 4.4, which has strict priorities and counts nacks apart.

miniredis_note_2.tar.xz is from f438c4cac, where a manifest's note got the line `outranks`.  Its crash log has writes from
after a backup was copied over dump.rdb.  From f5e83d1e on, redis-outranked.tar.xz has the same.

clusters.py explains the archives of clusters.  From 9f6d6358 on, a node of kvstore stores the path of its temporary folder,
so it opens as a copy.
"""

import json
import subprocess
import sys
import tarfile
import tempfile
from contextlib import contextmanager
from pathlib import Path

import httpx
import pika
import redis
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from mini_infra.testing import Kafka, KeyValueStore, Rabbit, Redis
from tooling.processes.child import Child, free_port, our_program
from tooling.processes.redis import redis_answers

TIMEOUT_S = 60
YEAR_2100 = 4102444800


def http_client(port, path, **options):
    """Return a client of plain HTTP.  It loads no CAs, which would take longer than its requests."""
    return httpx.Client(base_url=f"http://127.0.0.1:{port}{path}", verify=False, **options)


# Redis


def write_redis(port):
    with redis.Redis(port=port) as client:
        client.set("greeting", "hello", exat=YEAR_2100)
        client.function_load("#!lua name=lib\nredis.register_function('answer', function() return 42 end)")
        for number in range(1, 6):
            client.xadd("events", {"n": number}, id=f"{number}-1")
        client.xgroup_create("events", "workers", "0")
        client.xreadgroup("workers", "ann", {"events": ">"}, count=3)
        client.bgrewriteaof()  # so that the base of the log has a stream too
        while client.info("persistence")["aof_rewrite_in_progress"]:
            pass
        client.xack("events", "workers", "1-1")
        client.xdel("events", "5-1")
        client.pipeline().hset("user", "name", "Ada").rpush("list", "a", "b").zadd("scores", {"x": 1.5}).execute()


def read_redis(port):
    with redis.Redis(port=port, decode_responses=True) as client:
        return {
            "greeting": (client.get("greeting"), client.expiretime("greeting")),
            "function": client.fcall("answer", 0),
            "stream": [entry for entry, _ in client.xrange("events")],
            "pending": [each["message_id"] for each in client.xpending_range("events", "workers", "-", "+", 9)],
            "others": (client.hget("user", "name"), client.lrange("list", 0, -1), client.zscore("scores", "x")),
        }


IN_REDIS = {
    "greeting": ("hello", YEAR_2100),
    "function": 42,
    "stream": ["1-1", "2-1", "3-1", "4-1"],
    "pending": ["2-1", "3-1"],
    "others": ("Ada", ["a", "b"], 1.5),
}


def write_expiring_fields(port):
    """The hash "base" is in the base of the log, and "tail" in its commands.  dump.rdb has both."""
    with redis.Redis(port=port) as client:
        for key in "base", "tail":
            client.hset(key, mapping=dict.fromkeys(FIELD_DEADLINES, "value"))
            client.hexpireat(key, YEAR_2100, "late", "persisted")
            client.hpersist(key, "persisted")
            client.hexpire(key, 5, "expired")  # its deadline passes after the server is killed
            if key == "base":
                client.bgrewriteaof()
                while client.info("persistence")["aof_rewrite_in_progress"]:
                    pass
        client.save()


FIELD_DEADLINES = {"plain": -1, "late": YEAR_2100, "persisted": -1, "expired": -2}  # as HEXPIRETIME answers


def write_moved_log(port, new_folder):
    """The old log has the key "before", and the mark of the move.  The new log has "after" too."""
    new_folder.mkdir()
    with redis.Redis(port=port) as client:
        client.set("before", "1")
        client.config_set("dir", str(new_folder))
        client.set("after", "2")


@contextmanager
def default_redis_in(folder):
    """Run a server that is given no setting of persistence, and yield its port.  It is killed in the end."""
    port = free_port()
    command = our_program("cli.main", "redis", "start", "--port", str(port), "--dir", str(folder / "data"))
    child = Child("redis", command, folder / "log")
    try:
        child.start()
        child.wait_ready(lambda: redis_answers(port), TIMEOUT_S)
        yield port
    finally:
        child.kill()


def write_crash_log(port):
    """Only the log has the key "after"."""
    write_redis(port)
    with redis.Redis(port=port) as client:
        client.save()
        client.set("after", "the snapshot")


# Kafka


def write_kafka(port):
    brokers = {"bootstrap.servers": f"127.0.0.1:{port}"}
    admin = AdminClient(brokers)
    settings = {"orders": {"retention.ms": "-1", "segment.ms": "1"}, "prices": {"cleanup.policy": "compact"}}
    for created in admin.create_topics([NewTopic(name, 1, config=each) for name, each in settings.items()]).values():
        created.result()
    producer = Producer({**brokers, "transactional.id": "shop", "compression.type": "zstd"})
    producer.init_transactions()
    for number in range(6):  # the odd transactions are aborted
        producer.begin_transaction()
        producer.produce("orders", f"order {number}")
        producer.produce("prices", str(number), key=f"item {number % 4}")
        producer.flush()
        producer.abort_transaction() if number % 2 else producer.commit_transaction()
    consumer = Consumer({**brokers, "group.id": "billing"})
    consumer.commit(offsets=[TopicPartition("orders", 0, 5)], asynchronous=False)
    consumer.close()


def read_kafka(port):
    settings = {"group.id": "billing", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer = Consumer({"bootstrap.servers": f"127.0.0.1:{port}", "fetch.wait.max.ms": 10, **settings})

    def records(topic):
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        while not (record := consumer.poll(TIMEOUT_S)).error():
            yield record.key(), record.value()
        assert record.error().code() == KafkaError._PARTITION_EOF

    try:
        return {
            "orders": [value for _, value in records("orders")],
            "prices": dict(records("prices")),
            "offset": consumer.committed([TopicPartition("orders", 0)], TIMEOUT_S)[0].offset,
        }
    finally:
        consumer.close()


IN_KAFKA = {"orders": [b"order 0", b"order 2", b"order 4"], "prices": {b"item 0": b"4", b"item 2": b"2"}, "offset": 5}


# RabbitMQ

QUEUES = {"classic": {}, "quorum": {"x-queue-type": "quorum"}, "urgent": {"x-max-priority": 9}}


def channel_of(port):
    return pika.BlockingConnection(pika.URLParameters(f"amqp://ann:secret@127.0.0.1:{port}/bank")).channel()


def write_rabbit(port, management):
    rights = {"configure": ".*", "write": ".*", "read": ".*"}
    with http_client(management, "/api", auth=("guest", "guest")) as api:
        api.put("/vhosts/bank").raise_for_status()
        api.put("/users/ann", json={"password": "secret", "tags": "administrator"}).raise_for_status()
        api.put("/permissions/bank/ann", json=rights).raise_for_status()
        api.put("/permissions/bank/guest", json=rights).raise_for_status()
        api.put("/policies/bank/short", json={"pattern": "^q", "definition": {"max-length": 99}}).raise_for_status()
    channel = channel_of(port)
    channel.exchange_declare("pay", "topic", durable=True)
    for name, arguments in {**QUEUES, "deleted": {}}.items():
        channel.queue_declare(name, durable=True, arguments=arguments)
        channel.queue_bind(name, "pay", "eu.#")
    channel.confirm_delivery()
    for number in range(4):
        channel.basic_publish("pay", "eu.de", b"%d" % number, pika.BasicProperties(delivery_mode=2, priority=number))
    channel.queue_delete("deleted")
    channel.basic_ack(channel.basic_get("classic")[0].delivery_tag)
    channel.basic_publish("", "classic", b"last", pika.BasicProperties(delivery_mode=2))
    channel.connection.close()


def read_rabbit(port, management):
    channel = channel_of(port)
    channel.basic_publish("pay", "eu.fr", b"new")
    found = {name: [channel.basic_get(name)[2]] for name in QUEUES}
    for (
        name,
        bodies,
    ) in found.items():  # nothing is acknowledged, so the next reader finds the same up to the first "new"
        while bodies[-1] not in (b"new", None):
            bodies.append(channel.basic_get(name)[2])
    channel.connection.close()
    with http_client(management, "/api", auth=("ann", "secret")) as api:
        return {**found, "policies": {each["name"]: each["policy"] for each in api.get("/queues/bank").json()}}


IN_RABBIT = {
    "classic": [b"1", b"2", b"3", b"last", b"new"],
    "quorum": [b"0", b"1", b"2", b"3", b"new"],
    "urgent": [b"3", b"2", b"1", b"0", b"new"],
    "policies": {"classic": None, "quorum": "short", "urgent": None},
}


def guest_channel(port):
    return pika.BlockingConnection(pika.ConnectionParameters("127.0.0.1", port)).channel()


def write_priorities(port, queue):
    """Fill a quorum queue with messages whose bodies are their priorities.  RabbitMQ 4.2 prefers those above 4."""
    channel = guest_channel(port)
    channel.confirm_delivery()
    channel.queue_declare(queue, durable=True, arguments=QUEUES["quorum"])
    for priority in (0, 1, 9, 5, 7):
        channel.basic_publish("", queue, str(priority), pika.BasicProperties(priority=priority))
    channel.connection.close()


def read_priorities(port, queue):
    channel = guest_channel(port)
    with channel.connection:
        return [int(channel.basic_get(queue)[2]) for _ in PRIORITIES_DELIVERED]


PRIORITIES_DELIVERED = [9, 5, 0, 7, 1]


def write_returned(port, queue):
    """Fill a quorum queue as `write_priorities` does.  Then nack its first message twice, and reject it once."""
    write_priorities(port, queue)
    channel = guest_channel(port)
    with channel.connection:
        for give_back in channel.basic_nack, channel.basic_nack, channel.basic_reject:
            give_back(channel.basic_get(queue)[0].delivery_tag, requeue=True)
        channel.confirm_delivery()
        channel.basic_publish("", queue, "3", pika.BasicProperties(priority=3))  # its confirm shows that all is durable


def read_returned(port, queue):
    """Return the bodies of all messages, and the headers of the first."""
    channel = guest_channel(port)
    with channel.connection:
        _, properties, first = channel.basic_get(queue)
        others = iter(lambda: channel.basic_get(queue)[2], None)
        return b"".join([first, *others]), properties.headers


RETURNED_IN_4_4 = b"975310", {"x-delivery-count": 1, "x-acquired-count": 3}

SHARDS = {"shard-c": "3", "deleted": "1", "shard-a": "2", "shard-b": "2"}  # the weights, in the order of binding
HASHED_KEYS = [f"key {number}" for number in range(30)]


def write_hashed(port):
    """Bind queues to a consistent-hash exchange, delete one, and publish each key.  The deletion leaves a gap."""
    channel = guest_channel(port)
    with channel.connection:
        channel.exchange_declare("hashed", "x-consistent-hash", durable=True)
        for queue, weight in SHARDS.items():
            channel.queue_declare(queue, durable=True)
            channel.queue_bind(queue, "hashed", weight)
        channel.queue_delete("deleted")
    publish_hashed(port)


def publish_hashed(port):
    channel = guest_channel(port)
    with channel.connection:
        channel.confirm_delivery()
        for key in HASHED_KEYS:
            channel.basic_publish("hashed", key, key, pika.BasicProperties(delivery_mode=2))


def read_hashed(port):
    """Return, for each key, the queue of each of its messages."""
    queues_of = {key: [] for key in HASHED_KEYS}
    channel = guest_channel(port)
    with channel.connection:
        for queue in SHARDS.keys() - {"deleted"}:
            while body := channel.basic_get(queue)[2]:
                queues_of[body.decode()].append(queue)
    return queues_of


def write_blind_copy(port):
    """Leave a message in the queue "blind".  Only its header BCC can route its dead letter to the queue "witness"."""
    channel = guest_channel(port)
    with channel.connection:
        channel.confirm_delivery()
        channel.queue_declare("witness", durable=True)
        channel.queue_bind("witness", "amq.direct", "secret")
        arguments = QUEUES["quorum"] | {"x-dead-letter-exchange": "amq.direct"}
        channel.queue_declare("blind", durable=True, arguments=arguments)
        channel.basic_publish("", "blind", b"letter", pika.BasicProperties(headers={"BCC": ["secret"]}))


def check_blind_copy(port):
    """Assert that the stored header BCC is hidden from a consumer, and routes the dead letter."""
    channel = guest_channel(port)
    with channel.connection:
        method, properties, _ = channel.basic_get("blind")
        assert "BCC" not in (properties.headers or {})
        channel.basic_reject(method.delivery_tag, requeue=False)
        _, _, body = next(channel.consume("witness", inactivity_timeout=TIMEOUT_S))
        assert body == b"letter"


# The key-value store


def write_kv(port):
    with http_client(port, "/buckets", headers={"Content-Type": "text/plain"}) as store:
        properties = {"json": {"props": {"allow_mult": True}}, "headers": {"Content-Type": "application/json"}}
        store.put("/carts/props", **properties).raise_for_status()
        for item in ("milk", "eggs"):
            store.put("/carts/keys/ann", content=item).raise_for_status()
        for number in range(20):
            store.put(f"/plain/keys/k{number}", content=str(number)).raise_for_status()
        for number in range(10, 20):
            store.delete(f"/plain/keys/k{number}").raise_for_status()


def read_kv(port):
    with http_client(port, "/buckets", timeout=TIMEOUT_S) as store:
        siblings = store.get("/carts/keys/ann").text.split()[1:]
        return {
            "siblings": {store.get("/carts/keys/ann", params={"vtag": each}).text for each in siblings},
            "plain": {
                key: store.get(f"/plain/keys/{key}").text for key in store.get("/plain/keys?keys=true").json()["keys"]
            },
        }


IN_KV = {"siblings": {"milk", "eggs"}, "plain": {f"k{number}": str(number) for number in range(10)}}


# The folders

STORES = {
    "redis": (Redis, write_redis, read_redis, IN_REDIS),
    "kafka": (Kafka, write_kafka, read_kafka, IN_KAFKA),
    "rabbit": (Rabbit, write_rabbit, read_rabbit, IN_RABBIT),
    "kv": (KeyValueStore, write_kv, read_kv, IN_KV),
}
FSYNC_FAILED = {"redis": "appendonlydir/appendonly.aof.2.incr.aof.unsynced", "kv": "bitcask/fsync-failed"}
"""The file that a failed fsync leaves in the folder of a store."""


def ports_of(server):
    return (server.port, httpx.URL(server.management_url).port) if isinstance(server, Rabbit) else (server.port,)


@contextmanager
def running_lab(folder, *arguments):
    """Run `mini up` in `folder`, and yield its list of nodes."""
    mini = our_program("cli.main")
    try:
        up = subprocess.run([*mini, "up", "-d", "--json", *arguments], cwd=folder, capture_output=True, text=True)
        assert up.returncode == 0, up.stderr
        yield json.loads(up.stdout)
    finally:
        subprocess.run([*mini, "down"], cwd=folder, capture_output=True)


@contextmanager
def lab_in(folder):
    """Run the default lab in `folder`, and yield the ports of each store's first node."""
    with running_lab(folder, *(f"--port={name}=0" for name in (*STORES, "ratelimit", "demo", "lb"))) as nodes:
        first = {each["server"]: each for each in reversed(nodes)}
        management = first["rabbit"]["other_ports"]["management"]
        yield {name: (first[name]["port"], *[management] * (name == "rabbit")) for name in STORES}


@contextmanager
def named_lab_in(folder):
    """Run a lab in `folder` whose only server is a Redis called "sessions", and yield its port."""
    Path(folder, "mini.toml").write_text('[sessions]\nkind = "redis"\n')
    with running_lab(folder, "sessions") as [node]:
        yield node["port"]


def pack(folder, archive):
    """Leave out the logs, and the reserves for a full disk: those are random bytes, which a start writes again."""

    def kept(each):
        return None if each.name == "data/logs" or each.name.endswith(("/.reserve", "/reserve")) else each

    with tarfile.open(archive, "w:xz") as tar:
        tar.add(folder, "data", filter=kept)


def write_stores(into):
    for name, (kind, write, _, _) in STORES.items():
        for end in ("stop", "kill"):
            with kind() as server:
                write(*ports_of(server))
                getattr(server, end)()
                pack(server.folder, into / f"{name}-{end}.tar.xz")
                if end == "kill" and name in FSYNC_FAILED:
                    (server.folder / FSYNC_FAILED[name]).touch()
                    pack(server.folder, into / f"{name}-fsync-failed.tar.xz")


def write_redis_variants(into):
    with Redis() as server:
        write_expiring_fields(server.port)
        server.kill()
        pack(server.folder, into / "redis-fields.tar.xz")
    with Redis({"enable-protected-configs": "yes"}) as server:
        write_moved_log(server.port, server.folder / "new")
        server.kill()
        pack(server.folder, into / "redis-moved.tar.xz")
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "data").mkdir()
        with default_redis_in(Path(folder)) as port:
            write_crash_log(port)
        pack(Path(folder, "data"), into / "redis-default.tar.xz")
    write_outranked_snapshot(into / "redis-outranked.tar.xz")


def write_outranked_snapshot(archive):
    """The snapshot has only the key "backup".  The log lacks that key, and has all the others."""
    with tempfile.TemporaryDirectory() as folder:
        data = Path(folder, "data")
        data.mkdir()
        with default_redis_in(Path(folder)) as port, redis.Redis(port=port) as client:
            client.set("backup", 1)
            client.save()
            backup = (data / "dump.rdb").read_bytes()
            client.flushall()
            (data / "dump.rdb").write_bytes(backup)
            write_redis(port)
        pack(data, archive)


def write_rabbit_variants(into):
    with Rabbit({"rabbitmq_version": "4.2"}) as server:
        write_priorities(server.port, "jobs")
        server.kill()
        pack(server.folder, into / "rabbit-4.2.tar.xz")
    with Rabbit({"rabbitmq_version": "4.4"}) as server:
        write_returned(server.port, "jobs")
        server.kill()
        pack(server.folder, into / "rabbit-4.4.tar.xz")
    with Rabbit() as server:
        write_hashed(server.port)
        write_blind_copy(server.port)
        server.kill()
        pack(server.folder, into / "rabbit-routes.tar.xz")


def write_labs(into):
    with tempfile.TemporaryDirectory() as folder:
        with lab_in(folder) as ports:
            for name, (_, write, _, _) in STORES.items():
                write(*ports[name])
        pack(Path(folder, "data"), into / "up.tar.xz")
    with tempfile.TemporaryDirectory() as folder:
        with named_lab_in(folder) as port:
            write_redis(port)
        pack(Path(folder, "data"), into / "up-named.tar.xz")


def write_archives(into):
    into.mkdir(exist_ok=True)
    for write in write_stores, write_redis_variants, write_rabbit_variants, write_labs:
        write(into)


if __name__ == "__main__":
    write_archives(Path(sys.argv[1]))
