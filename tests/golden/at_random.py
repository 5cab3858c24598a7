"""Random requests to Apache Kafka and to ours, several at a time on one connection: where the answers first differ.

    python -m tests.golden.at_random groups --seeds 100        members, offsets and records
    python -m tests.golden.at_random topics --seeds 100        CreateTopics, CreatePartitions, DeleteTopics

Each seed is a story of its own.  Both servers run one after the other, and each story is told to both.  A difference is a
line: the story, the step, where in the answer, and the two values.  A seed is replayed with `--first`.  It needs Java and
the jars of Apache Kafka, as `tests.golden.record` does.

One difference is intended: a LeaveGroup behind the JoinGroup of the same member is not kept waiting (request_order.py), so
that JoinGroup is answered UNKNOWN_MEMBER_ID.  Therefore no LeaveGroup is among the requests here.
"""

from argparse import ArgumentParser
from collections.abc import Callable
from random import Random

from minikafka.wire.messages.groups import DeleteGroupsRequest
from minikafka.wire.messages.topics import CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest
from minikafka.wire.types import Struct
from tests.golden.batches import TIME_MS, batch, produce
from tests.golden.play import NO_FSYNC, Harness, Theme
from tests.golden.replay import compared
from tests.golden.stories.fetch import end_of, fetch, offsets_at
from tests.golden.stories.groups import RANGE, ROBIN, beat, describe, entered, join, sync
from tests.golden.stories.offsets import commit, forget
from tests.golden.stories.offsets import fetch as committed
from tooling.processes.kafka import kafka_cluster, mini_kafka_cluster

Asked = tuple[Struct, int]
"""A request and its version."""

ROUNDS = 4
AT_ONCE_MAX = 7
SETTINGS = (
    "group.initial.rebalance.delay.ms=0",
    "group.coordinator.append.linger.ms=0",  # else Kafka shows a new group to DescribeGroups some milliseconds late
    "auto.create.topics.enable=false",
    "log.retention.ms=-1",
)


class Group:
    """Requests about one group and one topic with two partitions."""

    def __init__(self, random: Random, harness: Harness) -> None:
        self.random = random
        self.name, self.topic = harness.name, harness.topic(partitions=2)
        harness.coordinator(self.name)
        self.members = [entered(harness.backstage(), self.name), "nobody"]
        self.generation = 1

    def request(self) -> Asked:
        # Draw the values that the requests share.  Some are wrong on purpose.
        one_of, between = self.random.choice, self.random.randint
        group, topic, partition = self.name, self.topic, between(0, 2)
        member = one_of(self.members)
        generation = one_of([self.generation] * 3 + [self.generation + 1, 0, -1])
        epoch, isolation = one_of([-1, -1, 0, 1]), between(0, 1)
        # Each kind has a weight, and a function that returns the request and its version.
        kinds: list[tuple[int, Callable[[], Asked]]] = [
            (3, lambda: (join(group, member, *one_of([(), (RANGE,), (ROBIN, RANGE)])), one_of([4, 5, 7, 9]))),
            (3, lambda: (sync(group, generation, member, {self.members[0]: b"share"}), one_of([3, 4, 5]))),
            (2, lambda: (beat(group, generation, member), one_of([0, 3, 4]))),
            (1, lambda: (commit(group, (topic, partition, between(0, 99))), one_of([2, 6, 8]))),
            (
                1,
                lambda: (
                    commit(group, (topic, partition, between(0, 99)), generation=generation, member_id=member),
                    one_of([2, 5, 7, 9]),
                ),
            ),
            (2, lambda: (committed(group, (topic, [0, 1]), version=7), one_of([2, 5, 7]))),
            (1, lambda: (committed(group, version=8, everything=True), one_of([8, 9]))),
            (1, lambda: (forget(group, (topic, [partition])), 0)),
            (1, lambda: (describe(group), one_of([0, 5, 6]))),
            (1, lambda: (DeleteGroupsRequest(groups_names=[group]), 2)),
            (2, lambda: (produce(topic, *[batch(*"ab"[: between(1, 2)])] * between(1, 2), acks=one_of([1, -1])), 9)),
            (1, lambda: (offsets_at(topic, one_of([-1, -2, -3, 0, TIME_MS, TIME_MS + 1]), epoch=epoch), 8)),
            (1, lambda: (end_of(topic, between(-1, 1), current=epoch), 4)),
            (
                2,
                lambda: (
                    fetch(
                        topic,
                        between(0, 5),
                        between(0, 3),
                        max_wait_ms=0,
                        min_bytes=one_of([0, 1, 100]),
                        max_bytes=one_of([0, 100, 1 << 20]),
                        part_bytes=one_of([70, 1 << 20]),
                        epoch=epoch,
                        isolation_level=isolation,
                    ),
                    one_of([5, 11, 12]),
                ),
            ),
        ]
        return self.random.choices([make for _, make in kinds], [weight for weight, _ in kinds])[0]()


class Topics:
    """Requests that create, enlarge and delete a few topics, some of them impossible."""

    def __init__(self, random: Random, harness: Harness) -> None:
        self.random = random
        self.names = [harness.name, f"{harness.name}.x", f"{harness.name}_x", "", "a b", "nobody-made-it"]

    def request(self) -> Asked:
        return self.random.choices([self.create, self.enlarge, self.delete], [4, 3, 2])[0]()

    def create(self) -> Asked:
        one_of, Topic = self.random.choice, CreateTopicsRequest.Topic
        configs = [("retention.ms", "5000"), ("retention.ms", "x"), ("cleanup.policy", "compact"), ("nope", "1")]
        topics = [
            Topic(
                name=one_of(self.names),
                num_partitions=one_of([-1, 1, 1, 3, 0, -2]),
                replication_factor=one_of([-1, 1, 1, 1, 2, 0]),
                configs=[
                    Topic.Config(name=key, value=value) for key, value in self.random.sample(configs, one_of([0, 0, 1]))
                ],
            )
            for _ in range(one_of([1, 1, 2]))
        ]
        return CreateTopicsRequest(topics=topics, timeout_ms=5000, validate_only=one_of([False] * 4 + [True])), one_of(
            [3, 5, 7]
        )

    def enlarge(self) -> Asked:
        one_of, Topic = self.random.choice, CreatePartitionsRequest.Topic
        assignments = one_of([None, None, [Topic.Assignment(broker_ids=one_of([[1], [2], [], [1, 1]]))]])
        topic = Topic(name=one_of(self.names), count=self.random.randint(-1, 4), assignments=assignments)
        return CreatePartitionsRequest(topics=[topic], timeout_ms=5000), one_of([0, 3])

    def delete(self) -> Asked:
        names = [self.random.choice(self.names) for _ in range(self.random.choice([1, 1, 2]))]
        return DeleteTopicsRequest(topic_names=names, timeout_ms=5000), self.random.choice([1, 4, 5])


KINDS: dict[str, type[Group] | type[Topics]] = {"groups": Group, "topics": Topics}


def story(kind: str, seed: int) -> Callable[[Harness], None]:
    """Return the story of a seed: rounds of requests that are sent together, then answered."""

    def told(harness: Harness) -> None:
        random, a = Random(seed), harness.connect()
        subject = KINDS[kind](random, harness)
        for _ in range(ROUNDS):
            held = [a.send(*subject.request()) for _ in range(random.randint(2, AT_ONCE_MAX))]
            for each in held:
                answer = each.answer()
                if each.api.name == "JoinGroup" and answer.error_code == 0 and isinstance(subject, Group):
                    subject.generation = answer.generation_id

    told.__name__ = f"seed_{seed}"
    return told


def main() -> None:
    parser = ArgumentParser(description="Ask Apache Kafka and minikafka the same random questions.")
    parser.add_argument("kind", choices=KINDS)
    parser.add_argument("--seeds", type=int, default=50)
    parser.add_argument("--first", type=int, default=1, help="the first seed")
    given = parser.parse_args()
    theme = Theme("at_random", "", (*SETTINGS, NO_FSYNC))
    for seed in range(given.first, given.first + given.seeds):
        theme.story(story(given.kind, seed))
    scenes = []
    for cluster in (kafka_cluster, mini_kafka_cluster):
        with cluster(1, *theme.overrides) as kafka:
            scenes.append(theme.play({1: ("127.0.0.1", kafka.port)}))
    differing = 0
    for theirs, ours in zip(*scenes, strict=True):
        if theirs.broken and len(theirs.steps) == len(ours.steps):
            continue  # members waited for each other until the story timed out
        for step, (path, recorded, here) in compared(theirs, ours):
            differing += 1
            print(f"{ours.name}, {step}: {path} is {here!r} here, {recorded!r} in Apache Kafka")
            break
    print(f"{given.seeds} stories, {differing} with a difference")


if __name__ == "__main__":
    main()
