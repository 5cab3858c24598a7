"""The calls of release 0.1.0 that 0.2.0 had broken do what they did.

The expected values are those of b335aec.  To see that, copy this file into an export of that commit, and run it there.
"""

from importlib import import_module
from pkgutil import resolve_name
from types import SimpleNamespace

import pytest
from lab.benchmarks import kafka as kafka_bench
from lab.child import ChildError
from minikafka.addresses import parse_listener
from ratelimit.rules import Where

from minikafka.controller import configs
from minikafka.controller.image import MetadataImage
from minikafka.controller.state import ControllerSettings, ControllerState
from minikafka.records.metadata import PartitionRecord, RegisterBrokerRecord, TopicRecord
from minikafka.wire.errors import ErrorCode, KafkaError
from miniredis.scripting.scripts import Script
from ratelimit.algorithms.base import Algorithm
from serving.config import SettingError

TOPIC = b"t" * 16
FIELDS = {
    "lab.servers:Server": (
        "name doc port command answers connect start_deadline_s nodes ports_each beside",
        {"beside": ("redis",)},
    ),
    "lab.supervisor:Member": ("name server port child expected", {"expected": False}),
    "miniredis.host:ProcessFacts": (
        "system process_id port executable config_file listeners system_memory",
        {"port": 6379},
    ),
    "scenarios.redis:Plan": (
        "appendfsync rounds private_writers sharing_writers faults load_s pause_s request_deadline_s think_s "
        "rewrite_chance double_kill_chance idle_crash_chance start_deadline_s recovery_deadline_s",
        {"faults": ("pause",)},
    ),
    "scenarios.redis_checker:History": (
        "window_s pin now sessions pushed jobs taken counts counted seen_counts seen leases bag stack "
        "power_failures violations lost",
        {"power_failures": [(1.0, 2.0)]},
    ),
    "serving.program:Process": ("settings config_file exit_code _stop _force", {"exit_code": 3}),
}
"""For each class: its fields in their former order, and a value for the first one that has moved."""


@pytest.mark.parametrize("name", FIELDS)
async def test_a_class_takes_any_number_of_its_fields_in_their_former_order(name):
    fields, typed = FIELDS[name]
    values = {field: object() for field in fields.split()} | typed
    pairs = list(values.items())
    for count in range(len(pairs) + 1):
        made = resolve_name(name)(*dict(pairs[:count]).values(), **dict(pairs[count:]))
        assert {field: getattr(made, field) for field in values} == values


def test_a_script_takes_flags():
    assert Script("sha", b"", None, flags=frozenset({b"no-writes"})).flags == {b"no-writes"}


def test_a_path_is_matched_by_its_keyword():
    assert [Where(["/a/*"]).matches("GET", path=path) for path in ("/a/b", "/b")] == [True, False]


def test_an_algorithm_needs_only_two_methods():
    class Mine(Algorithm):
        def __init__(self): ...
        def take(self, state, now_ms, cost): ...
        def expires_ms(self, state):
            return 7

    assert Mine().expires_ms(None) == 7


def test_an_absent_server_is_noted_under_its_key():
    results = SimpleNamespace(absent={})
    noted = kafka_bench.AbsenceNoted(results, SimpleNamespace(name="Kafka"), 1)
    with noted:
        raise ChildError("no Java")
    assert noted.results.absent == {noted.key: "no Java"} == {"Kafka, one broker": "no Java"}


# minikafka


@pytest.fixture
def broker():
    """A broker whose cluster has one partition.  Its leader is broker 1, which has only the listener INSIDE."""
    image = MetadataImage()
    endpoint = RegisterBrokerRecord.EndPoint(name="INSIDE", host="one", port=9092)
    records = [
        RegisterBrokerRecord(broker_id=1, end_points=[endpoint], fenced=False),
        TopicRecord(name="orders", topic_id=TOPIC),
        PartitionRecord(partition_id=0, topic_id=TOPIC, replicas=[1], isr=[1], leader=1, leader_epoch=4),
    ]
    image.apply(records, 0, 1)
    return SimpleNamespace(image=image)


def test_a_listener_is_parsed_without_settings():
    assert parse_listener("inside://one:9092", "listeners") == ("INSIDE", "one", 9092)
    with pytest.raises(SettingError, match="expected NAME://host:port"):
        parse_listener(text="one", setting="listeners")


def test_a_change_of_a_setting_takes_the_controllers_state(broker):
    state = ControllerState(broker.image, ControllerSettings(), None, None)
    change = SimpleNamespace(name="cleanup.policy", operation=configs.Operation.APPEND, value="compact")
    rest = {"resource_type": configs.ResourceType.TOPIC, "current": None, "change": change}
    assert configs.value_after(state, *rest.values()) == configs.value_after(state=state, **rest) == "delete,compact"


@pytest.mark.parametrize(
    ("listener", "seen"), [("INSIDE", (ErrorCode.NONE, 1)), ("OUTSIDE", (ErrorCode.LISTENER_NOT_FOUND, -1))]
)
def test_a_topic_is_described_for_a_broker_and_a_listener(broker, listener, seen):
    metadata = import_module("minikafka.handlers.metadata")
    topic = broker.image.topics[TOPIC]
    partitions = [
        *metadata.describe(broker, topic, listener, 0).partitions,
        *metadata.describe(broker=broker, topic=topic, listener=listener, operations=0).partitions,
        metadata.describe_partition(broker, 0, topic.partitions[0], listener),
        metadata.describe_partition(broker, 0, topic.partitions[0], listener=listener),
    ]
    assert [(each.error_code, each.leader_id) for each in partitions] == [seen] * 4


def test_a_refused_write_names_the_current_leader(broker):
    error = KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    response = import_module("minikafka.handlers.produce").failed(broker, TOPIC, 0, error, 17)
    assert (response.index, response.error_code, response.log_start_offset) == (0, error.code, 17)
    assert (response.current_leader.leader_id, response.current_leader.leader_epoch) == (1, 4)
