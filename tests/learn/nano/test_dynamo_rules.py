"""The safety rules of nano_dynamo.py.  No background job runs unless a test calls it."""

import asyncio
import json
from functools import partial
from types import SimpleNamespace

from tests.learn.nano.rules import fails_without, started, subfolder

rule = partial(fails_without, "dynamo")


def cluster(nano, folder):
    """Return five nodes in the preference order of the key "k", and a set for those that are unreachable."""
    names, down = {name: name for name in "abcde"}, set()
    nodes = {name: nano.Node(name, subfolder(folder, name), names) for name in names}

    async def post_json(name, path, arguments):
        await asyncio.sleep(0.01)
        if nodes[name] in down:
            raise nano.Unavailable
        return json.loads(json.dumps(nodes[name].procedures[path.removeprefix("/peer/")](*arguments)))

    nano.post_json = post_json
    return [nodes[name] for name in nodes["a"].ring.preference_list("k")], down


def values(node):
    return sorted(str(version["value"]) for version in node.store.read("k"))


@rule(
    clocks=('new["seen"].get(old["actor"], 0) >= old', 'new["counter"] > old'),
    siblings=("return self.data[key]", "return [version]"),
    journal=("self.journal.append([key, merged])", "pass"),
)
async def test_a_write_replaces_exactly_what_its_client_has_read(nano, folder):
    (first, second, *_), _ = cluster(nano, folder)
    first.store.new_version("k", "milk", {})
    await first.put("k", "eggs", {}, 3)
    assert values(second) == ["eggs", "milk"]
    await first.put("k", None, nano.clock_of(old := await second.get("k", 2)), 3)
    second.store.write("k", old)
    assert values(cluster(nano, folder)[0][1]) == ["None"]


@rule(after_a_drop=("self.actors.pop(key, None)", "pass"), after_a_lost_disk=(".{secrets.token_hex(4)}", ""))
async def test_a_node_that_has_forgotten_a_key_reuses_no_number(nano, folder):
    store = nano.Store("a", folder)
    first = store.new_version("k", "1", {})
    store.drop("k")
    third = nano.Store("a", subfolder(folder, "empty")).new_version("k", "3", {})
    assert len(nano.merge(first, store.new_version("k", "2", {}), third)) == 3


@rule(
    quorum=("len(answers) >= needed", "answers"),
    fallbacks=("unasked = self.candidates(key)", "unasked = self.ring.owners(key)"),
)
async def test_a_write_needs_w_nodes_of_any_kind(nano, folder):
    nodes, down = cluster(nano, folder)
    down.update(nodes[:3])
    results = await asyncio.gather(*(nodes[4].put("k", "v", {}, w) for w in (2, 3)), return_exceptions=True)
    assert list(map(type, results)) == [type(None), nano.Unavailable]


@rule(
    second_look=("if self.store.read(key) == versions:", "if True:"),
    all_owners=("for owner in owners:", "for owner in owners[:1]:"),
)
async def test_a_fallback_drops_only_what_all_owners_have(nano, folder):
    (*owners, fallback, _), down = cluster(nano, folder)
    fallback.store.new_version("k", "1", {})
    down.add(owners[2])
    await asyncio.gather(fallback.hand_off(), return_exceptions=True)
    assert values(fallback) == ["1"]
    down.clear()
    handoff = await started(fallback.hand_off())
    fallback.store.new_version("k", "2", {})
    await handoff
    await fallback.hand_off()
    assert list(map(values, [*owners, fallback])) == [["1", "2"]] * 3 + [[]]


@rule(read_repair=("if copy != versions and", "if False and"), anti_entropy=("if not differing:", "if True:"))
async def test_a_read_or_a_merkle_tree_repairs_a_stale_home(nano, folder):
    (first, second, *_), _ = cluster(nano, folder)
    first.store.new_version("k", "1", {})
    await first.get("k", 3)
    await asyncio.sleep(1)
    assert values(second) == ["1"]
    first.store.new_version("k", "2", {})
    nano.random = SimpleNamespace(choice=lambda _: first.name)
    await second.anti_entropy()
    assert values(second) == ["1", "2"]


@rule(news=("heartbeat > self.heartbeats[node]", "heartbeat >= self.heartbeats[node]"))
async def test_old_gossip_keeps_no_node_alive(nano, folder):
    members = nano.Membership("a", ["a", "b", "c"])
    for heartbeat in range(round(nano.FAILURE_TIMEOUT / nano.GOSSIP_INTERVAL) + 1):
        members.absorb({"b": heartbeat, "c": 0})
        members.beat()
    assert members.down == {"c"}


@rule(own_rounds=("self.rounds += 1", "self.rounds = asyncio.get_running_loop().time() / GOSSIP_INTERVAL"))
async def test_a_node_that_was_frozen_takes_nobody_for_down(nano, folder):
    members = nano.Membership("a", ["a", "b", "c"])
    await asyncio.sleep(10 * nano.FAILURE_TIMEOUT)
    members.beat()
    assert members.down == set()
