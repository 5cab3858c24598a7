"""What a member's joins say, and how it stops at an entry that it cannot apply.

tests/contracts/test_releases.py runs the last release beside today's code.
"""

import pytest

from chaos.frame import wait_until
from minirabbit.cluster.changes import encode_change, first_changes, name_of
from minirabbit.cluster.commands import pack
from minirabbit.cluster.consensus import RAFT
from minirabbit.cluster.log_entries import ENTRY_HEADER, FROM_LEADER, ROTATE
from minirabbit.cluster.log_format import LOG_FORMAT, SIZES_FORMAT
from minirabbit.cluster.proxies import LOG
from minirabbit.cluster.replica import join_settings
from minirabbit.definitions.document import DefinitionFiles
from raft.frames import NEWER, UnknownEntry, encode
from raft.messages import AppendEntries, Entry
from tests.minirabbit.cluster.memory_cluster import QUORUM, commands_of
from tests.minirabbit.cluster.whole_nodes import on_three_nodes


def policy(name, pattern, length, priority=0):
    return {"vhost": "/", "name": name, "pattern": pattern, "priority": priority, "definition": {"max-length": length}}


OVERLAPPING = {"policies": [policy("weak", ".*", 1), policy("strong", "^orders$", 100, priority=1)]}


def rejoin_as_0_16_0(node):
    """Let a node's latest join be the one that this release writes."""
    settings = join_settings(node.member.settings) | {"log_format": SIZES_FORMAT}
    node.is_frozen = True
    join = pack((settings, first_changes(node.broker, None, "join_whole")))
    node.cluster.append(ENTRY_HEADER.pack(node.id, node.cluster.random.getrandbits(60), 0) + join)
    node.cluster.settle()


def restart_with(node, document):
    """Let a node join with these definitions, and return the names of the joins that it proposes."""
    node.proposed.clear()
    node.member.document = DefinitionFiles({"": document})
    node.member.pause("of a test")
    node.cluster.settle()
    return [name_of(commands_of(entry)[1]) for entry in node.proposed if ENTRY_HEADER.unpack_from(entry)[2] == 0]


@pytest.fixture
def orders(cluster):
    """A quorum queue with three messages."""
    client = cluster.a.client()
    client.declare("orders", QUORUM)
    client.fill("orders", b"1", b"2", b"3")
    return cluster.a.queue("orders")


def test_the_latest_join_of_a_member_tells_its_format_and_a_snapshot_keeps_it(cluster):
    rejoin_as_0_16_0(cluster.c)
    cluster.b.member.restore(cluster.a.snapshot())
    assert [node.member.members_before(LOG_FORMAT) for node in (cluster.a, cluster.b)] == [["c"], ["c"]]


def test_a_member_that_is_down_or_has_never_joined_counts_as_older(cluster):
    rejoin_as_0_16_0(cluster.c)
    cluster.wait(6000)
    assert (cluster.a.member.online, cluster.a.member.members_before(LOG_FORMAT)) == ({1, 2}, ["c"])
    assert cluster.start("b").member.members_before(LOG_FORMAT) == ["a", "c"]


def test_an_upgraded_member_no_longer_counts_as_older(cluster):
    rejoin_as_0_16_0(cluster.c)
    cluster.start("c")
    cluster.settle()
    assert cluster.a.member.members_before(LOG_FORMAT) == []


def test_the_overlapping_policies_of_a_join_take_effect_together(cluster, orders):
    assert (restart_with(cluster.b, OVERLAPPING), orders.ready_count) == (["join_batch"], 3)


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
    assert [pause(cluster.b), pause(cluster.c)] == ["join_batch", "join_again"]
    assert cluster.a.queue_names() == ["durable", "transient"]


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
    [
        ENTRY_HEADER.pack(FROM_LEADER, 0, 7) + pack(()),
        ENTRY_HEADER.pack(3, 99, 0) + pack(({}, encode_change("join_later"))),
    ],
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
        await nodes.on("n1", lambda: member.log.propose(ENTRY_HEADER.pack(FROM_LEADER, 0, 7) + pack(())))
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


def test_the_leader_rotates_held_letters_that_compete(cluster, monkeypatch):
    monkeypatch.setattr(cluster.a.replica, "has_competing_letters", lambda: True)
    cluster.a.member.let_time_pass()
    assert ENTRY_HEADER.unpack_from(cluster.a.proposed[-1]) == (FROM_LEADER, 0, ROTATE)
