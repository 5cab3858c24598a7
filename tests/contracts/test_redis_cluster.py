"""What only a node of Redis Cluster must survive: strangers on its bus, a full disk under nodes.conf, and hasty operators."""

import asyncio
from contextlib import closing, suppress
from functools import partial
from random import Random

import pytest

from chaos.frame import wait_until
from miniredis.cluster.messages import Message, Type, encode
from tests.contracts.access_control.ports import from_a_page
from tests.contracts.scenarios import RECOVERY_S, started_with_items
from tests.contracts.servers.redis_cluster import BUS_PORT, REPLICA, A, B, Sharded, TwoMasters
from tests.contracts.subject import play

PING = encode(Message(Type.PING, "f" * 40))
HUGE = (2**32 - 1).to_bytes(4)
GARBAGE = {
    "random bytes": Random(1).randbytes(5000),
    "a web page's request": from_a_page("POST", "/", body=PING),
    "a frame of 4 GB": PING[:4] + HUGE + PING[8:],
    "a stranger's PUBLISH of 100 MB": PING[:4] + (10**8).to_bytes(4) + PING[8:12] + b"\0\4" + PING[14:],
    "a frame shorter than its header": PING[:4] + bytes(4) + PING[8:],
    "gossip that is not there": PING[:14] + b"\xff\xff" + PING[16:],
    "an id with a line break": PING.replace(b"f" * 40, b"f\n" * 20),
}


async def answer_to(data):
    """Send `data` to the bus, and return what comes until the node closes the connection."""
    reader, writer = await asyncio.open_connection(A, BUS_PORT)
    with closing(writer), suppress(ConnectionResetError):
        writer.write(data)
        return await asyncio.wait_for(reader.read(), 1)
    return b""


def test_the_bus_hangs_up_on_garbage_and_logs_it_once():
    async def scenario(subject):
        traffic = await started_with_items(subject)
        assert {name: await answer_to(data) for name, data in GARBAGE.items()} == dict.fromkeys(GARBAGE, b"")
        assert len(subject.said("connection of the cluster bus")) == 1
        await traffic.check()

    play(TwoMasters, scenario)


def test_a_stranger_that_does_not_say_meet_changes_nothing():
    async def scenario(subject):
        await subject.start()
        layout, claim = (
            await subject.agreed(),
            {"subject": subject.admin.ids[B], "subject_epoch": 9, "subject_slots": 1},
        )
        for type_ in set(Type) - {Type.MEET}:
            await answer_to(encode(Message(type_, "f" * 40, 9, 9, slots=1, **claim)) + bytes(100))
        assert await subject.admin.check() == layout

    play(TwoMasters, scenario)


def test_a_node_with_a_password_warns_that_its_bus_has_none():
    class WithPassword(TwoMasters):
        options = "--requirepass secret"

    async def scenario(subject):
        await subject.start(A)
        assert subject.said("has no authentication, although clients need a password")

    play(WithPassword, scenario)


def test_on_a_full_disk_a_master_serves_reads_but_exits_instead_of_voting():
    async def scenario(subject):
        await started_with_items(subject)
        await subject.agreed()
        disk = subject.world.host(B).disk
        disk.options.capacity, before = disk.used(), disk.read("state/nodes.conf")
        await asyncio.sleep(1)
        assert await subject.what_is_wrong() == ""

        await subject.admin.ask(REPLICA, "CLUSTER", "FAILOVER")
        await wait_until("the exit", lambda: not subject.runs(B), RECOVERY_S)
        assert subject.world.host(B).exit_code == 1 and len(subject.said("cannot write the cluster config file")) == 1
        assert not subject.servers[B].engine.cluster.sent[Type.AUTH_ACK] and disk.read("state/nodes.conf") == before

        disk.options.capacity = None
        await subject.start(B)
        assert await subject.what_is_wrong() == ""

    play(Sharded, scenario)


@pytest.mark.processes
def test_a_manual_failover_waits_until_the_replica_has_the_data_of_its_new_master():
    async def scenario(subject):
        await started_with_items(subject)
        await subject.put(range(300, 600, 3))  # the old master's offset is now the higher one
        await subject.agreed()
        ask = subject.admin.ask
        await ask(B, "CONFIG", "SET", "repl-diskless-sync-delay", 2)
        await ask(REPLICA, "CLUSTER", "REPLICATE", subject.admin.ids[B])
        await subject.admin.insist(partial(ask, REPLICA, "CLUSTER", "FAILOVER"), 1)
        await asyncio.sleep(5)
        assert (await subject.agreed())[B].master == REPLICA
        assert await subject.what_is_wrong() == ""

    play(Sharded, scenario)


def test_a_late_message_of_a_candidate_does_not_undo_its_victory():
    async def scenario(subject):
        await subject.start()
        await subject.agreed()
        late = subject.servers[REPLICA].engine.cluster.message(Type.PONG)
        late.current_epoch += 1
        await subject.admin.ask(REPLICA, "CLUSTER", "FAILOVER")
        await asyncio.sleep(0.5)
        layout = await subject.agreed()
        assert layout[REPLICA].epoch == late.current_epoch
        subject.world.pause(REPLICA)
        await answer_to(encode(late) + bytes(100))
        assert await subject.admin.layout(A) == layout

    play(Sharded, scenario)


def test_the_target_of_a_move_goes_on_serving_when_the_source_fails_over():
    async def scenario(subject):
        traffic = await started_with_items(subject)
        await subject.agreed()
        await subject.admin.ask(B, "CLUSTER", "SETSLOT", 1, "IMPORTING", subject.admin.ids[A])
        await subject.stop(A)
        await subject.put([1002])
        await traffic.check()

    play(Sharded, scenario)
