"""The steps that tests of resyncs share: a pair with a key, restarts, and a look at a node's files."""

from chaos.lost_disk import replace_disk
from tests.miniredis.replication.harness import B, Harness, snapshot_of, with_length
from tests.waiting import eventually

FULL = f"+FULLRESYNC {B} 7\r\n".encode()
LOG = "appendonly yes"
SNAPSHOTS = "save 3600 1\nappendonly no"
CACHE = "appendonly no"
REPLACED, LARGEST = "dump.rdb.replaced", "dump.rdb.replaced-largest"


def loading():
    """Return a replica that has received a whole snapshot and a command, and has loaded only the first slice."""
    harness = Harness(repl_timeout=5)
    harness.ask("SET k old")
    harness.files.loads_in_slices = True
    harness.shake_hands()
    keys = " ".join(map(str, range(1000)))
    harness.replica.receive(FULL + with_length(snapshot_of("SET k new", f"MSET {keys}")))
    harness.stream("APPEND k er")
    return harness


async def pair_with_a_key(cluster, *lines):
    master, replica = await cluster.pair(*lines)
    await master("SET k v")
    await replica.catches_up_with(master)
    return master, replica


def files_of(node):
    return node.disk.image(lambda change: True)


async def restart(node, files=None):
    """Kill a server, and start it again.  With `files`, it finds those beside its settings."""
    node.world.kill(node.name)
    if files is not None:
        settings = node.disk.read("redis.conf")
        replace_disk(node.world, node.name)
        node.disk = node.world.host(node.name).disk
        node.disk.restore(files | {"redis.conf": settings})
    await node.start()


async def restart_empty(node):
    await restart(node, files={})


async def refusal_by(replica):
    await eventually(lambda: replica.replication.replica.refusal)


def replaced_files(node):
    return sorted(name for name in node.disk.listdir(".") if "replaced" in name)


async def keys_in(cluster, node, name=REPLACED):
    """Return the keys that a new server finds if it starts from a file of `node`."""
    reader = await cluster.node(f"reader-of-{name}", SNAPSHOTS)
    await restart(reader, {"dump.rdb": node.disk.read(name)})
    return sorted(await reader("KEYS *"))


async def fill(node, count, *options, value="v"):
    await node("PING", *(("SET", f"key:{number}", value, *options) for number in range(count)))
