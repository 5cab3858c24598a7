"""kvstore's twins: a node's replica on its Bitcask, with merges and hint files, and its node.state."""

import asyncio
from itertools import count
from random import Random

from chaos.planted import Change
from kvstore import encoding, versions
from kvstore.errors import KvError
from kvstore.keys import DEFAULT_TYPE, prefix_of
from kvstore.node import Node
from kvstore.options import OPTIONS
from kvstore.replica import Change as Write
from kvstore.replica import Replica
from kvstore.storage import merge
from kvstore.storage.bitcask import Bitcask
from serving.readers import read_arguments
from tests.contracts.twins.twin import Twin

BUCKETS = [prefix_of(DEFAULT_TYPE, name) for name in (b"a", b"b")]
KEYS = [bucket + b"%d" % number for bucket in BUCKETS for number in range(6)]
SETTINGS = ["--name", "n1", "--dir", "data", "--http", "", "--resp", "", "--peer", "store:7101", "--file-size", "1024"]


class OneNode(Twin):
    """Clients write with old and new vector clocks, another node sends its copies, and tombstones are removed.

    A node takes new actors after each start.  Here they are numbered, so that both twins take the same ones.
    """

    must_meet = (
        "siblings",
        "a removed tombstone",
        "a merge of the oldest file",
        "a merge of another file",
        "hint files",
    )
    quick, slow = 3, 12

    def __init__(self, world, random):
        super().__init__(world, random)
        self.stamp_us, self.seen = 0, {key: [b""] for key in KEYS}

    async def start(self):
        settings = OPTIONS.load(read_arguments(SETTINGS).given)
        self.node = Node(settings, self.disk, self.world.host("store").clock, Random(1), self.fail, "here")
        if not self.node.view.ring.version:
            self.node.view.bootstrap()
        self.meet("hint files", any(name.endswith(".hint") for name in self.disk.listdir("data/bitcask")))
        self.node.replica._new_actors = count(1000 * self.stamp_us + 1)

    def fail(self, exit_code):
        raise AssertionError(f"the node ends with {exit_code}")

    async def stop(self):
        await self.node.stop()

    async def forget(self, ending):
        self.node.replica._actors.clear()
        self.node.replica._new_actors = count(1000 * self.stamp_us + 1)

    async def step(self):
        self.stamp_us += 1
        key, action = self.random.choice(KEYS), self.choose(write=20, receive=4, reap=8, merge=4, tick=2, change_n=1)
        try:
            answer = await action(key)
        except KvError as error:
            answer = repr(error)
        self.seen[key].append(copy := self.node.replica.read(key))
        self.meet("siblings", len(encoding.decode(copy).siblings) > 1)
        return f"{action.__name__} {key}", (answer, copy)

    def older_copy(self, key):
        return encoding.decode(self.random.choice(self.seen[key][-1:] * 5 + self.seen[key][-3:]))

    async def write(self, key):
        value = self.random.choice([None, b"%060d" % self.stamp_us])
        return self.node.replica.make_version(key, Write(value, self.older_copy(key).vector), self.stamp_us)

    async def receive(self, key):
        older = self.older_copy(key)
        copy = versions.write(older, older.vector, 10**9 + self.stamp_us, self.stamp_us, (), b"from another node")
        self.node.replica.merge(key, encoding.encode(copy))

    async def reap(self, key):
        replica = self.node.replica
        if key in replica.tombstones:
            self.meet("a removed tombstone")
            self.seen[key] = []
            return replica.drop(key, replica.tombstones[key])
        return None

    async def merge(self, _):
        """Merge the oldest file, or another one as on a full disk."""
        store, dice = self.node.store, self.random.random()
        if closed := sorted(store.files)[:-1]:
            number = closed[int(dice**2 * len(closed))]
            self.meet("a merge of the oldest file" if number == closed[0] else "a merge of another file")
            await self.node._merge_file(number)

    async def tick(self, _):
        self.node._make_durable()
        await asyncio.sleep(0.1)

    async def change_n(self, key):
        await self.node.set_properties(key[:-1], {"n_val": self.random.choice([None, 1, 2])}, 3)

    async def contents(self):
        replica, view = self.node.replica, self.node.view
        found = {key: (replica.read(key), replica.digest(key), replica.tombstones.get(key)) for key in KEYS}
        found |= {bucket: view.properties(bucket) for bucket in BUCKETS}
        found |= {
            ("tree", *place): (tree.key_count, tree.hash) for place, tree in replica.trees.items() if tree.key_count
        }
        return found | {"ring": (view.ring.version, view.refilling)}

    def bookkeeping(self):
        store = self.node.store
        entries = {key: entry for partition in store.keydir.values() for key, entry in partition.items()}
        return entries | {"bytes": (store.live_bytes, store.total_bytes), "files": list(store.files)}


TWINS = {"Bitcask": OneNode}
PLANTED_BUGS = {
    "a start keeps removed keys": (
        OneNode,
        0,
        Change(Bitcask._load, "keys.pop(key, None)", "pass"),
    ),
    "a start forgets the tombstones": (
        OneNode,
        0,
        Change(Replica._load_keys, "if entry[KIND_AT] == TOMBSTONE", "if False"),
    ),
    "a merge revives a removed key": (
        OneNode,
        26,
        Change(merge.move_live_records, "number == min(store.files)", "True"),
    ),
}
