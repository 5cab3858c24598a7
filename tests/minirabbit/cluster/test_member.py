"""When a member serves, when it counts another as down, and when a change holds everywhere."""

import logging

import pytest

from cli.rabbit.objects import table_of_nodes
from minirabbit.cluster.commands import NodeDown, pack
from minirabbit.cluster.log_entries import DOWN, ENTRY_HEADER, FROM_LEADER
from minirabbit.cluster.member import BACKLOG, UNLINKED_MS
from minirabbit.cluster.outbox import FULL_BYTES
from minirabbit.cluster.proxies import LOG
from minirabbit.errors import ConnectionForced
from minirabbit.management.views import cluster_view
from minirabbit.message import Message
from minirabbit.queues.entry import ENTRY_BYTES
from minirabbit.wire import methods as m
from minirabbit.wire.properties import make_header, properties_of
from tests.minirabbit.cluster.memory_cluster import LEASE_MS, QUORUM, Cluster, commands_of

A_CHANGE = ("put_global_parameter", "colour", "red")


def down(node, incarnation, lease_ms=0):
    """Return the entry in which a leader declares an incarnation down."""
    return ENTRY_HEADER.pack(FROM_LEADER, 0, 0) + pack([(node.id, incarnation, lease_ms)])


def incarnation_of(node):
    return node.replica.machine.incarnations[node.id].id


def open_outboxes(node):
    return [home for home, outbox in node.outboxes.items() if outbox.is_open]


def paused(name, why):
    return m.ConnectionClose(320, f"CONNECTION_FORCED - node '{name}' is paused: {why}")


# -- joining, and the lease -----------------------------------------------------------------------------------------------


def test_all_members_serve_and_the_first_join_gives_the_cluster_its_id(cluster):
    states = [(node.member.serving, node.member.online, open_outboxes(node), node.caught_up_with) for node in cluster]
    assert states == [(True, {1, 2, 3}, [LOG, 1, 2, 3], [incarnation_of(cluster.a)])] * 3


def test_a_node_that_replays_its_earlier_life_neither_serves_nor_sends_before_its_own_join(cluster):
    cluster.b.client().declare("q", QUORUM)
    cluster.b.client().declare("classic")
    b = cluster.start("b")
    join, b.is_muted = cluster.log.pop(), True
    cluster.settle()
    assert (b.member.has_joined, b.member.serving, open_outboxes(b), b.caught_up_with) == (False, False, [], [])
    assert (b.queue("classic"), b.broker.timers.letters_must_wait) == (None, True)
    cluster.log.append(join)
    cluster.settle()
    assert (b.member.serving, b.queue("classic").name, b.broker.timers.letters_must_wait) == (True, "classic", False)


def test_an_outbox_opens_only_for_a_node_that_is_both_linked_and_online(cluster):
    a, b, c = cluster
    c.member.begin_to_stop()
    c.member.leave()
    b.drop(a.id)
    cluster.settle()
    cluster.link(b, c)
    assert open_outboxes(b) == [LOG, 2]
    cluster.link(a, b)
    assert open_outboxes(b) == [LOG, 1, 2]


@pytest.mark.parametrize(("delay_ms", "serves"), [(LEASE_MS - 251, True), (LEASE_MS - 250, False)])
def test_a_lease_counts_from_the_start_of_its_read_and_leaves_room_for_drift(cluster, delay_ms, serves):
    b = cluster.start("b")
    for index, entry in enumerate(cluster.log, 1):
        b.replica.apply(index, entry)
    assert (b.member.has_joined, b.member.serving) == (True, False)
    cluster.clock.ms += delay_ms
    b.reads[-1]()
    assert b.member.serving == serves


def test_a_read_of_an_earlier_incarnation_does_not_let_the_next_one_serve_before_its_join(cluster):
    b = cluster.b
    b.member.tick()
    b.member.pause("of a test")
    b.reads.pop()()
    assert not b.member.serving


def test_a_late_read_does_not_shorten_the_lease_and_the_start_of_serving_is_logged_once(cluster, caplog):
    caplog.set_level(logging.INFO)
    b = cluster.start("b")
    cluster.settle()
    for _ in range(2):
        cluster.clock.ms += 1000
        b.member.tick()
    for read in reversed(b.reads):
        read()
    cluster.clock.ms += LEASE_MS - 251
    b.member.check_lease()
    said = [line for line in caplog.messages if line.startswith("b ")]
    assert (b.member.serving, said) == (True, ["b has joined the cluster, and serves clients"])


def test_at_the_end_of_its_lease_a_node_takes_back_its_replies_and_closes_its_clients(cluster, caplog):
    client = cluster.b.client()
    client.send(m.BasicQos())
    cluster.clock.ms += LEASE_MS
    cluster.b.member.check_lease()
    cluster.b.member.check_lease()
    why = "it has not reached a majority for 5000 ms"
    assert (client.received(), caplog.messages) == ([paused("b", why)], [f"b closes its clients and pauses: {why}"])
    assert len(cluster.b.proposed) == 2


def test_a_node_that_stops_never_serves_or_joins_again(cluster):
    b = cluster.b
    b.member.begin_to_stop()
    cluster.tick()
    assert (b.member.has_joined, b.member.serving) == (True, False)
    b.member.leave()
    cluster.tick()
    assert (b.member.has_joined, b.member.serving, cluster.a.member.online) == (False, False, {1, 3})


def test_a_pause_ends_all_that_is_open(cluster):
    _, b, c = cluster
    b.client().declare("q")
    c.client().consume("q")
    c.is_frozen = True
    spreading = b.change(*A_CHANGE)
    b.is_muted = True
    asked = [b.outboxes[home].ask("close", ()) for home in (LOG, 2, 3)]
    b.member.pause("of a test")
    kinds = [type(answer.value) for answer in (spreading, *asked)]
    assert kinds == [ConnectionForced, ConnectionForced, NodeDown, NodeDown]
    assert (b.member.serving, open_outboxes(b), b.links, b.queue("q").consumers) == (False, [], set(), [])
    assert b.change(*A_CHANGE).value.text == "CONNECTION_FORCED - node 'b' is paused"


def test_a_node_that_has_not_joined_keeps_its_links_and_is_silent_when_it_pauses(cluster, caplog):
    b = cluster.start("b")
    b.member.pause("of a test")
    assert (b.links, caplog.messages) == ({1, 3}, [])


# -- later rounds, with latecomers of the earlier ones --------------------------------------------------------------------


def test_neither_an_entry_of_an_earlier_incarnation_nor_its_end_counts_for_a_later_one(cluster):
    a, b, _ = cluster
    a.client().declare("q", QUORUM)
    latecomers = []
    for _ in range(3):
        client = b.client()
        for entry in latecomers:
            cluster.append(entry)
        assert (client.counts("q"), client.session.closing) == ((0, 0), False)
        b.is_muted = True
        client.fill("q", b"late")
        client.fill("q", b"later")
        b.is_muted = False
        latecomers += [*b.proposed[-2:], down(b, incarnation_of(b))]
        cluster.append(latecomers[-1])
        cluster.settle()
        assert client.received() == [paused("b", "the leader has declared it down")]


def test_a_late_join_of_an_earlier_run_makes_the_node_join_again(cluster):
    first_join = cluster.b.proposed[0]
    b = cluster.start("b")
    cluster.settle()
    for _ in range(2):
        client, before = b.client(), incarnation_of(b)
        cluster.append(first_join)
        cluster.settle()
        assert client.received() == [paused("b", "a late join of an earlier run has replaced this one")]
        assert b.member.serving
        assert incarnation_of(b) not in (before, ENTRY_HEADER.unpack_from(first_join)[1])


def test_the_end_of_an_earlier_life_in_the_replayed_log_does_not_end_the_present_one(cluster):
    cluster.append(down(cluster.b, incarnation_of(cluster.b)))
    cluster.append(down(cluster.c, incarnation_of(cluster.c)))
    cluster.a.is_frozen = cluster.c.is_frozen = True
    b = cluster.start("b")
    cluster.settle()
    assert (b.member.serving, len(b.proposed), b.links) == (True, 1, {1, 3})


@pytest.mark.parametrize(
    ("event", "resends"),
    [
        (lambda member: member.on_leader(3), True),
        (lambda member: member.on_leader(None), False),
        (lambda member: member.on_linked(1), True),
        (lambda member: member.on_linked(3), False),
        (lambda member: member.tick(), True),
    ],
    ids=["a new leader", "no leader", "a link to the leader", "another link", "a second has passed"],
)
def test_a_lost_entry_is_sent_again_when_that_can_help(cluster, event, resends):
    b = cluster.b
    for _ in range(2):
        b.is_muted = True
        answer = b.change(*A_CHANGE)
        b.is_muted = False
        cluster.clock.ms += 1000
        event(b.member)
        cluster.settle()
        assert answer.done == resends


def test_a_node_reads_at_once_when_it_knows_a_leader_and_only_the_leader_logs_its_election(cluster, caplog):
    caplog.set_level(logging.INFO)
    b, reads = cluster.b, []
    for leader in (None, 3, 2):
        b.member.on_leader(leader)
        reads.append((b.member.leader, len(b.reads)))
    assert (reads, caplog.messages) == ([(None, 0), (3, 1), (2, 2)], ["b is the leader of term 1"])


def test_commands_wait_and_share_an_entry_while_two_entries_are_open(cluster):
    client = cluster.b.client()
    client.declare("q", QUORUM)
    cluster.b.lags, cluster.b.proposed = True, []
    for body in (b"1", b"2", b"3", b"4"):
        client.fill("q", body)
    cluster.b.lags = False
    cluster.settle()
    bodies = [[row[2] for row in commands_of(entry)[0][3]] for entry in cluster.b.proposed]
    assert bodies == [[b"1"], [b"2"], [b"3", b"4"]]


def test_all_that_a_peer_has_said_of_its_term_and_its_alarms_ends_with_each_link(cluster):
    a, b, _ = cluster
    peer = a.member.peers[b.id]
    for b.term in (2, 3):
        b.broker.alarms.local = ("disk",)
        cluster.tick()
        assert (peer.is_linked, peer.term, list(a.broker.alarms)) == (True, b.term, ["disk"])
        a.drop(b.id)
        cluster.settle()
        assert (peer.is_linked, peer.term, list(a.broker.alarms)) == (False, None, [])
        cluster.clock.ms += 1
        cluster.link(a, b)
        assert peer.heard_ms == cluster.clock.ms
        cluster.settle()
        assert peer.term == b.term


def test_each_snapshot_ends_the_incarnation_and_the_classic_queues_keep_their_messages(cluster):
    a, b, _ = cluster
    for name in ("kept", "deleted"):
        b.client().declare(name)
    for body in (b"1", b"2"):
        client = b.client()
        client.fill("kept", body)
        b.lags = True
        a.outboxes[LOG].tell("remove", 2)
        cluster.settle()
        b.member.restore(a.snapshot())
        assert (client.received(), b.queue("kept")) == ([paused("b", "it has fallen too far behind")], None)
        b.lags = False
        cluster.settle()
    assert (b.client().drain("kept"), list(b.home.queues)) == ([b"1", b"2"], [1])


# -- who is down ----------------------------------------------------------------------------------------------------------


def verdicts(node):
    """Return the node and the rest of the lease for each time that this node has declared another down."""
    batches = [
        commands_of(entry) for entry in node.proposed if entry.startswith(ENTRY_HEADER.pack(FROM_LEADER, 0, DOWN))
    ]
    return [(lost, lease_ms) for batch in batches for lost, _, lease_ms in batch]


@pytest.mark.parametrize("lease_ms", [2000, LEASE_MS])
def test_only_the_leader_declares_a_silent_node_down_and_only_when_its_own_lease_has_ended(cluster, lease_ms, caplog):
    cluster.start("c", cluster_pause_after=lease_ms)
    cluster.settle()
    a, b, c = cluster
    c.is_frozen = True
    cluster.wait(lease_ms - 1)
    assert verdicts(a) == []
    cluster.tick(1)
    assert (verdicts(a), a.links, b.links) == ([(3, 0)], {2}, {1})
    cluster.tick()
    assert (verdicts(a), verdicts(b), b.member.online) == ([(3, 0)], [], {1, 2})
    assert caplog.messages == ["a declares c down: its deliveries go to other consumers"]


def test_a_node_without_a_link_is_declared_down_sooner_with_the_rest_of_its_lease(cluster):
    a, _, c = cluster
    c.is_frozen = True
    a.drop(c.id)
    cluster.wait(UNLINKED_MS)
    assert verdicts(a) == []
    cluster.tick(1)
    assert verdicts(a) == [(3, LEASE_MS - UNLINKED_MS - 1)]


def test_a_new_leader_counts_the_lease_of_a_silent_node_from_its_election(cluster):
    a, b, c = cluster
    c.is_frozen = True
    cluster.wait(4000)
    for node in (a, b):
        node.member.on_leader(b.id)
    cluster.wait(1000)
    assert (verdicts(b), b.links) == ([], {1, 3})
    cluster.tick(1)
    assert b.links == {1}
    cluster.tick(1)
    assert verdicts(b) == [(3, LEASE_MS - 1002)]


def test_the_rest_of_a_lease_is_never_negative(cluster):
    cluster.c.is_frozen = True
    cluster.wait(LEASE_MS - 1)
    cluster.tick()
    assert verdicts(cluster.a) == [(3, 0)]


# -- when a change holds everywhere ---------------------------------------------------------------------------------------


def test_each_change_is_answered_when_the_slowest_node_has_applied_it(cluster):
    for name in ("first", "second"):
        cluster.c.lags = True
        answer = cluster.b.change("put_global_parameter", name, 1)
        cluster.tick()
        assert not answer.done
        cluster.c.lags = False
        cluster.settle()
        assert (answer.done, answer.value, cluster.c.broker.global_parameters[name]) == (True, None, 1)


def test_a_refusal_and_a_declaration_that_changes_nothing_wait_for_no_other_node(cluster):
    client = cluster.b.client()
    client.declare("q", QUORUM)
    cluster.c.lags = True
    assert client.declare("q", QUORUM) == 1
    assert type(cluster.b.change("delete_vhost", "missing").value) is KeyError


def test_a_change_waits_for_a_silent_node_as_long_as_the_lease_of_that_node(cluster):
    cluster.start("c", cluster_pause_after=2000)
    cluster.wait(1000)
    cluster.c.is_frozen = cluster.a.is_muted = True
    answer = cluster.b.change(*A_CHANGE)
    cluster.wait(1999)
    assert not answer.done
    cluster.tick(1)
    assert answer.done


def test_a_change_waits_for_a_node_that_is_down_until_the_rest_of_its_lease_is_over(cluster):
    cluster.c.is_frozen = True
    cluster.append(down(cluster.c, incarnation_of(cluster.c), lease_ms=700))
    answer = cluster.b.change(*A_CHANGE)
    cluster.wait(699)
    assert not answer.done
    cluster.tick(1)
    assert answer.done


def test_a_change_does_not_wait_for_a_node_that_has_left(cluster):
    cluster.c.member.begin_to_stop()
    cluster.c.member.leave()
    cluster.settle()
    cluster.c.is_frozen = True
    assert cluster.b.change(*A_CHANGE).done


def test_after_a_snapshot_a_node_that_is_down_may_still_have_a_whole_lease(cluster):
    a, b, c = cluster
    b.lags = c.is_frozen = True
    cluster.append(down(c, incarnation_of(c)))
    cluster.settle()
    b.member.restore(a.snapshot())
    b.lags = False
    cluster.link(a, b)
    cluster.wait(1000)
    answer = b.change(*A_CHANGE)
    cluster.wait(LEASE_MS - 1001)
    assert not answer.done
    cluster.tick(1)
    assert answer.done


# -- alarms ---------------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("excess", "alarms"), [(-1, []), (0, [BACKLOG]), (1, [BACKLOG])])
def test_a_full_backlog_is_an_alarm_on_every_node_at_once_until_it_has_shrunk(excess, alarms):
    cluster = Cluster(cluster_backlog_limit=10_000)
    client = cluster.b.client()
    client.declare("q", QUORUM)
    for _ in range(2):
        client.fill("q", bytes(10_000 - ENTRY_BYTES + excess))
        assert [list(node.broker.alarms) for node in cluster] == [alarms] * 3
        assert cluster.a.broker.timers.letters_must_wait == bool(alarms)
        client.drain("q")
        cluster.tick()
        assert [list(node.broker.alarms) for node in cluster] == [[]] * 3


def test_the_lowest_limit_of_the_backlog_holds_on_every_node(cluster):
    cluster.start("c", cluster_backlog_limit=10_000)
    cluster.settle()
    client = cluster.b.client()
    client.declare("q", QUORUM)
    client.fill("q", bytes(10_000))
    cluster.tick()
    assert [list(node.broker.alarms) for node in cluster] == [[BACKLOG]] * 3
    client.drain("q")
    cluster.tick()
    assert [list(node.broker.alarms) for node in cluster] == [[]] * 3


def test_dead_letters_are_slow_while_earlier_ones_wait_for_a_full_outbox(cluster):
    _, b, c = cluster
    target = b.replica.proxies[c.client().declare("dead")]
    c.is_frozen = True
    header = make_header(FULL_BYTES)
    for are_slow in False, True:
        b.member.transit.send(target, Message(b"\0\0", header, bytes(FULL_BYTES)), properties_of(header))
        cluster.settle()
        assert b.broker.timers.letters_are_slow == are_slow
    c.is_frozen = False
    cluster.settle()
    assert not b.broker.timers.letters_are_slow


def test_a_question_of_the_management_api_is_answered_by_the_node_that_was_asked(cluster):
    cluster.c.member.on_question = bytes.upper
    answers = [cluster.b.member.ask(node, b"who") for node in (1, 3)]
    cluster.settle()
    assert [answer.value for answer in answers] == [b"who", b"WHO"]


def test_a_lost_link_and_its_return_are_logged_once_however_many_attempts_fail(cluster, caplog):
    caplog.set_level("INFO")
    for _ in range(3):
        cluster.b.drop(3)
        cluster.wait(LEASE_MS)
        cluster.link(cluster.b, cluster.c)
    cluster.settle()
    assert [line for line in caplog.messages if line.startswith("b has") and "link" in line] == [
        "b has no link with c, and cannot reach its classic queues",
        "b has a link with c again",
    ]


def test_a_node_that_is_too_slow_for_its_lease_says_so_and_the_others_show_it_as_paused(cluster, caplog):
    cluster.b.lags = True
    cluster.wait(LEASE_MS)
    cluster.link(cluster.a, cluster.b)
    cluster.settle()
    assert "b closes its clients and pauses: it hears a majority, but has not renewed its lease" in caplog.text
    shown = table_of_nodes(cluster_view(cluster.a.member))
    assert [line.split(maxsplit=1)[1] for line in shown.splitlines()[1:]] == ["online, leader", "paused", "online"]
