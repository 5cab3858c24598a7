"""A member writes only what the others can apply, and stops at an entry that it cannot apply itself.

tests/contracts/test_releases.py runs the real releases beside today's code.
"""

import pytest

from lab.faults.frame import wait_until
from minirabbit.cluster._state_machine import LEADER
from minirabbit.cluster.changes import encode_change, first_changes, name_of
from minirabbit.cluster.commands import pack
from minirabbit.cluster.consensus import RAFT
from minirabbit.cluster.log_format import BATCH_FORMAT, REJOIN_FORMAT, may_batch
from minirabbit.cluster.proposals import SENDER
from minirabbit.cluster.proxies import LOG
from minirabbit.cluster.replica import ROTATE, join_settings
from minirabbit.definitions.document import BadDefinitions, DefinitionFiles, items_of
from raft.frames import NEWER, UnknownEntry, encode
from raft.messages import AppendEntries, Entry
from tests.minirabbit.cluster.memory_cluster import QUORUM, commands_of
from tests.minirabbit.cluster.whole_nodes import on_three_nodes

JOIN_OF = {"0.4.0": "join_whole", "0.5.0": "join_batch"}


def policy(name, pattern, length, priority=0):
    return {"vhost": "/", "name": name, "pattern": pattern, "priority": priority, "definition": {"max-length": length}}


def operator_policy(*fields):
    return {"component": "operator_policy", "vhost": "/", "name": fields[0], "value": policy(*fields)}


OVERLAPPING = {"policies": [policy("weak", ".*", 1), policy("strong", "^orders$", 100, priority=1)]}
APART = {"policies": [policy("mails", "^mails$", 1), policy("strong", "^orders$", 100)]}


def rejoin_as(node, release):
    """Let a node's latest join be the one that this release writes."""
    settings = {name: value for name, value in join_settings(node.member.settings).items() if name != "log_format"}
    node.is_frozen = True
    join = pack((settings, first_changes(node.broker, None, JOIN_OF[release])))
    node.cluster.append(SENDER.pack(node.id, node.cluster.random.getrandbits(60), 0) + join)
    node.cluster.settle()


def restart_with(node, document):
    """Let a node join with these definitions, and return the names of the joins that it proposes."""
    node.proposed.clear()
    node.member.document = DefinitionFiles({"": document})
    node.member.pause("of a test")
    node.cluster.settle()
    return [name_of(commands_of(entry)[1]) for entry in node.proposed if SENDER.unpack_from(entry)[2] == 0]


@pytest.fixture
def orders(cluster):
    """A quorum queue with three messages."""
    client = cluster.a.client()
    client.declare("orders", QUORUM)
    client.fill("orders", b"1", b"2", b"3")
    return cluster.a.queue("orders")


@pytest.mark.parametrize(("release", "older"), [("0.4.0", ["c"]), ("0.5.0", [])])
def test_the_latest_join_of_a_member_tells_its_format_and_a_snapshot_keeps_it(cluster, release, older):
    rejoin_as(cluster.c, release)
    cluster.b.member.restore(cluster.a.snapshot())
    assert [node.member.members_before(BATCH_FORMAT) for node in (cluster.a, cluster.b)] == [older, older]


def test_a_member_that_is_down_or_has_never_joined_counts_as_older(cluster):
    rejoin_as(cluster.c, "0.4.0")
    cluster.wait(6000)
    assert (cluster.a.member.online, cluster.a.member.members_before(BATCH_FORMAT)) == ({1, 2}, ["c"])
    assert cluster.start("b").member.members_before(BATCH_FORMAT) == ["a", "c"]


def test_an_upgraded_member_no_longer_counts_as_older(cluster):
    rejoin_as(cluster.c, "0.4.0")
    cluster.start("c")
    cluster.settle()
    assert cluster.a.member.members_before(BATCH_FORMAT) == []


@pytest.mark.parametrize(("release", "join"), JOIN_OF.items())
def test_definitions_are_loaded_by_a_join_that_the_oldest_member_knows(cluster, orders, release, join):
    rejoin_as(cluster.c, release)
    assert (restart_with(cluster.b, APART), cluster.b.member.serving) == ([join], True)
    assert len(cluster.a.broker.policies.of("/")) == 2


def test_a_join_without_two_policies_is_one_that_every_release_knows(cluster):
    assert [name_of(commands_of(node.proposed[0])[1]) for node in cluster] == ["join_whole"] * 3
    assert restart_with(cluster.b, {"policies": APART["policies"][:1]}) == ["join_whole"]


def test_overlapping_policies_take_effect_together_when_all_members_can_do_that(cluster, orders):
    assert (restart_with(cluster.b, OVERLAPPING), orders.ready) == (["join_batch"], 3)


def test_beside_0_4_0_overlapping_policies_refuse_the_start_and_drop_nothing(cluster, orders):
    rejoin_as(cluster.c, "0.4.0")
    assert (restart_with(cluster.b, OVERLAPPING), cluster.b.member.serving, orders.ready) == ([], False, 3)
    assert cluster.b.member.refusal == (
        "the policies 'weak' and 'strong' both concern queue 'orders', and c may still run 0.4.0, which could drop "
        "messages between the two.  Finish the upgrade first, or set these policies one by one"
    )


def test_beside_0_4_0_a_node_starts_with_the_policies_that_the_cluster_has_already(cluster, orders):
    restart_with(cluster.b, OVERLAPPING)
    rejoin_as(cluster.c, "0.4.0")
    assert (restart_with(cluster.b, OVERLAPPING), cluster.b.member.serving, orders.ready) == (["join_whole"], True, 3)


@pytest.mark.parametrize(
    "document",
    [
        {"parameters": [operator_policy("one", ".*", 1), operator_policy("other", ".*", 100, 1)]},
        {"policies": [policy("strong", "^mails$", 100), policy("new", "^orders$", 100)]},  # `strong` leaves the queue
    ],
)
def test_operator_policies_and_replaced_policies_overlap_too(cluster, orders, document):
    restart_with(cluster.b, OVERLAPPING)
    with pytest.raises(BadDefinitions, match="both concern queue 'orders'"):
        may_batch(cluster.a.broker, items_of(document), ["c"])


def pause(node):
    """Let a node pause, and return the name of its next join."""
    node.proposed.clear()
    node.member.pause("of a test")
    node.cluster.settle()
    _, changes = commands_of(node.proposed[0])
    return name_of(changes)


def test_a_join_is_marked_only_if_it_has_a_transient_queue_to_keep(cluster):
    cluster.b.client().declare("exclusive", exclusive=True)
    cluster.b.client().declare("durable")
    cluster.c.client().declare("transient", durable=False)
    assert [pause(cluster.b), pause(cluster.c)] == ["join_whole", "join_again"]
    assert cluster.a.queue_names() == ["durable", "transient"]


def test_beside_a_member_with_an_earlier_format_a_join_is_not_marked_and_drops_transient_queues(cluster, monkeypatch):
    cluster.b.client().declare("transient", durable=False)
    with monkeypatch.context() as patch:
        patch.setattr("minirabbit.cluster.replica.LOG_FORMAT", BATCH_FORMAT)
        pause(cluster.c)
    assert (pause(cluster.b), cluster.a.queue_names()) == ("join_whole", [])


def test_a_marked_join_brings_back_no_queue_of_a_member_that_was_declared_down(cluster):
    cluster.b.client().declare("transient", durable=False)
    cluster.b.is_frozen = True
    cluster.wait(6000)
    cluster.b.is_frozen = False
    assert (pause(cluster.b), cluster.b.queue_names(), cluster.b.home.queues) == ("join_again", [], {})


def test_a_member_that_catches_up_from_a_snapshot_keeps_its_transient_messages(cluster):
    client = cluster.b.client()
    client.declare("transient", durable=False)
    client.fill("transient", b"1")
    cluster.b.member.restore(cluster.a.snapshot())
    cluster.settle()
    assert cluster.b.client().drain("transient") == [b"1"]


UNKNOWN = {
    "the command 'shuffle'": ("shuffle", 1),
    "the change 'put_shovel'": ("change", encode_change("put_shovel", "s")),
    "an import of 'shovels'": ("change", encode_change("import", [["shovels", "shovels[0]", {}]])),
    "the AMQP method 00630001": ("method", "/", 0, b"\x00\x63\x00\x01", ""),
}


@pytest.mark.parametrize("what", UNKNOWN)
def test_a_replica_does_not_skip_a_command_of_an_unknown_kind(cluster, what):
    cluster.b.outboxes[LOG].tell(*UNKNOWN[what])
    with pytest.raises(UnknownEntry, match=what):
        cluster.settle()
    assert [node.replica.applied for node in cluster] == [len(cluster.log) - 1] * 3


@pytest.mark.parametrize(
    "entry",
    [SENDER.pack(LEADER, 0, 7) + pack(()), SENDER.pack(3, 99, 0) + pack(({}, encode_change("join_later")))],
    ids=["of the leader", "a join"],
)
def test_a_replica_does_not_skip_an_entry_of_an_unknown_kind(cluster, entry):
    cluster.append(entry)
    with pytest.raises(UnknownEntry):
        cluster.settle()


def test_a_known_change_that_raises_is_refused_and_the_replicas_go_on(cluster):
    answer = cluster.b.change("put_permission", "guest", "missing", ".*", ".*", ".*")
    assert (type(answer.value), cluster.b.client().declare("q", QUORUM)) == (KeyError, 1)


def test_a_node_exits_with_one_message_at_an_unknown_entry_and_again_at_its_next_start():
    async def scenario(nodes):
        member = nodes.servers["n1"].broker.cluster
        index = member.log.driver.node.applied_index + 1
        await nodes.on("n1", lambda: member.log.propose(SENDER.pack(LEADER, 0, 7) + pack(())))
        for _ in range(2):
            await wait_until("the exit of n1", lambda: not nodes.runs("n1"), 60)
            nodes.launch(*(name for name in nodes.hosts if not nodes.runs(name)))
        return index, [record.getMessage() for record in nodes.log if record.host == "n1" and record.levelno > 30]

    index, said = on_three_nodes(scenario)
    assert (
        said == [f"n1 stops, because entry {index} of the log has the leader's kind 7, which is unknown.  {NEWER}"] * 2
    )


def test_a_follower_exits_with_one_message_at_a_kind_of_entry_that_raft_does_not_know():
    async def scenario(nodes):
        consensus = nodes.servers["n2"].broker.cluster.log
        message = AppendEntries(1, 2, consensus.term, 0, 0, (Entry(1, 1, 7, b""),), 0)
        await nodes.on("n2", lambda: consensus.receive(RAFT + encode(0, message)))
        await wait_until("the exit of n2", lambda: not nodes.runs("n2"), 60)
        return [record.getMessage() for record in nodes.log if record.levelno > 30]

    assert on_three_nodes(scenario) == [f"n2 stops, because entry 1 of the log has the unknown kind 7.  {NEWER}"]


@pytest.mark.parametrize(("log_format", "kind"), [(BATCH_FORMAT, 0), (REJOIN_FORMAT, ROTATE)])
def test_held_letters_are_rotated_only_if_all_members_know_that_entry(cluster, monkeypatch, log_format, kind):
    monkeypatch.setattr("minirabbit.cluster.replica.LOG_FORMAT", log_format)
    pause(cluster.c)
    monkeypatch.setattr(cluster.a.replica, "has_competing_letters", lambda: True)
    cluster.a.member.let_time_pass()
    assert SENDER.unpack_from(cluster.a.proposed[-1]) == (LEADER, 0, kind)
