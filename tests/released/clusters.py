"""What the archives of clusters in folders_COMMIT/ hold, and how they were written.

They were made by `python -P tests/released/clusters.py FOLDER [SERVER...]`, with an export of that release in PYTHONPATH.
All nodes were killed in the end.  An archive has the folder `data`, and in that a folder for each node.
redis-cluster.tar.xz has sentinels.  The Redis Cluster is in redis-resharded-cluster.tar.xz, from b0b47ef8 on.
From 332a93bf on, rabbit-cluster.tar.xz has a message with the header BCC.
From f5e83d1e on, there are these archives too:

    rabbit-letters-cluster.tar.xz          dead letters that wait for a node
    rabbit-4.4-cluster.tar.xz              the strict priorities and the two counts of RabbitMQ 4.4
    rabbit-declarations-*-cluster.tar.xz   refused and accepted declarations, all still in the log (declarations.py)
"""

import json
import re
import shutil
import sys
import tempfile
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

import httpx
import redis
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import (
    AdminClient,
    NewTopic,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from mini_infra.testing import KafkaCluster, RedisCluster
from miniredis.keyspace.slots import key_slot
from tests.released.declarations import VERSIONS, WITNESSES, write_declarations
from tests.released.stores import (
    TIMEOUT_S,
    channel_of,
    guest_channel,
    pack,
    write_blind_copy,
    write_priorities,
    write_rabbit,
    write_redis,
    write_returned,
)
from tests.resharding import begin_move, finish_move
from tests.waiting import until
from tooling.processes.child import Child, free_ports
from tooling.processes.rabbit import rabbit_answers
from tooling.processes.rabbit_cluster import Cluster
from tooling.processes.redis_ha import MASTER_NAME, NODES, SENTINELS, SERVERS, redis_ha_answers, redis_ha_command

# Redis


@contextmanager
def redis_nodes_in(folder):
    """Run three servers and three sentinels on free ports.  Yield their ports and their processes, by number."""
    first = free_ports(0, NODES)
    ports = {number: first + number - 1 for number in (*SERVERS, *SENTINELS)}
    commands = {number: redis_ha_command(first, folder / f"redis-{number}", number) for number in ports}
    (folder / "logs").mkdir(exist_ok=True)
    children = {number: Child(f"redis-{number}", commands[number], folder / f"logs/{number}") for number in ports}
    try:
        for number, child in children.items():  # a sentinel that started first would take the master for dead
            child.start()
            child.wait_ready(lambda number=number: redis_ha_answers(ports[number]), TIMEOUT_S)
        yield ports, children
    finally:
        for child in reversed(children.values()):
            child.kill()


def ask(port, *words):
    with redis.Redis(port=port, decode_responses=True) as client:
        return client.execute_command(*words)


def master_seen_by(sentinel):
    with redis.Redis(port=sentinel, decode_responses=True) as client:
        return client.sentinel_master(MASTER_NAME)


def follows(replica, master):
    state = ask(replica, "INFO", "replication")
    return (state.get("master_port"), state.get("master_link_status")) == (master, "up")


def write_redis_cluster(folder):
    """Node 1 is killed, node 3 takes over and gets a key, node 1 returns as its replica, and all get a last key."""
    with redis_nodes_in(folder) as (ports, children):
        sentinels = [ports[number] for number in SENTINELS]
        ask(ports[3], "CONFIG", "SET", "replica-priority", 1)
        write_redis(ports[1])
        until(
            lambda: len({ask(ports[each], "INFO", "replication")["master_repl_offset"] for each in SERVERS}) == 1,
            TIMEOUT_S,
        )
        until(lambda: all(master_seen_by(each)["num-other-sentinels"] == 2 for each in sentinels))

        children[1].kill()
        until(lambda: all(master_seen_by(each)["port"] == ports[3] for each in sentinels))
        for each in sentinels:  # so that a busy machine causes no second failover when the folders are opened
            ask(each, "SENTINEL", "SET", MASTER_NAME, "down-after-milliseconds", 600_000)
        ask(ports[3], "SET", "after", "the failover")

        children[1].start()
        children[1].wait_ready(lambda: redis_ha_answers(ports[1]), TIMEOUT_S)
        until(lambda: all(follows(ports[each], ports[3]) for each in (1, 2)))
        with redis.Redis(port=ports[3]) as client:
            client.set("last", "on all three disks")
            assert client.waitaof(1, 2, 1000 * TIMEOUT_S) == [1, 2]
    for file in folder.glob("*/*.conf"):  # the command line names the folder again
        file.write_text(re.sub(r"(?m)^dir .*$", 'dir "."', file.read_text()))


RESHARDED_KEYS = [f"key {number}" for number in range(20)] + ["{b}moved", "{c}moving"]


def write_resharded_cluster(folder):
    """The slot of "b" moves from node 1 to node 2.  Node 6 replaces node 3.  The slot of "c" stays open, from 2 to 1."""
    with RedisCluster(settings={"cluster-node-timeout": 15_000}) as cluster:
        first, second, third, *_, sixth = cluster.nodes
        with redis.RedisCluster.from_url(first.url) as client:
            for key in RESHARDED_KEYS:
                client.set(key, key)
        begin_move(key_slot(b"b"), first, second)
        finish_move(key_slot(b"b"), first, second)
        cluster.wait_until_agreed()

        ask(sixth.port, "CLUSTER", "FAILOVER")
        until(lambda: follows(third.port, sixth.port))
        cluster.wait_until_agreed()
        begin_move(key_slot(b"c"), second, first)

        cluster.kill(*cluster.nodes)
        for node in cluster.nodes:
            node.folder.rename(folder / node.name)


# RabbitMQ


BATCHED = {"imported": [b"1", b"2", b"3"], "loaded": [b"1", b"2", b"3"]}
"""From 81948547 on, these queues of "/" got two policies in one batch, by an import and by `load_definitions`."""


def two_policies(queue):
    """Return definitions that drop messages of this queue, unless their policies take effect together."""
    weak = {"vhost": "/", "name": f"weak-{queue}", "pattern": f"^{queue}$", "definition": {"max-length": 1}}
    return {"policies": [weak, weak | {"name": f"strong-{queue}", "priority": 1, "definition": {"max-length": 9}}]}


def write_batched_imports(cluster, folder):
    channel = guest_channel(cluster.ports["rabbit-2"])
    channel.confirm_delivery()
    for queue, bodies in BATCHED.items():
        channel.queue_declare(queue, durable=True, arguments={"x-queue-type": "quorum"})
        for body in bodies:
            channel.basic_publish("", queue, body)
    site = f"http://127.0.0.1:{cluster.management_ports['rabbit-2']}/api/definitions"
    httpx.post(site, json=two_policies("imported"), auth=("guest", "guest")).raise_for_status()
    file = folder / "definitions.json"
    file.write_text(json.dumps(two_policies("loaded")))
    cluster.kill("rabbit-2")
    cluster.children["rabbit-2"].command += ["--load_definitions", str(file)]
    cluster.start("rabbit-2")
    cluster.children["rabbit-2"].wait_ready(lambda: rabbit_answers(cluster.ports["rabbit-2"]), TIMEOUT_S)
    file.unlink()


def write_rabbit_cluster(folder):
    """The first run takes snapshots all the time, and the second one takes none.  So a log goes on after a snapshot."""
    with Cluster(folder, options=["--cluster-snapshot-after", "1000"]) as cluster:
        write_rabbit(cluster.ports["rabbit-1"], cluster.management_ports["rabbit-1"])
    with Cluster(folder) as cluster:
        write_batched_imports(cluster, folder)
        write_blind_copy(cluster.ports["rabbit-1"])
        channel = channel_of(cluster.ports["rabbit-3"])
        channel.queue_declare("tail", durable=True, arguments={"x-queue-type": "quorum"})
        channel.confirm_delivery()
        for body in (b"acknowledged", b"held", b"ready"):
            channel.basic_publish("", "tail", body)
        channel.basic_ack(channel.basic_get("tail")[0].delivery_tag)
        channel.basic_get("tail")
    remove_secret_and_logs(folder)


def write_rabbit_4_2_cluster(folder):
    """As above, the first queue is in a snapshot, and the second one only in the log."""
    for queue, options in {"snapshot": ["--cluster-snapshot-after", "1000"], "tail": []}.items():
        with Cluster(folder, options=["--rabbitmq_version", "4.2", *options]) as cluster:
            write_priorities(cluster.ports["rabbit-1"], queue)
            for _ in range(10):  # so that a snapshot is due
                write_priorities(cluster.ports["rabbit-1"], "filler")
    remove_secret_and_logs(folder)


def write_rabbit_4_4_cluster(folder):
    """The queue "snapshot" is in a snapshot, and "tail" only in the log."""
    for queue, options in {"snapshot": ["--cluster-snapshot-after", "1000"], "tail": []}.items():
        with Cluster(folder, options=["--rabbitmq_version", "4.4", *options]) as cluster:
            write_returned(cluster.ports["rabbit-1"], queue)
            for _ in range(10):  # so that a snapshot is due
                write_priorities(cluster.ports["rabbit-1"], "filler")
    remove_secret_and_logs(folder)


def write_rabbit_declarations_cluster(version, folder):
    with Cluster(folder, options=["--rabbitmq_version", version]) as cluster:
        witnesses = write_declarations(cluster.ports["rabbit-1"])
    (folder / WITNESSES).write_text("\n".join(witnesses))
    remove_secret_and_logs(folder)


LETTERS = [b"taken", b"in the snapshot", b"in the log"]


def write_rabbit_letters_cluster(folder):
    """The classic queue "dead" of node 1 has the first of LETTERS.  The others wait for that node, which has stopped."""
    taken, in_snapshot, in_log = LETTERS
    to_dead = {"x-queue-type": "quorum", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}

    def reject(cluster, body):
        channel = guest_channel(cluster.ports["rabbit-2"])
        channel.confirm_delivery()
        channel.queue_declare("work", durable=True, arguments=to_dead)
        channel.basic_publish("", "work", body)
        channel.basic_reject(channel.basic_get("work")[0].delivery_tag, requeue=False)
        channel.queue_declare("work", passive=True)  # its reply shows that the rejection is committed
        return channel

    with Cluster(folder, options=["--cluster-snapshot-after", "1000"]) as cluster:
        guest_channel(cluster.ports["rabbit-1"]).queue_declare("dead", durable=True)
        channel = reject(cluster, taken)
        until(lambda: channel.queue_declare("dead", passive=True).method.message_count)
        cluster.children["rabbit-1"].stop(TIMEOUT_S)
        channel = reject(cluster, in_snapshot)
        for node in "rabbit-2", "rabbit-3":
            until(lambda node=node: is_in_snapshot(in_snapshot, folder / node, channel))

    cluster = Cluster(folder)
    running = "rabbit-2", "rabbit-3"
    try:
        cluster.start(*running)
        cluster.children["rabbit-2"].wait_ready(lambda: rabbit_answers(cluster.ports["rabbit-2"]), TIMEOUT_S)
        reject(cluster, in_log)
    finally:
        cluster.kill(*running)
    remove_secret_and_logs(folder)


def is_in_snapshot(body, folder, channel):
    """Add an entry to the log, and return whether a snapshot in a node's folder has this body as a dead letter."""
    channel.queue_declare("work", passive=True)
    with suppress(FileNotFoundError):  # a later snapshot has replaced the file
        snapshots = [file.read_bytes() for file in folder.glob("raft/snapshots/*")]
        return bool(snapshots) and all(body in each and b"x-death" in each for each in snapshots)


def remove_secret_and_logs(folder):
    shutil.rmtree(folder / "rabbit-cluster")
    for log in folder.glob("*.log"):
        log.unlink()


# Kafka

WITH_LOGINS = {"security.protocol": "SASL_PLAINTEXT"}
MOVED_RECORDS = [b"before the move", b"after the move"]


def as_ann(cluster):
    """Return librdkafka's settings for a user who exists only in the cluster's metadata."""
    login = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "ann", "sasl.password": "secret"}
    return cluster.client_settings | login


def placement(admin):
    """Return the replicas of the moved partition, and those that are in sync."""
    partition = admin.list_topics("moved", TIMEOUT_S).topics["moved"].partitions[0]
    return partition.replicas, sorted(partition.isrs)


def write_kafka_cluster(folder):
    """A partition moves from the brokers 1 and 2 to 3 and 2.  A group of KIP-848 commits its first record."""
    import kafka  # late, because the tests do not need it

    with KafkaCluster(settings=WITH_LOGINS) as cluster:
        settings = cluster.client_settings
        admin, producer = AdminClient(settings), Producer(settings)
        ann = UserScramCredentialUpsertion("ann", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096), b"secret")
        admin.alter_user_scram_credentials([ann])["ann"].result()
        topic = NewTopic("moved", 1, replica_assignment=[[1, 2]], config={"retention.ms": "-1"})
        admin.create_topics([topic])["moved"].result()
        producer.produce("moved", MOVED_RECORDS[0])
        assert producer.flush(TIMEOUT_S) == 0

        # librdkafka cannot move a partition.
        login = {"sasl_plain_username": settings["sasl.username"], "sasl_plain_password": settings["sasl.password"]}
        mover = kafka.KafkaAdminClient(
            bootstrap_servers=cluster.url, security_protocol="SASL_PLAINTEXT", sasl_mechanism="PLAIN", **login
        )
        mover.alter_partition_reassignments({kafka.TopicPartition("moved", 0): [3, 2]})
        mover.close()
        until(lambda: placement(admin) == ([3, 2], [2, 3]))
        until(lambda: not (cluster.nodes[0].folder / "moved-0").exists())
        producer.produce("moved", MOVED_RECORDS[1])
        assert producer.flush(TIMEOUT_S) == 0

        group = {"group.id": "modern", "group.protocol": "consumer", "auto.offset.reset": "earliest"}
        consumer = Consumer({**as_ann(cluster), **group, "enable.auto.commit": False})
        consumer.subscribe(["moved"])
        consumer.commit(consumer.poll(TIMEOUT_S), asynchronous=False)
        consumer.close()

        cluster.kill(*cluster.nodes)
        for node in cluster.nodes:
            node.folder.rename(folder / node.name)


CLUSTERS = {
    "redis": write_redis_cluster,
    "redis-resharded": write_resharded_cluster,
    "rabbit": write_rabbit_cluster,
    "rabbit-4.2": write_rabbit_4_2_cluster,
    "rabbit-4.4": write_rabbit_4_4_cluster,
    "rabbit-letters": write_rabbit_letters_cluster,
    **{f"rabbit-declarations-{each}": partial(write_rabbit_declarations_cluster, each) for each in VERSIONS},
    "kafka": write_kafka_cluster,
}

if __name__ == "__main__":
    for name in sys.argv[2:] or CLUSTERS:
        with tempfile.TemporaryDirectory() as temporary:
            CLUSTERS[name](Path(temporary))
            pack(Path(temporary), Path(sys.argv[1], f"{name}-cluster.tar.xz"))
