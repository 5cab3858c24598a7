"""The safety rules of nano_redis.py."""

import asyncio
from functools import partial

from tests.learn.nano.rules import fails_without, subfolder

rule = partial(fails_without, "redis")


async def start(nano, folder, port, master=None):
    node = nano.Node(subfolder(folder, port), master)
    await asyncio.start_server(partial(nano.serve, node), nano.HOST, port)
    await asyncio.sleep(1)
    return node


async def ask(nano, node, *lines):
    """Return the replies to some commands.  An error is given by its code."""
    client, replies = nano.Client(node, asyncio.StreamReader(), None), []
    for name, *arguments in map(str.split, lines):
        try:
            replies.append(await client.execute(name, arguments))
        except nano.CommandError as error:
            replies.append(str(error).split()[0])
    return replies


@rule(
    log=("self.log.append(change)", "pass"),
    fsync=("os.fsync(file)", "pass"),
    cut=("self.save()  # this", "pass  # this"),
)
async def test_a_write_is_on_disk_before_its_reply_also_after_a_torn_line(nano, folder):
    nano.SNAPSHOT_EVERY = 3
    await ask(nano, nano.Node(folder, None), "rpush l a b", "lpush l c", "rpop l", "incr n")
    log = folder / "log.jsonl"
    assert nano.synced[-1:] == [log.stat().st_size]
    log.write_text(log.read_text() + '["set", "torn')
    assert await ask(nano, nano.Node(folder, None), "lrange l 0 -1", "incr n") == [["c", "a"], 2]
    assert "torn" not in log.read_text()


@rule(folder=("fsync_folder(path.parent)", "pass"))
async def test_the_name_of_a_new_log_is_durable(nano, folder):
    await ask(nano, nano.Node(folder, None), "save")
    assert nano.synced[-2:] == [(folder / "log.jsonl").stat().st_size, "folder"]


@rule(refusal=(" or self.after_multi:", ":"))
async def test_no_part_of_a_refused_transaction_runs(nano, folder):
    replies = await ask(nano, nano.Node(folder, None), "multi", "incr n", "exec", "incr n")
    assert replies == ["ERR", "ERR", "ERR", 1]


@rule(recency=("self.keyspace.values.move_to_end(key)", "pass"), limit=("self.node.evict()", "pass"))
async def test_the_least_recently_used_key_is_evicted_for_good(nano, folder):
    nano.MAX_KEYS = 2
    await ask(nano, nano.Node(folder, None), "set a 1", "set b 2", "get a", "set c 3")
    assert await ask(nano, nano.Node(folder, None), "get a", "get b", "get c") == ["1", None, "3"]


@rule(hiding=("expired and not self.following", "expired"), read_only=("WRITES and self.node.following", "()"))
async def test_only_the_master_changes_a_replicas_data(nano, folder):
    master, replica = await start(nano, folder, 1), await start(nano, folder, 2, master=1)
    assert await ask(nano, master, "set a 1 ex 5", "incr a", "ttl a") == ["OK", 2, 5]
    await asyncio.sleep(6)
    assert await ask(nano, replica, "get a", "set b 1") == [None, "READONLY"]
    assert "a" in replica.keyspace.values
    await asyncio.wait([asyncio.create_task(master.expire_forever())], timeout=3)
    assert not replica.keyspace.values


@rule(
    offsets=("acknowledged >= offset", "True"),
    leaving=("self.following.cancel()", "pass"),
    saved_role=("replace_file(self.role_file, json_line(port))", "pass"),
)
async def test_a_promoted_replica_keeps_what_wait_confirmed_and_leaves_its_master(nano, folder):
    master, replica = await start(nano, folder, 1), await start(nano, folder, 2, master=1)
    assert await ask(nano, master, "set a 1", "wait 1 0") == ["OK", 1]
    replica.former_task = replica.following  # the planted bug would drop it while it runs
    assert await ask(nano, replica, "replicaof no one", "get a") == ["OK", "1"]
    assert await ask(nano, master, "set a 2", "wait 1 1000") == ["OK", 0]
    assert await ask(nano, nano.Node(folder / "2", 1), "incr a") == [2]


@rule(disconnecting=("client.writer.close()", "pass"))
async def test_a_demoted_master_disconnects_its_clients(nano, folder):
    master = await start(nano, folder, 1)
    reader, writer = await asyncio.open_connection(nano.HOST, 1)
    await ask(nano, master, "replicaof localhost 2")
    await asyncio.sleep(1)
    assert reader.at_eof()
    writer.close()
