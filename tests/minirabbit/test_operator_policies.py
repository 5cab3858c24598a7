"""Operator policies, and how they combine with policies and arguments."""

import pytest

from minirabbit.definitions.policies import OPERATOR_POLICY, BadPolicy, Policy
from minirabbit.wire.methods import QueueDeclare
from serving.program import StartError
from tests.minirabbit.brokers import MemoryDefinitions, make_broker, publish
from tests.minirabbit.live_server import live_server


def limit(broker, definition, **more):
    broker.put_parameter(OPERATOR_POLICY, "/", "limits", {"pattern": "^q", "definition": definition, **more})


def test_an_operator_policy_limits_a_queue_until_it_is_deleted():
    broker = make_broker()
    host = broker.virtual_hosts["/"]
    queue = host.declare_queue(None, "q")
    for _ in range(5):
        publish(host, "q")
    limit(broker, {"max-length": 2})
    assert queue.ready_count == 2
    broker.delete_parameter(OPERATOR_POLICY, "/", "limits")
    publish(host, "q")
    assert queue.ready_count == 3


@pytest.mark.parametrize(("argument", "policy", "operator"), [(1, 2, 3), (3, 1, 2), (2, 3, 1)])
def test_the_smallest_number_wins(argument, policy, operator):
    broker = make_broker()
    broker.put_policy(Policy("/", "p", "", {"max-length": policy, "dead-letter-exchange": "dead"}))
    limit(broker, {"max-length": operator, "message-ttl": 7})
    rules = broker.virtual_hosts["/"].declare_queue(None, "q", arguments={"x-max-length": argument}).rules
    assert (rules.max_length, rules.message_ttl, rules.dead_letter_exchange) == (1, 7, "dead")


@pytest.mark.parametrize(
    ("arguments", "overflow"),
    [
        ({}, "reject-publish"),
        ({"x-overflow": "drop-head"}, "drop-head"),
        ({"x-overflow": "drop-head", "x-queue-type": "quorum"}, "reject-publish"),
    ],
)
def test_who_decides_the_overflow(arguments, overflow):
    broker = make_broker()
    broker.put_policy(Policy("/", "p", "", {"overflow": "drop-head"}))
    limit(broker, {"overflow": "reject-publish"})
    queue = broker.virtual_hosts["/"].declare_queue(None, "q", durable=True, arguments=arguments)
    assert queue.rules.overflow == overflow


def test_an_operator_policy_survives_a_restart_and_goes_with_its_virtual_host():
    definitions = MemoryDefinitions()
    limit(make_broker(definitions), {"max-length": 2}, **{"apply-to": "queues", "priority": 3})
    broker = make_broker(definitions)
    assert broker.virtual_hosts["/"].declare_queue(None, "q").rules.max_length == 2
    broker.delete_virtual_host("/")
    assert broker.add_virtual_host("/").declare_queue(None, "q").rules.max_length is None


@pytest.mark.parametrize(
    "value", [7, {}, {"pattern": "("}, {"pattern": "", "definition": {"dead-letter-exchange": "dead"}}]
)
def test_a_wrong_operator_policy_is_refused_and_a_stored_one_is_named(value, caplog):
    definitions = MemoryDefinitions()
    broker = make_broker(definitions)
    with pytest.raises(BadPolicy):
        broker.put_parameter(OPERATOR_POLICY, "/", "limits", value)
    assert not broker.parameters
    definitions.put("parameter", (OPERATOR_POLICY, "/", "limits"), {"value": value})
    assert not make_broker(definitions).operator_policies.of("/")
    assert "The operator policy 'limits' in vhost '/' has no effect" in caplog.text


async def test_a_stored_policy_that_had_no_effect_drops_messages_only_with_the_flag(tmp_path):
    async with live_server(dir=str(tmp_path)) as live:
        client = await live.client()
        await client.call(QueueDeclare(queue="jobs", durable=True))
        for _ in range(5):
            client.publish("jobs", delivery_mode=2)
        await client.call(QueueDeclare(queue="jobs", passive=True))
        policy = {"pattern": ".", "definition": {"max-length": 2}}
        live.broker.remember("parameter", ("operator_policy", "/", "short"), {"value": policy})
    for stamp in [*tmp_path.glob("*/identity-*"), *tmp_path.glob("*/durable-*")]:
        stamp.unlink()
    for _ in range(2):
        with pytest.raises(StartError, match=r"policy 'short' .* queue 'jobs' .* `--accept-data-loss true`"):
            async with live_server(dir=str(tmp_path)):
                pass
    async with live_server(dir=str(tmp_path), accept_data_loss=True) as live:
        assert live.broker.virtual_hosts["/"].queues["jobs"].ready_count == 2
