"""Real nodes without ports and without background work, so that a test can run one round and act between its messages.

The tests in this folder are about the conditions that guard a deletion.  In a running cluster these conditions cover for
each other, and some matter only between two messages.  Here each term of a condition decides alone.
"""

from asyncio import get_running_loop, sleep
from collections import Counter
from functools import partial
from inspect import Signature, signature
from random import Random

from kvstore.cluster.membership import ALIVE, DEAD
from kvstore.cluster.ring import Ring
from kvstore.encoding import decode
from kvstore.errors import NoAnswer
from kvstore.keys import partition_of, prefix_of
from kvstore.node import Node
from kvstore.options import OPTIONS
from kvstore.replica import Change
from serving.readers import read_arguments
from simulation.disk import DiskOptions, SimulatedDisk
from simulation.world import World

NAMES = A, B, C, D, E = tuple("abcde")
OWNERS = A, B, C
RING = Ring(2, b"cluster", 3, 64, NAMES, NAMES, NAMES)
BUCKET = prefix_of(b"default", b"bucket")
TIMEOUT_S = 5


def keys_of(*owners):
    """Yield the keys that have these owners, with the first of them in the first place."""
    for key in (BUCKET + b"%d" % number for number in range(1000)):
        found = RING.preference(partition_of(key), 3).owners
        if found[0] == owners[0] and set(found) == set(owners):
            yield key


KEY = next(keys_of(*OWNERS))


def refuse_stop(exit_code):
    raise AssertionError(f"a node wants to stop with the exit code {exit_code}")


class SteppedCluster:
    """Five nodes that call each other directly.

    silent    the nodes that do not answer
    delays    how many seconds a message takes to reach each node; by default it arrives at once
    sent      how often each node was sent each message
    """

    def __init__(self, world):
        self.clock, self._random, self._actions = world.host(A).clock, Random(1), {}
        self.disks, self.nodes, self.silent, self.sent = {}, {}, set(), Counter()
        self.delays = {}
        for name in NAMES:
            self.disks[name] = SimulatedDisk(Random(1), DiskOptions(stall=0))
            self.start(name)

    def start(self, name, *options):
        settings = OPTIONS.load(read_arguments(["--name", name, "--dir", "data", *options]).given)
        self.nodes[name] = node = Node(settings, self.disks[name], self.clock, self._random, refuse_stop, name)
        node.peers.call = self._deliver
        node.view.change(max(RING, node.view.ring))
        node.view.membership.hear({other: (1, ALIVE, (other, 1)) for other in node.view.others}, NAMES)
        return node

    def _deliver(self, name, message, version, arguments, callback):
        self.sent[message, name] += 1
        if action := self._actions.get((message, name, self.sent[message, name])):
            action(self)
        if name in self.delays:
            get_running_loop().call_later(self.delays[name], self._arrive, name, message, version, arguments, callback)
        else:
            self._arrive(name, message, version, arguments, callback)

    def _arrive(self, name, message, version, arguments, callback):
        if name in self.silent:
            callback(name, NoAnswer(f"{name} does not answer"))
        else:
            self.nodes[name].peers.dispatch(message.name, version, arguments, callback, name)

    def before(self, message, name, action, number=1):
        """Call `action` with this cluster just before the node `name` gets `message` for the `number`th time."""
        self._actions[message, name, number] = action

    def requests_sent(self, message):
        """Return how often each node was sent `message`."""
        return {name: times for (each, name), times in self.sent.items() if each is message}

    def write(self, value, *names, key=KEY):
        """Write or delete a key on the first node, and give the others the same copy."""
        copy, _ = self.nodes[names[0]].replica.make_version(key, Change(value, {}, True), 0)
        for name in names[1:]:
            self.nodes[name].replica.merge(key, copy)

    def held(self, key=KEY):
        """Return the values of each node that has a copy of `key`.  A tombstone is None."""
        copies = {name: decode(node.replica.read(key)) for name, node in self.nodes.items()}
        return {name: [each.value for each in copy.siblings] for name, copy in copies.items() if copy.siblings}

    def believe_dead(self, believer, name):
        self.nodes[believer].view.membership.hear({name: (1, DEAD, (name, 1))}, NAMES)

    def learn_newer_ring(self, name):
        self.nodes[name].view.change(RING._replace(version=RING.version + 1))

    def set_n(self, n, *names):
        for view in (self.nodes[name].view for name in names):
            view.change(view.ring, view.catalog.rows_for(BUCKET, {"n_val": n}, 3))

    def fill_disk(self, name):
        """Make every append of a node fail."""
        self.disks[name].options.append_error = 1

    def free_disk(self, name):
        self.disks[name].options.append_error = 0

    async def sync(self):
        for node in self.nodes.values():
            await node.anti_entropy.until_durable()

    async def lose_power(self, *names, survives=lambda change: False):
        """Start nodes again on what is durable."""
        for name in names:
            image, self.disks[name] = self.disks[name].image(survives), SimulatedDisk(Random(1), DiskOptions(stall=0))
            self.disks[name].restore(image)
            await self.nodes[name].background.stop()
            self.start(name)

    async def lose_the_last_record(self, name, *options):
        """Start a node again on a log that has lost its end.  The node then withholds all its copies."""
        self.write(b"lost", name, key=BUCKET + b"last")
        await self.nodes[name].stop()
        file = self.disks[name].open("data/bitcask/00000001.data", "a")
        file.truncate(file.size() - 1)
        file.fsync_now()
        return self.start(name, *options)


def stepped(play):
    """Turn a coroutine function that takes a SteppedCluster into a test on virtual time."""

    async def scenario(world, **parameters):
        cluster = SteppedCluster(world)
        await play(cluster, **parameters)
        for node in cluster.nodes.values():
            await node.background.stop()
        await sleep(1)

    def test(**parameters):
        World(1).run(partial(scenario, **parameters), until=400)

    test.__signature__ = Signature(list(signature(play).parameters.values())[1:])
    return test
