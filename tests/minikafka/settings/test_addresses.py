"""Where a node listens, and what others are told of it."""

import pytest

from minikafka.settings.addresses import listeners_of, name_this_machine, voters_of
from minikafka.settings.options import OPTIONS
from serving.config import Given, SettingError, Settings
from tests.minikafka.settings_asked import BROKER, INTERNAL, MAPPED, said


def load(line: str) -> Settings:
    return OPTIONS.load(Given(name, [value], "a file") for name, value in said(line).items())


def told(settings: Settings) -> dict[str, tuple[str, int]]:
    """Return the advertised address of each of the broker's listeners."""
    return {
        each.name: (each.advertised_host, each.advertised_port)
        for each in listeners_of(settings)
        if each.role == "broker" and each.advertised
    }


@pytest.mark.parametrize(
    "line, expected",
    [
        ("listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://:9093", ("127.0.0.1", 9092)),
        ("listeners=PLAINTEXT://:9092,CONTROLLER://:9093", ("this.machine", 9092)),
        ("advertised.listeners=PLAINTEXT://:7000", ("this.machine", 7000)),
        ("advertised.listeners=PLAINTEXT://elsewhere:7000", ("elsewhere", 7000)),
        ("advertised.listeners=PLAINTEXT://[::1]:7000", ("::1", 7000)),
    ],
)
def test_clients_are_told_this_machines_name_where_no_other_is_given(line, expected):
    """Kafka: `InetAddress.getLocalHost().getCanonicalHostName()`."""
    settings = load(line)
    name_this_machine(settings, lambda: "this.machine")
    assert told(settings) == {"PLAINTEXT": expected}


def test_the_name_of_a_machine_may_be_an_address_of_ipv6():
    settings = load("listeners=PLAINTEXT://:9092,CONTROLLER://:9093")
    name_this_machine(settings, lambda: "::1")
    assert told(settings) == {"PLAINTEXT": ("::1", 9092)}


def test_a_listener_that_is_not_advertised_is_told_to_nobody():
    listeners = "listeners=PLAINTEXT://127.0.0.1:1,INTERNAL://127.0.0.1:2,CONTROLLER://127.0.0.1:3"
    protocols = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT"
    settings = load(f"{listeners} | {protocols} | advertised.listeners=PLAINTEXT://host:1")
    name_this_machine(settings, lambda: "this.machine")
    assert told(settings) == {"PLAINTEXT": ("host", 1)}


def test_brokers_talk_through_the_plaintext_listener_or_the_one_that_is_named():
    assert load("node.id=1").inter_broker_listener_name == "PLAINTEXT"
    assert load(f"{INTERNAL} | {MAPPED} | inter.broker.listener.name=internal").inter_broker_listener_name == "INTERNAL"


def test_a_broker_may_know_only_where_to_ask_for_controllers():
    servers = "controller.quorum.bootstrap.servers=one:9093,[::1]:9094"
    settings = load(f"{BROKER} | !controller.quorum.voters | {servers}")
    assert voters_of(settings) == {-2: ("one", 9093), -3: ("::1", 9094)}


def test_a_file_for_zookeeper_is_told_the_cause_and_a_step_that_works():
    def load_with(listeners):
        properties = {"broker.id": "2", "listeners": listeners, "zookeeper.connect": "localhost:2181"}
        return OPTIONS.load(Given(name, [value], "a file") for name, value in properties.items())

    with pytest.raises(SettingError, match=r"has no ZooKeeper.*add CONTROLLER://127\.0\.0\.1:0 to listeners"):
        load_with("PLAINTEXT://localhost:9092")
    settings = load_with("PLAINTEXT://localhost:9092,CONTROLLER://127.0.0.1:0")
    assert voters_of(settings) == {2: ("127.0.0.1", 0)}
