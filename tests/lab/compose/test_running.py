"""A compose file starts under `mini run`, and real clients use its servers.  The kernel chooses all ports."""

import subprocess
import sys

import pytest

from tooling.processes.child import our_program

pytestmark = pytest.mark.processes

SERVICES = """
  master: {image: redis, command: --requirepass w}
  replica: {image: redis, command: --replicaof master 6379 --masterauth w}
  mq: {image: rabbitmq:3, environment: {RABBITMQ_DEFAULT_USER: ann, RABBITMQ_DEFAULT_PASS: w, RABBITMQ_DEFAULT_VHOST: v}}
  zk: {image: zookeeper}
  a: {image: wurstmeister/kafka, environment: [KAFKA_ZOOKEEPER_CONNECT=zk:2181, "KAFKA_CREATE_TOPICS=t:1:2"]}
  b: {image: confluentinc/cp-kafka, environment: [KAFKA_ZOOKEEPER_CONNECT=zk:2181, "KAFKA_LISTENERS=PLAINTEXT://b:9092"]}
  db: {image: postgres}
  shards: {image: grokzen/redis-cluster, environment: [MASTERS=2, PASSWORD=w]}
"""
CLIENTS = """
import os, confluent_kafka, pika, redis

cache = redis.from_url(os.environ["REDIS_URL"], socket_timeout=90)
cache.set("k", "v")
shards = redis.RedisCluster.from_url(os.environ["REDIS_CLUSTER_URL"])
assert len(shards.get_primaries()) == 2 and shards.set("a", 1) and shards.set("b", 2)
channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])).channel()
producer = confluent_kafka.Producer({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]})
replicas = producer.list_topics("t", timeout=60).topics["t"].partitions[0].replicas
print(cache.wait(1, 60_000), channel.queue_declare("q").method.queue, sorted(replicas))
"""


def test_the_text_of_a_dry_run_starts_the_servers_of_the_compose_file(translate, tmp_path):
    def mini_run(*words):
        done = subprocess.run(our_program("cli.main", "run", *words), capture_output=True, text=True, timeout=180)
        assert done.returncode == 0, done.stderr
        return done

    dry = mini_run("--file", str(translate(SERVICES).file), "--dry-run")
    assert "left to Docker: db" in dry.stderr
    (tmp_path / "mini.toml").write_text(dry.stdout)
    done = mini_run("--file", str(tmp_path / "mini.toml"), "--", sys.executable, "-c", CLIENTS)
    assert done.stdout == "1 q [1001, 1002]\n"
