"""What operators do to the data folders of Kafka, and what must be there afterwards.

    without_folder   a broker starts without the disk that holds its replica, and later with it; the other brokers are
                     running, or start after it
    made_again       a topic is deleted and created again while groups commit; then an old copy of its folder is put back
    compacted        the segments of a compacted log, which have gaps between them, replace an empty log
    damaged          a stopped broker loses a segment, and starts again while the others run, or before they start
    outgrown         more is written to a topic than it may keep
    new_disk         a broker starts with one new disk while the other replicas are down
    unclean_election a replica is elected whose log ends before the old leader's begins; that one follows, and is killed

Between these incidents, records are produced and groups commit.  The first rule is checked after every incident, the
others in the incident that they concern:

    kept        every acknowledged record is at its offset, in every replica
    set aside   the bytes that were put back are still on the disk of that broker
    committed   a group that has committed an offset in the new topic still has that offset
    whole       every record of a compacted log is there
    progress    records are taken while a broker lacks its folder, if the settings allow that
    bounded     no replica holds much more than `retention.bytes`
    eligible    a replica that is in sync can be elected
    visible     what was acknowledged after an unclean election can be read from the next leader

Brokers are only stopped or killed here.  ../scenario.py covers power failures.

Source: Kafka's `LogManager` on strays, `LogLoader` on recovery; KIP-858.  Next: simulated.py has the brokers.
"""

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from random import Random
from typing import Any, Protocol

from chaos import frame
from chaos.frame import Violated, wait_until
from chaos.kafka import admin, wire
from chaos.kafka.outage import can_work

INCIDENTS = ("without_folder", "made_again", "compacted", "outgrown", "damaged", "new_disk", "unclean_election")
TOPIC = "kept"
SHORT = "short"
UNCLEAN = {"unclean.leader.election.enable": "true", "min.insync.replicas": "1"}
GROUPS = 40
RETENTION_BYTES = 2000
SEGMENT_BYTES_MAX = 1200
"""An upper bound for the size of a segment whose index is full after two batches."""
SMALL_SEGMENTS = {"segment.index.bytes": "36", "index.interval.bytes": "0"}
TOPIC_EXISTS = 36
UNKNOWN_TOPIC = 3
TIMEOUT_S = 60.0
LOOK_S = 0.05
ANSWER_S = 3.0
EARLIEST = -2
TIMESTAMP_MS = 1_700_000_000_000

Files = dict[str, bytes]


class Cluster(admin.Cluster, Protocol):
    """Brokers with several data folders, whose files the operator can change."""

    async def connect(self, node: int) -> wire.Streams: ...
    def is_fenced(self, node: int) -> bool: ...
    def agrees_on(self, topic: str) -> bool:
        """Return whether all running brokers know the same topic by this name."""

    def folder_of(self, node: int, topic: str) -> str:
        """Return the data folder that holds the replica of partition 0."""

    def other_folder(self, node: int, folder: str) -> str: ...
    def take_out(self, node: int, folder: str, listed: bool) -> None:
        """Take a folder away until it is put back.

        If `listed`, log.dirs still names the folder, but it is empty, as if the disk were not mounted.
        """

    def replace_disks(self, node: int) -> str:
        """Empty all folders for good, and take all but one away.  Return the folder that can be put back."""

    def put_back(self, node: int, folder: str) -> None: ...
    def read(self, node: int, folder: str, topic: str) -> Files:
        """Return all files of partition 0, by name."""

    def write(self, node: int, folder: str, topic: str, files: Files) -> None:
        """Replace all files of partition 0 with `files`."""

    def holds(self, node: int, content: bytes) -> bool:
        """Return whether the node has a file with this content that is not marked for deletion."""

    def forget_clean_stop(self, node: int) -> None: ...


@dataclass
class TopicLifetime:
    """What clients were told about a topic between its creation and its deletion."""

    acknowledged: dict[int, bytes] = field(default_factory=dict)  # by offset
    committed: dict[str, int] = field(default_factory=dict)  # by group


@dataclass
class Report(frame.Report):
    """What happened, in numbers."""

    incidents: dict[str, int] = field(default_factory=dict)
    acknowledged: int = 0


class Operator:
    """One run.  It waits `slowness` times longer for a cluster with long timeouts."""

    def __init__(
        self, cluster: Cluster, random: Random, incidents: tuple[str, ...], replicas: int, slowness: int = 1
    ) -> None:
        self.replicas = replicas
        self.slowness = slowness
        self.cluster = cluster
        self.random = random
        self.incidents = incidents
        self.life = TopicLifetime()
        self.report = Report()
        self._numbers = 0

    async def run(self, count: int) -> Report:
        """Run `count` incidents, one after the other.  Raises Violated."""
        await self.in_sync()
        await self.create(TOPIC, SMALL_SEGMENTS)
        await self.create(SHORT, {**SMALL_SEGMENTS, "retention.bytes": str(RETENTION_BYTES)})
        for _ in range(count):
            await self.produce(TOPIC, self.random.randint(1, 8))
            incident = self.random.choice(self.incidents)
            self.report.incidents[incident] = self.report.incidents.get(incident, 0) + 1
            await getattr(self, incident)()
            self.cluster.met("operator", incident)
            await self.produce(TOPIC, self.random.randint(1, 3))
            await self.verify()
        return self.report

    # -- incidents ----------------------------------------------------------------------------------------------------

    async def without_folder(self) -> None:
        node = self.random.choice(self.brokers_of(TOPIC))
        alone = self.random.random() < 0.5
        others = [each for each in self.cluster.nodes() if each != node]
        if alone:
            for other in others:
                await self.stop(other)
        await self.stop(node)
        folder = self.cluster.folder_of(node, TOPIC)
        self.cluster.take_out(node, folder, listed=self.random.random() < 0.5)
        self.cluster.start(node)
        if alone:
            await self.sleep(0.0, 1.5)
            for other in others:
                self.cluster.start(other)
            await self.sleep(1.0, 4.0)
        else:
            if can_work(self.cluster, [node], TOPIC):
                try:
                    await self.produce(TOPIC, self.random.randint(0, 5))
                except Violated as error:
                    raise Violated(f"no progress during the absence of a folder of broker {node}: {error}") from None
            await self.sleep(0.0, 3.0)
        await self.stop(node)
        self.cluster.put_back(node, folder)
        self.cluster.start(node)
        await self.in_sync()

    async def damaged(self) -> None:
        await self.in_sync()
        node, *others = self.random.sample(self.brokers_of(TOPIC), self.replicas)
        stopped = others if self.random.random() < 0.5 else []
        for each in (*stopped, node):  # `node` stops last, so it may be elected first
            await self.stop_cleanly(each)
        folder = self.cluster.folder_of(node, TOPIC)
        files = self.cluster.read(node, folder, TOPIC)
        del files[self.random.choice([name for name, content in files.items() if name.endswith(".log") and content])]
        self.cluster.write(node, folder, TOPIC, files)
        for each in (node, *stopped):
            self.cluster.start(each)
            await self.sleep(0.0, 3.0)

        # With min.insync.replicas=1, `node` may be the only eligible replica.  It then asks for an unclean election,
        # which loses nothing here, because no record was written since all replicas were in sync.
        if stopped and self.cluster.min_isr(TOPIC) == 1:
            await self.done("elect a replica that is whole", self.elect_uncleanly)
        await self.in_sync()

    async def elect_uncleanly(self) -> bool:
        """Ask for an unclean election if the topic has no leader.  Return whether all replicas are in sync."""
        await self.ask(self.anyone(), wire.ELECT_LEADERS, admin.unclean_election_request(TOPIC, 0))
        return self.cluster.all_in_sync()

    async def new_disk(self) -> None:
        await self.in_sync()
        node, *others = self.cluster.replicas(TOPIC)[0]  # the first one is the preferred leader
        await self.stop(node)
        await self.fenced(node)  # if it were the last leader, its partitions would wait for the old disk
        for other in others:
            await self.stop(other)
        second_folder = self.cluster.replace_disks(node)
        for each in (node, *others):
            await self.sleep(0.0, 3.0)
            self.cluster.start(each)
        await self.in_sync()

        async def is_elected() -> bool:
            await self.ask(self.anyone(), wire.ELECT_LEADERS, admin.preferred_election_request())
            return await self.leader(TOPIC) == node

        await self.done(f"elect broker {node}, which is in sync on its new disk", is_elected)
        await self.stop(node)
        self.cluster.put_back(node, second_folder)
        self.cluster.start(node)

    async def unclean_election(self) -> None:
        # One replica is down while the other one takes records, and deletes them.
        self._numbers += 1
        topic = f"unclean-{self._numbers}"
        await self.create(topic, SMALL_SEGMENTS | UNCLEAN, replicas=2)
        behind, ahead = self.random.sample(self.brokers_of(topic), 2)
        await self.produce(topic, 1)
        await self.stop_cleanly(behind)
        await self.produce(topic, self.random.randint(1, 3))
        await self.delete_records(topic)

        # The replica that is behind is elected, and the other one follows it.
        await self.stop(ahead)
        self.cluster.start(behind)
        await self.leads(behind, topic)
        self.cluster.start(ahead)
        await self.in_sync()
        first_offset, *_ = await self.produce(topic, self.random.randint(1, 6))

        # The follower crashes at once, and leads next.
        self.cluster.kill(ahead)
        await self.fenced(ahead)
        self.cluster.start(ahead)
        await self.in_sync()
        await self.stop_cleanly(behind)
        start = await self.start_offset(topic)
        if start > first_offset:
            raise Violated(
                f"broker {ahead} begins {topic} at offset {start}, and hides the record acknowledged at {first_offset}"
            )
        self.cluster.start(behind)
        await self.delete(topic)

    async def made_again(self) -> None:
        node = self.random.choice(self.brokers_of(TOPIC))
        folder = self.cluster.folder_of(node, TOPIC)
        copy = self.cluster.read(node, folder, TOPIC)
        groups = [f"g{number}" for number in range(GROUPS)]
        for group in groups:
            await self.commit(group, 5)
        await self.delete(TOPIC)
        self.life = TopicLifetime()
        await self.create(TOPIC, SMALL_SEGMENTS)
        # A commit names no topic id.  A coordinator that still knows the old topic would delete it with the old offsets.
        await self.until("every broker to know the new topic", lambda: self.cluster.agrees_on(TOPIC))
        for group in self.random.sample(groups, 3):
            await self.commit(group, 7)
        await self.produce(TOPIC, 3)
        await self.in_sync()
        await self.stop(node)
        folder = self.cluster.other_folder(node, self.cluster.folder_of(node, TOPIC))
        self.cluster.write(node, folder, TOPIC, copy)
        self.cluster.start(node)
        await self.in_sync()
        for name, content in copy.items():
            if name.endswith(".log") and content and not self.cluster.holds(node, content):
                raise Violated(
                    f"{folder}/{TOPIC}-0/{name} was put back on broker {node}, and is gone: it was not set aside"
                )
        for group, told in self.life.committed.items():
            found = await self.committed(group)
            if found != told:
                raise Violated(
                    f"{group} had committed {told} in the new topic, and is told {found}: the commit is lost"
                )

    async def compacted(self) -> None:
        self._numbers += 1
        topic = f"compacted-{self._numbers}"
        await self.create(topic, {"cleanup.policy": "compact"})
        await self.until("every broker to create its folder", lambda: self.has_folders(topic))
        files, records = self.compacted_segments()
        clean = self.random.random() < 0.5
        for node in self.cluster.nodes():
            await self.stop(node)
        for node in self.brokers_of(topic):
            folder = self.cluster.folder_of(node, topic)
            metadata = self.cluster.read(node, folder, topic)["partition.metadata"]
            self.cluster.write(node, folder, topic, {**files, "partition.metadata": metadata})
            if not clean:
                self.cluster.forget_clean_stop(node)
        for node in self.cluster.nodes():
            self.cluster.start(node)
        await self.in_sync()
        for node, log in self.cluster.logs(topic, 0).items():
            if log != records:
                held = [record.offset for record in wire.records_of(log)]
                expected = [record.offset for record in wire.records_of(records)]
                raise Violated(
                    f"the compacted log on broker {node} had the offsets {expected}, and has {held}: not whole"
                )
        await self.delete(topic)

    def has_folders(self, topic: str) -> bool:
        """Return whether each replica has a folder for the topic.  Followers create theirs a moment after the topic."""
        return all(
            "partition.metadata" in self.cluster.read(node, self.cluster.folder_of(node, topic), topic)
            for node in self.brokers_of(topic)
        )

    def compacted_segments(self) -> tuple[Files, bytes]:
        """Return segments with gaps inside and at their ends, and the concatenation of all their batches."""
        files = {}
        everything = b""
        offset = 0
        for _ in range(self.random.randint(2, 4)):
            base = offset
            content = b""
            for _ in range(self.random.randint(1, 4)):
                offset += self.random.randint(0, 5)
                content += wire.batch_at(offset, [b"compacted"], TIMESTAMP_MS)
                offset += 1
            files[f"{base:020d}.log"] = content
            everything += content
            offset += self.random.randint(1, 5)
        return files, everything

    async def outgrown(self) -> None:
        """Write more than the topic may keep.  Both the leader and its followers must delete the excess."""
        for _ in range(12):
            await self.produce(SHORT, 1, Random(0).randbytes(300))  # no codec can shrink these bytes

        def is_bounded(node: int) -> bool:
            files = self.cluster.read(node, self.cluster.folder_of(node, SHORT), SHORT)
            sizes = [len(content) for name, content in sorted(files.items()) if name.endswith(".log")]

            # Only whole segments are deleted.  A follower's oldest one is larger if one fetch has brought many batches.
            # But a fetch brings at most one of the leader's segments, so a large log must have several.
            oldest_bytes = sizes[0] if len(sizes) > 1 else 0
            return sum(sizes) <= RETENTION_BYTES + max(SEGMENT_BYTES_MAX, oldest_bytes)

        await self.until(
            "no replica to hold more than it may keep", lambda: all(map(is_bounded, self.brokers_of(SHORT)))
        )

    # -- rules --------------------------------------------------------------------------------------------------------

    async def verify(self) -> None:
        """Check that every replica holds every acknowledged record.  Raises Violated."""
        await self.in_sync()
        await self.until("the replicas to become the same", lambda: len({*self.cluster.logs(TOPIC, 0).values()}) == 1)
        stored = {
            record.offset: record.value for record in wire.records_of(next(iter(self.cluster.logs(TOPIC, 0).values())))
        }
        for offset, value in self.life.acknowledged.items():
            if stored.get(offset) != value:
                raise Violated(f"{value!r}, acknowledged at offset {offset}, is lost: there is {stored.get(offset)!r}")

    # -- steps --------------------------------------------------------------------------------------------------------

    def brokers_of(self, topic: str) -> list[int]:
        return sorted(self.cluster.replicas(topic)[0])

    async def sleep(self, least_s: float, most_s: float) -> None:
        await asyncio.sleep(self.random.uniform(least_s, most_s) * self.slowness)

    async def until(self, what: str, reached: Callable[[], bool]) -> None:
        """Wait until `reached()` is true.  Raises Violated after TIMEOUT_S."""
        await wait_until(what, reached, TIMEOUT_S * self.slowness, LOOK_S * self.slowness)

    async def in_sync(self) -> None:
        await self.until("every replica to be in sync", self.cluster.all_in_sync)

    async def fenced(self, node: int) -> None:
        await self.until(f"broker {node} to be fenced", lambda: self.cluster.is_fenced(node))

    async def stop(self, node: int) -> None:
        """Stop a broker: usually cleanly, sometimes by killing it."""
        if self.random.random() < 0.8:
            await self.stop_cleanly(node)
        else:
            self.cluster.kill(node)

    async def stop_cleanly(self, node: int) -> None:
        self.cluster.terminate(node)
        await self.until(f"broker {node} to stop", lambda: not self.cluster.running(node))

    async def ask(self, node: int, key: int, body: bytes) -> wire.Reader | None:
        """Send a request on a new connection.  Return the response, or None if there is none."""
        try:
            connection = wire.Connection(await self.cluster.connect(node), "operator")
        except wire.LOST:
            return None
        try:
            return await connection.ask(key, body, ANSWER_S)
        except wire.LOST:
            return None
        finally:
            connection.close()

    async def done(self, what: str, attempt: Callable[[], Coroutine[Any, Any, bool]]) -> None:
        """Try again until it works.  Raises Violated after TIMEOUT_S."""
        loop = asyncio.get_running_loop()
        end = loop.time() + TIMEOUT_S * self.slowness
        while not await attempt():
            if loop.time() > end:
                raise Violated(f"timed out after {TIMEOUT_S * self.slowness:g} s of trying to {what}")
            await asyncio.sleep(LOOK_S * self.slowness)

    def anyone(self) -> int:
        running = [node for node in self.cluster.nodes() if self.cluster.running(node)]
        return self.random.choice(running)

    async def leader(self, topic: str) -> int:
        """Return the leader that some broker names, or -1."""
        response = await self.ask(self.anyone(), wire.METADATA, wire.metadata_request(topic))
        partition = wire.metadata(response)[1].get(0) if response is not None else None
        return partition.leader if partition is not None else -1

    async def leads(self, node: int, topic: str) -> None:
        async def attempt() -> bool:
            return await self.leader(topic) == node

        await self.done(f"find broker {node} as the leader of {topic}", attempt)

    async def ask_leader(self, topic: str, key: int, body: bytes) -> wire.Reader | None:
        leader = await self.leader(topic)
        return await self.ask(leader, key, body) if leader >= 0 else None

    async def create(self, topic: str, settings: dict[str, str], replicas: int = 0) -> None:
        settings = {"min.insync.replicas": str(self.cluster.min_isr(topic)), **settings}
        body = wire.create_topics_request(topic, 1, replicas or self.replicas, settings, 2000)

        async def attempt() -> bool:
            response = await self.ask(self.anyone(), wire.CREATE_TOPICS, body)
            return response is not None and wire.create_topics(response)[0] in (0, TOPIC_EXISTS)

        await self.done(f"create {topic}", attempt)
        await self.in_sync()

    async def delete(self, topic: str) -> None:
        async def attempt() -> bool:
            response = await self.ask(self.anyone(), wire.DELETE_TOPICS, wire.delete_topics_request(topic, 2000))
            return response is not None and wire.delete_topics(response) in (0, UNKNOWN_TOPIC)

        await self.done(f"delete {topic}", attempt)

    async def delete_records(self, topic: str) -> None:
        """Delete all committed records."""
        body = admin.delete_records_request(topic, 0, admin.HIGH_WATERMARK)

        async def attempt() -> bool:
            response = await self.ask_leader(topic, wire.DELETE_RECORDS, body)
            return response is not None and admin.has_deleted(response)

        await self.done(f"delete the records of {topic}", attempt)

    async def start_offset(self, topic: str) -> int:
        body = wire.list_offsets_request(topic, 0, -1, EARLIEST)
        found = -1

        async def attempt() -> bool:
            nonlocal found
            response = await self.ask_leader(topic, wire.LIST_OFFSETS, body)
            error, found, _ = wire.list_offsets(response) if response is not None else (-1, -1, -1)
            return not error

        await self.done(f"ask where {topic} begins", attempt)
        return found

    async def produce(self, topic: str, count: int, value: bytes = b"") -> list[int]:
        """Produce `count` batches of one record each, with acks=all.  Return their offsets."""
        offsets = []
        for _ in range(count):
            self._numbers += 1
            record = value or f"record {self._numbers}".encode()
            body = wire.produce_request(topic, 0, wire.batch_of([record], TIMESTAMP_MS), 2000)

            async def attempt(record: bytes = record, body: bytes = body) -> bool:
                response = await self.ask_leader(topic, wire.PRODUCE, body)
                error, offset = wire.produce(response) if response is not None else (-1, -1)
                if error:
                    return False
                offsets.append(offset)
                if topic == TOPIC:
                    self.life.acknowledged[offset] = record
                    self.report.acknowledged += 1
                return True

            await self.done(f"produce to {topic}", attempt)
        return offsets

    async def coordinator(self, group: str) -> int:
        """Return the coordinator of a group, or -1 if there is none now."""
        response = await self.ask(self.anyone(), wire.FIND_COORDINATOR, wire.find_coordinator_request(group))
        error, node = wire.find_coordinator(response) if response is not None else (-1, -1)
        return -1 if error else node

    async def commit(self, group: str, offset: int) -> None:
        async def attempt() -> bool:
            node = await self.coordinator(group)
            body = wire.offset_commit_request(group, TOPIC, 0, offset)
            response = await self.ask(node, wire.OFFSET_COMMIT, body) if node >= 0 else None
            return response is not None and not wire.offset_commit(response)

        await self.done(f"commit for {group}", attempt)
        self.life.committed[group] = offset

    async def committed(self, group: str) -> int:
        found = -1

        async def attempt() -> bool:
            nonlocal found
            node = await self.coordinator(group)
            body = wire.offset_fetch_request(group, TOPIC, 0)
            response = await self.ask(node, wire.OFFSET_FETCH, body) if node >= 0 else None
            error, found = wire.offset_fetch(response) if response is not None else (-1, -1)
            return not error

        await self.done(f"ask for the offset of {group}", attempt)
        return found
