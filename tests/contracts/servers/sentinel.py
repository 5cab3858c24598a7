"""The cases of Redis with sentinels for graceful shutdown, clocks, DNS and readiness.  redis.py adds them to its tables."""

import asyncio
import socket

from chaos.clocks import NIGHT_S
from chaos.frame import wait_until
from chaos.lost_disk import replace_disk
from chaos.planted import Change
from chaos.redis.host import WithConfigFile
from chaos.redis.wire import ReplyError
from chaos.redis_ha.clients import NAME, Cluster
from chaos.redis_ha.simulated import SHORT_PERIODS
from durable.replace_file import replace_file
from miniredis import server as redis
from miniredis.persistence.snapshotter import StepSnapshotter
from miniredis.replication.replica import Replica
from miniredis.sentinel import options, reconfiguration
from miniredis.sentinel.group import Group
from miniredis.sentinel.main import UptimeClock
from miniredis.sentinel.sentinel import Sentinel
from miniredis.sentinel.server import Server
from miniredis.settings.options import OPTIONS
from serving.background import Background
from serving.readers import read_redis_conf
from serving.resolver import is_temporary
from tests.contracts.cases import Clocks, Names, Ready, Scenario, Stop
from tests.contracts.scenarios import RECOVERY_S, started_with_items
from tests.contracts.subject import Refused, Subject

FILE = "node.conf"


class Watched(Subject):
    """Sentinels (s), and a master with its replicas (n), which know each other by name.  A client asks a sentinel first."""

    hosts = ("s1", "s2", "n1", "n2")
    down_after_ms, failover_timeout_ms = 5000, 4000
    announces_names = "yes"
    master_name = NAME

    def __init__(self, world):
        super().__init__(world)
        addresses = [
            {name: (name, port) for name in self.hosts if name[0] == kind} for kind, port in (("n", 6379), ("s", 26379))
        ]
        self.cluster = Cluster(*addresses)
        for name in self.hosts:
            self.write_settings(name)

    def write_settings(self, name):
        replace_file(self.world.host(name).disk, FILE, "\n".join(["bind *", *self.lines_of(name), ""]).encode())

    def lines_of(self, name):
        if name in self.cluster.servers:
            lines = ["protected-mode no", "hz 2", "repl-diskless-sync-delay 0", "appendonly yes"]
            return [*lines, f"replica-announce-ip {name}", "" if name == "n1" else "replicaof n1 6379"]
        lines = ["resolve-hostnames yes", f"announce-hostnames {self.announces_names}", f"announce-ip {name}"]
        lines += [f"monitor {NAME} n1 6379 2", f"down-after-milliseconds {NAME} {self.down_after_ms}"]
        return [f"sentinel {line}" for line in (*lines, f"failover-timeout {NAME} {self.failover_timeout_ms}")]

    def build(self, host, request_stop):
        given, machine = read_redis_conf(host.disk.read(FILE).decode()), {"random": host.random, "disk": host.disk}
        if host.name in self.cluster.servers:
            snapshotter = StepSnapshotter(host.disk, asyncio.get_running_loop().call_later)
            server = redis.Server(OPTIONS.load(given), clock=host.clock, snapshotter=snapshotter, **machine)
            server.use_host(WithConfigFile(server, FILE))
            server.request_stop = request_stop
            return server
        machine |= {"clock": UptimeClock(), "resolve": self.resolve, "background": Background()}
        server = Server(options.OPTIONS.load(given), FILE, request_stop=request_stop, **machine)
        server.sentinel.periods, server.tick_s = SHORT_PERIODS, (0.1, 0.2)
        return server

    async def start(self, *names):
        """Start nodes.  If these are all, wait until the sentinels have found them."""
        await super().start(*names)
        if not names:
            await wait_until("all links", self.is_whole, RECOVERY_S)

    def resolve(self, name):
        try:
            return self.world.network.resolve(name)
        except socket.gaierror as error:
            return "" if is_temporary(error) else None

    def groups(self):
        sentinels = filter(self.is_ready, self.cluster.sentinels)
        return [self.servers[name].sentinel.groups[self.master_name] for name in sentinels]

    def is_whole(self):
        """Return whether the sentinels agree, each reaches every other node once, and all replicas follow."""
        return len({group.master.address.host for group in self.groups()}) == 1 and all(
            [each.is_reachable for each in group.instances] == [True] * (len(self.hosts) - 1)
            and all(each.link_is_up and group.has_master_at(each.follows) for each in group.replicas.values())
            for group in self.groups()
        )

    async def ask(self, name, *words):
        try:
            return await self.cluster.ask(name, *words)
        except ReplyError as error:
            raise Refused(str(error)) from None

    async def master(self, sentinel=None):
        """Return the host that this sentinel names, or else one that answers."""
        awake = (
            name for name in self.cluster.sentinels if self.runs(name) and not self.world.host(name).process.paused
        )
        host, _ = await self.ask(sentinel or next(awake, "s1"), "SENTINEL", "GET-MASTER-ADDR-BY-NAME", self.master_name)
        return {ip: name for name, ip in self.world.network.addresses.items()}.get(host.decode(), host.decode())

    async def write(self, items):
        if (master := await self.master()) not in self.hosts:
            raise Refused(f"nobody is at {master}")
        await self.ask(master, "MSET", *(word for pair in items.items() for word in pair))

    async def read(self):
        master = await self.master()
        return await self.ask(master, "MGET", *await self.ask(master, "KEYS", "*"))


class ThreeSentinels(Watched):
    hosts = ("s1", "s2", "s3", "n1", "n2")
    down_after_ms = 1000


class TwoReplicas(Watched):
    hosts = ("s1", "s2", "n1", "n2", "n3")
    failover_timeout_ms = 180_000


class ByAddress(Watched):
    announces_names = "no"


async def a_replica_restarts_during_the_failover(subject):
    """The master stops while the next master lags.  The other replica is away at the promotion."""
    traffic, world = await started_with_items(subject), subject.world
    with traffic.flowing():
        world.pause("n2")
        world.loop.call_later(1.5, world.resume, "n2")
        await asyncio.sleep(0.5)
        await subject.stop("n1")
    await asyncio.sleep(4)
    await subject.stop("n3")
    await wait_until("the promotion", lambda: subject.said("has promoted n2"), RECOVERY_S)
    await asyncio.sleep(0.5)
    await subject.start("n3")
    await wait_until("n3's new master", lambda: subject.servers["n3"].engine.replication.replica.host == "n2", 3)
    await traffic.check()


async def a_failover_happens(subject):
    """Let `down-after-milliseconds` expire."""
    await wait_until("all links", subject.is_whole, RECOVERY_S)
    await subject.stop(old := await subject.master())
    await wait_until(
        "a failover", lambda: all(each.master.address.host != old for each in subject.groups()), RECOVERY_S
    )
    await subject.start(old)


async def a_key_expires(subject):
    await subject.ask(await subject.master(), "SET", "brief", "x", "PX", 300)
    await asyncio.sleep(0.3)
    databases = [subject.servers[name].engine.databases[0] for name in subject.cluster.servers]
    await wait_until("the expiry", lambda: not any(b"brief" in each.values for each in databases), RECOVERY_S)


async def a_leader_sleeps(subject):
    """A sentinel begins a failover and falls asleep.  When it wakes up, it must first learn what has happened."""
    traffic, world = await started_with_items(subject), subject.world
    await subject.ask("s1", "SENTINEL", "FAILOVER", NAME)
    world.suspend("s1")
    world.wake("s1", NIGHT_S)
    await asyncio.sleep(2)
    assert subject.said("TILT", "s1") and not subject.said("has promoted"), "it acts on the facts of last night"
    await traffic.check()


async def failovers_under_wrong_clocks(subject):
    traffic = await started_with_items(subject)
    for sign in (1, -1):
        for number, name in enumerate(subject.hosts):
            subject.world.set_clock(name, sign * (-1) ** number * 3_600_000)
        await a_failover_happens(subject)
        await traffic.check()


async def the_master_moves_and_dies_later(subject):
    subject.world.network.move("n1", "10.0.0.1")
    traffic = await started_with_items(subject)
    await subject.stop("n1")
    subject.world.network.move("n1", "10.0.0.2")
    await subject.start("n1")
    await asyncio.sleep(7)
    assert subject.is_whole() and not subject.said("suspects")
    subject.world.kill("n1")
    subject.world.network.unresolvable.add("n1")
    await traffic.check()


async def the_first_answer_has_an_ip_address(subject):
    subject.world.network.move("n1", "10.0.0.1")
    await subject.start("s1")
    assert await subject.ask("s1", "SENTINEL", "GET-MASTER-ADDR-BY-NAME", NAME) == [b"10.0.0.1", b"6379"]


async def names_the_master(subject):
    """A sentinel has no items.  It serves them by naming the server that has them."""
    return subject.owed if await subject.master("s1") == "n1" else []


async def start_empty(subject, name):
    """Start a stopped node with nothing but its first settings file."""
    replace_disk(subject.world, name)
    subject.write_settings(name)
    await subject.start(name)


async def each_node_loses_its_disk(subject):
    """The master is the last one, and it returns only after the failover."""
    traffic = await started_with_items(subject)
    for name in ("s1", "n2", "n1"):
        await subject.stop(name)
        await traffic.until_taken()
        await start_empty(subject, name)
        await asyncio.sleep(3)
        await wait_until("all links", subject.is_whole, RECOVERY_S)
        await traffic.check()
    assert await subject.ask("n1", "DBSIZE") >= len(subject.owed)


async def a_replica_with_data_is_preferred(subject):
    traffic = await started_with_items(subject)
    await subject.stop("n2", "n1")
    await start_empty(subject, "n2")
    await traffic.check()


async def the_master_returns_empty_before_a_failover(subject):
    """Its replica refuses to copy it, and is promoted."""
    traffic = await started_with_items(subject)
    await subject.stop("n1")
    assert await subject.ask("n2", "DBSIZE") == len(subject.owed)
    await start_empty(subject, "n1")
    await wait_until("the promotion", lambda: subject.said("has promoted n2"), RECOVERY_S)
    await wait_until("all links", subject.is_whole, RECOVERY_S)
    await traffic.check()


LOST_DISK = {
    "each in turn": Scenario(ThreeSentinels, each_node_loses_its_disk),
    "an empty replica": Scenario(TwoReplicas, a_replica_with_data_is_preferred),
    "an empty master": Scenario(Watched, the_master_returns_empty_before_a_failover),
}
STOPS = {
    "with sentinels": Stop(Watched),
    "a replica restarts during the failover": Scenario(TwoReplicas, a_replica_restarts_during_the_failover),
}
CLOCKS = {
    "with sentinels": Clocks(Watched, a_key_expires, blames="suspects"),
    "failovers": Scenario(ThreeSentinels, failovers_under_wrong_clocks),
    "a sentinel sleeps": Scenario(Watched, a_leader_sleeps),
}
NAMES = {
    "with sentinels": Names(ThreeSentinels, ("n1", "n2", "s1"), Watched.is_whole),
    "sentinels announce a name that moves": Scenario(Watched, the_master_moves_and_dies_later),
    "sentinels announce an address that moves": Scenario(ByAddress, the_master_moves_and_dies_later),
}
READY = {
    "a sentinel": Ready(Watched, names_the_master),
    "a sentinel's first answer": Scenario(ByAddress, the_first_answer_has_an_ip_address),
}
# fmt: off
PLANTED_BUGS = {
    "LOST_DISK": ("an empty master", Change(Replica._full_resync, "self._master_has_lost_data(resync.origin)", "False")),
    "STOPS, sentinels": ("a replica restarts during the failover",
                         Change(reconfiguration.pending_replicas, "not replica.is_down", "replica.is_reachable")),
    "CLOCKS, sentinels": ("a sentinel sleeps",
                          Change(UptimeClock.monotonic_us, "int(uptime_s() * 1_000_000)", "SystemClock().monotonic_us()")),
    "NAMES, sentinels": ("sentinels announce a name that moves",
                         Change(Group.has_master_at, "address is not None",
                                "address and address.has_ip_of(self.master.address)")),
    "NAMES, a sentinel's start": ("with sentinels",
                                  Change(Sentinel.address, "HOST_NAME.fullmatch(host)", "self.outside.resolve(host)")),
    "READY, sentinels": ("a sentinel's first answer",
                         Change(Server.start, "await self._look_up_names()", "self.resolver.is_running = True")),
}
# fmt: on
