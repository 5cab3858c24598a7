"""Definitions into a broker and out of it."""

import json
from decimal import Decimal

import pytest

from minirabbit.definitions.document import BadDefinitions
from minirabbit.definitions.transfer import export_definitions, import_definitions
from tests.minirabbit.brokers import make_broker, publish
from tests.minirabbit.definitions.rig import read


def entries(document: dict[str, object], section: str) -> set[str]:
    """The entries of a section without their order, and without what a server named."""
    written = {json.dumps(entry, sort_keys=True) for entry in document[section]}
    return {entry for entry in written if "amq.gen-" not in entry}


def parameter(component, name, value):
    """A document with one runtime parameter."""
    return {"parameters": [{"component": component, "vhost": "/", "name": name, "value": value}]}


@pytest.mark.parametrize(
    "section",
    ["users", "permissions", "topic_permissions", "policies", "queues", "exchanges", "bindings", "parameters"],
)
def test_what_rabbitmq_exported_is_exported_again(section):
    broker, document = make_broker(), read("management_api")
    import_definitions(broker, document)
    assert entries(export_definitions(broker), section) == entries(document, section)


def test_a_virtual_host_moves_under_another_name():
    broker, document = make_broker(), read("one_virtual_host")
    broker.add_virtual_host("new")
    import_definitions(broker, document, "new")
    exported = export_definitions(broker, "new")
    for section in ("queues", "exchanges", "bindings"):
        assert entries(exported, section) == entries(document, section)
    assert publish(broker.virtual_hosts["new"], "eu.1", exchange="orders") == (["europe"], True)


def test_rabbitmqctls_document_brings_the_description_of_a_virtual_host():
    broker = make_broker()
    import_definitions(broker, read("rabbitmqctl"))
    shop = {"name": "shop", "description": "The shop", "tags": ["production", "eu"]}
    (exported,) = [vhost for vhost in export_definitions(broker)["vhosts"] if vhost["name"] == "shop"]
    assert exported == {**shop, "metadata": {"description": "The shop", "tags": ["production", "eu"]}}


def test_an_import_says_what_it_left_out():
    generated = "amq.gen-fEA3DzGN0M9CX6YFnM5www"
    assert import_definitions(make_broker(), read("management_api")) == [
        f"queues[0] '{generated}': the name is reserved",
        f"bindings[3]: there is no queue '{generated}'",
    ]


def test_an_operator_policy_limits_the_queues_of_its_document():
    broker = make_broker()
    value = [["pattern", "^q"], ["definition", [["max-length", 2]]]]  # as rabbitmqctl writes it
    document = {**parameter("operator_policy", "short", value), "queues": [{"name": "q", "vhost": "/"}]}
    assert import_definitions(broker, document) == []
    for _ in range(5):
        publish(broker.virtual_hosts["/"], "q")
    assert broker.virtual_hosts["/"].queues["q"].ready_count == 2


def test_the_parameter_of_a_plugin_is_kept_and_named():
    broker, document = make_broker(), parameter("shovel", "move", {"src-queue": "a"})
    assert import_definitions(broker, document) == [
        "parameters[0] 'move': kept without effect: there is no plugin for 'shovel' here"
    ]
    assert export_definitions(broker)["parameters"] == document["parameters"]


@pytest.mark.parametrize(("kind", "warnings"), [("undefined", 0), ("stream", 1)])
def test_a_default_queue_type_that_names_no_type_here_gives_classic_queues(kind, warnings):
    broker = make_broker()
    vhost = {"name": "shop", "metadata": {"default_queue_type": kind}}
    assert len(import_definitions(broker, {"vhosts": [vhost], "queues": [{"name": "q", "vhost": "shop"}]})) == warnings
    assert broker.virtual_hosts["shop"].queues["q"].kind == "classic"


def test_a_user_keeps_its_limits_if_the_document_names_none():
    broker = make_broker()
    broker.put_user("ann", "secret", limits={"max-channels": 1})
    import_definitions(broker, {"users": [{"name": "ann", "password": "other", "tags": []}]})
    assert broker.users.by_name["ann"].limits == {"max-channels": 1}


def test_what_amqp_cannot_name_is_left_out():
    broker, long = make_broker(), "é" * 128
    binding = {"source": "amq.topic", "destination": "amq.direct", "destination_type": "exchange", "routing_key": long}
    document = {"queues": [{"name": long}], "exchanges": [{"name": long, "type": "direct"}], "bindings": [binding]}
    assert ["more than 255 octets" in line for line in import_definitions(broker, document, "/")] == [True] * 3
    assert broker.virtual_hosts["/"].queues == {}


def test_what_exists_stays_as_it_is():
    broker = make_broker()
    host = broker.virtual_hosts["/"]
    queue, exchange = host.declare_queue(None, "jobs"), host.declare_exchange("work", "fanout")
    document = {
        "queues": [{"name": "jobs", "vhost": "/", "durable": True}],
        "exchanges": [{"name": "work", "vhost": "/", "type": "topic"}],
    }
    assert import_definitions(broker, document) == []
    assert (host.queues["jobs"], host.exchange("work")) == (queue, exchange)


@pytest.mark.parametrize(
    ("wrong", "complaint"),
    [
        ({"queues": [{"name": "q", "vhost": "nope"}]}, "queues[0] 'q': there is no virtual host 'nope'"),
        (
            {"queues": [{"name": "q", "vhost": "/", "arguments": {"x-max-length": "a"}}]},
            "queues[0] 'q': invalid arg 'x-max-length' for queue 'q' in vhost '/': \"expected integer, got longstr\"",
        ),
        (
            {"exchanges": [{"name": "x", "vhost": "/", "type": "x-delayed-message"}]},
            "exchanges[0] 'x': unknown exchange type 'x-delayed-message'.  There are no plugins here: remove the entry, "
            "or choose another type",
        ),
        (
            parameter("vhost-limits", "limits", {"max-queues": "5"}),
            """parameters[0] 'limits': max-queues should be a number, actually was <<"5">>""",
        ),
        (
            parameter("vhost-limits", "limits", {"max-queue": 5}),
            """parameters[0] 'limits': Unrecognised terms [{<<"max-queue">>,5}] in limits""",
        ),
        (
            parameter("vhost-limits", "mine", {"max-queues": 5}),
            "parameters[0] 'mine': the parameter of vhost-limits must have the name 'limits'",
        ),
        (
            parameter("operator_policy", "short", {"pattern": ".", "definition": {"max-length": -1}}),
            "parameters[0] 'short': -1 is not a valid maximum length",
        ),
        (
            {"policies": [{"name": "p", "vhost": "/", "pattern": "a", "definition": {}}]},
            "policies[0] 'p': no policy provided",
        ),
        (
            {"users": [{"name": "u", "password_hash": "?", "tags": ""}]},
            "users[0] 'u': password_hash of user 'u' is not base64",
        ),
        (
            {"permissions": [{"user": "u", "vhost": "/", "configure": "", "write": "", "read": ""}]},
            "permissions[0]: there is no user 'u'",
        ),
        (
            {"permissions": [{"user": "guest", "vhost": "/", "configure": "(", "write": "", "read": ""}]},
            "permissions[0]: invalid regular expression '(' in a permission: missing ), unterminated subpattern",
        ),
        (
            {"topic_permissions": [{"user": "guest", "vhost": "/", "exchange": "x", "write": "(", "read": ""}]},
            "topic_permissions[0]: invalid regular expression '(' in a permission: missing ), unterminated subpattern",
        ),
    ],
)
def test_a_wrong_document_changes_nothing(wrong, complaint):
    broker = make_broker()
    before = export_definitions(broker)
    with pytest.raises(BadDefinitions) as refused:
        import_definitions(broker, {"vhosts": [{"name": "new"}], **wrong})
    assert (str(refused.value), export_definitions(broker)) == (complaint, before)


def test_exclusive_queues_and_their_bindings_stay_out():
    broker = make_broker()
    host = broker.virtual_hosts["/"]
    host.declare_queue(None, "jobs")
    host.bind_queue(None, "jobs", "amq.direct", "k")
    host.queues["jobs"].owner = object()
    exported = export_definitions(broker)
    assert (exported["queues"], exported["bindings"]) == ([], [])


def test_a_document_is_json_whatever_clients_sent_as_arguments():
    broker = make_broker()
    arguments = {"octets": b"\xff", "price": Decimal("1.5"), "inner": [{"a": b"b"}]}
    broker.virtual_hosts["/"].declare_exchange("x", "direct", arguments=arguments)
    exported = json.loads(json.dumps(export_definitions(broker)))
    assert exported["exchanges"][0]["arguments"] == {"octets": "\ufffd", "price": 1.5, "inner": [{"a": "b"}]}
