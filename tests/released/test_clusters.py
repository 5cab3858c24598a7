"""The clusters of Redis and Kafka that releases wrote go on where they were, on other ports.  See clusters.py."""

import re
import shutil

import pytest
import redis
from confluent_kafka import OFFSET_BEGINNING, Consumer, ConsumerGroupTopicPartitions, ConsumerGroupType, TopicPartition
from confluent_kafka.admin import AdminClient

from mini_infra.testing import KafkaCluster
from tests.released.clusters import (
    MOVED_RECORDS,
    WITH_LOGINS,
    as_ann,
    ask,
    follows,
    master_seen_by,
    placement,
    redis_nodes_in,
)
from tests.released.rig import move_in, unpack
from tests.released.sources import since
from tests.released.stores import IN_REDIS, TIMEOUT_S, read_redis
from tests.waiting import until
from tooling.processes.redis_ha import MASTER_NAME, SENTINELS, SERVERS

pytestmark = [
    pytest.mark.processes,
    pytest.mark.parametrize("release", since("0.3.0")),
]


@pytest.fixture
def redis_folder(release, tmp_path):
    unpack(release, "redis-cluster", tmp_path)
    return tmp_path / "data"


def test_redis_and_its_sentinels_remember_the_failover(redis_folder):
    written = {number: (redis_folder / f"redis-{number}/sentinel.conf").read_text() for number in SENTINELS}
    with redis_nodes_in(redis_folder) as (ports, _):
        for number in SENTINELS:
            master = master_seen_by(ports[number])
            assert (master["port"], master["config-epoch"]) == (ports[3], 1)
            assert (master["num-slaves"], master["num-other-sentinels"]) == (2, 2)
            assert ask(ports[number], "SENTINEL", "MYID") == re.search(r"myid (\w{40})", written[number])[1]

        until(lambda: follows(ports[1], ports[3]) and follows(ports[2], ports[3]))
        assert read_redis(ports[3]) == IN_REDIS
        assert len({ask(ports[number], "DBSIZE") for number in SERVERS}) == 1

        # The next failover must not use the epoch of the last one again.
        ask(ports[4], "SENTINEL", "FLUSHCONFIG")
        saved = (redis_folder / "redis-4/sentinel.conf").read_text().splitlines()
        assert [line for line in saved if "epoch" in line] == [
            "sentinel current-epoch 1",
            f"sentinel config-epoch {MASTER_NAME} 1",
            f"sentinel leader-epoch {MASTER_NAME} 1",
        ]


@pytest.mark.parametrize("number", SERVERS)
def test_each_redis_has_the_data_in_its_own_folder(number, redis_folder, mini_redis):
    """The server runs alone here, because a replica would get the data from its master."""
    mini_redis.kill()
    shutil.rmtree(mini_redis.folder)
    shutil.move(redis_folder / f"redis-{number}", mini_redis.folder)
    mini_redis.restart()
    assert read_redis(mini_redis.port) == IN_REDIS
    with redis.Redis(port=mini_redis.port) as client:
        assert client.mget("after", "last") == [b"the failover", b"on all three disks"]


def test_kafka_keeps_the_user_the_moved_partition_and_the_group(release, tmp_path):
    unpack(release, "kafka-cluster", tmp_path)

    class Restored(KafkaCluster):
        def start(self):
            move_in(tmp_path / "data", self)
            super().start()

    with Restored(settings=WITH_LOGINS) as cluster:
        # Every request below logs in as the user.
        admin = AdminClient(as_ann(cluster))
        until(lambda: placement(admin) == ([3, 2], [2, 3]))
        assert [(node.folder / "moved-0").exists() for node in cluster.nodes] == [False, True, True]

        reader = Consumer({**as_ann(cluster), "group.id": "reader", "enable.auto.commit": False})
        reader.assign([TopicPartition("moved", 0, OFFSET_BEGINNING)])
        records = [record.value() for record in reader.consume(len(MOVED_RECORDS), TIMEOUT_S)]
        reader.close()
        assert records == MOVED_RECORDS

        offsets = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions("modern")])["modern"].result()
        assert [(each.topic, each.partition, each.offset) for each in offsets.topic_partitions] == [("moved", 0, 1)]
        assert admin.describe_consumer_groups(["modern"])["modern"].result().type == ConsumerGroupType.CONSUMER
