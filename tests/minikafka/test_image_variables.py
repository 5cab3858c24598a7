"""An `environment:` block that was written for one of Kafka's images configures a node, if the flag asks for that."""

import os
import signal

import pytest

from minikafka.main import main, with_image_variables
from minikafka.settings.image_variables import FLAG, property_of
from minikafka.settings.options import OPTIONS
from serving.config import Given
from tests.minikafka.test_main import running

APACHE = """
    CLUSTER_ID=b3VyLW93bi1jbHVzdGVyIQ
    KAFKA_NODE_ID=4
    KAFKA_PROCESS_ROLES=broker,controller
    KAFKA_LISTENERS=INSIDE://:19092,FOR_HOST://:9092,CONTROLLER://:29093
    KAFKA_ADVERTISED_LISTENERS=INSIDE://events:19092,FOR_HOST://localhost:9092
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,INSIDE:PLAINTEXT,FOR_HOST:PLAINTEXT
    KAFKA_INTER_BROKER_LISTENER_NAME=INSIDE
    KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
    KAFKA_CONTROLLER_QUORUM_VOTERS=4@events:29093
    KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR=1
    KAFKA_NUM_PARTITIONS=5
"""
CONFLUENT = """
    CLUSTER_ID=b3VyLW93bi1jbHVzdGVyIQ
    KAFKA_BROKER_ID=4
    KAFKA_PROCESS_ROLES=broker
    KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://events:29092, PLAINTEXT_HOST://[::1]:9092
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
    KAFKA_CONTROLLER_QUORUM_VOTERS=1@controller:29093
    KAFKA_JMX_PORT=9101
    KAFKA_JMX_OPTS=-Dcom.sun.management.jmxremote.ssl=false
    KAFKA_CONFLUENT_LICENSE_TOPIC_REPLICATION_FACTOR=1
    KAFKA_LOG4J_LOGGERS=kafka.authorizer.logger=INFO
    KAFKA_SECURITY_PROTOCOL=PLAINTEXT
    KAFKA_NUM_PARTITIONS=5
"""
BITNAMI = """
    KAFKA_ENABLE_KRAFT=yes
    ALLOW_PLAINTEXT_LISTENER=yes
    KAFKA_KRAFT_CLUSTER_ID=b3VyLW93bi1jbHVzdGVyIQ
    KAFKA_CFG_NODE_ID=4
    KAFKA_CFG_PROCESS_ROLES=controller,broker
    KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093
    KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=4@events:9093
    KAFKA_CFG_LOG_RETENTION_HOURS=
    KAFKA_CFG_NUM_PARTITIONS=5
    KAFKA_NUM_PARTITIONS=6
    KAFKA_TLS_SERVICE_HOST=10.0.0.1
"""


@pytest.fixture
def set_variables(monkeypatch):
    """Return a function that sets the variables in a block of NAME=value lines."""
    for name in [name for name in os.environ if name.startswith("KAFKA_")]:
        monkeypatch.delenv(name)
    return lambda block: [monkeypatch.setenv(*line.strip().split("=", 1)) for line in block.strip().splitlines()]


def loaded(*from_file: Given):
    return OPTIONS.load(with_image_variables(from_file, {}))


@pytest.mark.parametrize("block", [APACHE, CONFLUENT, BITNAMI], ids=["apache", "confluent", "bitnami"])
def test_a_block_for_each_image_wins_over_the_file(block, set_variables):
    set_variables(block)
    settings = loaded(Given("num.partitions", ["2"], "file"))
    assert (settings.node_id, settings.num_partitions, settings.cluster_id) == (4, 5, "b3VyLW93bi1jbHVzdGVyIQ")


def test_missing_listeners_are_derived_from_the_advertised_ones(set_variables):
    set_variables(CONFLUENT)
    assert loaded().listeners == ("PLAINTEXT://0.0.0.0:29092", "PLAINTEXT_HOST://0.0.0.0:9092")
    own = "PLAINTEXT://127.0.0.1:1,PLAINTEXT_HOST://127.0.0.1:2"
    assert ",".join(loaded(Given("listeners", [own], "file")).listeners) == own


@pytest.mark.parametrize(
    ("variable", "name"),
    [
        ("A__B___C_D", "a_b-c.d"),
        ("LISTENER_NAME_FOR__HOST_SSL_CLIENT_AUTH", "listener.name.for_host.ssl.client.auth"),
        ("LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH", "listener.name.sasl_ssl.ssl.client.auth"),
        ("CFG_LISTENER_NAME_SASL_SSL_PLAIN_SASL_JAAS_CONFIG", "listener.name.sasl_ssl.plain.sasl.jaas.config"),
        ("LISTENER_NAME_A_SCRAM___SHA___512_SASL_JAAS_CONFIG", "listener.name.a.scram-sha-512.sasl.jaas.config"),
        ("LISTENER_NAME_A_SCRAM-SHA-512_SASL_JAAS_CONFIG", "listener.name.a.scram-sha-512.sasl.jaas.config"),
        ("LISTENER_NAME_A_SCRAM_SHA_512_SASL_JAAS_CONFIG", "listener.name.a.scram-sha-512.sasl.jaas.config"),
    ],
)
def test_underscores_become_what_the_property_has(variable, name):
    assert property_of(f"KAFKA_{variable}", OPTIONS) == name


def test_a_name_that_is_no_property_is_one_warning_without_its_value(set_variables, caplog):
    set_variables("KAFKA_HEAP_OPTS=hunter2")
    loaded()
    assert caplog.messages == ["KAFKA_HEAP_OPTS: unknown property heap.opts"]


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("KAFKA_NODE_ID=hunter2", "Not a number"),
        ("KAFKA_CFG_LISTENERS=hunter2", "expected NAME://host:port"),
        ("KAFKA_CONFIG_PROVIDERS=hunter2", "no config providers"),
        ("KAFKA_MINI_DIAL_2=hunter2", "expected host:port"),
        ("KAFKA_ZOOKEEPER_CONNECT=hunter2:2181", "Kafka 4 has no ZooKeeper"),
        ("KAFKA_AUTHORIZER_CLASS_NAME=hunter2", "checks no rights"),
        ("KAFKA_LISTENER_NAME_MY_OWN_MAX_CONNECTIONS=hunter2", "limits connections only as a whole"),
        ("KAFKA_SSL_KEY_CREDENTIALS=/nowhere/hunter2", "cannot read the file"),
        ("KAFKA_CFG_SASL_ENABLED=hunter2", "seems to ask for a login or TLS"),
        ("KAFKA_LISTENER_NAME_A_SSL_KEYSTORE=hunter2", "seems to ask for a login or TLS"),
        ("KAFKA_CLIENT_PASSWORDS_FILE=hunter2", "seems to ask for a login or TLS"),
    ],
)
def test_a_refusal_names_the_variable_but_not_its_value(line, said, set_variables, capfd):
    set_variables(line)
    assert main([FLAG, "--inter.broker.listener.name", "none"]) == 1  # the argument ends a start that was not refused
    _, err = capfd.readouterr()
    assert err.startswith(f"minikafka: {line.partition('=')[0]}: ") and said in err and "hunter2" not in err


def test_without_the_flag_the_variables_have_no_effect_and_one_line_names_it(set_variables, tmp_path):
    set_variables("KAFKA_NODE_ID=hunter2 \n KAFKA_BOOTSTRAP_SERVERS=elsewhere \n KAFKA_PASSWORD=hunter2")
    with running(tmp_path) as broker:
        assert broker.end(signal.SIGTERM) == 0
    (line,) = [line for line in (tmp_path / "output").read_text().splitlines() if "KAFKA_" in line]
    assert line.endswith("Not read without the flag --image-variables: KAFKA_NODE_ID")
