"""From a request to a committed answer, and how brokers fetch the log.  The test plays the part of Raft."""

import asyncio
from collections.abc import Callable
from random import Random
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from minikafka.controller.image import MetadataImage
from minikafka.controller.quorum import TICK_S, Quorum
from minikafka.records.metadata_entries import decode_records
from minikafka.settings.options import OPTIONS
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.controller import (
    AllocateProducerIdsRequest,
    BrokerHeartbeatRequest,
    BrokerRegistrationRequest,
)
from minikafka.wire.messages.metadata_log import MetadataFetchRequest, MetadataFetchResponse
from minikafka.wire.messages.topics import CreateTopicsRequest
from raft.ready import NotLeader, Role
from raft.replication import Progress
from serving.background import Background
from serving.readers import read_arguments
from simulation.disk import DiskOptions
from simulation.world import World
from tests.minikafka.simulated_nodes import Nodes, in_world
from tests.waiting import eventually

ME, OTHER = 1, 2
CLUSTER_ID = "bWluaSBjbHVzdGVyIDEyMw"


class Raft:
    """The log, as its driver shows it to the quorum; `commit` is what a majority would do."""

    def __init__(self, machine: Quorum) -> None:
        self.machine = machine
        self.index = 0
        self.uncommitted: list[tuple[int, bytes]] = []
        self.refuses = False
        self.node = SimpleNamespace(role=Role.LEADER, progress={OTHER: Progress(1)})
        self.transferred: list[int] = []
        self.on_transfer: Callable[[], None] = lambda: None

    def append(self, data: bytes) -> int:
        if self.refuses:
            raise NotLeader(OTHER)
        self.index += 1
        self.uncommitted.append((self.index, data))
        return self.index

    def commit(self, count: int = 1000) -> None:
        for _ in range(min(count, len(self.uncommitted))):
            self.machine.apply(*self.uncommitted.pop(0))

    def lose(self) -> None:
        """Let another node lead and overwrite the uncommitted entries."""
        self.index -= len(self.uncommitted)
        self.uncommitted.clear()
        self.machine.leadership(self.machine.term + 1, OTHER)

    def lead(self) -> None:
        """Let this node lead the next term, which begins with a no-op entry like every term."""
        self.index += 1
        self.machine.leadership(self.machine.term + 1, ME)

    def transfer_leadership(self, to: int) -> None:
        self.transferred.append(to)
        self.on_transfer()


class Harness:
    """A controller whose log the test drives.  Answers are kept in the order they come."""

    def __init__(self, world: World, **settings: Any) -> None:
        given = {
            "process.roles": "broker,controller",
            "node.id": ME,
            "cluster.id": CLUSTER_ID,
            "broker.session.timeout.ms": 1000,
            **{name.replace("_", "."): value for name, value in settings.items()},
        }
        words = [word for key, value in given.items() for word in (f"--{key}", str(value))]
        self.quorum = Quorum(
            OPTIONS.load(read_arguments(words).given),
            me=ME,
            voters={ME: ("n1", 9093), OTHER: ("n2", 9093)},
            random=Random(1),
            disk=world.host("n1").disk,
            folder="metadata",
            background=Background(),
            on_failed=lambda error: None,
        )
        self.raft = self.quorum.driver = Raft(self.quorum)  # type: ignore[assignment]
        self.answers: list[Any] = []

    def connect(self, voter: int, connected: bool = True) -> None:
        self.quorum.host.transport.peers[voter] = Mock(connected=connected)

    def ask(self, request: Any) -> None:
        self.quorum.request(request, lambda response: self.answers.append(response))

    def take(self) -> list[Any]:
        answers, self.answers = self.answers, []
        return answers

    async def pass_time(self, seconds: float) -> None:
        """Let time pass in ticks, and commit what each of them decides at once."""
        for _ in range(round(seconds / TICK_S)):
            await asyncio.sleep(TICK_S)
            self.quorum._tick()
            self.raft.commit()

    # -- what brokers say ------------------------------------------------------------------------------------------------

    def active(self) -> Harness:
        """Make this controller the leader, and commit its first entry."""
        self.raft.lead()
        self.raft.commit()
        return self

    def register(self, broker: int = 7) -> int:
        """Register and unfence a broker, commit that, and return its epoch."""
        self.ask(
            BrokerRegistrationRequest(
                broker_id=broker, cluster_id=CLUSTER_ID, incarnation_id=bytes(16), log_dirs=[bytes([broker]) * 16]
            )
        )
        self.raft.commit()
        (answer,) = self.take()
        assert answer.error_code == 0, answer
        self.heartbeat(broker, answer.broker_epoch)
        self.raft.commit()
        self.take()
        return int(answer.broker_epoch)

    def heartbeat(self, broker: int, epoch: int, applied: int | None = None) -> None:
        offset = self.quorum.image.offset if applied is None else applied
        self.ask(BrokerHeartbeatRequest(broker_id=broker, broker_epoch=epoch, current_metadata_offset=offset))

    def create(self, name: str) -> None:
        topic = CreateTopicsRequest.Topic(name=name, num_partitions=1, replication_factor=1)
        self.ask(CreateTopicsRequest(timeout_ms=1000, topics=[topic]))

    def fetch(self, offset: int, max_wait_ms: int = 500, max_bytes: int = 1 << 20) -> None:
        self.ask(MetadataFetchRequest(broker_id=7, offset=offset, max_wait_ms=max_wait_ms, max_bytes=max_bytes))


def errors(answers: list[Any]) -> list[Any]:
    """Return the errors in answers to CreateTopics, with None where another controller must be asked."""
    return [answer and ErrorCode(answer.topics[0].error_code) for answer in answers]


def with_harness(story: Callable[[Harness], Any], **settings: Any) -> Any:
    """Run `story(harness)` in virtual time."""
    world = World(1, disk=DiskOptions(stall=0.0))

    async def scenario(world: World) -> Any:
        return await world.spawn("n1", told())

    async def told() -> Any:
        return await story(Harness(world, **settings))

    return world.run(scenario, until=1000.0)


# -- who decides --------------------------------------------------------------------------------------------------------


def test_a_controller_that_does_not_lead_sends_whoever_asks_elsewhere():
    async def story(harness: Harness) -> Any:
        harness.create("orders")
        harness.fetch(-1)
        return harness.answers, harness.quorum.is_active()

    assert with_harness(story) == ([None, None], False)


def test_the_first_controller_of_all_names_the_cluster():
    async def story(harness: Harness) -> list[str]:
        harness.raft.lead()
        before = harness.quorum.image.cluster_id
        harness.raft.commit()
        return [before, harness.quorum.image.cluster_id]

    assert with_harness(story) == ["", CLUSTER_ID]


def test_the_cluster_id_is_not_written_again_in_the_second_epoch():
    async def story(harness: Harness) -> int:
        harness.active()
        harness.raft.lose()
        harness.raft.lead()
        return len(harness.raft.uncommitted)

    assert with_harness(story) == 0


# -- answers wait -------------------------------------------------------------------------------------------------------


def test_an_answer_waits_until_what_it_rests_on_is_committed():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        harness.create("orders")
        before = harness.take()
        harness.raft.commit()
        return before, errors(harness.take())

    assert with_harness(story) == ([], [ErrorCode.NONE])


def test_one_decision_is_one_entry_with_the_term_before_it():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        harness.create("orders")
        ((_, data),) = harness.raft.uncommitted
        kinds = [type(record).__name__ for record in decode_records(data[4:])]
        return data[:4], kinds

    assert with_harness(story) == (b"\0\0\0\1", ["TopicRecord", "PartitionRecord"])


def test_a_decision_stands_on_the_one_before_though_that_is_not_committed_yet():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        harness.create("orders")
        harness.create("orders")
        harness.raft.commit()
        return errors(harness.take())

    assert with_harness(story) == [ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS]


def test_an_answer_that_needs_no_entry_waits_for_those_before_it():
    """The answer says that the topic exists, but its record is not committed yet and may never be."""

    async def story(harness: Harness) -> Any:
        harness.active().register()
        harness.create("orders")
        harness.create("orders")
        entries, early = len(harness.raft.uncommitted), harness.take()
        harness.raft.lose()
        return entries, early, harness.take()

    assert with_harness(story) == (1, [], [None, None])


def test_an_answer_that_needs_no_entry_is_given_at_once_when_none_is_under_way():
    async def story(harness: Harness) -> Any:
        epoch = harness.active().register()
        harness.heartbeat(7, epoch)
        return [(answer.error_code, answer.is_fenced) for answer in harness.take()]

    assert with_harness(story) == [(0, False)]


def test_answers_come_in_the_order_of_the_log():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        for name in ("a", "b", "c"):
            harness.create(name)
        seen = []
        for _ in range(3):
            harness.raft.commit(1)
            seen += [[answer.topics[0].name for answer in harness.take()]]
        return seen

    assert with_harness(story) == [["a"], ["b"], ["c"]]


def test_the_epoch_of_a_broker_is_the_offset_of_its_registration():
    async def story(harness: Harness) -> Any:
        epoch = harness.active().register()
        return harness.quorum.image.brokers[7].epoch == epoch > 1

    assert with_harness(story)


# -- leadership is lost -------------------------------------------------------------------------------------------------


def test_whoever_waits_when_leadership_is_lost_is_sent_elsewhere_once():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        harness.create("orders")
        harness.fetch(harness.quorum.image.offset)
        harness.raft.lose()
        told = harness.take()
        await asyncio.sleep(2)
        return told, harness.take(), harness.quorum.is_active()

    assert with_harness(story) == ([None, None], [], False)


def test_another_leaders_entry_at_the_same_place_does_not_answer_for_ours():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        harness.create("ours")
        (index, _), entry = harness.raft.uncommitted[0], create_entry(harness)
        harness.raft.lose()
        harness.take()
        harness.quorum.apply(index, entry)
        return harness.take(), list(harness.quorum.image.topic_ids)

    assert with_harness(story) == ([], ["theirs"])


def create_entry(harness: Harness) -> bytes:
    """Return the entry that another controller would write for the topic `theirs`."""
    harness.create("theirs")
    _, data = harness.raft.uncommitted.pop()
    harness.raft.index -= 1
    return data


def test_uncommitted_decisions_are_discarded():
    """When the same controller leads again, it begins from the committed image, not from its old working copy."""

    async def story(harness: Harness) -> Any:
        harness.active().register()
        harness.create("orders")
        harness.raft.lose()
        harness.raft.lead()
        harness.take()
        harness.create("orders")
        harness.raft.commit()
        return errors(harness.take())

    assert with_harness(story) == [ErrorCode.NONE]


def test_an_answer_does_not_wait_for_a_proposal_of_an_earlier_epoch():
    async def story(harness: Harness) -> Any:
        epoch = harness.active().register()
        harness.create("orders")
        harness.create("payments")
        harness.raft.lose()
        harness.raft.lead()
        harness.take()
        harness.heartbeat(7, epoch)
        return [answer.error_code for answer in harness.take()]

    assert with_harness(story) == [0]


def test_a_refused_proposal_ends_the_epoch_at_once():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        harness.raft.refuses = True
        harness.create("orders")
        return harness.take(), harness.quorum.is_active()

    assert with_harness(story) == ([None], False)


def test_a_controller_that_does_not_lead_hears_heartbeats_all_the_same():
    """A standby answers no heartbeat, but it knows which brokers were silent once it leads."""

    async def story(harness: Harness) -> Any:
        epoch = harness.active().register()
        harness.raft.lose()
        seen = []
        for silence_s in (0.1, 0.95):
            harness.heartbeat(7, epoch)
            await harness.pass_time(silence_s)
            harness.raft.lead()
            await harness.pass_time(0.5)
            seen.append(harness.quorum.image.brokers[7].fenced)
            harness.raft.lose()
        return harness.take(), seen

    assert with_harness(story) == ([None, None], [False, True])


def test_a_silent_broker_is_fenced_without_being_asked():
    async def story(harness: Harness) -> list[bool]:
        harness.active().register()
        seen = []
        for _ in range(2):
            await harness.pass_time(0.6)
            seen.append(harness.quorum.image.brokers[7].fenced)
        return seen

    assert with_harness(story) == [False, True]


# -- the log for brokers ------------------------------------------------------------------------------------------------


def shown(answer: MetadataFetchResponse) -> Any:
    return (
        [entry.offset for entry in answer.entries] if answer.snapshot is None else ("snapshot", answer.snapshot_offset)
    )


def test_a_broker_is_given_what_follows_the_offset_it_has():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        end = harness.quorum.image.offset
        harness.fetch(-1)
        harness.fetch(end - 1)
        return [shown(answer) for answer in harness.take()], end

    given, end = with_harness(story)
    assert (given, end) == ([[2, 3, 4], [4]], 4)


def test_nothing_is_given_before_it_is_committed():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        harness.fetch(harness.quorum.image.offset)
        harness.create("orders")
        before = harness.take()
        harness.raft.commit()
        return before, [shown(answer) for answer in harness.take() if isinstance(answer, MetadataFetchResponse)]

    assert with_harness(story) == ([], [[5]])


def test_what_a_broker_applies_of_it_is_the_controllers_image():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        harness.create("orders")
        harness.raft.commit()
        harness.take()
        harness.fetch(-1)
        image = MetadataImage()
        for entry in harness.take()[0].entries:
            image.apply(decode_records(entry.records), entry.offset, entry.epoch)
        return image == harness.quorum.image

    assert with_harness(story)


def test_a_broker_that_has_everything_waits_as_long_as_it_wants_to():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        end = harness.quorum.image.offset
        harness.fetch(end, max_wait_ms=300)
        await asyncio.sleep(0.29)
        before = harness.take()
        await asyncio.sleep(0.02)
        (answer,) = harness.take()
        return before, shown(answer), answer.end_offset == end, answer.cluster_id

    assert with_harness(story) == ([], [], True, CLUSTER_ID)


def test_one_that_only_asks_where_the_log_ends_is_told_when_its_time_is_over():
    """New commits do not end the wait.  Without a wait time, the answer comes at once."""

    async def story(harness: Harness) -> Any:
        harness.active().register()
        harness.fetch(2**63 - 1, max_wait_ms=300)
        for name in ("a", "b"):
            await asyncio.sleep(0.1)
            harness.create(name)
            harness.raft.commit()
        before = [answer for answer in harness.take() if isinstance(answer, MetadataFetchResponse)]
        await asyncio.sleep(1)
        return before, [(shown(answer), answer.end_offset) for answer in harness.take()], harness.quorum.image.offset

    assert with_harness(story) == ([], [([], 6)], 6)


def test_an_answer_holds_as_many_entries_as_fit_and_one_at_least():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        harness.fetch(-1, max_bytes=1)
        size = len(harness.quorum.recent[0].records) + 1
        harness.fetch(-1, max_bytes=size)
        return [shown(answer) for answer in harness.take()]

    assert with_harness(story) == [[2], [2, 3]]


def test_a_broker_that_has_fallen_behind_what_is_kept_is_given_a_snapshot():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        for number in range(20):
            harness.create(f"topic-{number}")
            harness.raft.commit()
        harness.take()
        begins_after, end = harness.quorum.begins_after, harness.quorum.image.offset
        assert harness.quorum.recent[0].offset == begins_after + 1
        for offset in (begins_after - 1, begins_after):
            harness.fetch(offset)
            await asyncio.sleep(0.01)
        behind, near = harness.take()
        image = MetadataImage()
        image.apply(decode_records(behind.snapshot), behind.snapshot_offset, behind.snapshot_epoch)
        return shown(behind), shown(near), image == harness.quorum.image, begins_after, end

    behind, near, equal, begins_after, end = with_harness(story, metadata_log_max_record_bytes_between_snapshots=500)
    assert (behind, near, equal) == (("snapshot", end), list(range(begins_after + 1, end + 1)), True)
    assert 4 < begins_after < end


async def behind(harness: Harness) -> None:
    """Create twenty topics, and start a fetch for a broker that has none of them."""
    harness.active().register()
    for number in range(20):
        harness.create(f"topic-{number}")
        harness.raft.commit()
    harness.take()
    harness.fetch(-1)


def test_a_snapshot_on_its_way_is_given_once_as_it_was_when_it_was_asked_for():
    async def story(harness: Harness) -> Any:
        await behind(harness)
        end = harness.quorum.image.offset
        harness.create("later")
        harness.raft.commit()
        await asyncio.sleep(1)
        given = [answer for answer in harness.take() if isinstance(answer, MetadataFetchResponse)]
        image = MetadataImage()
        image.apply(decode_records(given[0].snapshot), given[0].snapshot_offset, given[0].snapshot_epoch)
        return [shown(answer) for answer in given], end, "later" in image.topic_ids

    given, end, later = with_harness(story, metadata_log_max_record_bytes_between_snapshots=500)
    assert (given, later) == ([("snapshot", end)], False)


def test_a_snapshot_of_a_controller_that_resigned_meanwhile_is_not_given():
    async def story(harness: Harness) -> Any:
        await behind(harness)
        harness.raft.lose()
        told = harness.take()
        await asyncio.sleep(1)
        return told, harness.take()

    assert with_harness(story, metadata_log_max_record_bytes_between_snapshots=500) == ([None], [])


def test_a_starting_broker_gets_a_snapshot_instead_of_a_long_history(monkeypatch):
    async def story(harness: Harness) -> Any:
        await behind(harness)
        harness.fetch(1)  # a running broker
        await asyncio.sleep(1)
        return [(bool(answer.entries), bool(answer.snapshot)) for answer in harness.take()]

    monkeypatch.setattr("minikafka.controller.quorum.REPLAY_BYTES_MIN", 500)
    assert with_harness(story) == [(True, False), (False, True)]


def test_what_is_kept_for_brokers_is_bounded():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        for number in range(200):
            harness.create(f"topic-{number}")
            harness.raft.commit()
        kept = sum(len(written.records) for written in harness.quorum.recent)
        return kept == harness.quorum.recent_bytes, kept <= 500

    assert with_harness(story, metadata_log_max_record_bytes_between_snapshots=500) == (True, True)


# -- snapshots of Raft --------------------------------------------------------------------------------------------------


def test_a_snapshot_restores_the_image_and_where_it_stands():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        harness.create("orders")
        harness.raft.commit()
        image, snapshot = harness.quorum.image, await harness.quorum.snapshot()
        harness.quorum.restore(snapshot)
        return harness.quorum.image == image, harness.quorum.image is not image, len(harness.quorum.recent)

    assert with_harness(story) == (True, True, 0)


def test_a_snapshot_holds_what_was_applied_before_it_was_asked_for_and_no_more():
    """The snapshot is encoded in slices, but Raft compacts its log at the index where it asked for the snapshot."""

    async def story(harness: Harness) -> Any:
        harness.active().register()
        before, coming = harness.quorum.image.copy(), harness.quorum.snapshot()
        harness.create("orders")
        harness.raft.commit()
        harness.quorum.restore(await coming)
        return harness.quorum.image == before

    assert with_harness(story)


def test_after_a_restored_snapshot_brokers_behind_it_are_given_one_too():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        at = harness.quorum.image.offset
        harness.quorum.restore(await harness.quorum.snapshot())
        harness.raft.lose()
        harness.raft.lead()
        harness.create("orders")
        harness.raft.commit()
        harness.take()
        for offset in (at - 1, at):
            harness.fetch(offset)
            await asyncio.sleep(0.01)
        return [shown(answer) for answer in harness.take()], at

    given, at = with_harness(story)
    assert given == [("snapshot", at + 2), [at + 2]]  # between them is the no-op entry that begins a term


def test_entries_follow_a_snapshot_that_was_restored():
    async def story(harness: Harness) -> Any:
        harness.active().register()
        snapshot = await harness.quorum.snapshot()
        harness.create("orders")
        ((index, data),) = harness.raft.uncommitted
        harness.raft.commit()
        whole = harness.quorum.image
        harness.quorum.restore(snapshot)
        harness.quorum.apply(index, data)
        return harness.quorum.image == whole

    assert with_harness(story)


# -- the end ------------------------------------------------------------------------------------------------------------


def test_an_active_controller_that_stops_hands_over_first():
    async def story(harness: Harness) -> Any:
        harness.active().connect(OTHER)
        harness.raft.on_transfer = lambda: asyncio.get_running_loop().call_later(0.2, harness.raft.lose)  # type: ignore[func-returns-value]
        began = asyncio.get_running_loop().time()
        await harness.quorum.stop()
        return harness.raft.transferred, round(asyncio.get_running_loop().time() - began, 1)

    assert with_harness(story) == ([OTHER], 0.2)


@pytest.mark.parametrize(("connected", "successor"), [(True, OTHER + 1), (False, OTHER)])
def test_it_hands_over_to_the_most_advanced_voter_that_is_connected(connected, successor):
    async def story(harness: Harness) -> Any:
        harness.active().connect(OTHER)
        harness.connect(OTHER + 1, connected)
        advanced = harness.raft.node.progress[OTHER + 1] = Progress(2)
        advanced.match_index = 1
        await harness.quorum.stop()
        return harness.raft.transferred

    assert with_harness(story) == [successor]


def test_it_does_not_wait_for_ever_for_somebody_to_take_over():
    async def story(harness: Harness) -> Any:
        harness.active().connect(OTHER)
        harness.fetch(harness.quorum.image.offset, max_wait_ms=60_000)
        began = asyncio.get_running_loop().time()
        await harness.quorum.stop()
        return harness.take(), round(asyncio.get_running_loop().time() - began, 1), harness.quorum.is_active()

    assert with_harness(story) == ([None], 1.0, False)


def test_one_that_is_not_active_stops_without_handing_over():
    async def story(harness: Harness) -> Any:
        await harness.quorum.stop()
        return harness.raft.transferred

    assert with_harness(story) == []


# -- with Raft, and three of them ---------------------------------------------------------------------------------------


def active(nodes: Nodes) -> int | None:
    running = [id for id in nodes.ids if nodes.running(id) and id in nodes.node]
    return next((id for id in running if nodes.node[id].quorum.is_active()), None)


def test_a_new_controller_knows_all_that_the_old_one_had_answered():
    async def story(nodes: Nodes) -> Any:
        first = active(nodes)
        survivors = [id for id in nodes.ids if id != first]
        client = await nodes.connect(survivors[0])
        await client.create("orders", partitions=3, replicas=2)
        await nodes.kill(first)
        await eventually(lambda: active(nodes) in survivors)
        quorum = nodes.node[active(nodes)].quorum
        return "orders" in quorum.image.topic_ids, quorum.image.topic("orders") is not None and quorum.term > 1

    assert in_world(story, nodes=3) == (True, True)


def test_the_last_controller_to_stop_does_not_wait_for_a_successor():
    async def story(nodes: Nodes) -> float:
        last = active(nodes)
        for other in sorted(set(nodes.ids) - {last}):
            await nodes.stop(other)
        assert active(nodes) == last
        began = asyncio.get_running_loop().time()
        assert await nodes.stop(last) == 0
        return asyncio.get_running_loop().time() - began

    assert in_world(story, nodes=3) < TICK_S


def test_a_controller_that_was_isolated_decides_nothing_and_ends_with_the_others_image():
    """The isolated controller's uncommitted decisions are gone, and its clients are sent elsewhere."""

    async def story(nodes: Nodes) -> Any:
        first = active(nodes)
        old = nodes.node[first].quorum
        nodes.world.network.isolate(f"n{first}")
        answers: list[Any] = []
        alone = CreateTopicsRequest.Topic(name="alone", num_partitions=1, replication_factor=1)
        old.request(CreateTopicsRequest(timeout_ms=1000, topics=[alone]), answers.append)
        in_its_copy = "alone" in old.active.image.topic_ids
        await eventually(lambda: not old.is_active())
        await eventually(lambda: any(nodes.node[id].quorum.is_active() for id in nodes.ids if id != first))
        nodes.world.network.heal()
        second = active(nodes)
        client = await nodes.connect(second)
        await client.create("together")
        await eventually(lambda: "together" in old.image.topic_ids)
        await eventually(lambda: old.image.offset == nodes.node[second].quorum.image.offset)
        return in_its_copy, answers, list(old.image.topic_ids), old.image == nodes.node[second].quorum.image

    assert in_world(story, nodes=3) == (True, [None], ["together"], True)


def test_a_controller_comes_back_from_its_own_disk_as_it_was():
    async def story(nodes: Nodes) -> Any:
        client = await nodes.connect()
        for number in range(5):
            await client.create(f"topic-{number}")
        before = nodes.node[1].quorum.image
        await nodes.kill()
        del nodes.node[1]
        nodes.start()
        node = await nodes.up()
        return {name: node.quorum.image.topic_ids[name] for name in before.topic_ids} == before.topic_ids

    assert in_world(story)


def test_the_clock_fences_a_broker_that_is_gone():
    async def story(nodes: Nodes) -> None:
        first = active(nodes)
        gone = next(id for id in nodes.ids if id != first)
        await nodes.kill(gone)
        await eventually(lambda: nodes.node[first].quorum.image.brokers[gone].fenced, 3)

    in_world(story, nodes=3)


def test_producer_ids_are_never_given_twice_whoever_decides():
    """The block after a failover begins where the committed one ended."""

    async def story(nodes: Nodes) -> Any:
        first = active(nodes)
        asker = nodes.node[next(id for id in nodes.ids if id != first)].broker
        request = AllocateProducerIdsRequest(broker_id=asker.me, broker_epoch=asker.lifecycle.epoch)
        before = await asker.admin.call(request, 5.0)
        await nodes.kill(first)
        after = await asker.admin.call(request, 5.0)
        return (
            before.error_code,
            after.error_code,
            after.producer_id_start >= before.producer_id_start + before.producer_id_len,
        )

    assert in_world(story, nodes=3) == (0, 0, True)


async def ticking(harness: Harness, seconds: float) -> None:
    """Let time pass with regular ticks, as in a running process."""
    until = asyncio.get_running_loop().time() + seconds
    while asyncio.get_running_loop().time() < until:
        harness.quorum._tick()
        await asyncio.sleep(TICK_S)


async def fenced_after(harness: Harness, seconds: float = 3.0) -> float | None:
    """Return the time until the only broker is fenced if it stays silent, or None if that exceeds `seconds`."""
    began = asyncio.get_running_loop().time()
    while (took := asyncio.get_running_loop().time() - began) < seconds:
        harness.quorum._tick()
        harness.raft.commit()
        if harness.quorum.image.brokers[7].fenced:
            return round(took, 1)
        await asyncio.sleep(TICK_S)
    return None


def test_a_new_controller_gives_a_silent_broker_a_grace_period():
    async def story(harness: Harness) -> float | None:
        harness.active().register()
        harness.raft.lose()
        await ticking(harness, 5)
        harness.raft.lead()
        return await fenced_after(harness)

    assert with_harness(story) == 0.4


def test_in_a_new_epoch_the_sessions_of_brokers_that_were_heard_before_go_on():
    async def story(harness: Harness) -> tuple[Any, float | None]:
        epoch = harness.active().register()
        harness.raft.lose()
        await ticking(harness, 5)
        harness.heartbeat(7, epoch)
        refused = harness.take()
        await ticking(harness, 0.3)
        harness.raft.lead()
        return refused, await fenced_after(harness)

    refused, took = with_harness(story)
    assert (refused, took) == ([None], pytest.approx(0.7, abs=0.11))


def test_a_heartbeat_of_an_earlier_incarnation_is_not_overheard():
    async def story(harness: Harness) -> float | None:
        epoch = harness.active().register()
        harness.raft.lose()
        await ticking(harness, 5)
        harness.heartbeat(7, epoch - 1)
        harness.raft.lead()
        return await fenced_after(harness)

    assert with_harness(story) == 0.4


def test_a_controller_that_stood_still_waits_for_what_it_has_not_read_yet():
    async def story(harness: Harness) -> float | None:
        harness.active().register()
        harness.quorum._ticking.stop()
        await asyncio.sleep(30)
        return await fenced_after(harness)

    assert with_harness(story) == 1.0 - TICK_S  # the pause counts as one tick of silence


def test_a_controller_that_stands_still_while_it_fences_one_broker_fences_no_other():
    async def story(harness: Harness) -> list[bool]:
        quorum, clock, append = harness.quorum, harness.quorum.now_ms, harness.quorum.driver.append

        def append_after_a_pause(data: bytes) -> int:
            quorum.now_ms = lambda: clock() + 30_000
            return append(data)

        harness.active().register(7)
        await ticking(harness, 0.5)
        harness.register(8)
        quorum.driver.append = append_after_a_pause
        await fenced_after(harness)
        return [quorum.image.brokers[broker].fenced for broker in (7, 8)]

    assert with_harness(story) == [True, False]


def test_a_controller_ticks_only_while_it_is_active():
    async def story(harness: Harness) -> list[bool]:
        ticks, ticked = [], []
        harness.quorum._tick = lambda: ticks.append(None)
        for change in (lambda: None, harness.raft.lead, harness.raft.lose, harness.raft.lead):
            change()
            ticks.clear()
            await asyncio.sleep(1)
            ticked.append(bool(ticks))
        return ticked

    assert with_harness(story) == [False, True, False, True]
