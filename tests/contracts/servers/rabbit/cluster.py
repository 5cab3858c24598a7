"""Three nodes of minirabbit as the subject of the contracts, and their cases.  The faults hit n1."""

import asyncio
import re
from contextlib import suppress
from dataclasses import replace

from chaos.frame import Violated, wait_until
from minirabbit.cluster.server import ClusterServer
from tests.contracts.cases import Folder, Limit, Procedure
from tests.contracts.servers.rabbit import fairness, power
from tests.contracts.servers.rabbit.subjects import Drained, Rabbit
from tests.contracts.subject import Refused

MEMBERS = "--node-name {host} --cluster n1=n1:25672,n2=n2:25672,n3=n3:25672 --cluster-secret known-to-all-three-nodes"
JOIN_S = 6.0
QUORUM = {"x-queue-type": "quorum"}
SAYS_LOSS = "may have been lost|begin empty"


class ThreeNodes(Rabbit):
    """An item is a message in a quorum queue.  Clients use the first node that serves."""

    hosts = ("n1", "n2", "n3")
    server_class, options = ClusterServer, MEMBERS
    queues = {"items": QUORUM}  # noqa: RUF012

    def member(self, name):
        return self.servers[name].broker.cluster

    def serving(self):
        return [name for name in self.hosts if self.is_ready(name) and self.member(name).serving]

    @property
    def dialled(self):
        return (self.serving() or self.hosts)[0]

    async def start(self, *names):
        """Start nodes, and wait until they have joined.  Raises Refused if one has ended or stays apart."""
        try:
            with suppress(TimeoutError):
                async with asyncio.timeout(JOIN_S):
                    await super().start(*names)
        finally:
            with suppress(Violated):
                await wait_until("joins", lambda: self.serving() == list(filter(self.is_ready, self.hosts)), JOIN_S)
        if apart := set(names or self.hosts) - set(self.serving()):
            raise Refused(f"{min(apart)} has not joined")

    async def on(self, name, action):
        """Call `action` in the process of a node, and return its result."""

        async def act():
            self.servers[name].begin_turn()
            return action()

        return await self.world.spawn(name, act())

    async def elect(self, name):
        """Let the leader hand over to this node."""
        wanted = self.member(name).id
        while (leader := self.member(name).leader) != wanted:
            if leader is not None:
                driver = self.member(self.hosts[leader - 1]).log.driver
                await self.on(self.hosts[leader - 1], lambda driver=driver: driver.transfer_leadership(wanted))
            await asyncio.sleep(0.2)


# -- folders --------------------------------------------------------------------------------------------------------------


class WithClassicQueue(ThreeNodes):
    """The items with odd numbers are in a classic queue of n1.  They may be missing only if n1 says so, or stays apart."""

    options = f"{MEMBERS} --cluster-snapshot-after 5000"
    queues = {"items": QUORUM, "classic": {}}  # noqa: RUF012
    segment_bytes = 100_000

    async def write(self, items):
        await super().write({number: item for number, item in items.items() if number % 2 == 0})
        async with self.client() as client:
            await self.confirmed(client, "classic", [item for number, item in items.items() if number % 2])

    async def read(self):
        classic = [item for item in self.owed if int(item.split()[1]) % 2]
        if self.dialled != "n1":
            assert not self.runs("n1") or any("cluster" in record.getMessage() for record in self.log)
            self.queues = {"items": QUORUM}
        elif not any(re.search(SAYS_LOSS, record.getMessage()) for record in self.log):
            classic = []
        return [*classic, *await super().read()]


AS_ONE_NODE = "only this node has its classic queues, so it cannot know that they were newer"
UNSEEN = {("data", "older"): AS_ONE_NODE, ("data/classic", "older"): AS_ONE_NODE}
FOLDERS = {"three nodes": Folder(WithClassicQueue, SAYS_LOSS, unseen=UNSEEN)}


# -- power ----------------------------------------------------------------------------------------------------------------


class ManySnapshots(WithClassicQueue):
    options = f"{MEMBERS} --cluster-snapshot-after 1000"


async def put_until_a_snapshot_is_saved(subject):
    await subject.put(range(2, 6))
    await asyncio.sleep(0.1)


async def lose_the_log(subject):
    await subject.put(range(2))
    await subject.stop("n1")
    disk = subject.world.host("n1").disk
    for name in disk.listdir("data/raft/journal"):
        disk.unlink(f"data/raft/journal/{name}")
    disk.fsync_dir("data/raft/journal")


POWER = {
    "three nodes: a refill": Procedure(ThreeNodes, lose_the_log, lambda subject: subject.start("n1")),
    "three nodes: a snapshot": Procedure(ManySnapshots, power.putting(2), put_until_a_snapshot_is_saved),
}


# -- limits ---------------------------------------------------------------------------------------------------------------


class FullBacklog(ThreeNodes, Drained):
    options = f"{MEMBERS} --cluster-backlog-limit 40000"


class SmallReserve(ClusterServer):
    reserve_bytes = 30_000


class FullDisk(ThreeNodes, Drained):
    """The disk alarm stops all publishers long before the log is due for a snapshot."""

    server_class, options = SmallReserve, f"{MEMBERS} --disk_free_limit.absolute 10000"
    item_bytes = 1000

    async def write(self, items):
        await super().write(items)
        await asyncio.sleep(0.5)  # a node looks at its disk once a second


class CompetingSnapshots(FullDisk):
    """All nodes take snapshots at the same time, and only the use of a reserve raises the alarm."""

    options = f"{MEMBERS} --disk_free_limit.absolute 0 --cluster-snapshot-after 30000"


MEMORY_LIMIT = {"the backlog of a cluster": Limit(FullBacklog)}
FULL_DISK = {
    "three nodes": Limit(FullDisk, 200_000),
    "three nodes on one disk": Limit(CompetingSnapshots, 500_000, is_shared=True),
}


# -- fairness -------------------------------------------------------------------------------------------------------------


class Classic(ThreeNodes, fairness.Large):
    """The watched node is the leader, and the home of the classic queues."""

    async def start(self, *names):
        await super().start(*names)
        await self.elect("n1")

    async def prober(self):
        await asyncio.sleep(0.05)  # the publishes of the preparation are applied
        return await super().prober()

    def queue(self, name="q"):
        return super().queue(name).local


class Quorum(Classic):
    options = f"{MEMBERS} --default_queue_type quorum"


OF_BOTH = ("purge", "a publisher", "many rejections", "dead-lettering")
OF_CLASSIC = ("a consumer of a long queue", "hanging up with many deliveries")
OF_CLASSIC += ("a wide fanout", "one ack for many", "one requeue for many", "expiry", "paging")
FAIRNESS = {
    f"three nodes, {kind.__name__.lower()}: {name}": replace(fairness.FAIRNESS[name], subject=kind)
    for kind, names in ((Classic, OF_BOTH + OF_CLASSIC), (Quorum, (*OF_BOTH, "one rejection for many")))
    for name in names
}
