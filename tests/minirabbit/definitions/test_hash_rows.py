"""A consistent-hash exchange gives a key to the same destination after a restart."""

from random import Random

import pytest

from minirabbit.definitions.hash_rows import HASH_RUN
from minirabbit.routing.exchanges import Exchange
from simulation.disk import DiskOptions, SimulatedDisk
from tests.minirabbit.brokers import MemoryDefinitions, broker_on, make_broker
from tests.minirabbit.routing.messages import PLAIN


def hashing(broker, names="abcde", **flags):
    """Bind durable queues of these names to the new exchange `hash`, and return the virtual host."""
    host = broker.virtual_hosts["/"]
    host.declare_exchange("hash", "x-consistent-hash", durable=True, **flags)
    for name in names:
        bind(host, name)
    return host


def bind(host, name, weight=1, durable=True):
    host.declare_queue(None, name, durable=durable)
    host.bind_queue(None, name, "hash", str(weight))


def places(host):
    """Return the destinations of some keys."""
    matcher = host.routing.hash_matcher(host.exchange("hash"))
    found = (matcher.match([str(key)], PLAIN) for key in range(100))
    return [[(isinstance(each, Exchange), each.name) for each in destinations] for destinations in found]


def restarted(definitions):
    return make_broker(definitions).virtual_hosts["/"]


def runs_in(definitions):
    return [key for kind, key in definitions.kept if kind == HASH_RUN]


async def test_no_key_moves_at_a_restart_and_a_deleted_queue_gets_its_keys_back():
    disk = SimulatedDisk(Random(1), DiskOptions(stall=0))
    broker = broker_on(disk)
    host = hashing(broker)
    with_all = places(host)
    host.delete_queue(None, "b")
    without_b = places(host)
    broker.store.close()

    host = broker_on(disk).virtual_hosts["/"]
    assert places(host) == without_b
    bind(host, "b")
    assert places(host) == with_all


def test_transient_queues_get_their_keys_back_if_they_are_bound_in_the_same_order():
    definitions = MemoryDefinitions()
    mappings = []
    for start in (lambda: hashing(make_broker(definitions), "abcd"), lambda: restarted(definitions)):
        host = start()
        for name in "ef":
            bind(host, name, durable=False)
        mappings.append(places(host))
    assert mappings[0] == mappings[1]


@pytest.mark.parametrize("seed", range(5))
def test_no_key_moves_after_any_changes_in_whatever_order_the_records_come(seed):
    random, definitions = Random(seed), MemoryDefinitions()
    host = hashing(make_broker(definitions))
    for _ in range(60):
        name, weight = random.choice("abcdef"), random.choice("123")
        match random.choice(["queue", "queue", "exchange", "unbind", "unbind", "delete queue", "delete exchange"]):
            case "queue":
                bind(host, name, weight)
            case "exchange":
                host.declare_exchange(name, durable=True)
                host.bind_exchange("hash", name, weight)
            case "unbind":
                host.unbind_queue(None, name, "hash", weight)
            case "delete queue":
                host.delete_queue(None, name)
            case "delete exchange":
                host.delete_exchange(name)
        before = places(host)
        records = list(definitions.kept.items())
        random.shuffle(records)  # a compaction of the journal changes their order
        definitions.kept = dict(records)
        host = restarted(definitions)
        assert places(host) == before


def test_only_the_keys_of_a_transient_queue_move_at_a_restart():
    definitions = MemoryDefinitions()
    host = hashing(make_broker(definitions), "a")
    bind(host, "transient", durable=False)
    bind(host, "b")
    pairs = zip(places(host), places(restarted(definitions)), strict=True)
    assert {name for [(_, name)], [(_, later)] in pairs if later != name} == {"transient"}


def test_the_bindings_of_an_earlier_release_make_a_row_without_gaps_which_is_stored():
    definitions = MemoryDefinitions()
    hashing(make_broker(definitions)).delete_queue(None, "b")
    for key in runs_in(definitions):
        definitions.drop(HASH_RUN, key)
    assert places(restarted(definitions)) == places(hashing(make_broker(), "acde"))
    assert len(runs_in(definitions)) == 4


@pytest.mark.parametrize("how", ["deleted", "auto-deleted", "with its virtual host", "by an earlier release"])
def test_the_records_go_with_their_exchange(how):
    definitions = MemoryDefinitions()
    host = hashing(make_broker(definitions), "ab", auto_delete=True)
    assert len(runs_in(definitions)) == 2
    if how == "deleted":
        host.delete_exchange("hash")
    elif how == "auto-deleted":
        host.delete_queue(None, "a")
        host.delete_queue(None, "b")
    elif how == "with its virtual host":
        host.broker.delete_virtual_host("/")
    else:
        definitions.drop("exchange", ("/", "hash"))
        restarted(definitions)
    assert runs_in(definitions) == []
