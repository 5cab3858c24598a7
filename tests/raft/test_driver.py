"""Nodes with disks, clocks and connections: how and when proposals and reads are answered."""

import asyncio
import errno
from dataclasses import replace
from functools import partial
from unittest.mock import patch

import pytest

from raft.driver import Driver, OutcomeUnknown
from raft.example_kv import OPEN, PUT, encode_command
from raft.example_server import changed
from raft.frames import NEWER
from raft.host import Host
from raft.membership import Membership
from raft.ready import NotLeader, Refused, Role
from tests.raft.rig import STEADY, Cluster, Table, run


class LateTable(Table):
    """A table whose snapshots are slow, so that many entries are applied and saved before one is ready."""

    def snapshot(self):
        return self.given(super().snapshot())

    async def given(self, data):
        await asyncio.sleep(0.1)
        return data


class BrokenTable(Table):
    """A table whose snapshots fail."""

    async def snapshot(self):
        raise ValueError("no snapshot")


def test_a_proposal_is_answered_by_the_state_machine_and_applied_everywhere():
    async def scenario(world):
        cluster = Cluster(world)
        leader, session = await cluster.opened()
        assert await cluster.driver(leader).propose(encode_command(session, 1, PUT, "k", "v")) is None
        await asyncio.sleep(1)
        assert [table.values for table in cluster.tables.values()] == [{"k": "v"}] * 3

    run(scenario)


def test_a_follower_names_the_leader():
    async def scenario(world):
        cluster = Cluster(world)
        leader, _ = await cluster.opened()
        await asyncio.sleep(1)
        with pytest.raises(NotLeader) as raised:
            cluster.driver(leader % 3 + 1).propose(b"")
        assert raised.value.leader == leader

    run(scenario)


def test_a_read_on_any_node_sees_what_was_acknowledged_before_it_began():
    async def scenario(world):
        cluster = Cluster(world)
        leader, session = await cluster.opened()
        for number in range(1, 20):
            await cluster.driver(leader).propose(encode_command(session, number, PUT, "k", number))
            await asyncio.gather(*(cluster.driver(node).read() for node in cluster.hosts))
            assert [table.get("k") for table in cluster.tables.values()] == [number] * 3

    run(scenario)


def test_a_read_that_no_majority_confirms_is_given_up():
    async def scenario(world):
        cluster = Cluster(world)
        leader, _ = await cluster.opened()
        for node in set(cluster.hosts) - {leader}:
            world.kill(f"n{node}")
        with pytest.raises(OutcomeUnknown):
            await cluster.driver(leader).read()
        assert cluster.driver(leader)._reads == {}

    run(scenario)


def test_a_hundred_proposals_of_one_turn_share_an_fsync():
    async def scenario(world):
        cluster = Cluster(world)
        leader, session = await cluster.opened()
        await asyncio.sleep(1)
        before = {node: host.store.journal.syncs for node, host in cluster.hosts.items()}
        await asyncio.gather(
            *(cluster.driver(leader).propose(encode_command(session, n, PUT, "k", n)) for n in range(1, 101))
        )
        assert cluster.hosts[leader].store.journal.syncs - before[leader] == 1

    run(scenario)


def test_a_leader_sends_while_it_writes_itself():
    """[T] §10.2.1: two fsyncs of 4 ms one after the other would take 8."""

    async def scenario(world):
        cluster = Cluster(world)
        leader, session = await cluster.opened()
        await asyncio.sleep(1)
        began = world.loop.now
        await cluster.driver(leader).propose(encode_command(session, 1, PUT, "k", 1))
        assert 0.004 <= world.loop.now - began < 0.008

    run(scenario, seed=2)


@pytest.mark.heavy
def test_groups_of_one_process_share_journal_connections_and_fsyncs():
    async def scenario(world):
        cluster = Cluster(world, groups=20)
        for group in range(20):
            leader = await cluster.leader(group)
            await cluster.driver(leader, group).propose(encode_command(OPEN))
        await asyncio.sleep(1)
        busy = [await cluster.leader(group) for group in range(20)]
        node = max(set(busy), key=busy.count)
        mine = [group for group in range(20) if busy[group] == node]
        journal = cluster.hosts[node].store.journal
        before = journal.syncs
        await asyncio.gather(*(cluster.driver(node, group).propose(encode_command(OPEN)) for group in mine))
        assert len(mine) > 5 and journal.syncs - before <= 3
        assert len(cluster.hosts[node].transport.peers) == 2

    run(scenario)


def test_a_pending_proposal_has_an_unknown_outcome_when_leadership_is_lost():
    async def scenario(world):
        cluster = Cluster(world)
        leader, session = await cluster.opened()
        world.network.partition([f"n{leader}"], [f"n{node}" for node in cluster.hosts if node != leader])
        waiting = cluster.driver(leader).propose(encode_command(session, 1, PUT, "k", 1))
        with pytest.raises(OutcomeUnknown):
            await waiting
        other = await cluster.leader(among=set(cluster.hosts) - {leader})
        assert other != leader

    run(scenario)


def test_a_new_leader_is_announced_when_it_has_applied_all_that_was_committed_before():
    async def scenario(world):
        cluster = Cluster(world)
        leader, session = await cluster.opened()
        await asyncio.gather(
            *(cluster.driver(leader).propose(encode_command(session, n, PUT, "k", n)) for n in range(1, 51))
        )
        world.kill(f"n{leader}")
        other = await cluster.leader(among=set(cluster.hosts) - {leader})
        (announced,) = [led for led in cluster.tables[other, 0].led if led[1] == other]
        assert announced[2] == 51

    run(scenario)


def test_leadership_can_be_handed_over():
    async def scenario(world):
        cluster = Cluster(world)
        leader, _ = await cluster.opened()
        cluster.driver(leader).transfer_leadership(leader % 3 + 1)
        await asyncio.sleep(1)
        assert await cluster.leader() == leader % 3 + 1

    run(scenario)


@pytest.mark.heavy
@pytest.mark.parametrize("table", [Table, LateTable])
def test_after_a_power_failure_of_all_everything_acknowledged_is_there(table):
    async def scenario(world):
        cluster = Cluster(world, table=table, snapshot_entries=10)
        leader, session = await cluster.opened()
        for number in range(1, 36):
            await cluster.driver(leader).propose(encode_command(session, number, PUT, f"k{number % 7}", number))
        for node in list(cluster.hosts):
            world.power_loss(f"n{node}")
        for node in list(cluster.hosts):
            cluster.start(node)
        await asyncio.sleep(1)
        leader = await cluster.leader()
        await cluster.driver(leader).read()
        assert cluster.tables[leader, 0].values == {f"k{number % 7}": number for number in range(29, 36)}
        assert cluster.driver(leader).node.first_index > 10

    run(scenario)


@pytest.mark.heavy
@pytest.mark.parametrize("table", [Table, LateTable])
def test_a_node_far_behind_gets_a_snapshot_and_keeps_it(table):
    async def scenario(world):
        cluster = Cluster(world, table=table, snapshot_entries=10)
        leader, session = await cluster.opened()
        behind = leader % 3 + 1
        world.kill(f"n{behind}")
        for number in range(1, 60):
            await cluster.driver(leader).propose(encode_command(session, number, PUT, "k", number))
        cluster.start(behind)
        await asyncio.sleep(2)
        assert (cluster.tables[behind, 0].get("k"), cluster.tables[behind, 0].applied < 20) == (59, True)
        world.power_loss(f"n{behind}")
        cluster.start(behind)
        await asyncio.sleep(2)
        assert cluster.tables[behind, 0].get("k") == 59

    run(scenario)


def test_a_snapshot_that_comes_late_is_of_where_it_was_asked_for():
    """Entries that are applied while the snapshot is taken are not in it, but in the log after it."""

    async def scenario(world):
        cluster = Cluster(world, initial_voters=1, table=LateTable, snapshot_entries=10)
        leader, session = await cluster.opened()
        node = cluster.driver(leader).node
        for number in range(1, 18):
            await cluster.driver(leader).propose(encode_command(session, number, PUT, "k", number))
        assert (node.log.snapshot.index, node.applied_index >= 18) == (0, True), "it is on its way"
        await asyncio.sleep(1)
        assert 10 <= node.log.snapshot.index < 12
        world.power_loss("n1")
        cluster.start(1)
        await asyncio.sleep(1)
        await cluster.driver(1).read()
        assert (cluster.tables[1, 0].get("k"), cluster.tables[1, 0].applied < 10) == (17, True)

    run(scenario)


@pytest.mark.heavy
def test_a_snapshot_that_is_being_made_while_another_arrives_is_dropped(monkeypatch):
    """The leader's snapshot also travels in slices: its checksum takes several steps, and it is never copied."""
    monkeypatch.setattr("raft.snapshots.SLICE_BYTES", 8)

    async def scenario(world):
        cluster = Cluster(world, table=LateTable, snapshot_entries=10)
        leader, session = await cluster.opened()
        behind, done = leader % 3 + 1, asyncio.Event()
        table, transport = cluster.tables[behind, 0], cluster.hosts[behind].transport
        receive = transport.receive

        async def given(data):
            await done.wait()
            return bytearray(data)

        table.given = given
        for number in range(1, 80):
            await cluster.driver(leader).propose(encode_command(session, number, PUT, "k", number))
            if number == 15:
                transport.receive = lambda sender, payload: None
        transport.receive = receive
        await asyncio.sleep(1)
        assert cluster.driver(behind).node.log.snapshot.index > 20, "the leader's snapshot has arrived"
        assert table.get("k") < 20, "but the machine is not restored while it makes its own"
        done.set()
        await asyncio.sleep(1)
        assert table.get("k") == 79
        world.power_loss(f"n{behind}")
        cluster.start(behind)
        await asyncio.sleep(2)
        assert cluster.tables[behind, 0].get("k") == 79

    run(scenario)


@pytest.mark.parametrize(("fsync_s", "keeps_leading"), [(1, True), (5, False)])
def test_heartbeats_may_pass_a_slow_fsync_but_not_a_disk_that_hangs(fsync_s, keeps_leading, monkeypatch):
    monkeypatch.setattr(Host, "driver_class", staticmethod(partial(Driver, slow_disk_ticks=100)))  # two seconds

    async def scenario(world):
        cluster = Cluster(world)
        leader, session = await cluster.opened()
        await asyncio.sleep(0.1)
        for node in cluster.hosts:
            world.slow_disk(f"n{node}", fsync_s / STEADY.fsync_s[0])
        cluster.driver(leader).append(encode_command(session, 1, PUT, "k", "v"))
        await asyncio.sleep(3)
        assert (cluster.driver(leader).node.role is Role.LEADER) == keeps_leading

    run(scenario)


def test_only_so_many_reads_wait_for_a_stalled_disk(monkeypatch):
    monkeypatch.setattr("raft.driver.NEW_READS_MAX", 3)

    async def scenario(world):
        cluster = Cluster(world, initial_voters=1)
        leader, session = await cluster.opened()
        driver = cluster.driver(leader)
        world.stall_disk(f"n{leader}")
        driver.append(encode_command(session, 1, PUT, "k", "v"))
        await asyncio.sleep(0.1)
        reads = [driver.read() for _ in range(3)]
        with pytest.raises(Refused, match="wait for the disk"):
            driver.read()
        world.resume_disk(f"n{leader}")
        await asyncio.gather(*reads)

    run(scenario)


def test_the_owner_may_say_when_a_snapshot_is_due(monkeypatch):
    due = []
    monkeypatch.setattr(Host, "driver_class", staticmethod(partial(Driver, snapshot_due=lambda: bool(due))))

    async def scenario(world):
        cluster = Cluster(world, initial_voters=1, snapshot_entries=1)
        leader, session = await cluster.opened()
        driver = cluster.driver(leader)
        assert driver.node.log.snapshot.index == 0
        due.append(True)
        await driver.propose(encode_command(session, 1, PUT, "k", "v"))
        assert driver.node.log.snapshot.index > 0

    run(scenario)


def test_a_stop_in_the_turn_of_a_snapshot_closes_its_coroutine():
    class Stopping(LateTable):
        def snapshot(self):
            asyncio.get_running_loop().call_soon(self.stop)
            self.coroutine = super().snapshot()
            return self.coroutine

    async def scenario(world):
        cluster = Cluster(world, initial_voters=1, table=Stopping)
        driver = cluster.driver(await cluster.leader())
        driver.machine.stop, driver.snapshot_due = driver.stop, lambda: True
        driver.append(encode_command(OPEN))
        await asyncio.sleep(1)
        assert driver.machine.coroutine.cr_frame is None  # otherwise Python warns that it was never awaited

    run(scenario)


def test_a_snapshot_that_cannot_be_written_down_ends_the_node():
    async def scenario(world):
        cluster = Cluster(world, initial_voters=1, table=BrokenTable, snapshot_entries=5)
        leader, session = await cluster.opened()
        with pytest.raises(OutcomeUnknown):
            for number in range(1, 30):
                await cluster.driver(leader).propose(encode_command(session, number, PUT, "k", number))
        await asyncio.sleep(0.1)
        assert isinstance(cluster.failures[1], ValueError)

    run(scenario)


def test_a_node_that_is_added_later_waits_to_be_spoken_to():
    async def scenario(world):
        cluster = Cluster(world)
        leader, session = await cluster.opened()
        cluster.start(4)
        await cluster.driver(leader).propose(encode_command(session, 1, PUT, "k", 1))
        await asyncio.sleep(3)
        assert (cluster.driver(4).node.term, cluster.tables[4, 0].values) == (0, {})
        for change in ("learn", "add"):
            membership = cluster.driver(leader).node.membership
            await cluster.driver(leader).propose_membership(changed(membership, change, 4))
        await asyncio.sleep(1)
        assert cluster.tables[4, 0].values == {"k": 1}
        assert cluster.driver(4).node.membership == Membership.of(1, 2, 3, 4)

    run(scenario)


@pytest.mark.parametrize("operation", ["append", "fsync"])
def test_a_disk_that_fails_stops_the_node_and_the_others_go_on(operation):
    async def scenario(world):
        cluster = Cluster(world)
        leader, session = await cluster.opened()
        await asyncio.sleep(1)
        world.host(f"n{leader}").disk.fail_next(operation)
        with pytest.raises(OutcomeUnknown):
            await cluster.driver(leader).propose(encode_command(session, 1, PUT, "k", 1))
        await asyncio.sleep(0.1)
        assert isinstance(cluster.failures[leader], OSError)
        with pytest.raises(OutcomeUnknown):
            cluster.driver(leader).propose(b"")
        other = await cluster.leader(among=set(cluster.hosts) - {leader})
        assert await cluster.driver(other).propose(encode_command(session, 1, PUT, "k", 1)) is None

    run(scenario)


@pytest.mark.parametrize("initial_voters", [1, 3])
def test_a_leader_with_a_full_disk_steps_down_and_goes_on_when_there_is_room(initial_voters):
    async def scenario(world):
        cluster = Cluster(world, initial_voters)
        leader, session = await cluster.opened()
        disk = world.host(f"n{leader}").disk
        disk.options = replace(STEADY, capacity=0)
        with pytest.raises(OutcomeUnknown):
            await cluster.driver(leader).propose(encode_command(session, 1, PUT, "k", 1))
        await asyncio.sleep(1)
        assert cluster.tables[leader, 0].led[-1][1] is None
        with pytest.raises(NotLeader):
            cluster.driver(leader).read()
        disk.options = STEADY
        await cluster.driver(await cluster.leader()).propose(encode_command(session, 2, PUT, "k", 2))
        await asyncio.sleep(1)
        assert (cluster.tables[leader, 0].values, cluster.failures) == ({"k": 2}, {})

    run(scenario)


@pytest.mark.heavy
@pytest.mark.parametrize("operation", ["append", "fsync", "fsync_dir"])
@pytest.mark.parametrize("is_from_leader", [False, True])
def test_a_snapshot_without_room_is_saved_later_but_a_failed_fsync_is_fatal(operation, is_from_leader):
    async def scenario(world):
        cluster = Cluster(world, snapshot_entries=30)
        leader, session = await cluster.opened()
        follower = leader % 3 + 1
        disk = world.host(f"n{follower}").disk
        disk.fail_next(operation, errno.ENOSPC, "snapshots")
        if is_from_leader:
            world.kill(f"n{follower}")
        for number in range(1, 29):
            await cluster.driver(leader).propose(encode_command(session, number, PUT, "k", number))
        if is_from_leader:
            cluster.start(follower)
        await asyncio.sleep(2)
        assert (follower in cluster.failures) == (operation != "append")
        if operation == "append":
            assert [int(name.split("-")[1]) for name in disk.listdir(cluster.hosts[follower].store.snapshots)] == [30]

    run(scenario)


def test_giving_up_on_an_answer_takes_nothing_back():
    async def scenario(world):
        cluster = Cluster(world)
        leader, session = await cluster.opened()
        cluster.driver(leader).propose(encode_command(session, 1, PUT, "k", 1)).cancel()
        await asyncio.sleep(1)
        assert [table.get("k") for table in cluster.tables.values()] == [1, 1, 1]

    run(scenario)


def test_a_single_node_is_a_cluster_too():
    async def scenario(world):
        cluster = Cluster(world, initial_voters=1)
        leader, session = await cluster.opened()
        assert world.loop.now < 0.2
        await cluster.driver(leader).propose(encode_command(session, 1, PUT, "k", 1))
        await cluster.driver(leader).read()
        assert cluster.tables[1, 0].values == {"k": 1}

    run(scenario)


@pytest.mark.heavy
def test_a_restarted_node_cannot_mistake_the_answer_to_an_earlier_read_for_its_own():
    async def scenario(world):
        cluster, contexts = Cluster(world), []
        leader, _ = await cluster.opened()
        follower = leader % 3 + 1
        for _ in range(2):
            world.kill(f"n{follower}")
            cluster.start(follower)
            await asyncio.sleep(5)
            node = cluster.driver(follower).node
            with patch.object(node, "read_index", wraps=node.read_index) as read_index:
                await cluster.driver(follower).read()
            contexts.append(read_index.call_args)
        assert contexts[0] != contexts[1]

    run(scenario)


def test_a_follower_stops_at_an_entry_of_an_unknown_kind(caplog):
    async def scenario(world):
        cluster = Cluster(world)
        await asyncio.sleep(0.1)
        leader = await cluster.leader()
        _, index = cluster.driver(leader).node.append(7, b"")
        await asyncio.sleep(1)
        return index, [str(cluster.failures[node]) for node in cluster.hosts if node != leader]

    index, failures = run(scenario)
    assert failures == [f"entry {index} of the log has the unknown kind 7.  {NEWER}"] * 2
    assert "invalid message" not in caplog.text
