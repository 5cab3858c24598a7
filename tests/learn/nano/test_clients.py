"""Real clients use the one-file servers, and get the protocol's error outside their subsets."""

import asyncio
import re
from contextlib import closing
from functools import partial

import aio_pika
import aiokafka
import confluent_kafka
import confluent_kafka.admin
import kafka
import pika
import pytest
import redis

from serving.taken_ports import is_answered
from tests.learn.nano.cluster import HOST, Cluster, command, request, run
from tests.waiting import until
from tooling.processes.child import Child, free_port
from tooling.processes.redis import redis_server_binary

pytestmark = pytest.mark.processes

COMMANDS = """ping; get a; set a 1; incr a; incrby a -5; incrby a x; ttl a; expire a 1000; expire no 1; ttl no; set a b;
ttl a; incr a; set a b ex; lpush a 1; rpush l a b; lpush l c d; lrange l 0 -1; lrange l 1 2; lrange l -9 -2; lrange l 3 1;
get l; lpop l; rpop l; lpop no; del a a l no; rpush l x; lpop l; ttl l; set e 1; expire e -1; get e; get; publish c m; save;
set n 1 nx; set n 2 ex 900 NX; get n; set m 1 nx ex 900; exists n n no; keys n*; keys [^n]; keys no; hello 4"""


def test_redis_cli_gets_the_replies_of_redis_server(tmp_path):
    port, script = free_port(), "\n".join(map(str.strip, COMMANDS.split(";")))
    real = Child(
        "redis", [redis_server_binary(), "--port", str(port), "--bind", HOST, "--dir", str(tmp_path)], tmp_path / "log"
    )
    with Cluster("redis", tmp_path) as cluster:
        real.start()
        cluster.callback(real.kill)
        real.wait_ready(lambda: is_answered(HOST, port))
        ours, theirs = (
            run("redis-cli", "--no-raw", "-p", each, input=script).stdout for each in (*cluster.ports, port)
        )
    duration = re.compile(r"\(.*s\)\n")  # redis-cli prints one after a slow reply
    assert "PONG" in ours and duration.sub("", ours) == duration.sub("", theirs)


def test_redis_py_with_its_defaults_and_through_the_balancer_at_layer_4(tmp_path):
    port, value = free_port(), bytes(range(256)) * 1000
    with Cluster("redis", tmp_path) as cluster, redis.Redis(HOST, port) as client, client.pubsub() as news:
        words = command("lb", "--layer", 4, "--port", port, "--peers", port, free_port(), *cluster.ports)
        (balancer := Child("lb", words, tmp_path / "lb")).start()
        cluster.callback(balancer.kill)
        balancer.wait_ready(lambda: is_answered(HOST, port))
        news.subscribe("news")
        assert news.get_message(timeout=60)["type"] == "subscribe"
        assert (client.publish("news", value), news.get_message(timeout=60)["data"]) == (1, value)
        client.set(b"\xff", value)
        with cluster.fault("kill", 0):
            pass
        with redis.Redis(HOST, *cluster.ports) as direct:
            assert direct.get(b"\xff") == value
            with pytest.raises(redis.ResponseError, match="unknown command"):
                direct.hget("a", "b")
            with pytest.raises(redis.ResponseError, match="no transactions"):
                direct.pipeline().incr("n").execute()
            assert direct.pipeline(transaction=False).get("n").incr("n").execute() == [None, 1]
            assert direct.info() == {"loading": 0, "role": "master"}


def test_pika_routes_through_each_exchange_type_and_gets_errors(tmp_path):
    with Cluster("rabbit", tmp_path) as cluster:
        connection = pika.BlockingConnection(pika.ConnectionParameters(HOST, *cluster.ports))
        channel = connection.channel()
        channel.confirm_delivery()
        for kind, expected in ("direct", 1), ("topic", 2), ("fanout", 3):
            channel.exchange_declare(kind, kind)
            channel.queue_bind(queue := channel.queue_declare("", exclusive=True).method.queue, kind, "a.*")
            for key in "a.*", "a.b", "c":
                channel.basic_publish(kind, key, b"")
            assert channel.queue_delete(queue).method.message_count == expected
        channel.queue_declare("hello", durable=True, arguments={"x-queue-type": "quorum"})
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="cannot be transient"):
            connection.channel().queue_declare("brief", arguments={"x-queue-type": "quorum"})
        with pytest.raises(pika.exceptions.UnroutableError):
            channel.basic_publish("", "nowhere", b"", mandatory=True)
        with pytest.raises(pika.exceptions.ChannelClosedByBroker, match="NOT_FOUND"):
            channel.basic_publish("nothing", "", b"x")
        with pytest.raises(pika.exceptions.ConnectionClosedByBroker, match="NOT_IMPLEMENTED"):
            connection.channel().tx_select()


def test_aio_pika_rejects_a_large_message_into_a_dead_letter_queue(tmp_path):
    async def use(port):
        async with asyncio.timeout(60), await aio_pika.connect(host=HOST, port=port) as connection:
            channel = await connection.channel()
            dead = await channel.declare_queue(auto_delete=True)
            await dead.bind("amq.fanout")
            jobs = await channel.declare_queue("jobs", arguments={"x-dead-letter-exchange": "amq.fanout"})
            await channel.default_exchange.publish(aio_pika.Message(bytes(300_000), headers={"a": [1]}), "jobs")
            await (await jobs.get(timeout=60)).reject()
            async with dead.iterator() as letters:
                letter = await anext(letters)
                return len(letter.body), letter.headers

    with Cluster("rabbit", tmp_path) as cluster:
        assert asyncio.run(use(*cluster.ports)) == (300_000, {"a": [1]})


def test_three_kafka_clients_resume_from_each_others_commits(tmp_path):
    async def with_aiokafka():
        async with aiokafka.AIOKafkaProducer(bootstrap_servers=broker, enable_idempotence=True) as producer:
            await producer.send_and_wait("t", b"second")
        async with aiokafka.AIOKafkaConsumer("t", **group) as consumer:
            return (await asyncio.wait_for(consumer.getone(), 60)).value

    with Cluster("kafka", tmp_path, 4) as cluster:
        broker = f"{HOST}:{cluster.ports[1]}"
        group = {"bootstrap_servers": broker, "group_id": "g", "auto_offset_reset": "earliest"}
        admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": broker, "log_level": 0})
        admin.create_topics([confluent_kafka.admin.NewTopic("t", 2)])["t"].result()
        with pytest.raises(confluent_kafka.KafkaException, match="TOPIC_EXCEPTION"):
            admin.create_topics([confluent_kafka.admin.NewTopic("../t", 1)])["../t"].result()
        with pytest.raises(confluent_kafka.KafkaException, match="replication factor must be 3"):
            admin.create_topics([confluent_kafka.admin.NewTopic("single", 1, 1)])["single"].result()
        beyond = run("kcat", "-b", broker, "-C", "-t", "t", "-p", 0, "-o", 100, "-e", "-X", "auto.offset.reset=error")
        assert "Offset out of range" in beyond.stderr and "t-0 has no offset 100" in cluster.nodes[1].log.read_text()
        with closing(kafka.KafkaProducer(bootstrap_servers=broker, compression_type="gzip")) as producer:
            producer.send("t", b"first").get(60)
            with closing(kafka.KafkaConsumer("t", **group, consumer_timeout_ms=60_000)) as consumer:
                assert next(consumer).value == b"first"
            assert asyncio.run(with_aiokafka()) == b"second"
            producer.send("t", b"third").get(60)

        settings = {name.replace("_", "."): value for name, value in group.items()} | {"heartbeat.interval.ms": 200}
        with closing(confluent_kafka.Consumer(settings)) as one, closing(confluent_kafka.Consumer(settings)) as other:
            one.subscribe(["t"])
            assert one.poll(60).value() == b"third"
            other.subscribe(["t"])
            until(lambda: [each.poll(0) or len(each.assignment()) for each in (one, other)] == [1, 1])
            assert one.assignment() != other.assignment()


def test_dynamo_deletes_only_what_was_read_and_refuses_bad_requests(tmp_path):
    with Cluster("dynamo", tmp_path, 3) as cluster:
        ask = partial(request, cluster.ports[0], "/buckets/b/keys/k")
        before = {"X-Riak-Vclock": until(lambda: ask()[2].get("X-Riak-Vclock"))}  # 503 if a call times out
        until(lambda: ask("PUT", "v")[0] == ask("DELETE", "", before)[0] == 204)
        until(lambda: ask()[:2] == (200, "v"))
        until(lambda: (ask("DELETE")[0], ask()[0]) == (204, 404))
        wrong = ask("PUT", "v" * 1_000_001), ask("PUT", "v", {"X-Riak-Vclock": "MQ=="}), ask("PATCH")
        assert [status for status, _, _ in wrong] == [400, 400, 405]
