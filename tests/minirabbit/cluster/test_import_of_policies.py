"""The policies of an import take effect together, on a single node and through the log of a cluster."""

from unittest.mock import Mock

import pytest

from minirabbit.cluster.changes import IMPORT_PIECE, apply_change, encode_change, first_changes, pieces_of
from minirabbit.definitions.document import BadDefinitions, DefinitionFiles, items_of
from minirabbit.definitions.transfer import import_definitions
from tests.minirabbit.brokers import make_broker, publish

POLICIES = [
    {"vhost": "/", "name": f"p{rank}", "pattern": ".*", "priority": rank, "definition": {"max-length": length}}
    for rank, length in enumerate([5] * IMPORT_PIECE + [15])
]
OPERATOR_POLICIES = [
    {"component": "operator_policy", "vhost": "/", "name": policy["name"], "value": policy} for policy in POLICIES
]


def in_pieces(broker, document, change="import_batch"):
    for piece in pieces_of(broker, items_of(document)):
        apply_change(broker, encode_change(change, piece))


def at_a_join(broker, document):
    apply_change(broker, first_changes(broker, DefinitionFiles({"": document})))


@pytest.fixture
def queue():
    host = make_broker().virtual_hosts["/"]
    host.declare_queue(None, "orders", durable=True)
    for _ in range(20):
        publish(host, "orders")
    return host.queues["orders"]


@pytest.mark.parametrize("load", [import_definitions, in_pieces, at_a_join])
@pytest.mark.parametrize("document", [{"policies": POLICIES}, {"parameters": OPERATOR_POLICIES}])
def test_only_the_strongest_policy_is_applied_and_only_once(queue, load, document):
    queue.host.apply_policies = passes = Mock(wraps=queue.host.apply_policies)
    load(queue.host.broker, document)
    assert (queue.ready_count, passes.call_count) == (15, 1)


def test_an_import_in_an_older_log_drops_the_same_messages_again(queue):
    in_pieces(queue.host.broker, {"policies": POLICIES[-2:]}, "import")
    assert queue.ready_count == 5


@pytest.mark.parametrize("load", [import_definitions, in_pieces, at_a_join])
def test_a_pattern_that_cannot_be_matched_is_refused_before_the_import(queue, load):
    broker = queue.host.broker
    policy = {**POLICIES[0], "pattern": r"caf\u00e9"}
    for document in ({"policies": [policy]}, {"parameters": [{**OPERATOR_POLICIES[0], "value": policy}]}):
        with pytest.raises(BadDefinitions, match="pattern should be regular expression"):
            load(broker, document)
    assert (broker.policies.of("/"), broker.parameters) == ([], {})
