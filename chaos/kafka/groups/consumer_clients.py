"""A member of the consumer protocol.  The `GroupMembers` of clients.py starts and ends these members too.

    heartbeat -> commit and give up what was revoked -> resume what is new -> read or commit -> heartbeat ...

Like Kafka's own consumers, it goes on reading while its coordinator cannot be reached.  It also makes the coordinator's
job hard.  It is slow to give a partition up, sometimes beyond its rebalance timeout.  It changes its subscription, and
repeats commits of an earlier epoch.  A static member leaves for a while, and comes back with a new member id.

Source: Kafka's `ConsumerMembershipManager`, `ConsumerHeartbeatRequestManager`; KIP-848.
"""

import asyncio
from dataclasses import replace
from typing import Any

from chaos.kafka.clients import TOPIC
from chaos.kafka.groups import consumer_wire
from chaos.kafka.groups.clients import FENCED_INSTANCE, UNKNOWN_MEMBER, Member
from chaos.kafka.groups.consumer_checker import ConsumerGroupHistory
from chaos.kafka.groups.consumer_wire import Assignment, Subscription
from chaos.kafka.transactions.wire import Request
from chaos.kafka.wire import Membership

JOIN = 0
LEAVE = -1
LEAVE_FOR_A_WHILE = -2
GROUP_NOT_FOUND = 69
FENCED_EPOCH = 110
UNRELEASED_INSTANCE = 111
STALE_EPOCH = 113
JOIN_AGAIN = (UNKNOWN_MEMBER, GROUP_NOT_FOUND, FENCED_INSTANCE, FENCED_EPOCH, UNRELEASED_INSTANCE)
REFUSED_COMMIT = (UNKNOWN_MEMBER, GROUP_NOT_FOUND, STALE_EPOCH)
SUBSCRIPTIONS = (TOPIC, ""), (None, "ch[a-z]+s"), (None, "")
"""A topic and a pattern.  The last subscription is to nothing."""
DELAYS = (0, 0, 0.2, 0.4, 1.2)
"""How long a member keeps a revoked partition, as a part of its rebalance timeout."""
CHANGE_CHANCE = 0.04
"""The probability that a member changes its subscription before a heartbeat, and that a static one leaves for a while."""


class ConsumerMember(Member):
    """One member, from its start until it dies or leaves.

    assigned   what the coordinator last told it
    held       what it reports as its own: the assigned partitions, and the revoked ones until it gives them up
    owned      those held partitions whose offsets it has fetched, so that it can read them
    """

    group: ConsumerGroupHistory

    async def run(self) -> None:
        self._reset(new_id=True)
        self._subscribe(SUBSCRIPTIONS[:2])
        try:
            while not self.leaving and not self.environment.over:
                await self._heartbeat()
                await self._give_up_revoked()
                await self._work()
                await asyncio.sleep(self.random.uniform(*self.workload.think_s))
            await self._leave()
        finally:
            self.group.is_out(self.me.member)
            self.close()

    def _reset(self, new_id: bool) -> None:
        """Drop all partitions, and let the next heartbeat join the group."""
        self.group.is_out(self.me.member)
        member_id = f"{self.name}/{self.random.getrandbits(32):x}" if new_id else self.me.member
        self.me = replace(self.me, generation=JOIN, member=member_id)
        self.assigned = Assignment()
        self.owned = []
        self.held: set[int] = set()
        self.topic_id = b""
        self.reported: set[int] | None = None  # None: the next heartbeat has all fields
        self.give_up_at: float | None = None

    def _subscribe(self, choices: tuple[tuple[str | None, str], ...]) -> None:
        assignor = self.random.choice(("uniform", "range"))
        self.subscription = Subscription(
            *self.random.choice(choices), assignor, self.member_settings.timeouts.rebalance_ms
        )
        self.reported = None

    async def _call(self, request: Request) -> tuple[int, int, Any] | None:
        """Ask the coordinator.  Return its node, the error and the result, or None if no response comes."""
        result = await self._ask(request.key, request.body, version=request.version)
        return (result[0], *request.read(result[1])) if result else None

    # -- heartbeats -----------------------------------------------------------------------------------------------------

    async def _heartbeat(self) -> bool:
        """Send a heartbeat if one is due, and take its assignment."""
        now = asyncio.get_running_loop().time()
        if now < self._heartbeat_at:
            return True
        self._heartbeat_at = now + self.member_settings.heartbeat_s
        await self._change_sometimes()

        # Send only what has changed.
        reported, self.reported, sent_at = self.reported, None, self.group.marks()
        owned = None if reported == self.held else Assignment(self.topic_id, tuple(sorted(self.held)))
        subscription = self.subscription if reported is None else None
        result = await self._call(consumer_wire.heartbeat(self.group.name, self.me, subscription, owned))
        if result is None:
            return True
        node, error, (epoch, assignment) = result
        if error in JOIN_AGAIN:
            self._reset(new_id=False)
        elif self._in_step(error, "sends a heartbeat"):
            self._take(epoch, assignment)
            self.group.holds(node, sent_at, self.me.member, epoch, sorted(self.held))
        return True

    def _take(self, epoch: int, assignment: Assignment | None) -> None:
        self.reported = set(self.held)
        if epoch != self.me.generation:
            self.before = [(self.me, partition, self.positions[partition]) for partition in self.owned] or self.before
            self.me = replace(self.me, generation=epoch)
        if assignment is not None:
            if assignment != self.assigned:
                self.joined += 1
            self.assigned, self.topic_id = assignment, assignment.topic_id or self.topic_id
            self.held.update(assignment.partitions)

    async def _change_sometimes(self) -> None:
        """Change the subscription, or restart a static member.  Towards the end of the run, every member reads the topic."""
        if self.environment.draining:
            if not self.subscription.topic and not self.subscription.pattern:
                self._subscribe(SUBSCRIPTIONS[:2])
        elif self.random.random() < CHANGE_CHANCE:
            self._subscribe(SUBSCRIPTIONS)
        elif self.member_settings.static and self.random.random() < CHANGE_CHANCE:
            await self._leave()

    async def _leave(self) -> None:
        last = replace(self.me, generation=LEAVE_FOR_A_WHILE if self.member_settings.static else LEAVE)
        self._reset(new_id=True)
        await self._call(consumer_wire.heartbeat(self.group.name, last, None, None))

    # -- partitions -----------------------------------------------------------------------------------------------------

    async def _give_up_revoked(self) -> None:
        """Give up the revoked partitions, after a drawn delay."""
        revoked = self.held.difference(self.assigned.partitions)
        now = asyncio.get_running_loop().time()
        if revoked and self.give_up_at is None:
            self.give_up_at = now + self.member_settings.rebalance_s * (
                0 if self.environment.draining else self.random.choice(DELAYS)
            )
        if self.give_up_at is None or now < self.give_up_at:
            return
        read = sorted(revoked.intersection(self.owned))
        if read:
            await self._commit(read[0])  # only one, because the member sends no heartbeat meanwhile
        for partition in read:
            self.before.append((self.me, partition, self.positions[partition]))
            self.owned.remove(partition)
        self.held -= revoked
        self.group.gave_up(self.me.member, revoked)
        self.give_up_at = None
        self._heartbeat_at = now

    async def _work(self) -> None:
        """Resume one new partition, or else read or commit one.  Partitions that the operator adds have no records."""
        new = [each for each in self.assigned.partitions if each in self.positions and each not in self.owned]
        if new and await self._resume_at_commit(new[0]):
            self.owned.append(new[0])
        elif self.owned and not new:
            await self._step(self.random.choice(self.owned))

    async def _commit_as(self, by: Membership, partition: int, offset: int) -> bool:
        """Send a commit.  One of an earlier epoch is sent only after the member's epoch has risen."""
        if by is not self.me and by.generation >= self.me.generation:
            return True
        history = self.group.of[partition]
        sent_at = history.mark()
        commit = history.commits(partition, by.generation, offset)
        result = await self._call(consumer_wire.commit(self.group.name, by, TOPIC, partition, offset))
        if result is not None:
            node, error, _ = result
            if error in REFUSED_COMMIT:
                history.was_refused(partition, commit)
            elif self._in_step(error, "commits"):
                history.was_committed(node, sent_at, partition, commit)
        return True
