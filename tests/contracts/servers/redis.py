"""miniredis as the subject of the contracts.  An item is a key with a string.

CONFIG REWRITE and ACL SAVE have no case in POWER, because they do not write to the `Disk` that holds the data.
"""

import asyncio
import sys
from contextlib import suppress
from contextvars import Context
from functools import partial

import pytest

from chaos.frame import wait_until
from chaos.planted import Change
from chaos.redis.host import EndedByClients
from chaos.redis.wire import Client, ReplyError, as_bytes, encode
from miniredis.engine import Engine
from miniredis.keyspace.eviction import Eviction
from miniredis.persistence.aof_folder import LogFolder
from miniredis.persistence.log_owner import LogOwner
from miniredis.persistence.snapshotter import StepSnapshotter
from miniredis.replication.replica import Replica
from miniredis.replication.roles import Replication
from miniredis.replication.shutdown import Shutdown
from miniredis.server import Server
from miniredis.session import Session
from miniredis.settings.options import OPTIONS
from serving.readers import read_arguments
from tests.contracts.cases import Clocks, Folder, Job, Limit, Names, Procedure, Ready, Scenario, Stop, write_and_delete
from tests.contracts.scenarios import started_with_items, within
from tests.contracts.servers import redis_cluster, sentinel
from tests.contracts.subject import TIMEOUT_S, Refused, Subject

PORT = 6379
LOG = "data/appendonlydir"


class ChildSnapshotter(StepSnapshotter):
    """Computes the bytes outside the server's process, as a forked child does.  So they are not the server's work."""

    def begin(self, path, chunks, done):
        return super().begin(path, lambda progress: Context().run(list, chunks(progress)), done)


class WithLog(Subject):
    """A server whose reply says that the write is durable."""

    options = "--appendonly yes --appendfsync always --save"
    until_durable = ()  # the commands that a client sends after its writes

    def build(self, host, request_stop):
        host.disk.mkdir(self.folder)
        line = "--bind * --protected-mode no --dir data --rdbcompression no --enable-debug-command yes"
        line += f" --repl-diskless-sync-delay 0 {self.options_of(host.name)}"
        settings = OPTIONS.load(read_arguments(line.split() + [""] * line.endswith("--save")).given)
        snapshotter = ChildSnapshotter(host.disk, asyncio.get_running_loop().call_later)
        server = Server(settings, clock=host.clock, random=host.random, disk=host.disk, snapshotter=snapshotter)
        server.use_host(EndedByClients(server))
        server.request_stop = request_stop
        server.engine.on_lost_change = partial(sys.exit, 1)
        return server

    def options_of(self, name):
        return self.options

    @property
    def engine(self):
        return self.servers["n1"].engine

    @property
    def disk(self):
        return self.world.host("n1").disk

    async def connect(self, name="n1"):
        return Client(await asyncio.open_connection(name, PORT))

    async def send(self, *commands, to="n1"):
        """Send commands as one pipeline, and return their replies.  A command is a tuple or a line.  Raises Refused."""
        client = await self.connect(to)
        try:
            replies = await client.pipeline(as_bytes(each.split() if type(each) is str else each) for each in commands)
        except ConnectionResetError:
            if self.runs(to) and self.servers[to].engine.write_error:  # the log has refused these writes
                raise Refused(self.servers[to].engine.write_error) from None
            raise
        finally:
            with suppress(ConnectionResetError):
                await client.close()
        for reply in replies:
            if isinstance(reply, ReplyError):
                raise Refused(str(reply))
        return replies

    async def write(self, items):
        await self.send(*(("SET", number, item) for number, item in items.items()), *self.until_durable)

    async def delete(self, numbers):
        await self.send(("DEL", *numbers), *self.until_durable)

    async def read(self):
        (keys,) = await self.send("KEYS *")
        return await self.send(*(("GET", key) for key in keys))

    async def child_ends(self):
        await wait_until("the child's end", lambda: not self.engine.persistence.state.child, TIMEOUT_S, 0.001)

    async def prober(self):
        """Ask with TIME, which is also answered during loading.  If the server is down, connect as soon as it listens."""
        client = await self.connect() if self.runs("n1") else None

        async def ask():
            nonlocal client
            with suppress(ConnectionRefusedError):
                client = client or await self.connect()
                await client.call("TIME")

        return ask


class WithEverysec(WithLog):
    """A server with Redis's default `appendfsync`.  Its disk is tiny, so a tiny log is worth a rewrite."""

    options = "--appendonly yes --appendfsync everysec --auto-aof-rewrite-min-size 2kb --save"
    until_durable = ("WAITAOF 1 0 0",)


class WithSnapshots(WithLog):
    options = "--save 1 1"
    until_durable = ("SAVE",)

    async def send(self, *commands, to="n1"):
        await self.child_ends()  # or SAVE would be refused
        return await super().send(*commands, to=to)

    async def delete(self, numbers):
        """Delete as the text of MISCONF advises: that error refuses DEL too."""
        await self.send("CONFIG SET stop-writes-on-bgsave-error no")
        await super().delete(numbers)
        await self.send("CONFIG SET stop-writes-on-bgsave-error yes")


class WithDefaults(WithLog):
    options = ""


class AsReplica(WithEverysec):
    """A replica.  Clients write to its master, n2, and wait until the replica has their writes on its disk."""

    hosts = ("n1", "n2")

    def options_of(self, name):
        return f"--replicaof n2 {PORT} {self.options}" if name == "n1" else "--save"

    async def write(self, items):
        await self.send(*(("SET", number, item) for number, item in items.items()), "WAITAOF 0 1 0", to="n2")

    async def delete(self, numbers):
        await self.send(("DEL", *numbers), "WAITAOF 0 1 0", to="n2")


async def copy(subject, replica, master):
    """Let `replica` follow `master`, and wait until it has its full resync."""
    await subject.send(f"REPLICAOF {master} {PORT}", to=replica)
    link = subject.servers[replica].engine.replication.replica
    await wait_until("the full resync", lambda: link.state == "connected", TIMEOUT_S, 0.001)


# -- folders --------------------------------------------------------------------------------------------------------


async def write_around_a_rewrite(subject, first):
    """Leave a base with items, and one more increment after each run.  For that, the rewrite of the second run fails."""
    if subject.owed:
        subject.disk.fail_next("append", path="temp-rewriteaof")
    await subject.put(range(first + 30, first + 35))
    await subject.send("BGREWRITEAOF")
    await subject.child_ends()
    await write_and_delete(subject, first)


NO_LENGTH = "Nothing says how long an increment is, or whose it is.  Any sequence of whole commands is a valid one."
FOLDERS = {
    "log": Folder(
        WithLog,
        says_loss="bytes are gone|no manifest names|is empty",
        run=write_around_a_rewrite,
        unseen={
            (LOG, "missing emptied"): "The first start finds the same.",
            (LOG, "older foreign"): "This folder is all that the server has.",
            ("*.base.rdb", "foreign"): "The manifest has only the name of the base.",
            ("*.incr.aof", "emptied older foreign"): NO_LENGTH,
            ("*.incr.aof", "bit"): "Commands have no checksum, so a changed key or value is believed.",
        },
    ),
    "snapshots": Folder(
        WithSnapshots,
        says_loss="is not read",
        unseen={
            ("data/dump.rdb", "missing"): "The first start finds the same.",
            ("data/dump.rdb", "older foreign"): "This file is all that the server has.",
        },
    ),
}

# -- power ----------------------------------------------------------------------------------------------------------


class WithoutLog(WithLog):
    options = "--appendonly no"


async def two_items(subject):
    await subject.put([0, 1])


async def save_in_background(subject):
    subject.allowed.add(subject.item(2))
    await subject.send(("SET", 2, subject.item(2)), "BGSAVE")
    await subject.child_ends()
    subject.owed.add(subject.item(2))


async def shut_down(subject):
    """Stop during a background save, which the last snapshot must replace."""
    subject.allowed |= {subject.item(0), subject.item(1)}
    with suppress(EOFError):
        await subject.send(("SET", 0, subject.item(0)), "BGSAVE", ("SET", 1, subject.item(1)), "SHUTDOWN")
    await wait_until("the stop", lambda: not subject.runs("n1"), TIMEOUT_S)
    subject.owed |= subject.allowed


async def failing_save(subject):
    subject.disk.fail_next("fsync")
    with pytest.raises(Refused):
        await subject.put([2])


async def rewrite(subject):
    await subject.send("BGREWRITEAOF")
    await subject.remove([0])
    await subject.child_ends()
    await subject.put([2])


async def failing_rewrite(subject):
    """Let the new base fail to be written, and then the manifest that would name it."""
    for path in ("temp-rewriteaof", "manifest"):
        await subject.send("BGREWRITEAOF")
        subject.disk.fail_next("append", path=path)
        await subject.child_ends()
    await subject.put([2])


async def two_saved_items(subject):
    await subject.put([0, 1])
    await subject.send("SAVE")


async def switch_on(subject):
    """Write while the first base is written.  As in Redis, such a write is durable only when that base is."""
    subject.allowed.add(subject.item(2))
    await subject.send("CONFIG SET appendfsync always appendonly yes", ("SET", 2, subject.item(2)))
    await subject.child_ends()
    await subject.put([3])
    subject.owed.add(subject.item(2))


async def switch_off_and_on(subject):
    subject.allowed.add(subject.item(4))
    await subject.send("CONFIG SET appendfsync no", ("SET", 4, subject.item(4)), "CONFIG SET appendonly no")
    subject.owed.add(subject.item(4))
    await switch_on(subject)


def append(disk, path, data):
    """Append to a file, and leave the bytes in the page cache."""
    disk.open(path, "a").append(data)


async def log_of_redis_6(subject):
    """Leave the single file of a Redis 6 that was killed before it could sync its last write."""
    await subject.stop()
    for name in subject.disk.listdir(LOG):
        subject.disk.unlink(f"{LOG}/{name}")
    subject.disk.fsync_dir(LOG)
    subject.disk.restore({"data/appendonly.aof": encode((b"SET", b"0", subject.item(0)))})
    append(subject.disk, "data/appendonly.aof", encode((b"SET", b"1", subject.item(1))))
    subject.owed, subject.allowed = {subject.item(0)}, {subject.item(0), subject.item(1)}


async def kill_during_a_write(subject):
    """Leave half of a command, and the temporary files of a rewrite."""
    await subject.put([0, 1])
    subject.world.kill("n1")
    append(subject.disk, f"{LOG}/appendonly.aof.1.incr.aof", b"*3\r\n$3\r\nSE")
    subject.disk.restore({f"{LOG}/temp-appendonly.aof.incr": b"*", f"{LOG}/temp-rewriteaof-bg-7.aof": b"REDIS"})


async def stopped_with_two_items(subject):
    await subject.put([0, 1])
    await subject.stop()


async def restored_after_a_kill(subject):
    """Leave a log that continues another snapshot than the one in the folder."""
    await two_saved_items(subject)
    backup = subject.disk.read("data/dump.rdb")
    await subject.send("FLUSHALL")
    subject.world.kill("n1")
    subject.disk.restore({"data/dump.rdb": backup})


async def start_and_write(subject):
    """Start the server.  What a client has read then must stay, as must a new write."""
    await subject.start()
    subject.owed |= set(await subject.read())
    await subject.put([2])


async def master_with_other_items(subject):
    await subject.put([0, 1])
    await subject.start("n2")
    await subject.send(*(("SET", number, subject.item(number)) for number in (1, 2)), to="n2")


async def master_with_other_items_again(subject):
    await master_with_other_items(subject)
    subject.disk.restore({"data/dump.rdb.replaced": b"what an earlier resync has replaced"})


async def full_resync(subject):
    subject.owed, subject.allowed = {subject.item(1)}, set(map(subject.item, (0, 1, 2)))
    await copy(subject, "n1", "n2")
    subject.owed = subject.allowed = {subject.item(1), subject.item(2)}


async def nothing(subject):
    pass


POWER = {
    "SAVE": Procedure(WithSnapshots, two_items, lambda subject: subject.remove([0])),
    "SAVE that fails": Procedure(WithSnapshots, two_items, failing_save),
    "BGSAVE": Procedure(WithSnapshots, two_items, save_in_background),
    "SHUTDOWN": Procedure(WithoutLog, nothing, shut_down),
    "SHUTDOWN with the crash log": Procedure(WithDefaults, two_saved_items, shut_down),
    "BGSAVE with the crash log": Procedure(WithDefaults, two_saved_items, save_in_background),
    "start from a snapshot": Procedure(WithDefaults, stopped_with_two_items, start_and_write),
    "start from a backup": Procedure(WithDefaults, restored_after_a_kill, start_and_write),
    "rewrite": Procedure(WithLog, two_items, rewrite),
    "rewrites that fail": Procedure(WithLog, two_items, failing_rewrite),
    "appendonly on": Procedure(WithoutLog, two_saved_items, switch_on),
    "appendonly off and on": Procedure(WithLog, two_items, switch_off_and_on),
    # That file becomes the base, and only an increment may end in zeros.
    "upgrade of a single file": Procedure(WithLog, log_of_redis_6, start_and_write, zeros=False),
    "torn tail": Procedure(WithLog, kill_during_a_write, start_and_write),
    "full resync into the log": Procedure(WithLog, master_with_other_items, full_resync),
    "full resync into the snapshot": Procedure(WithSnapshots, master_with_other_items_again, full_resync),
}
IN_NO_PROCEDURE = {
    "miniredis/commands/keys.py: del_": "It calls the command UNLINK, which touches no file.",
    "miniredis/persistence/aof_folder.py: remove_superseded_mark": "It needs two folders; see test_superseded.py.",
    "miniredis/persistence/fork_snapshotter.py: _remove": "It deletes the temporary file of a real child process.",
    "miniredis/process/machine.py: _replace": "It renames a synced settings file, or deletes the temporary one.",
    "miniredis/sentinel/main.py: _overwrite": "A power failure can damage this file, and the sentinel warns of that.",
    "miniredis/sentinel/server.py: store": "It is one replace_file; `mini simulate redis-ha` cuts the power of sentinels.",
}

# -- fairness -------------------------------------------------------------------------------------------------------


def sending(*commands):
    return lambda subject: subject.send(*commands)


def crowd(count, line):
    """Return a `prepare` after which so many clients have sent `line`, and stay connected."""

    async def prepare(subject):
        subject.crowd = [await subject.connect() for _ in range(count)]
        for client in subject.crowd:
            client.send([as_bytes(line.split())])
        await asyncio.sleep(0.01)

    return prepare


async def idle_consumers(subject):
    await subject.send("XGROUP CREATE jobs workers $ MKSTREAM")
    await crowd(150, "XREADGROUP GROUP workers w BLOCK 0 STREAMS jobs >")(subject)


async def keys_that_expire_together(subject):
    await subject.send("DEBUG POPULATE 8000")
    for key in subject.engine.databases[0].values:
        subject.engine.databases[0].set_expiry(key, subject.engine.now_ms)


async def until_few_keys_are_left(subject):
    await wait_until("the removal", lambda: len(subject.engine.databases[0]) < 100, TIMEOUT_S)


async def evict(subject):
    await subject.send("CONFIG SET maxmemory 1kb maxmemory-policy allkeys-lru")
    await until_few_keys_are_left(subject)


async def set_a_limit(subject):
    await subject.send("CONFIG SET maxmemory 1gb")
    database = subject.engine.databases[0]
    await wait_until("all sizes", lambda: len(database.sizes) == len(database), TIMEOUT_S)


async def many_tracked_keys(subject):
    subject.reader = await subject.connect()
    await subject.reader.pipeline(
        [(b"HELLO", b"3"), (b"CLIENT", b"TRACKING", b"ON"), as_bytes(["MGET", *range(13000)])]
    )


async def shrink_the_tracking_table(subject):
    await subject.send("CONFIG SET tracking-table-max-keys 1")
    await wait_until("the invalidations", lambda: len(subject.engine.tracking.readers) == 1, TIMEOUT_S)


async def snapshot_and_rewrite(subject):
    for line in ("BGSAVE", "BGREWRITEAOF"):
        await subject.send(line)
        await subject.child_ends()


def stopped_after(*commands):
    async def prepare(subject):
        await subject.send(*commands)
        await subject.stop()

    return prepare


def beside_n2(*commands, to):
    async def prepare(subject):
        await subject.start("n2")
        await subject.send(*commands, to=to)

    return prepare


SETS = [("SET", number, "") for number in range(9000)]
FAIRNESS = {
    "pipeline": Job(WithLog, nothing, sending(*SETS)),
    "pipeline behind a blocked command": Job(WithLog, nothing, sending("BLPOP list 0.01", *SETS)),
    "wide publish": Job(WithDefaults, crowd(150, "SUBSCRIBE news"), sending(*["PUBLISH news x"] * 300)),
    "many blocked clients": Job(WithDefaults, idle_consumers, sending(*["XADD jobs * a b"] * 60)),
    "active expiry": Job(WithLog, keys_that_expire_together, until_few_keys_are_left),
    "eviction": Job(WithLog, sending("DEBUG POPULATE 3600"), evict),
    "setting maxmemory": Job(WithDefaults, sending("DEBUG POPULATE 36000"), set_a_limit),
    "shrinking the tracking table": Job(WithDefaults, many_tracked_keys, shrink_the_tracking_table),
    "FLUSHALL ASYNC": Job(WithLog, sending("DEBUG POPULATE 25000"), sending("FLUSHALL ASYNC"), constant=True),
    "snapshots": Job(WithLog, sending("DEBUG POPULATE 15000"), snapshot_and_rewrite, constant=True),
    "loading a snapshot": Job(WithDefaults, stopped_after("DEBUG POPULATE 30000"), Subject.start),
    "loading the log": Job(WithLog, stopped_after(*SETS), Subject.start),
    "giving a full resync": Job(
        WithLog, beside_n2("DEBUG POPULATE 2000", to="n1"), partial(copy, replica="n2", master="n1"), constant=True
    ),
    "taking a full resync": Job(
        WithLog, beside_n2("DEBUG POPULATE 30000", to="n2"), partial(copy, replica="n1", master="n2")
    ),
    "following a master": Job(AsReplica, lambda subject: subject.put([0]), lambda subject: subject.put(range(5000))),
}

# -- limits ---------------------------------------------------------------------------------------------------------


class WithLittleMemory(WithLog):
    options = f"--maxmemory 20kb {WithLog.options}"


class WithTinyDefaultLog(WithLog):
    options = "--auto-aof-rewrite-min-size 2kb"

    async def delete(self, numbers):
        await super().delete(numbers)
        await asyncio.sleep(1)  # on this tiny disk, new items would take the room before the next tick frees it


# There is no case for an explicit `appendfsync always`: as in Redis, the server then ends at the first write that fails.
FULL_DISK = {
    "defaults": Limit(
        WithTinyDefaultLog, 10_000, needs_room="A deletion is appended to the log, so MISCONF refuses it too."
    ),
    "log": Limit(WithEverysec, 10_000, needs_room="A deletion is appended to the log, so MISCONF refuses it too."),
    "snapshots": Limit(WithSnapshots, 10_000, needs_room="A new snapshot is written before the old one is deleted."),
    "replica": Limit(AsReplica, 10_000, needs_room="A full resync is written before the old log is deleted."),
}
MEMORY_LIMIT = {"noeviction": Limit(WithLittleMemory)}

# -- stops, clocks, names and readiness -------------------------------------------------------------------------------


class WithLazyLog(WithLog):
    options = "--appendonly yes --appendfsync everysec --save 2 1"


class WithReplicas(WithLog):
    """The master n2 and two replicas.  Clients do not wait for the replicas."""

    hosts = ("n1", "n2", "n3")

    def options_of(self, name):
        follows = f"--replicaof n2 {PORT} --replica-announce-ip {name}"
        return {"n1": f"{follows} --save 2 1", "n2": WithLazyLog.options, "n3": f"{follows} --save"}[name]

    async def write(self, items):
        await self.send(*(("SET", number, item) for number, item in items.items()), to="n2")

    async def read(self):
        """Return the items that all nodes have, once the replicas have caught up."""
        await self.send("WAIT 2 30000", to="n2")
        return set.intersection(*[set(await items_of(self, name)) for name in self.hosts])

    def is_whole(self):
        return len(self.servers["n2"].engine.replication.master.in_state("online")) == 2


class WithAwaitedReplicas(WithReplicas):
    async def write(self, items):
        await super().write(items)
        await self.send("WAIT 2 0", to="n2")


async def items_of(subject, name="n1"):
    """Return the items of one node, with a single request.  MGET needs a key, so it gets one that does not exist."""
    script = "return redis.call('MGET', '', unpack(redis.call('KEYS', '*')))"
    (values,) = await subject.send(("EVAL_RO", script, 0), to=name)
    return values[1:]


async def promoted_after_a_stop(subject):
    """The master's own files do not help after a failover.  The replica lags for longer than `drain-seconds`."""
    traffic, world = await started_with_items(subject), subject.world
    await traffic.check()
    world.pause("n1")
    world.loop.call_later(8, world.resume, "n1")
    subject.item_bytes = 100_000  # together they do not fit into the kernel's buffers
    await subject.put(range(1000, 1050))
    subject.item_bytes = 100
    with traffic.flowing():
        await subject.stop("n2")
    await asyncio.sleep(8)
    await subject.send("REPLICAOF NO ONE")
    assert not len(subject.owed - set(await items_of(subject)))


async def master_gone_during_the_loading(subject):
    """The master gives up on a replica that has received its snapshot, and loads it slowly."""
    await subject.start("n1", "n2")
    engine, call_later = subject.engine, subject.engine.call_later
    engine.persistence.slices.steps_max = 1
    engine.call_later = lambda seconds, callback: call_later(seconds + 30, callback)
    await subject.send("DEBUG POPULATE 1000", to="n2")
    await subject.send(f"REPLICAOF n2 {PORT}")
    await wait_until("the loading", lambda: engine.replication.is_loading, TIMEOUT_S)
    await subject.stop("n2")
    with suppress(Refused):
        await subject.send("REPLICAOF NO ONE")
    assert await subject.send("DBSIZE") == [0]
    engine.call_later = call_later
    await asyncio.sleep(30)
    assert await subject.send("DBSIZE") == [1000]


async def timers_run(subject, master="n1"):
    """Wait for the end of a pause, a blocked command, the fsync of `everysec`, active expiry and a save point."""
    engine = subject.servers[master].engine
    await subject.send("CLIENT PAUSE 100", "SET brief x PX 500", "BLPOP list 0.1", "WAITAOF 1 0 0", to=master)
    await wait_until("the expiry", lambda: b"brief" not in subject.engine.databases[0].values, TIMEOUT_S)
    await wait_until("the save points", lambda: not engine.dirty and not subject.engine.dirty, TIMEOUT_S)


async def delays_across_a_jump(subject):
    """A pause, a timeout and the delays after a failed snapshot and failed rewrites begin while the clock is ahead."""
    await started_with_items(subject)
    subject.world.set_clock("n1", 3_600_000)
    await subject.send("CONFIG SET stop-writes-on-bgsave-error no")
    await asyncio.sleep(0.5)
    for line, path in [("BGREWRITEAOF", "temp-rewriteaof")] * 3 + [("BGSAVE", "temp-")]:
        subject.disk.fail_next("append", path=path)
        await subject.send(line)
        await subject.child_ends()
    state = subject.engine.persistence.state
    assert (state.rewrite_failures, state.last_save_ok) == (3, False)
    subject.world.loop.call_later(0.5, subject.world.set_clock, "n1", 0)
    async with within(70, "a delay"):
        await subject.send("MULTI", "BGREWRITEAOF", "EXEC", "CLIENT PAUSE 2000 WRITE", "WAIT 1 1000")
        await timers_run(subject)
        await wait_until("the rewrite", lambda: state.last_rewrite_ok, TIMEOUT_S)


async def replica_starts_ahead(subject):
    """A replica whose clock is wrong at its start must not lose a key that its master still has."""
    traffic = await started_with_items(subject)
    await subject.send("EXPIRE 0 600", "WAIT 2 0", to="n2")
    await subject.stop("n1")
    subject.world.set_clock("n1", 3_600_000)
    await subject.start("n1")
    subject.world.set_clock("n1", 0)
    await traffic.check()


async def too_few_replicas_after_a_pause(subject):
    """`min-replicas-max-lag` protects writes, so the master's own pause does count for it."""
    await (await started_with_items(subject)).check()
    await subject.send("CONFIG SET min-replicas-to-write 1", to="n2")
    for name in ("n1", "n3", "n2"):
        subject.world.pause(name)
        await asyncio.sleep(0.1)
    await asyncio.sleep(30)
    subject.world.resume("n2")
    with pytest.raises(Refused, match="NOREPLICAS"):
        await subject.put([100])


STOPS = {
    "defaults": Stop(WithDefaults),
    "snapshots": Stop(WithoutLog),
    "log": Stop(WithLazyLog),
    "replicas": Stop(WithReplicas),
    "a promotion after the stop": Scenario(WithReplicas, promoted_after_a_stop),
    "a replica that loads": Scenario(WithDefaults, master_gone_during_the_loading),
}
CLOCKS = {
    "alone": Clocks(WithLazyLog, timers_run),
    "replicas": Clocks(WithReplicas, partial(timers_run, master="n2"), blames="was silent"),
    "delays": Scenario(WithLazyLog, delays_across_a_jump),
    "a replica starts ahead": Scenario(WithReplicas, replica_starts_ahead),
    "min-replicas-to-write": Scenario(WithReplicas, too_few_replicas_after_a_pause),
}
NAMES = {"replicas": Names(WithReplicas, ("n2",), WithReplicas.is_whole, fails_over=False)}
READY = {
    "snapshots": Ready(WithDefaults, items_of),
    "log": Ready(WithLog, items_of),
    "replica": Ready(WithAwaitedReplicas, items_of),
}

# fmt: off
PLANTED_BUGS = {
    "FOLDERS": ("log", Change(LogFolder.warn_of_orphans, "if self._orphans:", "if False:")),
    "POWER": ("upgrade of a single file", Change(LogFolder._make_durable, "manifest.files", "manifest.increments")),
    "FAIRNESS": ("wide publish", Change(Session._postpone, "self.connection is None", "True")),
    "FULL_DISK": ("log", Change(LogOwner.can_free_room, "self.short_of_room", "False")),
    "MEMORY_LIMIT": ("noeviction", Change(Eviction.make_room, "if grows:", "if command.writes:")),
    "STOPS": ("a promotion after the stop", Change(Shutdown.delay, "seconds > 0", "False")),
    "STOPS, snapshot dropped": ("a replica that loads", Change(Replica.lose, "if self.is_loading:", "if False:")),
    "STOPS, promoted early": ("a replica that loads", Change(Replication.check, "self.is_loading", "False")),
    "CLOCKS": ("alone", Change(Engine.monotonic_ms, "monotonic_us", "now_us")),
    "CLOCKS, delays": ("delays", Change(Engine.monotonic_ms, "monotonic_us", "now_us")),
    "CLOCKS, own pause": ("replicas", Change(Server.__init__, "TICK_MAX_S", "3600")),
    "NAMES": ("replicas", Change(Replica._give_up, "reason != self._failure", "True")),
    "NAMES, no second try": ("replicas", Change(Replica.tick, "now_s + 1", "now_s + 3600")),
    "READY": ("snapshots", Change(Server.start, "self.persistence.begin_loading()", "pass")),
}
# fmt: on

FOLDERS |= redis_cluster.FOLDERS
POWER |= redis_cluster.POWER
FAIRNESS |= redis_cluster.FAIRNESS
LOST_DISK = sentinel.LOST_DISK | redis_cluster.LOST_DISK
STOPS |= sentinel.STOPS | redis_cluster.STOPS
CLOCKS |= sentinel.CLOCKS | redis_cluster.CLOCKS
NAMES |= sentinel.NAMES | redis_cluster.NAMES
READY |= sentinel.READY | redis_cluster.READY
PLANTED_BUGS |= sentinel.PLANTED_BUGS | redis_cluster.PLANTED_BUGS
