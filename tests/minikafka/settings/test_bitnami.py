"""A block for Bitnami's image gets the protections that the image's start script derives from it."""

import ssl

import pytest

from mini_infra.testing.kafka_security import certificates
from minikafka.security.initial_users import USER
from minikafka.security.jaas import PLAIN_MODULE
from serving.config import Given, SettingError
from tests.minikafka.settings.rig import loaded, protections

USERS = """
    KAFKA_CLIENT_USERS=ann
    KAFKA_CLIENT_PASSWORDS=a
    KAFKA_INTER_BROKER_USER=bob
    KAFKA_INTER_BROKER_PASSWORD=b
    KAFKA_CONTROLLER_USER=carl
    KAFKA_CONTROLLER_PASSWORD=c"""


@pytest.fixture
def block(set_variables, tmp_path):
    """Return a function that sets the variables of a node whose three listeners have one protocol, and then more."""
    return lambda protocol, more="": set_variables(f"""
        KAFKA_MOUNTED_CONF_DIR={tmp_path}
        KAFKA_CFG_LISTENERS=FOR_APPS://127.0.0.1:1,INSIDE://127.0.0.1:2,CONTROLLER://127.0.0.1:3
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=FOR_APPS:{protocol},INSIDE:{protocol},CONTROLLER:{protocol}
        KAFKA_CFG_INTER_BROKER_LISTENER_NAME=INSIDE
        KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN
        KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN
        KAFKA_CFG_SSL_KEYSTORE_LOCATION={certificates()[1]}
        KAFKA_CFG_SSL_TRUSTSTORE_LOCATION={certificates()[0]}
        {more.strip()}""")


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("protocol", "more", "demanding"),
    [
        ("SSL", "", ["FOR_APPS", "INSIDE", "CONTROLLER"]),
        ("SSL", "KAFKA_TLS_CLIENT_AUTH=required", ["FOR_APPS", "INSIDE", "CONTROLLER"]),
        ("SSL", "KAFKA_TLS_CLIENT_AUTH=none\nKAFKA_CFG_SSL_TRUSTSTORE_LOCATION=", []),
        ("SSL", "KAFKA_TLS_CLIENT_AUTH=required\nKAFKA_CFG_SSL_CLIENT_AUTH=none", []),
        ("SSL", "KAFKA_TLS_FOR_APPS_CLIENT_AUTH=none", ["INSIDE", "CONTROLLER"]),
        ("SASL_SSL", USERS, []),
        ("SASL_SSL", f"KAFKA_TLS_INSIDE_CLIENT_AUTH=required{USERS}", ["INSIDE"]),
    ],
)
def test_which_listeners_demand_a_certificate(block, protocol, more, demanding):
    block(protocol, more)
    assert [name for name, each in protections().items() if each.tls.verify_mode == ssl.CERT_REQUIRED] == demanding


def test_the_authorities_of_the_machine_do_not_stand_in_for_the_trust_store_of_the_image(block):
    block("SSL", "KAFKA_CFG_SSL_TRUSTSTORE_LOCATION=")
    with pytest.raises(SettingError, match="set KAFKA_CFG_SSL_TRUSTSTORE_LOCATION, or KAFKA_TLS_CLIENT_AUTH=none"):
        loaded()


def test_each_kind_of_user_counts_only_on_its_listeners(block, caplog):
    block("SASL_SSL", USERS)
    every = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
    assert [(each.mechanisms, list(each.passwords)) for each in protections().values()] == [
        (every, ["ann"]),
        (every, ["ann", "bob"]),
        (("PLAIN",), ["carl"]),
    ]
    assert USER.findall(loaded().mini_add_scram) == [(each, 'name="ann",password="a"') for each in every[1:]]
    assert "without effect" not in caplog.text


def test_controllers_may_use_a_mechanism_that_clients_may_not(block):
    scram = (
        "KAFKA_CFG_SASL_ENABLED_MECHANISMS=SCRAM-SHA-512\nKAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-512"
    )
    block("SASL_SSL", scram + USERS)
    assert [each.mechanisms for each in protections().values()] == [("SCRAM-SHA-512",)] * 2 + [("PLAIN",)]
    assert loaded().mini_add_scram == 'SCRAM-SHA-512=[name="ann",password="a"] SCRAM-SHA-512=[name="bob",password="b"]'


@pytest.mark.parametrize(
    ("name", "more", "users", "said"),
    [
        ("kafka_jaas.conf", USERS, ["dora"], "count only for SCRAM"),
        ("kafka_jaas.conf", "KAFKA_OPTS=-Djava.security.auth.login.config={file}" + USERS, ["dora"], "only for SCRAM"),
        ("other.conf", "KAFKA_OPTS=-Djava.security.auth.login.config={file}" + USERS, ["ann"], "replace a JAAS file"),
        ("other.conf", "KAFKA_OPTS=-Djava.security.auth.login.config={file}", ["dora"], ""),
    ],
)
def test_only_the_mounted_jaas_file_wins_over_the_users_of_the_variables(
    block, tmp_path, caplog, name, more, users, said
):
    (tmp_path / name).write_text(f"KafkaServer {{ {PLAIN_MODULE} required username=dora password=d user_dora=d; }};")
    block("SASL_SSL", more.format(file=tmp_path / name))
    assert list(protections()["FOR_APPS"].passwords) == users and said in caplog.text


def test_a_mounted_file_of_properties_is_not_skipped(block, tmp_path):
    (tmp_path / "server.properties").write_text("num.partitions=2")
    block("PLAINTEXT")
    with pytest.raises(SettingError, match="name it after `mini kafka start`"):
        loaded()
    assert loaded(Given("num.partitions", ["2"], "server.properties")).num_partitions == 2
