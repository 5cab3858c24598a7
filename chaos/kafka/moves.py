"""A second operator, who moves partitions while the faults go on.  Those of the internal topics move too.

    add_broker   starts a spare broker, which has no replicas yet
    move         gives a few partitions new targets, often with another replication factor, or while they are still moving
    cancel       cancels the reassignments that it has asked for lately
    throttle     sets a rate for the leaders or the followers of a topic; at the lowest rate, no reassignment ends

The clients of the scenario must lose nothing.  When the faults have ended, the throttles are lifted.  Then every move must
end on brokers that were asked for, and only the replicas of a partition may still have its log.

Source: kafka.apache.org/protocol; KIP-73, KIP-455.
"""

import asyncio
import struct
from collections import defaultdict
from random import Random
from typing import Protocol

from chaos.frame import Violated, wait_until
from chaos.kafka import admin, wire
from chaos.kafka.clients import Client, Environment, Workload
from chaos.kafka.nemesis import Nemesis
from chaos.violations import Severity, found_now
from tooling.plurals import listed

ACTIONS = ("add_broker", "move", "cancel", "throttle")
OUTCOMES = ("new target during a move", "other replication factor", "move of an internal topic")
SIDES = ("leader", "follower")
RATES = ("1", "1000", "10000", "100000")
BROKER_RESOURCE = 4
NO_TAGS = b"\0"

Key = tuple[str, int]
"""A topic and the index of a partition."""


class Cluster(admin.Cluster, Protocol):
    """Brokers to which more can be added."""

    def add_broker(self) -> bool:
        """Start a spare broker.  Return False if there is none left."""

    def moving(self) -> list[Key]:
        """Return the partitions whose moves are under way."""


class Mover(Client):
    """Moves the partitions of `topics`, and those of the other operator's topic, which is deleted now and then."""

    def __init__(
        self, environment: Environment, workload: Workload, random: Random, cluster: Cluster, topics: list[str]
    ) -> None:
        super().__init__("mover", environment, workload, random)
        self.cluster = cluster
        self.topics = topics
        self._may_have_one_copy = False
        self._recent: list[Key] = []
        self._targets: defaultdict[Key, list[tuple[int, ...]]] = defaultdict(list)  # all that were asked for
        self._accepted: dict[Key, None] = {}
        self._cancelled: set[Key] = set()

    async def act_during(self, nemesis: Nemesis, faults: asyncio.Task[None]) -> None:
        """Act until the task `faults`, which runs `nemesis`, has ended, and a move was accepted.  Then lift the throttles."""
        self._may_have_one_copy = nemesis.fault_profile.flushed
        try:
            actions = ["add_broker", "move"]
            while actions or not faults.done() or not self._accepted:
                action = actions.pop(0) if actions else self.random.choice(("move", "move", *ACTIONS))
                if await getattr(self, action)():
                    self.cluster.met("operator", action)
                await asyncio.sleep(self.random.uniform(0, nemesis.fault_profile.between_s[1]))
            for side in SIDES:
                while not await admin.configure(self, BROKER_RESOURCE, "", f"{side}.replication.throttled.rate", None):
                    await self.pause()
        finally:
            self.close()

    async def verify(self, timeout_s: float) -> None:
        """Check the outcome of the reassignments, once all replicas are in sync.  Raises Violated."""
        await wait_until("every move to end", lambda: not self.cluster.moving(), timeout_s)
        for topic, index in self._accepted:
            if topic in self.topics and (topic, index) not in self._cancelled:
                # Any target will do, because a request without a response may have arrived late.
                replicas, targets = self.cluster.replicas(topic)[index], self._targets[topic, index]
                if replicas not in targets:
                    text = f"{topic}-{index} has ended on the brokers {replicas}, not on one of {targets}"
                    found = f"{topic}-{index} is on the brokers {listed(replicas)}, which nobody has asked for"
                    raise Violated(found_now(text, Severity.WRONG, "A reassignment has missed its target.", found))

        def only_replicas_have_logs() -> bool:
            return all(
                set(self.cluster.logs(topic, index)) == set(replicas)
                for topic in self.topics
                for index, replicas in enumerate(self.cluster.replicas(topic))
            )

        await wait_until("the logs of removed replicas to go away", only_replicas_have_logs, timeout_s, timeout_s / 100)

    # Each action returns whether it was carried out.

    async def add_broker(self) -> bool:
        return self.cluster.add_broker()

    async def move(self) -> bool:
        topic = self.random.choice([*self.topics, *self.topics, admin.OWN_TOPIC])
        before = self.cluster.replicas(topic)
        moving = self.cluster.moving()
        count = min(len(before), self.random.choice((1, 2, 10)))
        targets = {index: self._target(topic, before[index]) for index in self.random.sample(range(len(before)), count)}
        for index, target in targets.items():
            self._targets[topic, index].append(target)
            self._recent.append((topic, index))
        accepted = await self._reassign(topic, dict(targets))
        for index in accepted:
            self._accepted[topic, index] = None
            is_moving = (topic, index) in moving
            resized = not is_moving and len(targets[index]) != len(before[index])
            for outcome, happened in zip(OUTCOMES, (is_moving, resized, topic.startswith("__")), strict=True):
                if happened:
                    self.cluster.met("operator", outcome)
        return bool(accepted)

    async def cancel(self) -> bool:
        recent = dict.fromkeys(self._recent)
        self._recent = []
        self._cancelled.update(recent)
        accepted = []
        for topic in dict.fromkeys(topic for topic, _ in recent):
            accepted += await self._reassign(topic, {index: None for name, index in recent if name == topic})
        return bool(accepted)

    async def throttle(self) -> bool:
        prefix = f"{self.random.choice(SIDES)}.replication.throttled"
        topic = self.random.choice(self.topics)
        listed = await admin.configure(self, admin.TOPIC_RESOURCE, topic, f"{prefix}.replicas", "*")
        return listed and await admin.configure(self, BROKER_RESOURCE, "", f"{prefix}.rate", self.random.choice(RATES))

    # Steps

    def _target(self, topic: str, replicas: tuple[int, ...]) -> tuple[int, ...]:
        """Draw a target.  Without an fsync for each write, the nemesis relies on min.insync.replicas copies."""
        nodes = self.cluster.nodes()
        least = 1 if self._may_have_one_copy else self.cluster.min_isr(topic)
        running = tuple(filter(self.cluster.running, replicas))
        if least <= len(running) < len(replicas) and self.random.random() < 0.5:
            return running  # the others learn of the reassignment only at their next start
        wanted = self.random.choice((len(replicas), len(replicas) - 1, self.random.randint(1, 4)))
        return tuple(self.random.sample(nodes, min(len(nodes), max(least, wanted))))

    async def _reassign(self, topic: str, targets: dict[int, tuple[int, ...] | None]) -> list[int]:
        """Send AlterPartitionReassignments, in which None cancels.  Return the partitions that were accepted.

        This request only has the compact layout: a short list or text begins with one byte, its length plus one.
        """
        body = NO_TAGS + struct.pack(">iBB", admin.TIMEOUT_MS, 2, len(topic) + 1) + topic.encode()
        body += bytes([len(targets) + 1])
        for index, target in targets.items():
            brokers = target or ()
            body += struct.pack(f">iB{len(brokers)}i", index, len(brokers) + 1 if target else 0, *brokers) + NO_TAGS
        response = await self.ask_anyone(wire.ALTER_PARTITION_REASSIGNMENTS, body + NO_TAGS + NO_TAGS)
        if response is None:
            return []
        response.raw(len(NO_TAGS) + 9 + len(topic) + 1)  # a time, no error, no message, and the one topic
        accepted = []
        for _ in targets:
            index = response.take("i")
            error = response.take("h")
            length = response.take("B")
            if length > 127:  # the length of a long message takes a second byte
                length += 128 * (response.take("B") - 1)
            response.raw(max(0, length - 1) + len(NO_TAGS))
            accepted += [] if error else [index]
        return accepted
