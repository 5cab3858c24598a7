"""The last round of `mini chaos kafka`: one of the two members of a consumer group vanishes without LeaveGroup.

    both read and commit ── one reads beyond its commits, and vanishes ── its session expires
        ── the other gets all partitions, and resumes at the last commits ── it reads some records a second time

The members (clients.py) and the checker (checker.py) are those of the simulation.
"""

import asyncio
from collections.abc import Callable
from dataclasses import replace
from random import Random

from chaos import recording, timeline
from chaos.frame import Violated, cancel, fork
from chaos.kafka.groups.checker import GroupHistory
from chaos.kafka.groups.clients import Member, MemberSettings
from chaos.kafka.own_load import WORKLOAD, OwnLoad
from chaos.kafka.real_cluster import RealCluster
from chaos.kafka.wire import Stored
from chaos.timeline import Moment
from chaos.violations import Severity, with_story
from tooling.plurals import listed, words_for

MEMBERS = MemberSettings(session_s=2.0, rebalance_s=2.0, heartbeat_s=0.2)
HEARTBEATS_MAX = round(2 * MEMBERS.session_s / MEMBERS.heartbeat_s)
"""A coordinator that accepts so many heartbeats in a row has been running for two sessions, however busy its machine is."""
STEP_S = 30.0


class ObservedMember(Member):
    """A member that notes where it has resumed, and how many of its heartbeats were accepted in a row."""

    def __init__(self, name: str, load: OwnLoad, random: Random, group: GroupHistory) -> None:
        super().__init__(name, load, WORKLOAD, random, MEMBERS, load.history, group)
        self.resumed_at: dict[int, int] = {}  # partition -> offset, in the present generation
        self.accepted_heartbeats = 0

    async def _join(self) -> bool:
        self.resumed_at.clear()
        return await super()._join()

    async def _resume_at_commit(self, partition: int) -> bool:
        has_resumed = await super()._resume_at_commit(partition)
        if has_resumed:
            self.resumed_at[partition] = self.positions[partition]
        return has_resumed

    async def _heartbeat(self) -> bool:
        was_due_at = self._heartbeat_at
        goes_on = await super()._heartbeat()
        if self._heartbeat_at != was_due_at:  # a heartbeat was sent
            is_accepted = goes_on and self.coordinator is not None
            self.accepted_heartbeats = self.accepted_heartbeats + 1 if is_accepted else 0
        return goes_on


class VanishingMember:
    """One round, with a new group that is called `name`."""

    def __init__(self, name: str, cluster: RealCluster, load: OwnLoad, random: Random) -> None:
        self._cluster = cluster
        self._load = load
        self._partitions = range(cluster.watch.partitions)
        self._group = GroupHistory(name, len(self._partitions))
        self._victim = ObservedMember("member-1", load, fork(random), self._group)
        self._survivor = ObservedMember("member-2", load, fork(random), self._group)
        self._tasks: dict[Member, asyncio.Task[None]] = {}

    @property
    def read_twice(self) -> int:
        """How often a member has read a record that the group had read before."""
        distinct = sum(map(len, self._group.consumed.values()))
        return self._victim.read + self._survivor.read - distinct

    async def play(self) -> None:
        """Play the round.  Raises Violated, ChildError."""
        self._tasks = {member: asyncio.create_task(member.run()) for member in (self._victim, self._survivor)}
        try:
            await self._until("two members to share the partitions, and to commit", self._is_shared)
            timeline.step(f"two members of a consumer group read and commit; member-1 has {named(self._victim.owned)}")
            await self._vanish()
            await self._take_over()
            await self._verify_nothing_skipped()
        finally:
            await cancel(list(self._tasks.values()))

    def _is_shared(self) -> bool:
        have_partitions = all(member.owned for member in self._tasks)
        return have_partitions and all(self._group.committed(partition) > 0 for partition in self._partitions)

    async def _vanish(self) -> None:
        """Let the victim read beyond its commits, and end it.  Otherwise, it might leave nothing to read again."""
        victim = self._victim
        victim.member_settings = replace(MEMBERS, commit_chance=0.0)
        read_before = victim.read

        def is_ahead() -> bool:
            ahead = [each for each in victim.owned if victim.positions[each] > self._group.committed(each)]
            return victim.read > read_before and bool(ahead)

        await self._until("member-1 to read on", is_ahead)
        recording.fault("killed", victim.name)
        timeline.fault(f"member-1 vanishes without leaving its group; it has {named(victim.owned)}")
        await cancel([self._tasks.pop(victim)])

    async def _take_over(self) -> None:
        """Wait until the survivor has resumed in all partitions.  The group's checker judges the offsets."""
        survivor = self._survivor
        vanished_at = self._load.now()
        survivor.accepted_heartbeats = 0

        def has_taken_over() -> bool:
            if len(survivor.resumed_at) == len(self._partitions):
                return True
            if survivor.accepted_heartbeats >= HEARTBEATS_MAX:
                raise Violated(self._abandoned(vanished_at))
            return False

        await self._until("member-2 to get all partitions", has_taken_over)
        timeline.reaction(f"member-2 gets {named(self._victim.owned)} in generation {survivor.me.generation}")
        for partition in self._victim.owned:
            timeline.reaction(
                f"it resumes partition {partition} at the commit {survivor.resumed_at[partition]}; "
                f"member-1 was at {self._victim.positions[partition]}"
            )

    def _abandoned(self, vanished_at: float) -> str:
        """Return the violation that nobody has got the partitions of the victim."""
        survivor = self._survivor
        unread = named([each for each in self._partitions if each not in survivor.owned])
        expiry = Moment(vanished_at + MEMBERS.session_s, f"its session of {MEMBERS.session_s:g} s has run out")
        found = Moment(
            self._load.now(),
            f"kafka-{survivor.coordinator} still tells member-2 of no rebalance, so nobody reads {unread}",
        )
        text = f"group {self._group.name}: nobody has got {unread} after the session of member-1"
        title = "No other member gets the partitions of a member that has vanished."
        return with_story(text, Severity.ERROR, title, expiry, found, set_up_by=[expiry])

    async def _verify_nothing_skipped(self) -> None:
        """Wait until the group has committed more than the victim had read.  It must have read all below its commits."""
        group = self._group
        await self._until(
            "member-2 to commit beyond what member-1 had read",
            lambda: all(group.committed(each) > position for each, position in self._victim.positions.items()),
        )
        below_commits = {}
        for partition in self._partitions:
            values = self._load.history.read[partition]
            offsets = range(group.committed(partition))
            below_commits[partition] = [Stored(offset, values.get(offset, b"")) for offset in offsets]
        group.verify(below_commits)
        timeline.reaction("the group has caught up, and has skipped no record")

    async def _until(self, what: str, reached: Callable[[], bool]) -> None:
        """Wait until `reached()` is true.  The violation that a member has seen is raised at once."""

        def reached_or_raise() -> bool:
            for task in self._tasks.values():
                if task.done():
                    task.result()
            return reached()

        await self._cluster.wait_until(what, reached_or_raise, STEP_S)


def named(partitions: list[int]) -> str:
    """Return partitions for a sentence, such as "partitions 0 and 2"."""
    return f"{words_for(len(partitions), 'partitions')} {listed(sorted(partitions))}"
