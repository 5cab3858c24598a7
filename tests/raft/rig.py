"""A cluster of Raft drivers in the simulator."""

import asyncio
from dataclasses import replace

from chaos.lost_disk import replace_disk
from raft.example_kv import OPEN, encode_command
from raft.example_server import ReplicatedTable
from raft.host import Host
from raft.membership import Membership
from raft.ready import Role, Settings
from simulation.disk import DiskOptions
from simulation.network import NetworkOptions
from simulation.world import World

PORT = 9093
CALM = NetworkOptions(latency_mean_s=0.0005)
STEADY = DiskOptions(fsync_s=(0.004, 0.004), stall=0.0)
ADDRESSES = {node: (f"n{node}", PORT) for node in range(1, 6)}


class Table(ReplicatedTable):
    """Remembers who led, and how much was applied then."""

    def __init__(self):
        super().__init__()
        self.led = []
        self.applied = 0

    def apply(self, index, data):
        self.applied += 1
        return super().apply(index, data)

    def leadership(self, term, leader):
        self.led.append((term, leader, self.applied))


class Cluster:
    """Hosts n1, n2, ... of a world; `initial_voters` of them begin together."""

    def __init__(self, world, initial_voters=3, groups=1, table=Table, **options):
        self.world = world
        self.groups = groups
        self.table = table
        self.options = options
        self.initial_voters = Membership.of(*range(1, initial_voters + 1))
        self.hosts, self.tables, self.failures = {}, {}, {}
        for node in sorted(self.initial_voters.voters):
            self.start(node)

    def start(self, node):
        return self.world.start(f"n{node}", lambda host: self.software(node, host))

    async def software(self, node, host):
        failed = asyncio.get_running_loop().create_future()
        raft = self.hosts[node] = Host(
            node, host.disk, "raft", cluster="c", random=host.random, settings=Settings(kept_entries=2), tick_s=0.02,
            on_failed=failed.set_result,
        )  # fmt: skip
        await raft.listen(None, PORT)
        raft.dial(ADDRESSES)
        for group in range(self.groups):
            table = self.tables[node, group] = self.table()
            initial_voters = self.initial_voters if node in self.initial_voters.voters else None
            raft.join(group, table, initial_voters=initial_voters, **self.options)
        self.failures[node] = await failed

    def driver(self, node, group=0):
        return self.hosts[node].drivers[group]

    async def leader(self, group=0, among=None):
        """Return the leader's id, once it has applied its own first entry."""
        async with asyncio.timeout(10):
            while True:
                for node in among or self.hosts:
                    driver = self.driver(node, group)
                    ready = driver.node.role is Role.LEADER and driver.machine.led
                    if ready and driver.machine.led[-1][:2] == (driver.node.term, node):
                        return node
                await asyncio.sleep(0.01)

    async def opened(self, group=0):
        """The leader, and a session."""
        leader = await self.leader(group)
        return leader, await self.driver(leader, group).propose(encode_command(OPEN))


def run(scenario, seed=1):
    return World(seed, network=CALM, disk=replace(STEADY)).run(scenario, until=200)


def restart_empty(cluster, node):
    cluster.world.kill(f"n{node}")
    replace_disk(cluster.world, f"n{node}")
    cluster.start(node)
