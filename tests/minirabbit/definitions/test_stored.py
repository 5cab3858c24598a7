"""A declaration that is refused changes nothing, and incomplete or invalid records do not stop a start."""

import pytest

from minirabbit.definitions.access import Permission, TopicPermission
from minirabbit.definitions.policies import Policy
from minirabbit.definitions.transfer import export_definitions, import_definitions
from minirabbit.errors import PreconditionFailed
from tests.minirabbit.brokers import MemoryDefinitions, make_broker


def nested(depth):
    return {"a": nested(depth - 1)} if depth else 1


CHANGES = {
    "queue": lambda broker, host, bad: host.declare_queue(None, "new", durable=True, arguments={"x": bad}),
    "exchange": lambda broker, host, bad: host.declare_exchange("new", durable=True, arguments={"x": bad}),
    "binding": lambda broker, host, bad: host.bind_queue(None, "q", "amq.direct", "", {"x": bad}),
    "new vhost": lambda broker, host, bad: broker.add_virtual_host("new", {"description": bad}),
    "old vhost": lambda broker, host, bad: broker.add_virtual_host("/", {"description": bad}),
    "user": lambda broker, host, bad: broker.put_user("guest", "new", limits={"max-channels": bad}),
    "policy": lambda broker, host, bad: broker.put_policy(Policy("/", "p", "", {"ha-mode": "all", "ha-params": bad})),
    "parameter": lambda broker, host, bad: broker.put_parameter("shovel", "/", "s", bad),
    "global parameter": lambda broker, host, bad: broker.put_global_parameter("g", bad),
}


@pytest.mark.parametrize("bad", [2**64 - 1, "\ud800", nested(64)], ids=["large", "no UTF-8", "deep"])
@pytest.mark.parametrize("change", CHANGES)
def test_what_cannot_be_stored_changes_nothing(change, bad):
    definitions = MemoryDefinitions()
    broker = make_broker(definitions)
    host = broker.virtual_hosts["/"]
    host.declare_queue(None, "q", durable=True)
    before = export_definitions(broker), dict(definitions.kept)
    with pytest.raises(PreconditionFailed, match="cannot store this"):
        CHANGES[change](broker, host, bad)
    assert (export_definitions(broker), definitions.kept) == before


def test_a_permission_that_cannot_be_stored_is_not_given():
    broker = make_broker(MemoryDefinitions())
    with pytest.raises(PreconditionFailed):
        broker.put_permission("guest", "/", Permission("\ud800", "", ""))
    assert broker.users.by_name["guest"].may("read", "/", "q")


@pytest.mark.parametrize("missing", [("queue", ("/", "q")), ("exchange", ("/", "x"))])
def test_a_binding_whose_end_was_never_stored_is_removed_at_the_start(missing, caplog):
    definitions = MemoryDefinitions()
    host = make_broker(definitions).virtual_hosts["/"]
    host.declare_queue(None, "q", durable=True)
    host.declare_exchange("x", durable=True)
    host.bind_queue(None, "q", "x", "key")
    definitions.drop(*missing)
    make_broker(definitions)
    assert "A binding in vhost '/' is removed" in caplog.text
    assert "binding" not in [kind for kind, _ in definitions.kept]


def test_the_queues_of_a_virtual_host_that_was_never_stored_come_back():
    definitions = MemoryDefinitions()
    make_broker(definitions).add_virtual_host("shop").declare_queue(None, "q", durable=True)
    definitions.drop("vhost", ("shop",))
    assert list(make_broker(definitions).virtual_hosts["shop"].queues) == ["q"]


HASH = "x-consistent-hash"
TYPO = {"hash-property": "typo"}
TWO_INPUTS = {"hash-property": "timestamp", "hash-header": "h"}


def import_one(host, section, **entry):
    import_definitions(host.broker, {section: [{"vhost": "/", "name": "new", **entry}]})


INVALID = {
    "hash property": lambda host: host.declare_exchange("new", HASH, durable=True, arguments=TYPO),
    "two hash inputs": lambda host: host.declare_exchange("new", HASH, durable=True, arguments=TWO_INPUTS),
    "alternate": lambda host: host.declare_exchange("new", durable=True, arguments={"alternate-exchange": 1}),
    "queue": lambda host: host.declare_queue(None, "new", durable=True, arguments={"x-max-priority": "high"}),
    "weight": lambda host: host.bind_queue(None, "q", "hash", "heavy"),
    "x-match": lambda host: host.bind_exchange("amq.headers", "hash", "", {"x-match": "some"}),
    "vhost": lambda host: host.broker.add_virtual_host("new", {"default_queue_type": "typo"}),
    "user": lambda host: host.broker.put_user("guest", "new", hashing="typo"),
    "permission": lambda host: host.broker.put_permission("guest", "/", Permission("(", "", "")),
    "topic permission": lambda host: host.broker.put_topic_permission("guest", "/", "x", TopicPermission("(", "")),
    "policy": lambda host: host.broker.put_policy(Policy("/", "p", "", {"max-length": -1})),
    "operator policy": lambda host: host.broker.put_parameter("operator_policy", "/", "p", {"pattern": "("}),
    "imported exchange": lambda host: import_one(host, "exchanges", type=HASH, durable=True, arguments=TYPO),
}


@pytest.mark.parametrize("change", INVALID)
def test_a_refused_declaration_leaves_nothing_after_a_restart(change):
    definitions = MemoryDefinitions()
    broker = make_broker(definitions)
    host = broker.virtual_hosts["/"]
    host.declare_queue(None, "q", durable=True)
    host.declare_exchange("hash", HASH, durable=True)
    exported = export_definitions(broker)
    kept = dict(definitions.kept)
    with pytest.raises((PreconditionFailed, ValueError)):
        INVALID[change](host)
    assert definitions.kept == kept
    assert export_definitions(broker) == export_definitions(make_broker(definitions)) == exported


@pytest.mark.parametrize("arguments", [TYPO, TWO_INPUTS])
def test_a_refused_exchange_that_was_stored_is_removed_at_the_start(arguments, caplog):
    definitions = MemoryDefinitions()
    make_broker(definitions).virtual_hosts["/"].declare_exchange("good", durable=True)
    kept = dict(definitions.kept)
    record = {"kind": HASH, "auto_delete": False, "internal": False, "arguments": arguments}
    definitions.put("exchange", ("/", "x"), record)
    assert [each["name"] for each in export_definitions(make_broker(definitions))["exchanges"]] == ["good"]
    assert "The exchange 'x' in vhost '/' is removed" in caplog.text
    assert definitions.kept == kept


@pytest.mark.parametrize("pattern", [r"caf\u00e9", "(" * 400 + ")" * 400], ids=["escape", "deep"])
def test_stored_policies_whose_pattern_cannot_be_matched_do_not_stop_the_start(pattern, caplog):
    definitions = MemoryDefinitions()
    make_broker(definitions).virtual_hosts["/"].declare_queue(None, "café", durable=True)
    policy = {"pattern": pattern, "definition": {"max-length": 1}}
    definitions.put("policy", ("/", "p"), policy)
    definitions.put("parameter", ("operator_policy", "/", "p"), {"value": policy})
    assert make_broker(definitions).virtual_hosts["/"].queues["café"].rules.max_length is None
    assert "The policy 'p' in vhost '/' is removed" in caplog.text
    assert ("policy", ("/", "p")) not in definitions.kept
