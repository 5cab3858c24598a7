"""The loops of miniredis and its sentinel, and its commands with odd values."""

import asyncio

from chaos.frame import wait_until
from chaos.planted import Change
from chaos.redis.wire import as_bytes
from miniredis.client import Client
from miniredis.database import Database
from miniredis.keyspace.expiry import ExpiryCycle
from miniredis.sentinel import failover
from miniredis.server import Server
from miniredis.values.hashes import Hash
from tests.contracts.bystander.cases import WITHIN_S, Loop, OddValues, count_answered
from tests.contracts.cases import Exempt
from tests.contracts.servers.redis import WithLog, WithSnapshots
from tests.contracts.servers.sentinel import Watched


class OneSentinel(Watched):
    hosts = ("s1", "n1")


async def the_save_point_is_kept(subject, bug):
    bug.arm()
    await subject.send("SET key 1")
    await bug.until_repeated()
    await wait_until("the snapshot", lambda: subject.disk.exists("data/dump.rdb"), WITHIN_S)


async def the_other_keys_expire(subject, bug):
    bug.arm()
    await subject.send(*(f"SET {number} 1 PX 100" for number in range(20)))
    await bug.until_repeated()
    assert await subject.send("DBSIZE") == [1]


async def the_other_hashes_expire(subject, bug):
    bug.arm()
    for key in "abc":
        await subject.send(f"HSET {key} field 1", f"HPEXPIRE {key} 100 FIELDS 1 field")
    await asyncio.sleep(1)
    assert await subject.send("DBSIZE") == [1]


async def the_other_clients_get_their_replies(subject, bug):
    """One push ends two waits, so three replies are due in one turn."""

    async def push():
        await asyncio.sleep(0.1)
        bug.arm()
        await subject.send("RPUSH list a b")

    assert await count_answered(subject.send("BLPOP list 0"), subject.send("BLPOP list 0"), push()) == 2


async def the_other_idle_client_is_closed(subject, bug):
    await subject.send("CONFIG SET timeout 1")
    clients = [await subject.connect() for _ in range(2)]
    await asyncio.sleep(0.1)
    bug.arm()
    await bug.until_repeated()
    assert len(subject.servers["n1"].connections) == 1
    for client in clients:
        await client.close()


async def the_other_master_is_watched(subject, bug):
    await subject.ask("s1", "SENTINEL", "MONITOR", "other", "n1", "6379", "2")
    bug.arm()
    await bug.until_repeated()
    await bug.until_another_is_served()


LOOPS = {
    "the periodic jobs": Loop(WithSnapshots, ExpiryCycle, "run", the_save_point_is_kept),
    "the expiry of keys": Loop(WithLog, Database, "expire", the_other_keys_expire, lambda database, key: key),
    "the expiry of fields": Loop(WithLog, Hash, "remove_expired", the_other_hashes_expire, lambda hash, *_: id(hash)),
    "unblocked clients": Loop(WithLog, Client, "flush_session", the_other_clients_get_their_replies),
    "the replies of a turn": Loop(WithLog, Client, "take_replies", the_other_clients_get_their_replies),
    "the replies after an fsync": Loop(WithLog, Client, "send_replies", the_other_clients_get_their_replies),
    "idle connections": Loop(WithLog, Client, "close", the_other_idle_client_is_closed),
    "a sentinel's masters": Loop(OneSentinel, failover, "advance", the_other_master_is_watched, lambda _, group: group),
    "the timeouts of blocked clients": Exempt("Each has its own timer."),
    "the stream from the master": Exempt("It is a replicated log."),
    "the tick of Redis Cluster": Exempt("Its steps build on each other.  After a failure, the next tick tries again."),
}

COMMANDS = (
    "SET ? ?", "SET string 1 PX ?", "SET string 1 EXAT ?", "PEXPIRE string ?", "INCRBYFLOAT float ?", "SETRANGE range ? a",
    "HSET hash ? ?", "HPEXPIRE hash ? FIELDS 1 ?", "ZADD sorted ? ?", "ZINCRBY sorted ? a", "SADD set ?", "RPUSH list ?",
    "XADD stream ? ? ?", "XGROUP CREATE stream ? 0 MKSTREAM", "GEOADD places ? ? ?", "CLIENT SETNAME ?", "PUBLISH ? ?",
    "ACL SETUSER ?", "CONFIG SET slowlog-max-len ?", "CONFIG SET hz ?", "CONFIG SET hz 10", "KEYS ?", "EVAL ? 0",
)  # fmt: skip


async def send(subject, text):
    """Database 1 gets the odd keys, so that the subject's items stay apart."""
    client = await subject.connect()
    await client.call("SELECT", 1)
    await client.pipeline(as_bytes(text if word == "?" else word for word in each.split()) for each in COMMANDS)
    await client.close()
    await count_answered(blocking_pop(subject, text), seconds=0.2)


async def blocking_pop(subject, timeout):
    client = await subject.connect()
    try:
        await client.pipeline([as_bytes(["BLPOP", "nothing", timeout])])
    finally:
        await client.close()


async def read_back(subject):
    """`send` raises for an error reply.  DEBUG LOADAOF reads the log as the next start would."""
    _, keys, *_ = await subject.send("SELECT 1", "KEYS *", "INFO everything", "CONFIG GET *", "ACL LIST", "CLIENT LIST")
    await subject.send("SELECT 1", *(("DUMP", key) for key in keys))
    await subject.send("SELECT 1", "DEBUG LOADAOF", "FLUSHDB", "BGREWRITEAOF")
    await subject.child_ends()


async def wait(subject):
    assert await subject.send("BLPOP bystander 0.3") == [None]


ODD_VALUES = {"commands": OddValues(WithLog, send, read_back, wait)}

PLANTED_BUGS = [("the periodic jobs", Change(Server._cron, 'isolated("the expiry cycle"), ', ""))]
