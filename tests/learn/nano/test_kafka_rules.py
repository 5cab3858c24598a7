"""The safety rules of nano_kafka.py.  Broker 1 leads unless a test says otherwise."""

import asyncio
from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from unittest.mock import Mock

from tests.learn.nano.rules import fails_without, started

rule = partial(fails_without, "kafka")


def replica(nano, folder, broker=1, isr=(1, 2), epochs=(), epoch=0):
    """Return a replica that has one record for each of `epochs`."""
    made = nano.Replica(broker, folder / f"{broker}.log")
    made.log.append([replace(nano.batch_of_json(0), offset=at, epoch=each) for at, each in enumerate(epochs)])
    made.update(nano.PartitionState(1, list(isr), epoch))
    return made


async def outcome(nano, call):
    """Return the result of a call, or the name of its error code."""
    try:
        result = call()
        return await result if asyncio.iscoroutine(result) else result
    except nano.KafkaError as error:
        return error.args[0].name


def produce(nano, leader, acks_all=False, **fields):
    return outcome(nano, lambda: leader.produce(replace(nano.batch_of_json(0), **fields), acks_all, 2))


async def run_for(nano, seconds):
    """Let time pass on a node that is not frozen, and so reads its clock."""
    for _ in range(round(seconds / nano.TICK)):
        await asyncio.sleep(nano.TICK)
        nano.clock.now()


async def heartbeat(controller, broker, incarnation="first", **proposals):
    process = {"node_id": broker, "incarnation": incarnation}
    reply = await controller.serve_peer(process, {"t": 1}, {f"{name}-0": each for name, each in proposals.items()})
    return reply["partitions"]["t-0"]


@rule(waiting=("if acks_all:", "if False:"), the_slowest=("min([self.log.end, *ends])", "self.log.end"))
async def test_acks_all_waits_for_the_whole_isr(nano, folder):
    leader = replica(nano, folder).leader
    assert await produce(nano, leader, acks_all=True) == "REQUEST_TIMED_OUT"
    second = await started(produce(nano, leader, acks_all=True))
    await leader.serve_follower(2, 0, 0, 2)
    assert await second == 1


@rule(refusal=("not acks_all or len(", "True or len("), minimum=("if len(self.state.isr) >= MIN_ISR:", "if True:"))
async def test_a_lone_leader_commits_nothing(nano, folder):
    leader = replica(nano, folder, isr=[1]).leader
    assert await produce(nano, leader, acks_all=True) == "NOT_ENOUGH_REPLICAS"
    assert (await produce(nano, leader), leader.high_watermark) == (0, 0)


@rule(
    proposal=("{*self.state.isr, *self.proposed_isr}", "{*self.state.isr}"),
    keeping_it=("if not self.proposed_isr:", "if True:"),
)
async def test_a_proposed_member_counts_in_the_high_watermark(nano, folder):
    leader = replica(nano, folder).leader
    await leader.serve_follower(3, 0, -1, 0)
    assert leader.propose_isr() == [1, 2, 3]
    await run_for(nano, nano.MAX_LAG + 1)
    leader.propose_isr()
    await produce(nano, leader)
    await leader.serve_follower(2, 0, 0, 1)
    assert leader.high_watermark == 0


@rule(inherited=("max(self.high_watermark, self.inherited_end)", "self.high_watermark"))
async def test_a_follower_joins_the_isr_only_with_all_that_may_be_committed(nano, folder):
    leader = replica(nano, folder, epochs=[0, 0], epoch=1).leader
    await leader.serve_follower(3, 1, 0, 1)
    assert leader.propose_isr() == []
    await leader.serve_follower(3, 1, 0, 2)
    assert leader.propose_isr() == [1, 2, 3]


@rule(hold=("self.high_watermark >= self.inherited_end", "True"), limit=("batch.end > end or ", ""))
async def test_consumers_see_all_committed_records_and_no_others(nano, folder):
    leader = replica(nano, folder, epochs=[0], epoch=1).leader
    assert await outcome(nano, leader.readable_end) == "NOT_LEADER_OR_FOLLOWER"
    await leader.serve_follower(2, 1, 0, 1)
    await produce(nano, leader)
    assert len(leader.log.read(0, leader.readable_end(), 1000)) == 1


@rule(
    before=("require(epoch == self.state.epoch,", "require(True,"), after=("require(not self.deposed,", "require(True,")
)
async def test_a_leader_checks_the_epoch_before_and_after_a_wait(nano, folder):
    one = replica(nano, folder)
    assert await outcome(nano, lambda: one.leader.serve_follower(2, 1, -1, 0)) == "NOT_LEADER_OR_FOLLOWER"
    fetch = await started(outcome(nano, lambda: one.leader.serve_follower(2, 0, -1, 0)))
    one.update(nano.PartitionState(2, [2], 1, 1))
    assert await fetch == "NOT_LEADER_OR_FOLLOWER"


@rule(check=("reply is None or self.state.epoch != epoch", "reply is None"))
async def test_a_new_leader_ignores_a_late_reply_of_the_old_one(nano, folder):
    two = replica(nano, folder, broker=2)
    reply = {"batches": nano.encode_batches([nano.batch_of_json(0)]).hex()}
    fetch = await started(two.fetch_from(SimpleNamespace(call=lambda **_: asyncio.sleep(1, reply))))
    two.update(nano.PartitionState(2, [2, 3], 1, 1))
    await fetch
    assert two.log.end == 0


@rule(
    epochs=("our_epoch != last_epoch or ", ""),
    ends=(" or our_end < end", ""),
    own_end=("min(our_end, their_end)", "their_end"),
)
async def test_a_follower_truncates_until_its_log_equals_the_leaders(nano, folder):
    leader = replica(nano, folder, epochs=[0, 0, 0, 2, 2], epoch=4).leader
    peer = SimpleNamespace(call=lambda partition, **fetch: leader.serve_follower(**fetch))
    for broker, epochs in enumerate([[0, 1], [0, 0, 0, 0], [0, 1, 3, 3, 3, 3]], 2):
        follower = replica(nano, folder, broker, epochs=epochs, epoch=4)
        for _ in range(4):
            await follower.fetch_from(peer)
        assert follower.log.path.read_bytes() == leader.log.path.read_bytes()


@rule(duplicates=("if new.sequence < 0:", "if True:"), order=("new.sequence == expected", "True"))
async def test_a_retry_is_stored_once_and_a_gap_is_refused(nano, folder):
    leader = replica(nano, folder).leader
    offsets = [await produce(nano, leader, producer=(7, 0), sequence=each) for each in (0, 1, 0, 3, 2)]
    assert offsets == [0, 1, 0, "OUT_OF_ORDER_SEQUENCE_NUMBER", 2]


@rule(cut=("self.truncate(self.end)", "pass"))
async def test_a_torn_batch_is_cut_off(nano, folder):
    path = replica(nano, folder, epochs=[0]).log.path
    path.write_bytes((whole := path.read_bytes()) + whole[:-1])
    assert (nano.Log(path).end, path.read_bytes()) == (1, whole)


@rule(
    version=("version == self.partitions[name].version", "True"),
    clean_election=("in state.isr if broker in alive]", "in state.isr if broker in alive] or alive"),
    saving=("draft.replace(self.path)", "pass"),
)
async def test_neither_a_deposed_leader_nor_a_lagging_replica_takes_over(nano, folder):
    controller = nano.Controller(folder, [1, 2, 3])
    await heartbeat(controller, 1)
    await run_for(nano, nano.BROKER_TIMEOUT + 1)
    elected = await heartbeat(controller, 2)
    assert (elected["leader"], elected["isr"], elected["epoch"]) == (2, [2], 1)
    controller = nano.Controller(folder, [1, 2, 3])
    assert await heartbeat(controller, 1, t=(0, [1, 3])) == elected
    await run_for(nano, nano.BROKER_TIMEOUT + 1)
    assert await heartbeat(controller, 3) == elected


@rule(own_pause=("min(gap, 1.0)", "gap"))
async def test_a_controller_that_was_frozen_removes_only_the_broker_that_stays_silent(nano, folder):
    controller = nano.Controller(folder, [1, 2, 3])
    await asyncio.sleep(60)
    assert (await heartbeat(controller, 1))["isr"] == [1, 2, 3]  # broker 1 has sent this during the pause, and has died
    for _ in range(20):
        await asyncio.sleep(nano.TICK)
        await heartbeat(controller, 2)
        state = await heartbeat(controller, 3)
    assert (state["leader"], state["isr"]) == (2, [2, 3])


@rule(own_pause=("min(gap, 1.0)", "gap"))
async def test_a_broker_that_was_frozen_keeps_its_followers_and_its_group_members(nano, folder):
    leader, group = replica(nano, folder).leader, nano.Group("g")
    await group.join("a", nano.Member({"range": b""}, 10, nano.clock.now()), 30)
    await asyncio.sleep(60)
    group.remove_silent_members()
    assert (leader.propose_isr(), list(group.members)) == ([], ["a"])


@rule(fencing=("if broker in self.processes and", "if False and"), new_epoch=("if not others:", "if False:"))
async def test_a_broker_that_restarts_quickly_leaves_the_isr_or_gets_a_new_epoch(nano, folder):
    controller = nano.Controller(folder, [1, 2, 3])
    await heartbeat(controller, 1)
    assert (await heartbeat(controller, 1, incarnation="second"))["isr"] == [2, 3]
    before = await heartbeat(controller, 2, t=(1, [2]))
    after = await heartbeat(controller, 2, incarnation="second")
    assert (after["isr"], after["epoch"]) == ([2], before["epoch"] + 1)


@rule(
    doubt=("require(self.confirmed_at > now,", "require(True,"),
    question=("await leader.wait_as_leader(lambda: self.confirmed_at > now, BROKER_TIMEOUT)", "pass"),
)
async def test_only_a_leader_that_the_controller_confirms_resets_a_consumer_that_is_ahead(nano, folder):
    async def fetch_ahead():
        await broker.fetch(
            {"max_wait_ms": 0, "topics": [{"name": "t", "partitions": [fields := {"index": 0, "offset": 5}]}]}
        )
        return fields["error"].name

    broker = nano.Broker(1, folder, [0, 1, 2])
    broker.replicas["t-0"] = replica(nano, folder)
    assert await fetch_ahead() == "NOT_LEADER_OR_FOLLOWER"
    fetch = await started(fetch_ahead())
    broker.confirmed_at = nano.monotonic()
    nano.wake_waiters()
    assert await fetch == "OFFSET_OUT_OF_RANGE"


def produce_request(nano, acks):
    partition = {"index": 0, "records": nano.encode_batches([nano.batch_of_json(0)])}
    return {"acks": acks, "timeout_ms": 0, "topics": [{"name": "t", "partitions": [partition]}]}


@rule(doubt=("if error.code == Code.OUT_OF_ORDER_SEQUENCE_NUMBER:", "if False:"))
async def test_only_a_leader_that_the_controller_confirms_tells_a_producer_of_a_gap(nano, folder):
    async def produce_ahead():
        ((_, fields),) = nano.partitions_in(await broker.produce(produce_request(nano, acks=-1)))
        return fields["error"].name

    broker = nano.Broker(1, folder, [0, 1, 2])
    broker.replicas["t-0"] = replica(nano, folder)
    ahead = replace(nano.batch_of_json(0), producer=(7, 0), sequence=5)
    nano.decode_batches = lambda _: [ahead]
    assert await produce_ahead() == "NOT_LEADER_OR_FOLLOWER"
    producing = await started(produce_ahead())
    broker.confirmed_at = nano.monotonic()
    nano.wake_waiters()
    assert await producing == "OUT_OF_ORDER_SEQUENCE_NUMBER"


@rule(closing=('if any("error" in fields', "if any(False"))
async def test_a_former_leader_disconnects_a_producer_that_gets_no_responses(nano, folder):
    api = nano.APIS[0]
    header = nano.encode(nano.parse_schema(nano.REQUEST_HEADER), {"api_key": 0, "version": max(api.versions)})
    frame = header + nano.encode(nano.parse_schema(api.request), produce_request(nano, acks=0))
    broker = nano.Broker(1, folder, [0, 1, 2])
    one = broker.replicas["t-0"] = replica(nano, folder)
    reader = asyncio.StreamReader()
    writer = Mock()
    serving = await started(nano.serve(broker, reader, writer))
    for leader, is_closed in (1, False), (2, True):
        one.update(nano.PartitionState(leader, [1, 2], epoch=leader))
        reader.feed_data(nano.encode("bytes", frame))
        await asyncio.wait([serving], timeout=1)
        assert (one.log.end, writer.write.called, writer.close.called) == (1, False, is_closed)


@rule(generation=("generation == self.generation,", "True,"), barrier=("all(each.is_joining", "any(each.is_joining"))
async def test_a_rebalance_waits_for_all_members_and_fences_the_old_generation(nano, folder):
    group = nano.Group("g")

    def join(name):
        return group.join(name, nano.Member({"range": b""}, 10, nano.clock.now()), 30)

    await join("a")
    second = await started(join("b"))
    assert not second.done()
    assert [len(each["members"]) for each in (await join("a"), await second)] == [2, 2]
    assert await outcome(nano, lambda: group.check_in("a", 1)) == "ILLEGAL_GENERATION"
    await run_for(nano, 11)
    group.check_in("a", 2)
    group.remove_silent_members()
    assert (list(group.members), group.is_rebalancing) == (["a"], True)


@rule(hold=("leader.readable_end()  # raises", "pass  # raises"))
async def test_a_new_coordinator_admits_no_member_before_it_knows_the_offsets(nano, folder):
    """librdkafka never starts to read if it may join, and then gets NOT_COORDINATOR for its offsets."""
    broker = nano.Broker(1, folder, [0, 1, 2])
    broker.replicas["__consumer_offsets-0"] = replica(nano, folder, epochs=[0], epoch=1)
    assert await outcome(nano, lambda: broker.coordinator.group_of({"group": "g"})) == "NOT_COORDINATOR"
