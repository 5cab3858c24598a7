"""An `environment:` block that was written for one of Kafka's images configures a node, if the flag asks for that."""

import asyncio
import signal
from contextlib import closing, contextmanager, suppress
from random import Random

import pytest

from mini_infra.testing.kafka_security import certificates
from minikafka.client.cluster import Cluster
from minikafka.main import main
from minikafka.security.jaas import PLAIN_MODULE
from minikafka.security.protection import client_dialler
from minikafka.settings.image_variables import FLAG, property_of
from minikafka.wire.errors import KafkaError
from minikafka.wire.messages.metadata import MetadataRequest
from serving.config import Given, SettingError
from tests.minikafka.live_broker import command, running
from tests.minikafka.settings.rig import loaded, protections
from tooling.processes.child import Child, free_port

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


def test_a_single_broker_of_zookeeper_gets_a_controller_of_its_own(set_variables, caplog):
    set_variables("""
        KAFKA_BROKER_ID=1
        KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181
        KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://events:29092
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT""")
    assert loaded().listeners == ("PLAINTEXT://0.0.0.0:29092", "CONTROLLER://127.0.0.1:0")
    assert "a cluster of one" in caplog.text


def test_a_doubled_underscore_in_the_variable_for_zookeeper_is_no_crash(set_variables, caplog):
    set_variables("KAFKA_ZOOKEEPER__CONNECT=zookeeper:2181")
    loaded()
    assert "a cluster of one" in caplog.text


WITH_ZOOKEEPER = f"""
    KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181
    KAFKA_LISTENERS=SASL_PLAINTEXT://127.0.0.1:1
    KAFKA_INTER_BROKER_LISTENER_NAME=SASL_PLAINTEXT
    KAFKA_SASL_ENABLED_MECHANISMS=PLAIN
    KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN
    KAFKA_LISTENER_NAME_SASL__PLAINTEXT_PLAIN_SASL_JAAS_CONFIG={PLAIN_MODULE} required username=a password=b user_a=b;"""


def test_a_broker_of_zookeeper_with_logins_needs_no_protocol_map(set_variables):
    set_variables(WITH_ZOOKEEPER)
    assert protections()["SASL_PLAINTEXT"].passwords == {"a": "b"}


@pytest.mark.parametrize(
    "line", ["KAFKA_SECURITY_PROTOCOL=SSL", "KAFKA_CLIENT_SASL_MECHANISMS=PLAIN", "KAFKA_ZOOKEEPER_PASSWORD=hunter2"]
)
def test_a_name_that_kafka_ignores_is_a_warning_if_the_listeners_for_clients_are_protected(line, set_variables, caplog):
    set_variables(f"KAFKA_ZOOKEEPER_CONNECT=z:1\nKAFKA_LISTENERS=PLAINTEXT://:1,SASL_SSL://:2\n{line}")
    loaded()
    assert f"{line.partition('=')[0]}: unknown property" in caplog.text


def test_one_start_names_every_refusal_and_no_value(set_variables, capfd):
    refused = {
        "KAFKA_TLS_TYPE": "hunter2",
        "KAFKA_CONFIG_PROVIDERS": "hunter2",
        "KAFKA_AUTHORIZER_CLASS_NAME": "hunter2",
        "KAFKA_MAX_CONNECTIONS_PER_IP": "1",
        "KAFKA_LOG_RETENTION_MS": "0",
        "KAFKA_REPLICA_SOCKET_TIMEOUT_MS": "1",
        "KAFKA_CONNECTIONS_MAX_REAUTH_MS": "5000",
        "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN,OAUTHBEARER,hunter2",
    }
    set_variables("\n".join([WITH_ZOOKEEPER, *map("=".join, refused.items())]))
    assert main([FLAG]) == 1
    _, err = capfd.readouterr()
    assert [line.split(": ")[1] for line in err.splitlines()] == list(refused) and "hunter2" not in err


def test_values_that_cannot_be_read_are_named_without_their_consequences(set_variables, capfd):
    set_variables("KAFKA_NODE_ID=four\nKAFKA_NUM_PARTITIONS=many\nKAFKA_CONTROLLER_QUORUM_VOTERS=4@127.0.0.1:1")
    assert main([FLAG]) == 1
    assert [line.split(": ")[1] for line in capfd.readouterr().err.splitlines()] == [
        "KAFKA_NODE_ID",
        "KAFKA_NUM_PARTITIONS",
    ]


def test_one_underscore_is_a_dot_two_are_an_underscore_and_three_a_dash():
    assert property_of("KAFKA_A__B___C_D") == "a_b-c.d"


@contextmanager
def node_of(block, set_variables, folder):
    """Start a node with a listener FOR_APPS and the variables of `block`.  Yield a function that says if a client gets in."""
    set_variables(f"""{block}
        KAFKA_LISTENERS=FOR_APPS://127.0.0.1:{(port := free_port())},CONTROLLER://127.0.0.1:0
        KAFKA_INTER_BROKER_LISTENER_NAME=FOR_APPS
        KAFKA_LOG_DIRS={folder}/data""")

    def admits(protocol, mechanism, user, password):
        jaas = f'{PLAIN_MODULE} required username="{user}" password="{password}";'
        given = {"security.protocol": protocol, "sasl.mechanism": mechanism, "sasl.jaas.config": jaas}
        given["ssl.truststore.location"] = certificates()[0]
        dialler = client_dialler(Given(name, [value], "") for name, value in given.items())
        with suppress(KafkaError):
            return asyncio.run(greets(Cluster([("127.0.0.1", port)], Random(1), dialler=dialler)))
        return False

    async def greets(cluster):
        with closing(cluster):
            return bool(await cluster.ask_any(MetadataRequest(topics=[])))

    child = Child("kafka", command(FLAG), folder / "log")
    child.start()
    try:
        child.wait_ready(lambda: "Ready to accept" in child.last_lines())
        yield admits
    finally:
        child.kill()
    assert "hunter2" not in child.log.read_text()


@pytest.mark.processes
def test_confluents_names_for_stores_and_for_a_jaas_file_take_effect(set_variables, tmp_path):
    (tmp_path / "password").write_text("hunter2\n")
    jaas = f'KafkaServer {{ {PLAIN_MODULE} required username="ann" password="hunter2" user_ann="hunter2"; }};'
    (tmp_path / "jaas.conf").write_text(jaas)
    block = f"""
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=FOR_APPS:SASL_SSL,CONTROLLER:PLAINTEXT
        KAFKA_LISTENER_NAME_FOR_APPS_SASL_ENABLED_MECHANISMS=PLAIN
        KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN
        KAFKA_SSL_KEYSTORE_FILENAME={certificates()[1]}
        KAFKA_SSL_KEYSTORE_CREDENTIALS={tmp_path}/password
        KAFKA_SSL_TRUSTSTORE_FILENAME={certificates()[0]}
        KAFKA_OPTS=-Xss1m -Djava.security.auth.login.config={tmp_path}/jaas.conf"""
    with node_of(block, set_variables, tmp_path) as admits:
        assert loaded().ssl_keystore_password == "hunter2"
        assert admits("SASL_SSL", "PLAIN", "ann", "hunter2") and not admits("SASL_SSL", "PLAIN", "ann", "wrong")


@pytest.mark.processes
def test_bitnamis_users_log_in_with_each_mechanism(set_variables, tmp_path):
    block = """
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=FOR_APPS:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
        KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-256
        KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN
        KAFKA_CLIENT_USERS=ann,bob
        KAFKA_CLIENT_PASSWORDS=hunter2,b]b
        KAFKA_CONTROLLER_USER=carl
        KAFKA_CONTROLLER_PASSWORD=hunter2-of-controllers"""
    with node_of(block, set_variables, tmp_path) as admits:
        for mechanism in ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"):
            assert admits("SASL_PLAINTEXT", mechanism, "bob", "b]b")
            assert not admits("SASL_PLAINTEXT", mechanism, "carl", "hunter2-of-controllers")
        assert not admits("SASL_PLAINTEXT", "PLAIN", "user", "bitnami")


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
        ("KAFKA_ZOOKEEPER_CONNECT=hunter2:2181 \n KAFKA_BROKER_ID=2", "only a single broker"),
        ("KAFKA_AUTHORIZER_CLASS_NAME=hunter2", "checks no rights"),
        ("KAFKA_LISTENER_NAME_MY_OWN_MAX_CONNECTIONS=hunter2", "limits connections only as a whole"),
        ("KAFKA_SSL_KEY_CREDENTIALS=/nowhere/hunter2", "cannot read the file"),
        ("KAFKA_CFG_SASL_ENABLED=hunter2", "seems to ask for a login or TLS"),
        ("KAFKA_LISTENER_NAME_A_SSL_KEYSTORE=hunter2", "seems to ask for a login or TLS"),
        ("KAFKA_CERTIFICATE_PASSWORD=hunter2", "does not look for the stores of Bitnami's image"),
        ("KAFKA_TLS_TYPE=hunter2", "reads no JKS"),
        ("KAFKA_SECURITY_PROTOCOL=SSL", "does not protect the listener PLAINTEXT"),
        ("KAFKA_CLIENT_SASL_MECHANISMS=hunter2 \n KAFKA_LISTENERS=SSL://:1", "does not protect the listener SSL"),
        ("KAFKA_ZOOKEEPER_CONNECT=hunter2 \n KAFKA_BROKER_ID=-1", "set KAFKA_BROKER_ID to 1"),
        ("KAFKA_CLIENT_USERS=hunter2", "needs one password for each"),
        ("KAFKA_CLIENT_PASSWORDS=hunter2", "no listener asks for a login"),
        ('KAFKA_CONTROLLER_PASSWORD=hunter2" user_eve="', "cannot have quotation marks"),
        ("KAFKA_CLIENT_PASSWORDS_FILE=hunter2", "reads no variable from a file"),
    ],
)
def test_a_refusal_names_the_variable_but_not_its_value(line, said, set_variables, capfd):
    set_variables(line)
    assert main([FLAG, "--inter.broker.listener.name", "none"]) == 1  # the argument ends a start that was not refused
    _, err = capfd.readouterr()
    assert err.startswith(f"minikafka: {line.partition('=')[0]}: ") and said in err and "hunter2" not in err


@pytest.mark.processes
def test_without_the_flag_the_variables_have_no_effect_and_one_line_names_it(set_variables, tmp_path):
    set_variables("KAFKA_NODE_ID=hunter2 \n KAFKA_BOOTSTRAP_SERVERS=elsewhere \n KAFKA_PASSWORD=hunter2")
    with running(tmp_path) as broker:
        assert broker.end(signal.SIGTERM) == 0
    (line,) = [line for line in (tmp_path / "output").read_text().splitlines() if "KAFKA_" in line]
    assert line.endswith("Not read without the flag --image-variables: KAFKA_NODE_ID")


def test_an_authorizer_is_accepted_only_if_it_allows_everyone(set_variables, caplog):
    set_variables("""
        KAFKA_AUTHORIZER_CLASS_NAME=org.apache.kafka.metadata.authorizer.StandardAuthorizer
        KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND=true""")
    assert loaded().authorizer_class_name == ""
    assert "allows everything to everyone" in caplog.text
    for change in ("KAFKA_CFG_ALLOW_EVERYONE_IF_NO_ACL_FOUND=false", "KAFKA_AUTHORIZER_CLASS_NAME=my.Own"):
        set_variables(f"KAFKA_CFG_ALLOW_EVERYONE_IF_NO_ACL_FOUND=true\n{change}")
        with pytest.raises(SettingError, match="checks no rights"):
            loaded()
