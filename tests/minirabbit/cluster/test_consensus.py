"""What a member lets its Raft node hear and say, and when it takes a snapshot.  The driver of Raft is a mock."""

import asyncio
import logging
from random import Random
from unittest.mock import Mock, call

import pytest

from minirabbit.cluster import consensus
from minirabbit.cluster.consensus import HOLD_SECONDS, PROPOSAL, RAFT, REPLAY_US_MAX, Consensus
from minirabbit.cluster.folder import MemberFile
from minirabbit.cluster.log_entries import TIME
from raft.driver import OutcomeUnknown
from raft.frames import encode
from raft.membership import Membership
from raft.messages import (
    AppendEntries,
    Entry,
    EntryKind,
    Heartbeat,
    InstallSnapshot,
    RequestPreVote,
    RequestVote,
    TimeoutNow,
)
from simulation.disk import SimulatedDisk
from simulation.world import World
from tests.minirabbit.cluster.memory_cluster import QUORUM, Node

ENTRY = Entry(1, 1, EntryKind.COMMAND, b"x")


class Bench:
    """The log of a new member b, whose peers have told these terms."""

    def __init__(self, cluster, terms=(0, 0), **saved):
        self.member = member = Node(cluster, "b", dir="data", cluster_snapshot_after=1000).member
        self.network = member.network = Mock()
        self.disk, self.begin_turn, self.failures = SimulatedDisk(Random(1)), Mock(), []
        self.file = MemberFile(self.disk, member.settings)
        self.file.save(**saved)
        member.peers[1].term, member.peers[3].term = terms
        self.log = member.log = Consensus(member, self.file, self.disk, self.begin_turn, self.failures.append)
        self.log.start_if_safe()
        self.driver = self.log.driver

    def sent(self):
        """Return what the network was asked to do since the last time."""
        calls = list(self.network.mock_calls)
        self.network.reset_mock()
        return [each for each in calls if each[0] != "unsent_bytes"]


@pytest.fixture(autouse=True)
def mock_driver(monkeypatch):
    def driver(node, storage, machine, send, snapshot_due, **_):
        return Mock(node=node, send=send, snapshot_due=snapshot_due, snapshot_is_postponed=False)

    monkeypatch.setattr(consensus, "Driver", driver)


@pytest.fixture
async def bench(cluster):
    return Bench(cluster)


def sending(message):
    return call.send(message.to, RAFT + encode(0, message))


def commit_for(follower, commit=1):
    return AppendEntries(2, follower, 1, 1, 1, (), commit)


# -- an empty folder ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("terms", [(None, 0), (0, None), (None, 4)])
async def test_a_member_that_may_not_vote_does_nothing_until_it_knows_every_term(cluster, terms):
    bench = Bench(cluster, terms)
    bench.log.propose(b"entry")
    bench.log.read(pytest.fail)
    bench.log.receive(RAFT + encode(0, Heartbeat(1, 2, 4, 0, 1)))
    bench.log.on_linked(1)
    bench.log.hand_over()
    bench.log.close()
    assert (bench.driver, bench.log.term, bench.file.may_vote, bench.sent()) == (None, 0, False, [])


@pytest.mark.parametrize(
    ("could_vote", "terms", "state"),
    [
        (False, (0, 0), (True, 0, None)),
        (False, (0, 1), (False, 1, 2)),
        (False, (5, 3), (False, 5, 2)),
        (True, (None, 7), (True, 0, None)),
    ],
)
async def test_a_member_without_a_log_votes_only_at_bootstrap_and_else_begins_in_the_highest_term(
    cluster, could_vote, terms, state
):
    bench = Bench(cluster, terms, may_vote=could_vote)
    bench.log.start_if_safe()
    assert bench.log.driver is bench.driver
    assert (bench.file.may_vote, bench.log.term, bench.driver.node.vote) == state


async def test_a_member_says_that_it_may_not_vote_yet(cluster, caplog):
    caplog.set_level(logging.INFO)
    Bench(cluster, (4, 4))
    assert caplog.messages == ["b has no complete log, and votes only when it has caught up"]


@pytest.mark.parametrize("message", [RequestPreVote(1, 2, 9, 0, 0), RequestVote(1, 2, 9, 0, 0), TimeoutNow(1, 2, 9)])
async def test_until_it_has_caught_up_a_member_neither_votes_nor_runs_for_election(cluster, message):
    for has_caught_up in (False, True):
        bench = Bench(cluster, (4, 4))
        if has_caught_up:
            bench.log.on_caught_up(1)
        bench.driver.node.step(message)
        ready = bench.driver.node.ready()
        sent = ready.messages + ready.messages_at_once
        assert any(isinstance(each, RequestVote) or each.granted for each in sent) == has_caught_up


@pytest.mark.parametrize(
    ("may_vote", "cluster_id", "saved_id"),
    [
        (False, "", "00000000000000ab"),
        (True, "", "00000000000000ab"),
        (False, "x", "00000000000000ab"),
        (True, "x", "x"),
    ],
)
async def test_catching_up_is_saved_unless_the_folder_says_it_already(cluster, may_vote, cluster_id, saved_id):
    bench = Bench(cluster, (4, 4), may_vote=may_vote, cluster_id=cluster_id)
    bench.log.on_caught_up(0xAB)
    assert (bench.file.may_vote, bench.file.cluster_id) == (True, saved_id)


async def test_a_member_that_cannot_save_its_right_to_vote_fails_without_it(cluster):
    bench = Bench(cluster, (4, 4))
    bench.disk.fail_next("fsync")
    bench.log.on_caught_up(1)
    assert ([error.errno for error in bench.failures], bench.file.may_vote) == ([5], False)


# -- what the member asks for ---------------------------------------------------------------------------------------------


@pytest.mark.parametrize("leader", [None, 2, 3])
async def test_an_entry_goes_to_the_leader_which_adds_its_time(cluster, bench, leader):
    bench.driver.node = Mock(leader=leader)
    bench.driver.append.side_effect = OutcomeUnknown
    bench.log.propose(b"own")
    bench.log.receive(PROPOSAL + b"other")
    sent, appended = ([call.send(3, PROPOSAL + b"own")], [b"other"]) if leader == 3 else ([], [b"own", b"other"])
    assert bench.sent() == sent
    assert bench.driver.append.mock_calls == [call(TIME.pack(cluster.clock.ms) + entry) for entry in appended]


async def test_only_a_read_that_succeeds_is_reported(bench):
    good, bad, reported = asyncio.Future(), asyncio.Future(), []
    bench.driver.read.side_effect = [good, bad, OutcomeUnknown]
    for name in ("good", "bad", "refused"):
        bench.log.read(lambda name=name: reported.append(name))
    bad.set_exception(OutcomeUnknown())
    good.set_result(None)
    await asyncio.wait([good, bad])
    assert reported == ["good"]


@pytest.mark.parametrize(
    ("leader", "linked", "successors"), [(2, [1, 3], [3]), (2, [1], [1]), (2, [], []), (1, [1, 3], [])]
)
async def test_a_leader_hands_over_to_the_linked_member_with_the_longest_log(bench, leader, linked, successors):
    bench.driver.node = Mock(leader=leader, match_index={1: 10, 3: 11}.get)
    for node in linked:
        bench.member.peers[node].is_linked = True
    bench.log.hand_over()
    assert bench.driver.transfer_leadership.mock_calls == [call(node) for node in successors]


async def test_a_new_link_and_the_end_reach_the_driver(bench):
    bench.log.on_linked(3)
    bench.log.close()
    assert bench.driver.mock_calls == [call.forget_progress(3), call.stop()]


# -- what is held back ----------------------------------------------------------------------------------------------------


def test_each_time_the_newest_commit_is_sent_after_a_moment_unless_an_entry_has_told_it(cluster):
    async def scenario(world):
        bench, with_entry = Bench(cluster), AppendEntries(2, 3, 1, 0, 0, (ENTRY,), 2)
        for _ in range(2):
            for message in (commit_for(1), commit_for(3), with_entry):
                bench.driver.send(message)
            await asyncio.sleep(HOLD_SECONDS * 0.9)
            bench.driver.send(commit_for(1, 2))
            assert bench.sent() == [sending(with_entry), call.flush(3)]
            await asyncio.sleep(HOLD_SECONDS * 0.2)
            assert bench.sent() == [sending(commit_for(1, 2))]

    World(1).run(scenario)


@pytest.mark.parametrize(("unsent_bytes", "is_sent"), [(4, True), (5, True), (6, False)])
async def test_a_chunk_of_a_snapshot_is_not_sent_while_more_than_its_size_waits(bench, unsent_bytes, is_sent):
    chunk, beat = InstallSnapshot(2, 3, 1, 9, 1, Membership.of(1, 2, 3), 5, 0, 0, b"chunk"), Heartbeat(2, 3, 1, 0, 1)
    bench.network.unsent_bytes.return_value = unsent_bytes
    bench.driver.send(chunk)
    bench.driver.send(beat)
    assert bench.sent() == [call.renew_if_outdated(3)] + [sending(chunk)] * is_sent + [sending(beat)]


@pytest.mark.parametrize(
    ("last", "leader", "calls"),
    [
        ("publish", 2, [sending(commit_for(1)), call.flush(1)]),
        ("publish", 3, [sending(commit_for(1)), call.flush(3)]),
        ("publish", None, [sending(commit_for(1)), call.flush(0)]),
        ("publish to a consumer", 2, [sending(commit_for(1)), sending(commit_for(3)), call.flush(1)]),
        ("change", 2, [sending(commit_for(1)), call.flush(1), sending(commit_for(3))]),
    ],
)
async def test_a_commit_is_told_at_once_to_those_whose_clients_wait_for_it(cluster, bench, last, leader, calls):
    client = cluster.a.client()
    client.declare("q", QUORUM)
    if last == "publish to a consumer":
        cluster.c.client().consume("q")
    client.declare("other", QUORUM) if last == "change" else client.fill("q", b"x")
    entries = cluster.log[:-1] if last == "change" else cluster.log  # a declaration is followed by a count
    bench.member.leader = leader
    for index, entry in enumerate(entries, 1):
        bench.sent()
        bench.driver.send(commit_for(1))
        bench.driver.send(commit_for(3))
        bench.log.apply(index, entry)
    assert (bench.sent(), bench.begin_turn.call_count, bench.member.replica.applied) == (calls, index, index)


async def test_a_new_leader_and_a_snapshot_reach_the_member_within_a_turn(cluster, bench):
    bench.log.leadership(4, 3)
    bench.log.restore(cluster.a.snapshot())
    assert (bench.member.leader, bench.member.online, bench.begin_turn.call_count) == (3, {1, 2, 3}, 2)
    assert bench.log.saved_cluster_id() == cluster.a.replica.cluster_id


# -- when a snapshot is due -----------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("work", "backlogs", "is_due"),
    [
        (999, [0], False),
        (1000, [0], True),
        (4999, [5000], False),
        (5000, [5000], True),
        (0, [999, 0], False),
        (0, [1000, 0], True),
        (0, [9999, 7000, 5000], False),
        (0, [10_000, 7000, 5000], True),
    ],
)
async def test_a_snapshot_is_due_when_the_log_or_what_has_left_outgrows_the_backlog(bench, work, backlogs, is_due):
    replica = bench.member.replica
    for _ in range(2):
        replica.bytes_since_snapshot += work
        for replica.backlog.size_bytes in backlogs:
            answer = bench.driver.snapshot_due()
        assert answer == is_due
        await bench.log.snapshot()
        assert not bench.driver.snapshot_due()


async def test_a_snapshot_is_due_each_time_that_the_entries_have_taken_long_to_apply(cluster, bench):
    bench.member.settings.cluster_snapshot_after = 10**9
    for _ in range(2):
        cluster.clock.spent_us = iter([7, 7 + REPLAY_US_MAX - 1, 10**9, 10**9 + 1]).__next__
        answers = []
        for index in (1, 2):
            bench.log.apply(index, cluster.log[index - 1])
            answers.append(bench.driver.snapshot_due())
        assert answers == [False, True]
        await bench.log.snapshot()


async def test_other_work_goes_on_between_the_slices_of_a_snapshot(cluster, bench):
    client = cluster.a.client()
    client.declare("q", QUORUM)
    client.fill("q", b"x")
    bench.log.restore(cluster.a.snapshot())
    encoding = bench.log.snapshot()
    await asyncio.sleep(0)
    assert not encoding.done()
    assert await encoding == cluster.a.snapshot()
