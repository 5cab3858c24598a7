"""Real clients and real processes, with TLS, client certificates and logins on every listener."""

import asyncio
import re
import ssl
from contextlib import closing, suppress
from pathlib import Path

import aiokafka
import confluent_kafka
import kafka
import msgpack
import pytest
from click.testing import CliRunner
from confluent_kafka.admin import (
    AdminClient,
    ConfigResource,
    NewTopic,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from cli.main import main
from mini_infra.testing import Kafka, KafkaCluster
from mini_infra.testing.kafka_security import MODULES, PASSWORD, USER, certificates
from minikafka.network.controller_channel import wrap
from minikafka.security import protection
from minikafka.wire.apis import APIS, BY_NAME
from minikafka.wire.frame import request_frame
from minikafka.wire.messages.cluster import DescribeQuorumRequest
from raft.transport import REJECTION, frame
from tests.minikafka.security.clients import Caller
from tests.terminal import Terminal
from tests.waiting import until

pytestmark = pytest.mark.processes

PROTECTED = {
    "security.protocol": "SASL_SSL",
    "sasl.mechanism": "SCRAM-SHA-512",
    "sasl.mechanism.controller.protocol": "SCRAM-SHA-256",
    "listener.name.sasl_ssl.ssl.client.auth": "required",
    "listener.name.controller.ssl.client.auth": "required",
    "connection.failed.authentication.delay.ms": 0,
}
TIMEOUT_S = 60


@pytest.fixture(scope="module")
def broker():
    with Kafka(PROTECTED) as running:
        yield running
        assert "Traceback" not in running.log and PASSWORD not in running.log


def tls(with_certificate=True):
    authority, own = certificates()
    context = ssl.create_default_context(cafile=authority)
    if with_certificate:
        context.load_cert_chain(own)
    return context


def of_python(broker, mechanism, password=PASSWORD):
    login = {"sasl_mechanism": mechanism, "sasl_plain_username": USER, "sasl_plain_password": password}
    return {"bootstrap_servers": broker.url, "security_protocol": "SASL_SSL", "ssl_context": tls(), **login}


def of_librdkafka(server, **more):
    return {**server.client_settings, "log_level": 0, **{name.replace("_", "."): value for name, value in more.items()}}


@pytest.mark.parametrize("mechanism", MODULES)
def test_librdkafka_logs_in(broker, mechanism):
    assert AdminClient(of_librdkafka(broker, sasl_mechanism=mechanism)).list_topics(timeout=TIMEOUT_S).brokers
    errors = []
    wrong = confluent_kafka.Producer(
        of_librdkafka(broker, sasl_mechanism=mechanism, sasl_password="x") | {"error_cb": errors.append}
    )
    until(lambda: wrong.poll(0.05) and any("Invalid username or password" in str(error) for error in errors))


@pytest.mark.parametrize("mechanism", MODULES)
def test_kafka_python_logs_in(broker, mechanism):
    with closing(kafka.KafkaProducer(**of_python(broker, mechanism))) as producer:
        assert producer.send(f"python-{mechanism}", b"x" * 300_000).get(TIMEOUT_S).offset == 0


@pytest.mark.parametrize("mechanism", MODULES)
def test_aiokafka_logs_in(broker, mechanism):
    async def send():
        async with aiokafka.AIOKafkaProducer(**of_python(broker, mechanism)) as producer:
            return await producer.send_and_wait(f"aio-{mechanism}", b"x")

    assert asyncio.run(send()).offset == 0


def test_our_tools_log_in_and_say_why_they_cannot(broker, tmp_path):
    mini = Terminal(f"kafka {{}} --address {broker.url} --command-config {broker.command_config}")
    mini("produce ours", "hello\n")
    assert mini("consume ours --from-beginning --count 1") == "hello\n"
    assert "ours-0" in mini("status")
    wrong = tmp_path / "wrong"
    mini = Terminal(f"kafka {{}} --address {broker.url} --command-config {wrong}")
    for old, new, reason in (
        (PASSWORD, "x", "Invalid username or password"),
        ("ssl.truststore.location", "#", "certificate verify failed"),
        ("SCRAM-SHA-512", "GSSAPI", "minikafka has the mechanisms"),
    ):
        wrong.write_text(broker.command_config.read_text().replace(old, new))
        assert reason in mini.refusal("topics list")
        assert reason in mini.refusal("status")


def answer_to(port, request, context, login=None):
    """Return the frame that answers `request`, or None if the connection ends instead."""
    with suppress(OSError), closing(Caller(port, context)) as caller:
        assert login is None or caller.logs_in(*login)
        return caller.exchange(request)


def test_no_other_request_is_answered_before_the_login(broker):
    context, before_login = tls(), {BY_NAME[name].key for name in ("ApiVersions", "SaslHandshake")}
    requests = {key: request_frame(api.request(), api.request.__versions__.first, 1) for key, api in APIS.items()}
    assert {key for key, request in requests.items() if answer_to(broker.port, request, context)} == before_login


def test_the_controllers_port_wants_a_certificate_and_a_login_for_kafka_and_for_raft(broker):
    port, login = broker._port("controller"), ("PLAIN", USER, PASSWORD)
    envelope = request_frame(wrap(DescribeQuorumRequest(topics=[])), 0, 1)
    hello = frame(msgpack.packb(["mini-raft", 1, "metadata", 2, 1]))
    assert answer_to(port, hello, tls(), login) == frame(REJECTION)  # Raft has read it, and node 2 is no voter here
    assert answer_to(port, envelope, tls(), login)
    for request in (envelope, hello):
        assert answer_to(port, request, tls()) is None
        assert answer_to(port, request, tls(with_certificate=False), login) is None
    until(lambda: "peer did not return a certificate" in broker.log)


def test_no_tool_shows_a_secret(broker):
    admin = AdminClient(of_librdkafka(broker))
    (future,) = admin.describe_configs([ConfigResource("broker", "1")]).values()
    assert not [entry for entry in future.result().values() if PASSWORD in (entry.value or "")]
    journal, *_ = (broker.folder / "metadata-quorum").rglob("*.journal")
    dumped = CliRunner().invoke(main, ["kafka", "dump-log", "--files", str(journal), "--print-data-log"])
    assert dumped.exit_code == 1 and USER not in dumped.output.replace(str(journal), "").replace("minikafka", "")


def test_the_settings_of_the_tour_work(tmp_path):
    server, client = re.findall(
        "```properties\n(.*?)```", Path(protection.__file__).with_name("README.md").read_text(), re.S
    )
    properties = dict(line.split("=", 1) for line in server.replace("\\\n", "").splitlines())
    broker = Kafka(properties)
    properties["listeners"] = (
        properties["listeners"].replace("19092", str(broker._port("clients"))).replace("19093", "0")
    )
    broker.settings, broker._is_in_cluster = properties, True
    (tmp_path / "client").write_text(client)
    with broker:
        status = ["kafka", "status", "--address", broker.url]
        assert CliRunner().invoke(main, [*status, "--command-config", str(tmp_path / "client")]).exit_code == 0
        assert "no broker answers" in CliRunner().invoke(main, status).stderr


def test_a_protected_cluster_survives_the_kill_of_its_controller():
    """Replication, transaction markers, the controller channel and Raft all have to log in for this."""
    with KafkaCluster(3, {**PROTECTED, "transaction.state.log.num.partitions": 3}) as cluster:
        admin = AdminClient(of_librdkafka(cluster))
        admin.create_topics([NewTopic("orders", 3, 3)])["orders"].result()
        bob = UserScramCredentialUpsertion("bob", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096), b"his")
        admin.alter_user_scram_credentials([bob])["bob"].result()

        def knows_bob(node):
            with closing(Caller(node.port, tls())) as caller:
                return caller.logs_in("SCRAM-SHA-512", "bob", "his")

        until(lambda: all(map(knows_bob, cluster.nodes)))
        as_bob = of_librdkafka(cluster, sasl_username="bob", sasl_password="his")
        producer = confluent_kafka.Producer(as_bob | {"transactional.id": "shop"})
        producer.init_transactions(TIMEOUT_S)

        def commit(value):
            producer.begin_transaction()
            for partition in range(3):
                producer.produce("orders", value, partition=partition)
            producer.commit_transaction(TIMEOUT_S)

        # Kill the active controller between two transactions, and bring it back.
        commit(b"before")
        controller = cluster.nodes[cluster.status(timeout_s=TIMEOUT_S)["controller"]["id"] - 1]
        cluster.kill(controller)
        commit(b"after")
        cluster.start(controller)
        until(lambda: not cluster.status(timeout_s=TIMEOUT_S)["totals"]["under_replicated"], TIMEOUT_S)
        assert knows_bob(controller)

        with closing(confluent_kafka.Consumer(as_bob | {"group.id": "readers"})) as consumer:
            consumer.assign([confluent_kafka.TopicPartition("orders", partition, 0) for partition in range(3)])
            assert sorted(each.value() for each in consumer.consume(6, TIMEOUT_S)) == [b"after"] * 3 + [b"before"] * 3
        assert not re.search("Traceback|Cannot connect.*the login", cluster.log)
