"""A consumer group whose members join, share the partitions, read and commit.  They also die, leave, and are added.

    Member   join -> sync (the leader assigns) -> resume from the group's offsets -> read, commit, heartbeat -> join again
             Like Kafka's own consumers, it goes on reading while its coordinator cannot be reached.  So some members
             commit for partitions that they have lost without knowing it, and those commits must be refused.
    Crew     starts members, kills some (without LeaveGroup), lets some leave, and adds some, until the clients stop sending.

Now and then a member sends a commit of the previous generation, like a thread that has slept through a rebalance.

A static member has an instance id.  If it is killed, it is restarted with the same id and gets its partitions back.

Source: Kafka's `ConsumerCoordinator`, `AbstractCoordinator`; KIP-62, KIP-345, KIP-394.
"""

import asyncio
from dataclasses import dataclass, replace
from random import Random

from chaos.kafka import wire
from chaos.kafka.checker import History
from chaos.kafka.clients import MAY_BE_REPEATED, TOPIC, Environment, Reading, Workload
from chaos.kafka.groups import wire as group_wire
from chaos.kafka.groups.checker import GroupHistory
from chaos.kafka.wire import Membership

ILLEGAL_GENERATION = 22
UNKNOWN_MEMBER = 25
REBALANCE = 27
MEMBER_ID_REQUIRED = 79
FENCED_INSTANCE = 82
OUT_OF_STEP = (ILLEGAL_GENERATION, UNKNOWN_MEMBER, REBALANCE, FENCED_INSTANCE)
"""The errors which say that the group has gone on without this member, or is about to."""
STARVED_S = 15.0
"""After so long without a commit, the members of a group are left alone, so that they can make progress."""


@dataclass(frozen=True)
class MemberSettings:
    """The settings of a group's members.  Times are in seconds, and values are drawn uniformly from the ranges."""

    members: int = 0
    static: bool = False
    session_s: float = 1.0
    rebalance_s: float = 1.0
    heartbeat_s: float = 0.2
    between_s: tuple[float, float] = (0.5, 2.0)
    """The time until the next member dies, leaves or arrives."""
    commit_chance: float = 0.4
    """The probability that a member commits instead of fetching."""
    late_chance: float = 0.2
    """The probability that a member sends a commit of the previous generation before its real commit."""

    @property
    def timeouts(self) -> group_wire.Timeouts:
        return group_wire.Timeouts(int(self.session_s * 1000), int(self.rebalance_s * 1000))

    @property
    def of_brokers(self) -> dict[str, object]:
        """The brokers' settings for a group of the consumer protocol, whose members cannot choose their session."""
        times = {"session.timeout.ms": self.timeouts.session_ms, "heartbeat.interval.ms": int(self.heartbeat_s * 1000)}
        return {f"group.consumer.{limit}{name}": ms for name, ms in times.items() for limit in ("", "min.")}


class Member(Reading):
    """One member, from its start until it dies or leaves."""

    def __init__(
        self,
        name: str,
        environment: Environment,
        workload: Workload,
        random: Random,
        member_settings: MemberSettings,
        history: History,
        group: GroupHistory,
    ) -> None:
        super().__init__(name, environment, workload, random, len(group.consumed), history)
        self.member_settings = member_settings
        self.group = group
        self.me = Membership(instance=name if member_settings.static else None)
        self.held_as = self.me  # the membership that got `owned`; `me` is reset when the member is evicted
        self.before: list[tuple[Membership, int, int]] = []  # (membership, partition, offset) one generation ago
        self.owned: list[int] = []
        self.coordinator: int | None = None
        self.leaving = False
        self.joined = 0
        self._heartbeat_at = 0.0

    async def run(self) -> None:
        try:
            while not self.leaving and not self.environment.over:
                if await self._join() and await self._resume():
                    await self._consume()
                else:
                    await self.pause()
            await self._leave()
        finally:
            self.close()

    # -- asking the coordinator ---------------------------------------------------------------------------------------

    async def _ask(
        self, key: int, body: bytes, response_timeout_s: float | None = None, version: int | None = None
    ) -> tuple[int, wire.Reader] | None:
        """Ask the coordinator; return its node and its response.  If none comes, forget the coordinator and return None."""
        if self.coordinator is None:
            self.coordinator = await self.find_coordinator(self.group.name)
        node = self.coordinator
        if node is None:
            return None
        response = await self.ask(node, key, body, response_timeout_s, version)
        if response is None:
            self.coordinator = None
            return None
        return node, response

    def _in_step(self, error: int, what: str) -> bool:
        """Handle an error code, and return whether to go on as before.  Raises Violated for a fatal error."""
        if error in OUT_OF_STEP:
            if error in (UNKNOWN_MEMBER, FENCED_INSTANCE):
                self.me = Membership(instance=self.me.instance)
            return False
        self.check(error, what)
        if error:
            self.coordinator = None
        return not error

    # -- a generation begins ------------------------------------------------------------------------------------------

    async def _join(self) -> bool:
        """Send JoinGroup and SyncGroup.  Return whether the member got its assignment."""
        if self.owned:
            self.before = [(self.held_as, partition, self.positions[partition]) for partition in self.owned]
        self.owned = []
        waits_s = self.member_settings.rebalance_s + self.workload.response_timeout_s
        body = group_wire.join_group_request(self.group.name, TOPIC, self.me, self.member_settings.timeouts)
        result = await self._ask(wire.JOIN_GROUP, body, waits_s)
        if result is None:
            return False
        joined = group_wire.join_group(result[1])
        if joined.error == MEMBER_ID_REQUIRED:
            self.me = replace(self.me, member=joined.member)
            return await self._join()
        if not self._in_step(joined.error, "joins"):
            return False
        self.me = replace(self.me, generation=joined.generation, member=joined.member)
        assignments = self._assign(joined.members) if joined.members else {}
        sent_at = self.group.mark()
        body = group_wire.sync_group_request(self.group.name, self.me, assignments)
        result = await self._ask(wire.SYNC_GROUP, body, waits_s)
        if result is None:
            return False
        node, response = result
        error, assignment = group_wire.sync_group(response)
        if not self._in_step(error, "asks for its share"):
            return False
        self.owned, self.held_as = group_wire.partitions_of(assignment), self.me
        self.group.was_given(node, sent_at, self.me.generation, self.name, self.owned)
        self.joined += 1
        return True

    def _assign(self, members: tuple[str, ...]) -> dict[str, bytes]:
        """Assign every partition to a member, as the leader of a generation does.  The result varies at random."""
        first = self.random.randrange(len(members))
        given: dict[str, list[int]] = {member: [] for member in members}
        for partition in self.positions:
            given[members[(first + partition) % len(members)]].append(partition)
        return {member: group_wire.share(TOPIC, partitions) for member, partitions in given.items()}

    async def _resume(self) -> bool:
        """Move to the group's committed offset in each owned partition.  Return whether that succeeded."""
        for partition in self.owned:
            if not await self._resume_at_commit(partition):
                return False
        return True

    async def _resume_at_commit(self, partition: int) -> bool:
        result = await self._ask(wire.OFFSET_FETCH, wire.offset_fetch_request(self.group.name, TOPIC, partition))
        if result is None:
            return False
        node, response = result
        error, offset = wire.offset_fetch(response)
        if not self._in_step(error, "asks where its group was"):
            return False
        self.group.resumes(node, partition, self.name, offset)
        self.positions[partition] = max(0, offset)
        self.resumed += 1
        return True

    # -- during a generation ------------------------------------------------------------------------------------------

    async def _consume(self) -> None:
        """Read and commit until the group begins another generation, or the member leaves."""
        while not self.leaving and not self.environment.over and await self._heartbeat():
            if self.owned and not await self._step(self.random.choice(self.owned)):
                return
            await asyncio.sleep(self.random.uniform(*self.workload.think_s))
        if self.random.random() < 0.5:  # sometimes there is time to commit before the partitions are taken away
            for partition in self.owned:
                await self._commit(partition)

    async def _step(self, partition: int) -> bool:
        """Fetch or commit.  Return False if the member must join again."""
        if self.random.random() < self.member_settings.commit_chance:
            return await self._commit(partition)
        if not await self.fetch(partition, await self.leader_of(partition)):
            await self.pause()
            await self.refresh()
        return True

    async def _heartbeat(self) -> bool:
        """Send a heartbeat if one is due.  Return False if the member must join again.

        The member goes on reading if its coordinator is silent or has moved.
        """
        now = asyncio.get_running_loop().time()
        if now < self._heartbeat_at:
            return True
        self._heartbeat_at = now + self.member_settings.heartbeat_s
        result = await self._ask(wire.HEARTBEAT, group_wire.heartbeat_request(self.group.name, self.me))
        if result is None:
            return True
        error = group_wire.error_of(result[1])
        return self._in_step(error, "sends a heartbeat") or error in MAY_BE_REPEATED

    async def _commit(self, partition: int) -> bool:
        """Commit the position in a partition.  Return False if the member must join again.

        An evicted member sends nothing, because an empty group would accept a commit from anybody.
        """
        if self.me.generation < 0:
            return False
        if self.before and self.random.random() < self.member_settings.late_chance:
            await self._commit_as(*self.random.choice(self.before))
        return await self._commit_as(self.me, partition, self.positions[partition])

    async def _commit_as(self, by: Membership, partition: int, offset: int) -> bool:
        sent_at = self.group.mark()
        commit = self.group.commits(partition, by.generation, offset)
        body = wire.offset_commit_request(self.group.name, TOPIC, partition, offset, by)
        result = await self._ask(wire.OFFSET_COMMIT, body)
        if result is None:
            return True
        node, response = result
        error = wire.offset_commit(response)
        if not error:
            self.group.was_committed(node, sent_at, partition, commit)
        elif error in OUT_OF_STEP:
            self.group.was_refused(partition, commit)
            if by != self.me:
                return True
        return self._in_step(error, "commits") or error in MAY_BE_REPEATED

    def took(self, partition: int, record: wire.Stored) -> None:
        super().took(partition, record)
        self.group.consumed[partition].add(record.offset)

    async def _leave(self) -> None:
        """Send LeaveGroup.  A static member sends none, because it is expected back."""
        if self.me.member and self.me.instance is None:
            body = group_wire.leave_group_request(self.group.name, self.me)
            result = await self._ask(wire.LEAVE_GROUP, body)
            if result is not None:
                self._in_step(group_wire.error_of(result[1]), "leaves")


class GroupMembers:
    """All members of one group, over time.  `kind` is their class, which decides their protocol."""

    def __init__(
        self,
        environment: Environment,
        workload: Workload,
        random: Random,
        member_settings: MemberSettings,
        history: History,
        group: GroupHistory,
        kind: type[Member],
    ) -> None:
        self.environment = environment
        self.workload = workload
        self.random = random
        self.member_settings = member_settings
        self.history = history
        self.group = group
        self.kind = kind
        self.members: dict[asyncio.Task[None], Member] = {}
        self.read = self.shares = self.resumed = self.started = 0
        self.counts: dict[str, int] = {}
        self._commits = 0
        self._committed_at = 0.0

    async def run(self) -> None:
        """Start and end members until the run is over.  Raises Violated."""
        try:
            for _ in range(self.member_settings.members):
                self._start()
            while not self.environment.over:
                pause = self.random.uniform(*self.member_settings.between_s)
                ended, _ = await asyncio.wait(self.members, timeout=pause, return_when=asyncio.FIRST_COMPLETED)
                for task in ended:
                    self._ended(task)
                    task.result()
                if not ended and not self.environment.draining:
                    if not self._is_starved():
                        await self._change_members()
                elif not self.members:
                    self._start()
        finally:
            for task in list(self.members):
                await self._kill(task)

    def _is_starved(self) -> bool:
        """Return whether no commit was answered for long.  On a slow network, members may be ended before they ask."""
        now = asyncio.get_running_loop().time()
        commits = self.group.mark().answers
        if commits != self._commits or not commits:
            self._commits = commits
            self._committed_at = now
        return now - self._committed_at > STARVED_S

    def _start(self, name: str = "") -> None:
        member = self.kind(
            name or f"{self.group.name}{self.started}",
            self.environment,
            self.workload,
            Random(self.random.getrandbits(64)),
            self.member_settings,
            self.history,
            self.group,
        )
        self.started += 1
        self.members[asyncio.create_task(member.run())] = member

    async def _kill(self, task: asyncio.Task[None]) -> None:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        self._ended(task)

    def _ended(self, task: asyncio.Task[None]) -> None:
        member = self.members.pop(task)
        self.read += member.read
        self.shares += member.joined
        self.resumed += member.resumed

    async def _change_members(self) -> None:
        """Kill and replace a member, let one leave, or add one."""
        actions = ["kill", "leave"] if len(self.members) > self.member_settings.members else ["kill", "leave", "add"]
        action = self.random.choice(actions)
        self.counts[action] = self.counts.get(action, 0) + 1
        if action == "add":
            self._start()
            return
        task, member = self.random.choice(list(self.members.items()))
        if action == "leave":
            member.leaving = True
            return
        await self._kill(task)
        self._start(member.name if self.member_settings.static else "")
