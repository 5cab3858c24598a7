"""The faults of `mini chaos kafka`.  Most of them let one follower lag, and then kill its leader.

On one machine, a follower has a record a millisecond after its leader.  A kill at a random moment hardly ever hits that
gap, so a leader that acknowledges too early would pass.  Holding back a follower's fetches makes the gap wide:

    the next leader lags         it lacks the last records or commits, so they must not have been acknowledged
    the other follower lags      the next leader has records without an acknowledgement, so it must recognize their retries
    the next in line lags long   it leaves the ISR, and records are acknowledged without it, so it must not be elected

The last round kills no broker, but a member of a consumer group (groups/vanishing.py).
"""

import asyncio
from collections.abc import Awaitable, Callable
from random import Random

from chaos import timeline
from chaos.frame import Violated
from chaos.kafka.clients import TOPIC
from chaos.kafka.groups.vanishing import MEMBERS, VanishingMember
from chaos.kafka.own_load import OwnLoad
from chaos.kafka.real_cluster import RealCluster
from chaos.real import drop_held

AIMS = {
    "kill_leader": "a leader",
    "kill_coordinator": "the coordinator",
    "kill_before_retry": "retries",
    "kill_controller": "the controller",
    "kill_after_shrink": "a shrunken ISR",
    "kill_member": "a consumer group",
}
"""The fault of each round, and what it aims at."""
FAULTS = tuple(AIMS)
SETTINGS = {
    "offsets.topic.num.partitions": "1",  # so the leader of partition 0 of OFFSETS_TOPIC coordinates every group
    "replica.lag.time.max.ms": "2000",  # well above LAG_S, so that a short lag leaves the ISR as it is
    "group.min.session.timeout.ms": str(MEMBERS.timeouts.session_ms),
    "group.initial.rebalance.delay.ms": "200",
}
OFFSETS_TOPIC = "__consumer_offsets"
LAG_S = 0.7
SERVED_S = 30.0


class AimedKills:
    """Each of FAULTS is a method, which returns when a killed broker is started again.  They raise Violated, ChildError."""

    def __init__(self, cluster: RealCluster, load: OwnLoad, random: Random) -> None:
        self._cluster = cluster
        self._load = load
        self._random = random
        self._groups: list[VanishingMember] = []

    @property
    def read_twice(self) -> int:
        """How many records the consumer groups have read a second time."""
        return sum(group.read_twice for group in self._groups)

    async def kill_leader(self) -> None:
        partition = self._random.randrange(self._cluster.watch.partitions)
        leader, successor, _ = await self._succession(TOPIC, partition)
        await self._kill_ahead_of(leader, successor, f"next in line for partition {partition}")

    async def kill_coordinator(self) -> None:
        coordinator, successor, _ = await self._succession(OFFSETS_TOPIC, 0)
        self._cluster.watch.coordinator = coordinator
        await self._kill_ahead_of(coordinator, successor, f"in the ISR of {OFFSETS_TOPIC}, and next in line")
        self._cluster.watch.coordinator = None

    async def kill_before_retry(self) -> None:
        partition = self._random.randrange(self._cluster.watch.partitions)
        leader, _, last = await self._succession(TOPIC, partition)
        await self._kill_ahead_of(leader, last, f"last in line for partition {partition}")

    async def kill_controller(self) -> None:
        controller = self._cluster.controller()
        assert controller is not None, "a cluster that is in sync has had a controller"
        self._cluster.kill(controller)
        await self._restart_after_failover(controller)

    async def kill_after_shrink(self) -> None:
        partition = self._random.randrange(self._cluster.watch.partitions)
        leader, successor, _ = await self._succession(TOPIC, partition)

        def has_shrunk() -> bool:
            state = self._cluster.watch.leaders[partition]
            # On a busy machine the leader may change meanwhile, and nothing is held back from the new one.
            return successor not in state.isr or state.leader != leader

        async def until_served_without_it() -> None:
            await self._until(f"kafka-{successor} to leave the ISR of partition {partition}", has_shrunk)
            await self.until_served()

        await self._kill_ahead_of(leader, successor, f"next in line for partition {partition}", until_served_without_it)

    async def kill_member(self) -> None:
        group = VanishingMember(f"readers-{len(self._groups) + 1}", self._cluster, self._load, self._random)
        self._groups.append(group)
        try:
            await group.play()
        except Violated as violated:  # the brokers still serve, so the test ends as after any client's violation
            self._load.faults.append(str(violated))

    async def until_served(self) -> None:
        """Wait until all clients are served, or one has seen a violation."""
        since = self._load.now()
        await self._until("writes and commits to be acknowledged", lambda: self._load.is_served_since(since))

    async def _until(self, what: str, reached: Callable[[], bool]) -> None:
        """Wait until `reached()` is true, or a client has seen a violation."""
        await self._cluster.wait_until(what, lambda: bool(self._load.faults) or reached(), SERVED_S)

    async def _succession(self, topic: str, partition: int) -> list[int]:
        """Return the leader of a partition, and then its followers in the order in which the controller would elect them."""
        state = await self._cluster.state_of(topic, partition)
        return [state.leader, *(node for node in state.replicas if node != state.leader)]

    async def _kill_ahead_of(
        self, leader: int, follower: int, role: str, lag: Callable[[], Awaitable[None]] = lambda: asyncio.sleep(LAG_S)
    ) -> None:
        """Hold back the fetches of `follower` until `lag` returns, and then kill `leader`."""
        fetches, _ = self._cluster.links[follower, leader]  # the second relay leads to the controller
        timeline.fault(f"kafka-{follower}'s fetches are held back; it is {role}")
        fetches.hold()
        try:
            await lag()
            self._cluster.kill(leader)
        finally:
            drop_held(fetches)
        await self._restart_after_failover(leader)

    async def _restart_after_failover(self, node: int) -> None:
        partitions = self._cluster.watch.leaders.values()
        await self._cluster.wait_until(
            f"other brokers to take over from kafka-{node}",
            lambda: all(each.leader != node for each in partitions),
            SERVED_S,
        )
        await self.until_served()
        self._cluster.start(node)
