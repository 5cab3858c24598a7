"""The cases of Redis Cluster.  redis.py adds them to its tables, and test_redis_cluster.py has the rest.

The real protocol cannot keep these contracts, so the cases show what happens instead:

    lost disk        A node without nodes.conf is a new node.  It stays outside until an operator adds it.
    readiness        An operator can form a cluster only of nodes that answer.  So a ready node may reply CLUSTERDOWN.
    full disk        A node that cannot make a vote or a claim durable exits.
    access control   The bus has no authentication.  A node warns of that.
    DNS              Nodes know each other by their IP addresses, so no name can fail.  An address may change.
"""

import asyncio
from collections import defaultdict
from contextlib import suppress
from functools import partial

from chaos.frame import LOST, wait_until
from chaos.lost_disk import replace_disk
from chaos.planted import Change
from chaos.redis.host import EndedByClients
from chaos.redis.wire import ReplyError, as_bytes
from chaos.redis_cluster.admin import SLOTS, Admin
from durable.replace_file import replace_file
from miniredis.cluster import messages
from miniredis.cluster.cluster import Cluster
from miniredis.cluster.sockets import Bus
from miniredis.persistence.snapshotter import StepSnapshotter
from miniredis.server import Server
from miniredis.settings.options import OPTIONS
from serving.readers import read_arguments
from tests.contracts.cases import Clocks, Folder, Job, Procedure, Scenario, Stop
from tests.contracts.scenarios import RECOVERY_S, started_with_items
from tests.contracts.subject import Refused, Subject

PORT, BUS_PORT = 6379, 16379
A, B, C, REPLICA = (f"10.0.0.{number}" for number in (1, 2, 3, 4))
TAGS, SLOT_OF_A = "bca", 3300  # each of three masters has one of these hash tags; "b" is in that slot


class Sharded(Subject):
    """Three masters, and a replica of the first.  Their files say that they are a cluster already."""

    hosts = (A, B, C, REPLICA)
    folder = "state"  # it has only nodes.conf
    options = "--cluster-node-timeout 4000 --cluster-replica-validity-factor 0"

    def __init__(self, world):
        super().__init__(world)
        self.admin = Admin({name: (name, PORT) for name in self.hosts})
        self.admin.members += self.hosts
        self.admin.ids = {name: world.random(name).randbytes(20).hex() for name in self.hosts}
        for name in self.hosts:
            lines = [*(self._line(other, name) for other in self.hosts), "vars currentEpoch 3 lastVoteEpoch 0", ""]
            world.host(name).disk.mkdir(self.folder)
            replace_file(world.host(name).disk, "state/nodes.conf", "\n".join(lines).encode())

    def _line(self, name, viewer):
        ids, masters = self.admin.ids, [each for each in self.hosts if each != REPLICA]
        start = f"{ids[name]} {name}:{PORT}@{BUS_PORT} {'myself,' * (name == viewer)}"
        if name == REPLICA:
            return f"{start}slave {ids[A]} 0 0 1 connected"
        first, end = (SLOTS * (masters.index(name) + step) // len(masters) for step in (0, 1))
        return f"{start}master - 0 0 {masters.index(name) + 1} connected {first}-{end - 1}"

    def build(self, host, request_stop):
        host.disk.mkdir(self.folder)
        line = "--bind * --protected-mode no --hz 2 --appendonly yes --appendfsync always --repl-diskless-sync-delay 0"
        line += f" --cluster-enabled yes --cluster-config-file state/nodes.conf {self.options}"
        snapshotter = StepSnapshotter(host.disk, asyncio.get_running_loop().call_later)
        machine = {"clock": host.clock, "random": host.random, "disk": host.disk, "snapshotter": snapshotter}
        server = Server(OPTIONS.load(read_arguments(line.split()).given), **machine)
        server.use_host(EndedByClients(server))
        server.request_stop = request_stop
        return server

    def restore(self, images, age_s):
        for name in images:
            replace_disk(self.world, name)  # or a missing nodes.conf would still be there
        super().restore(images, age_s)

    async def agreed(self):
        return await self.admin.insist(self.admin.check, RECOVERY_S)

    async def route(self, commands):
        """Send each command to the node that serves it, and return the replies in any order.  Raises Refused."""
        pending, replies = {(B, False): commands}, []
        for _ in range(4):
            batches, pending = pending, defaultdict(list)
            for (name, asking), batch in batches.items():
                async with asyncio.timeout(5), self.admin.cluster.connected(name) as client:
                    sent = [as_bytes(each) for command in batch for each in (*[["ASKING"]] * asking, command)]
                    answers = (await client.pipeline(sent))[asking :: 1 + asking]
                for command, answer in zip(batch, answers, strict=True):
                    if not isinstance(answer, ReplyError):
                        replies.append(answer)
                    elif answer.code in ("MOVED", "ASK") and (host := str(answer).split()[2].partition(":")[0]):
                        pending[host, answer.code == "ASK"].append(command)
                    else:
                        raise Refused(str(answer))
        if pending:
            raise Refused("too many redirections")
        return replies

    async def patiently(self, commands):
        """Route `commands`, and try again while the cluster is down."""
        for _ in range(int(RECOVERY_S)):
            with suppress(Refused, *LOST):
                return await self.route(commands)
            await asyncio.sleep(1)
        return await self.route(commands)

    async def write(self, items):
        await self.patiently([("SET", key_of(number), item) for number, item in items.items()])

    async def delete(self, numbers):
        await self.patiently([("DEL", key_of(number)) for number in numbers])

    async def read(self):
        numbers = sorted(int(item.split()[1]) for item in self.allowed | self.owed)
        return filter(None, await self.patiently([("GET", key_of(number)) for number in numbers]))


class TwoMasters(Sharded):
    hosts = (A, B)

    async def prober(self):
        return partial(self.admin.ask, A, "TIME")


class WithEditedDir(TwoMasters):
    """Two masters.  The file `edited` says that the operator has written the new `dir` into a node's configuration.

    The operator also does that if a start in the old folder is refused, because its log is marked as superseded.
    """

    def build(self, host, request_stop):
        has_moved = host.disk.exists("edited") or host.disk.exists("appendonlydir/appendonly.aof.superseded")
        folder = "moved" if has_moved else "."
        self.options = f"{TwoMasters.options} --enable-protected-configs yes --dir {folder}"
        return super().build(host, request_stop)


def key_of(number):
    return f"{{{TAGS[number % 3]}}}{number}"


async def write_and_replicate(subject, first):
    await subject.put(range(first, first + 9))
    await subject.agreed()


async def the_target_restarts_and_a_slot_moves(subject):
    await subject.stop(B)
    await subject.start(B)
    await subject.agreed()
    await subject.admin.move(SLOT_OF_A, A, B)
    await subject.put([6])


async def a_node_changes_its_dir(subject):
    disk = subject.world.host(A).disk
    disk.mkdir("moved")
    disk.mkdir("moved/state")
    await subject.admin.ask(A, "CONFIG", "SET", "dir", "moved")
    replace_file(disk, "edited", b"")
    await subject.put([6])


async def a_flood_of_pings(subject):
    """A stranger sends them in one write, and reads the replies."""
    ping, count = messages.encode(messages.Message(messages.Type.PING, "f" * 40)), 1500
    reader, writer = await asyncio.open_connection(A, BUS_PORT)
    writer.write(ping * count)
    await reader.readexactly(len(ping) * count)
    writer.close()


async def a_key_expires(subject):
    await subject.patiently([("SET", "{b}brief", "x", "PX", 300)])
    databases = [server.engine.databases[0] for server in subject.servers.values()]
    await wait_until("the expiry", lambda: not any(b"{b}brief" in each.values for each in databases), RECOVERY_S)


async def a_pause_while_a_pong_is_due(subject):
    await started_with_items(subject)
    subject.world.pause(B)
    await asyncio.sleep(2.5)
    subject.world.pause(A)
    await asyncio.sleep(90)
    for name in (A, B):
        subject.world.resume(name)
        await asyncio.sleep(0.2)
    assert not subject.said("state changed: fail")


async def failovers_under_wrong_clocks(subject):
    traffic = await started_with_items(subject)
    for sign, master in ((1, A), (-1, REPLICA)):
        for number, name in enumerate(subject.hosts):
            subject.world.set_clock(name, sign * (-1) ** number * 3_600_000)
        await subject.agreed()
        await subject.stop(master)
        await subject.put([1002])
        await traffic.check()
        await subject.start(master)


async def a_master_returns_as_a_new_node(subject):
    """Its replica takes over, and does not copy the empty node at the old address."""
    traffic = await started_with_items(subject)
    await subject.agreed()
    await subject.stop(A)
    await subject.put([1002])
    replace_disk(subject.world, A)
    await subject.start(A)
    await asyncio.sleep(3)
    await traffic.check()
    for name in subject.hosts[1:]:
        await subject.admin.ask(name, "CLUSTER", "FORGET", subject.admin.ids[A])
    subject.admin.members.remove(A)
    await subject.admin.add_node(A, REPLICA, RECOVERY_S)
    await subject.agreed()
    assert await subject.admin.ask(A, "DBSIZE") == await subject.admin.ask(REPLICA, "DBSIZE") > 0


async def a_master_returns_as_a_new_node_at_once(subject):
    """The empty node is there before the failover.  The replica sees its new id, keeps the data, and takes over."""
    traffic = await started_with_items(subject)
    await subject.agreed()
    await subject.stop(A)
    replace_disk(subject.world, A)
    await subject.start(A)
    await asyncio.sleep(3)
    assert await subject.admin.ask(REPLICA, "DBSIZE") > 0
    await traffic.check()


async def a_master_moves(subject):
    """A master restarts with another IP address, as a container may.  The cluster must find it there."""
    traffic, world = await started_with_items(subject), subject.world
    await subject.stop(C)
    world.host(moved := "10.0.0.9").disk.restore(subject.images()[C])
    subject.admin.cluster = Admin({name: (name, PORT) for name in (*subject.hosts, moved)}).cluster
    await subject.start(moved)
    await traffic.check()


async def a_ready_master_waits_for_news(subject):
    """A master that was replaced restarts in a network partition.  It must not serve its old data."""
    await started_with_items(subject)
    await subject.agreed()
    await subject.stop(A)
    await subject.put([1002])
    subject.world.network.partition([A], subject.hosts[1:])
    await subject.start(A)
    assert b"cluster_state:fail" in await subject.admin.ask(A, "CLUSTER", "INFO")


FOLDERS = {"nodes.conf": Folder(Sharded, says_loss="cannot read the cluster config", run=write_and_replicate)}
POWER = {
    "a slot moves": Procedure(TwoMasters, lambda subject: subject.put(range(4)), the_target_restarts_and_a_slot_moves),
    "CONFIG SET dir": Procedure(WithEditedDir, lambda subject: subject.put(range(4)), a_node_changes_its_dir),
}
FAIRNESS = {"a flood on the cluster bus": Job(TwoMasters, Sharded.agreed, a_flood_of_pings)}
LOST_DISK = {
    "a master of a cluster": Scenario(Sharded, a_master_returns_as_a_new_node),
    "a master of a cluster, at once": Scenario(Sharded, a_master_returns_as_a_new_node_at_once),
}
STOPS = {"a cluster": Stop(Sharded)}
CLOCKS = {
    "a cluster": Clocks(TwoMasters, a_key_expires, blames="is down|state changed: fail"),
    "a pong is due": Scenario(TwoMasters, a_pause_while_a_pong_is_due),
    "failovers in a cluster": Scenario(Sharded, failovers_under_wrong_clocks),
}
NAMES = {"a master of a cluster moves": Scenario(Sharded, a_master_moves)}
READY = {"a replaced master of a cluster": Scenario(Sharded, a_ready_master_waits_for_news)}
# fmt: off
PLANTED_BUGS = {
    "POWER, cluster": ("a slot moves", Change(Bus._store, "replace_file(self.disk, self.path, text.encode())", "pass")),
    "CLOCKS, cluster": ("a pong is due",
                        Change(Cluster.running_ms, "self._running.read()", "self.engine.monotonic_ms()")),
    "READY, cluster": ("a replaced master of a cluster", Change(Cluster.start, "if view.others:", "if False:")),
}
# fmt: on
