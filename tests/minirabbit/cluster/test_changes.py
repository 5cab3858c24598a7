"""An operator's changes as the log holds them: every node must reach the same state from the same bytes."""

from random import Random

import pytest

from minirabbit.broker import Broker
from minirabbit.cluster.changes import CHANGES, apply_change, encode_change, first_changes
from minirabbit.definitions.document import BadDefinitions, DefinitionFiles
from minirabbit.definitions.transfer import export_definitions
from minirabbit.errors import PreconditionFailed
from minirabbit.store.no_log import NoLog
from tests.minirabbit.brokers import ManualClock, make_broker, make_settings

ANN = {"users": [{"name": "ann", "password": "s3cret", "tags": "management", "old_password": "s3cret"}]}


def empty_node(seed=1, **settings):
    return Broker(make_settings(**settings), clock=ManualClock(), random=Random(seed), store=NoLog())


def test_only_the_first_join_creates_the_defaults_and_all_nodes_get_the_same_hash():
    join = first_changes(empty_node(default_pass="s3cret", cluster_name="shop"), None)
    one, other, late = empty_node(2), empty_node(3), empty_node(4)
    apply_change(one, join, is_new=True)
    apply_change(other, join, is_new=True)
    apply_change(late, join)
    assert b"s3cret" not in join
    assert export_definitions(one) == export_definitions(other)
    assert one.users.log_in("guest", "s3cret", True).may("read", "/", "jobs")
    assert (late.users.by_name, late.virtual_hosts, late.cluster_name) == ({}, {}, "shop")


def test_a_node_with_load_definitions_never_proposes_the_defaults_or_a_password():
    node = empty_node(load_definitions="ann.json")
    join = first_changes(node, DefinitionFiles({"": ANN}))
    apply_change(node, first_changes(node, None), is_new=True)
    apply_change(node, join)
    assert b"s3cret" not in join
    assert list(node.users.by_name) == ["ann"]
    assert node.users.log_in("ann", "s3cret", True)


@pytest.mark.parametrize(
    "document",
    [
        {"exchanges": [{"name": "x", "vhost": "/", "type": "unknown"}]},
        {"global_parameters": [{"name": "large", "value": 2**64}]},
        {"users": [{"name": "ann", "password": "\ud800", "tags": ""}]},
    ],
)
def test_an_invalid_document_is_refused_before_it_is_proposed(document):
    with pytest.raises(BadDefinitions):
        first_changes(empty_node(), DefinitionFiles({"": document}))


def test_a_change_that_is_too_large_is_refused():
    with pytest.raises(PreconditionFailed, match="up to 16777216 bytes"):
        encode_change("put_global_parameter", "large", "x" * 2**24)


@pytest.mark.parametrize(
    "change",
    [
        ("put_permission", "guest", "gone", ".*", ".*", ".*"),
        ("put_topic_permission", "guest", "gone", "amq.topic", ".*", ".*"),
        ("put_policy", "gone", "short", ".*", {"max-length": 1}, 0, "all"),
        ("put_parameter", "vhost-limits", "gone", "limits", {"max-queues": 1}),
        ("set_vhost_limit", "gone", "max-queues", 1),
        ("set_user_limit", "gone", "max-channels", 1),
    ],
    ids=lambda change: change[0],
)
def test_a_change_that_a_deletion_has_overtaken_leaves_nothing_behind(change):
    broker = make_broker()
    before = export_definitions(broker)
    with pytest.raises(KeyError):
        apply_change(broker, encode_change(*change))
    assert (export_definitions(broker), broker.policies.of("gone")) == (before, [])


def test_the_stored_form_of_changes_stays_the_same():
    stored = b"\0\0\0\x23\x06changeA\0\0\0\x17S\0\0\0\x0cdelete_vhostS\0\0\0\x01/"
    assert encode_change("delete_vhost", "/") == stored
    both = ("vhost", "permission", "policy", "parameter", "global_parameter")
    others = "put_user delete_users put_topic_permission delete_topic_permissions set_vhost_limit set_user_limit import"
    assert set(CHANGES) >= {*others.split(), *(f"{verb}_{kind}" for verb in ("put", "delete") for kind in both)}
