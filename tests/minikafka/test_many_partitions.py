"""The stop and the start of a cluster do no work for each partition that would hold up Raft's heartbeats."""

import asyncio
import sys
from collections import Counter

import pytest

from minikafka.controller.quorum import Quorum
from minikafka.log.partition_log import PartitionLog
from minikafka.replication import fetchers, isr_changes
from minikafka.wire.messages.controller import AlterPartitionRequest
from simulation.disk import SimulatedDisk, SimulatedFile
from tests.minikafka.simulated_nodes import eventually, in_world

PARTITIONS, AT_ONCE = 30, 4


def watch(patch, owner, name, note):
    """Call `note` with the arguments of each call of a method."""
    real = getattr(owner, name)
    patch.setattr(owner, name, lambda *arguments: (note(*arguments), real(*arguments))[1])


def is_in_executor():
    frame = sys._getframe()
    while frame is not None and frame.f_code.co_name != "_work":
        frame = frame.f_back
    return frame is not None


@pytest.fixture(scope="module")
def counted():
    """Restart three nodes twice.  Return the blocking fsyncs, the elections, and the sizes of the steps of work."""
    blocking, elections, proposals, appends = [], [], [], Counter()

    async def write_to_all(nodes):
        def are_in_sync():
            found = [each for id in nodes.ids for each in nodes.node[id].broker.partitions.values() if each.leading]
            return len(found) == PARTITIONS and all(each.all_in_sync for each in found) and found

        await eventually(are_in_sync)
        sent = [(await nodes.connect(each.me), each.index) for each in are_in_sync()]
        replies = await asyncio.gather(*(client.produce("orders", b"x", index=index) for client, index in sent))
        assert [reply.error_code for reply in replies] == [0] * PARTITIONS

    async def story(nodes):
        await (await nodes.connect()).create("orders", partitions=PARTITIONS, replicas=3)
        await write_to_all(nodes)
        watch(patch, SimulatedDisk, "fsync_dir", lambda _, path: is_in_executor() or blocking.append(path))
        watch(patch, SimulatedFile, "fsync_now", lambda file: blocking.append(file.path))
        watch(patch, Quorum, "request", lambda _, request, respond: proposals.append(request))
        for _ in range(2):
            await asyncio.gather(*map(nodes.stop, nodes.ids))
            nodes.start()
            await nodes.up()
            await write_to_all(nodes)
            elections.append(sum(nodes.node[id].quorum.elections for id in nodes.ids))

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(fetchers, "PARTITIONS_IN_A_TURN", AT_ONCE)
        patch.setattr(isr_changes, "PROPOSALS_MAX", AT_ONCE)
        turn = [0]
        watch(patch, fetchers.LeaderLink, "_apply", lambda *_: turn.append(len(turn)))
        watch(patch, PartitionLog, "append_as_follower", lambda *_: appends.update([turn[-1]]))
        in_world(story, nodes=3)
    sizes = [len(request.topics[0].partitions) for request in proposals if isinstance(request, AlterPartitionRequest)]
    return blocking, elections, max(sizes), max(appends.values())


@pytest.mark.heavy
def test_no_fsync_of_a_partition_blocks_the_loop(counted):
    assert [path for path in counted[0] if "orders-" in path] == []
    assert 0 < len(counted[0]) < 2 * 3 * PARTITIONS


@pytest.mark.heavy
def test_each_start_has_one_election(counted):
    assert counted[1] == [1, 1]


def test_the_controller_and_the_followers_take_the_partitions_in_portions(counted):
    assert counted[2] == AT_ONCE
    assert AT_ONCE <= counted[3] <= AT_ONCE + 1
