"""The broker as a whole: its first start, what it remembers, whom it disconnects, alarms."""

from types import SimpleNamespace

import pytest

from minirabbit.definitions.access import Permission, TopicPermission
from minirabbit.definitions.policies import Policy
from minirabbit.resources.alarms import Alarms
from tests.minirabbit.brokers import MemoryDefinitions, make_broker


def test_the_first_start_creates_what_the_settings_say():
    broker = make_broker(
        default_vhost="shop", default_user="ann", default_pass="secret", default_permissions_write="^orders"
    )
    ann = broker.users.log_in("ann", "secret", from_loopback=True)
    assert ann is not None
    assert (ann.tags, ann.permissions) == (("administrator",), {"shop": Permission(".*", "^orders", ".*")})
    assert list(broker.virtual_hosts) == ["shop"]


def test_a_deleted_default_does_not_come_back():
    definitions = MemoryDefinitions()
    broker = make_broker(definitions)
    broker.put_user("ann", password="secret")
    broker.delete_user("guest")
    broker.delete_virtual_host("/")
    broker = make_broker(definitions)
    assert (list(broker.users.by_name), list(broker.virtual_hosts)) == (["ann"], [])


def test_new_passwords_are_kept_as_the_settings_say():
    broker = make_broker(password_hashing_module="rabbit_password_hashing_sha512")
    user = broker.put_user("ann", password="secret")
    assert (user.hashing, broker.users.log_in("ann", "secret", from_loopback=True)) == (
        "rabbit_password_hashing_sha512",
        user,
    )


def test_what_was_declared_is_there_after_a_restart():
    definitions = MemoryDefinitions()
    broker = make_broker(definitions)
    host = broker.add_virtual_host("shop", {"description": "orders"})
    broker.put_user("ann", password="secret", tags=["monitoring"], limits={"max-channels": 3})
    broker.put_permission("ann", "shop", Permission("", ".*", ".*"))
    broker.put_topic_permission("ann", "shop", "x", TopicPermission("^a", "^b"))
    broker.put_policy(Policy("shop", "short", "^q", {"max-length": 5}, 3, "queues"))
    broker.put_parameter("vhost-limits", "shop", "limits", {"max-queues": 10})
    broker.put_global_parameter("cluster_name", "mine")
    host.declare_exchange("x", "topic", durable=True, arguments={"alternate-exchange": "y"})
    host.declare_exchange("gone", "topic")
    host.declare_queue(None, "q", durable=True, arguments={"x-max-priority": 3})
    host.declare_queue(None, "gone")
    host.bind_queue(None, "q", "x", "a.#", {"n": 1})
    host.bind_queue(None, "q", "x", "a.#", {"n": 2})
    host.bind_queue(None, "gone", "x", "a.#")
    host.bind_exchange("x", "amq.topic", "b")
    before = described(broker)

    broker = make_broker(definitions)
    for name in ("queues", "exchanges"):
        before[name].remove("gone")
    before["bindings"].remove(("x", "gone", "a.#", {}))
    assert described(broker) == before
    ann = broker.users.log_in("ann", "secret", from_loopback=False)
    assert (ann.tags, ann.limits, ann.permissions, ann.topic_permissions) == (
        ("monitoring",),
        {"max-channels": 3},
        {"shop": Permission("", ".*", ".*")},
        {("shop", "x"): TopicPermission("^a", "^b")},
    )
    assert (broker.cluster_name, broker.virtual_hosts["shop"].limits) == ("mine", {"max-queues": 10})


def described(broker):
    """What the virtual host `shop` holds, as plain values."""
    host = broker.virtual_hosts["shop"]
    bindings = [
        (binding.source.name, binding.destination.name, binding.key, dict(binding.arguments))
        for binding in host.routing.bindings()
        if binding.source.name
    ]
    return {
        "metadata": host.metadata,
        "exchanges": sorted(host.routing.exchanges),
        "queues": sorted(host.queues),
        "bindings": sorted(bindings, key=str),
    }


def test_what_was_deleted_does_not_come_back():
    definitions = MemoryDefinitions()
    broker = make_broker(definitions)
    untouched = dict(definitions.kept)
    host = broker.virtual_hosts["/"]
    host.declare_exchange("x", durable=True, auto_delete=True)
    host.declare_queue(None, "q", durable=True)
    host.bind_queue(None, "q", "x", "k")
    host.delete_queue(None, "q")  # this deletes the binding, which deletes the exchange
    broker.add_virtual_host("shop").declare_queue(None, "q", durable=True)
    broker.put_user("ann", password="secret")
    broker.put_permission("ann", "shop", Permission("", "", ""))
    broker.put_topic_permission("ann", "shop", "x", TopicPermission("", ""))
    broker.put_topic_permission("ann", "/", "x", TopicPermission("", ""))
    broker.put_topic_permission("guest", "shop", "x", TopicPermission("", ""))
    broker.put_policy(Policy("shop", "short", "", {"max-length": 5}))
    broker.put_parameter("shovel", "shop", "name", {})
    broker.delete_virtual_host("shop")
    broker.delete_user("ann")
    assert definitions.kept == untouched


def test_clients_of_a_deleted_virtual_host_are_disconnected():
    broker = make_broker()
    closed = []
    clients = [
        SimpleNamespace(
            vhost=broker.add_virtual_host(name), close=lambda code, text, name=name: closed.append((name, code))
        )
        for name in ("one", "two")
    ]
    broker.sessions.update((SimpleHash(client), None) for client in clients)
    broker.delete_virtual_host("one")
    assert closed == [("one", 320)]


class SimpleHash:
    """A namespace that can be a key."""

    def __init__(self, namespace):
        self.__dict__.update(vars(namespace))


@pytest.mark.parametrize(
    ("used", "free", "low", "short"),
    [
        (49, 1000, [], False),
        (50, 1000, [], True),
        (100, 1000, ["memory"], True),
        (0, 9, ["disk"], False),
        (100, 9, ["memory", "disk"], True),
        (0, None, [], False),
    ],
)
def test_alarms_begin_at_their_limits(used, free, low, short):
    alarms = Alarms(memory_limit=100, paging_ratio=0.5, disk_limit=10)
    assert alarms.look(used, free) == bool(low)
    assert (list(alarms), bool(alarms), alarms.memory_is_short) == (low, bool(low), short)


def test_publishers_go_on_when_the_last_alarm_ends():
    broker = make_broker()
    broker.alarms = Alarms(memory_limit=100, paging_ratio=0.5, disk_limit=10)
    told = []
    held = SimpleHash(SimpleNamespace(blocked=True, unblock=lambda: told.append("unblocked")))
    broker.sessions[held] = None
    broker.look_at_alarms(100, 9)
    broker.look_at_alarms(0, 9)
    assert told == []
    broker.look_at_alarms(0, 10)
    assert told == ["unblocked"]
