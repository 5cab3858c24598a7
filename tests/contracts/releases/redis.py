"""A Redis master and its replica of another release, two sentinels that need each other's vote, and a Redis Cluster."""

import shlex
from contextlib import ExitStack, closing
from hashlib import sha1
from types import SimpleNamespace

from chaos.planted import Change
from miniredis.commands import sets
from miniredis.keyspace.slots import key_slot
from tests.contracts.releases.cases import History, Misread, both_ways
from tests.contracts.releases.nodes import start, start_redis, until
from tests.oracles.real_redis import RawClient
from tests.oracles.replication import ask, contents, field
from tests.resharding import begin_move, finish_move
from tooling.processes import redis_cluster
from tooling.processes.child import free_port, our_program
from tooling.processes.redis import redis_answers
from tooling.processes.redis_ha import MASTER_NAME, sentinel_lines

SCRIPT = "return redis.call('INCR', KEYS[1])"
LIBRARY = "#!lua name={0}\nredis.register_function('{0}', function(keys) return redis.call('INCR', keys[1]) end)"
LONG = "x" * 100  # too long for a listpack
WRITES = f"""
SET gone 1; FLUSHALL; SET gone 1; FLUSHDB ASYNC; SET swapped 1; SWAPDB 0 1; SET moved 1; MOVE moved 2
SET a 1 EX 9000; SET a 2 KEEPTTL GET; SETNX b 1; SETEX c 9000 1; PSETEX d 9000000 1; MSET e 1 f 2; MSETNX g 1 h 2
GETSET e 3; GETDEL f; GETEX g EX 9000; GETEX d PERSIST; APPEND h x; SETRANGE h 4 y
INCR n; DECR m; INCRBY n 5; DECRBY n 2; INCRBYFLOAT n 0.1
SETBIT bits 9 1; BITOP NOT inverse bits; BITFIELD bits INCRBY u4 0 3
PFADD p a b; PFCOUNT p; PFMERGE q p; PFDEBUG TODENSE q
RPUSH l a b c d e f g h i j k l m n o p; LPUSH l z; LPUSHX l y; RPUSHX l q; LINSERT l BEFORE c w; LSET l 5 v; LREM l 1 h
LPOP l; RPOP l 2; BLPOP l 1; BRPOP l 1; LMPOP 1 l LEFT; BLMPOP 1 1 l RIGHT; LMOVE l l2 LEFT RIGHT; RPOPLPUSH l l2
BLMOVE l l2 LEFT LEFT 1; BRPOPLPUSH l l2 1; LTRIM l 1 -1; SORT l2 ALPHA STORE sorted
SADD s a b c d e f g h; SREM s a; SMOVE s s2 b; SPOP s; SPOP s 2; SADD numbers 1 2 3; SADD wide {LONG}
SUNIONSTORE s3 s s2; SINTERSTORE s4 s s3; SDIFFSTORE s5 s3 s
HSET t a 1 b 2 c 3 d 4 e 5; HMSET t f 6; HSETNX t g 7; HDEL t g; HINCRBY t a 2; HINCRBYFLOAT t b 0.1; HSET t2 a {LONG}
HEXPIRE t 9000 FIELDS 1 a; HPEXPIRE t 9000000 FIELDS 1 b; HEXPIREAT t 9000000000 FIELDS 1 c
HPEXPIREAT t 9000000000000 FIELDS 2 d e; HPERSIST t FIELDS 1 e; HSET t3 a {LONG}; HEXPIRE t3 9000 FIELDS 1 a
ZADD z 1 a 2 b 3 c 4 d 5 e 6 f 7 g 8 h 9 i 10 j 11 k 12 l; ZINCRBY z 0.1 h; ZREM z a; ZPOPMIN z; ZPOPMAX z; ZMPOP 1 z MIN
BZMPOP 1 1 z MAX; BZPOPMIN z 1; BZPOPMAX z 1; ZRANGESTORE z2 z 0 1; ZUNIONSTORE z3 2 z z2; ZINTERSTORE z4 2 z z2
ZDIFFSTORE z5 2 z z2; ZREMRANGEBYRANK z 0 0; ZREMRANGEBYSCORE z 6 6; ZADD z6 0 a 0 {LONG}; ZREMRANGEBYLEX z6 [a [a
GEOADD geo 13 52 a 13.1 52 b; GEOSEARCHSTORE geo2 geo FROMMEMBER a BYRADIUS 9 km; GEORADIUS geo 13 52 9 km STORE geo3
GEORADIUSBYMEMBER geo a 9 km STOREDIST geo4
XADD x 1 a 1; XADD x 2 a 2; XADD x 3 a 3; XADD x 4 a 4; XADD x MAXLEN ~ 9 * a 5; XDEL x 2; XTRIM x MINID 2
XSETID x 9000000000000; XGROUP CREATE x g $; XGROUP SETID x g 0; XGROUP CREATE x g2 0; XGROUP DESTROY x g2
XGROUP CREATECONSUMER x g eve; XGROUP DELCONSUMER x g eve; XREADGROUP GROUP g ann STREAMS x >; XACK x g 3
XCLAIM x g bob 0 4; XAUTOCLAIM x g cy 0 0 COUNT 1
MSET k1 1 k2 2 k3 3 k4 4 k5 5 k6 6 k7 7 k8 8; DEL k1; UNLINK k2; RENAME k3 k1; RENAMENX k4 k2; COPY z copied
EXPIRE k5 9000; PEXPIRE k6 9000000; EXPIREAT k7 9000000000; PEXPIREAT k8 9000000000000; PERSIST c
DUMP t; RESTORE restored 9000000 $reply; PUBLISH news 1; SPUBLISH news 1
EVAL "{SCRIPT}" 1 runs; EVALSHA {sha1(SCRIPT.encode()).hexdigest()} 1 runs
FUNCTION FLUSH; FUNCTION LOAD $one; FUNCTION DUMP; FUNCTION RESTORE $reply FLUSH; FUNCTION LOAD $two; FUNCTION DELETE two
FCALL one 1 runs
HSET t4 a 1 b 2; HGETDEL t4 FIELDS 2 a c; HGETDEL t4 FIELDS 1 b
HSETEX t5 FNX EX 9000 FIELDS 3 a 1 b 2 c 3; HSETEX t5 KEEPTTL FIELDS 1 a 4; HGETEX t5 PERSIST FIELDS 1 b
HGETEX t5 EX 8000 FIELDS 1 b; HGETEX t5 EX 0 FIELDS 1 c
SET u 1 IFNE 0 EX 9000; SET u 2 IFEQ 1 KEEPTTL GET; SET u 3 IFDNE 0000000000000000; DELEX u IFEQ 3
INCREX hits UBOUND 2 EX 9000 ENX; INCREX hits BYFLOAT 0.1; INCREX hits BYFLOAT 1 PERSIST; INCREX hits BYFLOAT 1 PXAT 1
MSETEX 2 m1 abc m2 b NX EX 9000; MSETEX 2 m1 xyz m3 c KEEPTTL; MSETEX 1 m2 de XX
BITOP DIFF b1 m1 m2; BITOP DIFF1 b2 m1 m2; BITOP ANDOR b3 m1 m2 m3; BITOP ONE b4 m1 m2 m3; BITOP ONE b1 none
XADD w 1 a 1; XADD w 2 a 2; XADD w 3 a 3; XADD w 4 a 4; XADD w 5 a 5; XADD w 6 a 6; XADD w 7 a 7; XADD w 8 a 8
XGROUP CREATE w g 0; XGROUP CREATE w h $ ENTRIESREAD 99; XREADGROUP GROUP g ann COUNT 7 STREAMS w >
XREADGROUP GROUP g bob CLAIM 0 STREAMS w >; XACKDEL w g ACKED IDS 1 8; XDELEX w DELREF IDS 1 7; XACK w g 1 3
XTRIM w MINID 5 ACKED; XADD w DELREF MAXLEN 4 9 a 9; XTRIM w MAXLEN 3 KEEPREF; XACK w g 4; XADD w ACKED MAXLEN 0 10 a 10
"""
"""Every command that a master may pass on.  `$reply` stands for the reply to the command before."""
NEWER_WRITES = ""
"""Commands that the last release lacks.  A master of this tree passes them on as older commands."""
MIGRATION = "; DUMP t; RESTORE-ASKING leaving 0 $reply; MIGRATE 127.0.0.1 {} leaving 0 20000"
DIRECTIVES = ("--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0")


def check_agreement(master, replica, after):
    """Assert that the replica has understood all writes.  Otherwise it stops, and a later full resync would hide that."""

    def has_stopped():
        return b"master_link_refusal" in ask(replica, "INFO replication")

    ask(master, "INCR last-write")
    until(lambda: ask(master, "WAIT 1 1000") == 1 or has_stopped())
    assert not has_stopped(), f"the replica stops following after {after}"
    assert ask(replica, "DEBUG DIGEST") == ask(master, "DEBUG DIGEST"), f"the replica differs after {after}"


def write_everything(master, replica, writes):
    """Send all writes.  The replica gets them in the stream, and then in a snapshot.  Return the commands' names."""
    known = {"$one": LIBRARY.format("one").encode(), "$two": LIBRARY.format("two").encode()}
    names = set()
    for line in filter(None, writes.replace("\n", ";").split(";")):
        name, *words = shlex.split(line)
        reply = master.call(name.encode(), *(known.get(word, word.encode()) for word in words))
        assert not reply.startswith(b"-"), (line, reply)
        known["$reply"] = reply.partition(b"\r\n")[2][:-2]
        names |= {f"command {name}".lower(), f"command {name}|{''.join(words[:1])}".lower()}
        check_agreement(master, replica, line.strip())
    assert field(replica, "unexpected_error_replies") == "0"
    assert contents(replica) == contents(master)

    resyncs = field(master, "sync_full")
    ask(master, "DEBUG CHANGE-REPL-ID")
    ask(master, "CLIENT KILL TYPE replica")
    until(lambda: field(master, "sync_full") != resyncs and field(replica, "master_link_status") == "up")
    check_agreement(master, replica, "a full resync")
    assert contents(replica) == contents(master)
    return names


def configure(sentinels, line):
    for sentinel in sentinels:
        assert ask(sentinel, f"SENTINEL {line}") == b"OK"


def start_sentinel(source, name, folder, ports):
    """Start a sentinel of the servers at `ports`, and return its port.  It suspects nobody until it is told to."""
    port, file = free_port(), folder / f"{name}.conf"
    long_timeout = f"sentinel down-after-milliseconds {MASTER_NAME} 600000"
    file.write_text("\n".join([f"port {port}", "bind 127.0.0.1", *sentinel_lines(ports), long_timeout]))
    command = our_program("cli.main", "redis", "sentinel", str(file), "--dir", str(folder))
    start(source, name, command, folder, lambda: redis_answers(port))
    return port


def run(first, second, folder):
    """The master and the sentinel that leads the failover are of the first source.  The others are of the second."""
    with ExitStack() as stack:

        def connect(port):
            return stack.enter_context(closing(RawClient(port)))

        master = connect(start_redis(first, "master", folder, *DIRECTIVES))
        [dying] = first.children
        replica = connect(start_redis(second, "replica", folder, *DIRECTIVES))
        ask(replica, f"REPLICAOF 127.0.0.1 {master.port}")
        writes = WRITES + MIGRATION.format(start_redis(second, "target", folder))
        if first.commit is None:
            writes += f";{NEWER_WRITES}"
        seen = write_everything(master, replica, writes)
        acknowledged = contents(master)

        # The sentinels find each other by their hellos.
        sources, ports = {"leader": first, "voter": second}, (master.port, replica.port)
        sentinels = [connect(start_sentinel(source, name, folder, ports)) for name, source in sources.items()]
        configure(sentinels, "DEBUG publish-period 100 ask-period 100 tilt-period 100")
        until(lambda: all(ask(each, f"SENTINEL SENTINELS {MASTER_NAME}") for each in sentinels))

        # The voter never finds its own quorum.  The leader needs both opinions and both votes.
        configure(sentinels[1:], f"SET {MASTER_NAME} quorum 3")
        configure(sentinels, f"SET {MASTER_NAME} down-after-milliseconds 1000")
        dying.kill()
        question, promoted = f"SENTINEL GET-MASTER-ADDR-BY-NAME {MASTER_NAME}", [b"127.0.0.1", b"%d" % replica.port]
        until(lambda: all(ask(each, question) == promoted for each in sentinels))
        assert contents(connect(replica.port)) == acknowledged  # a promotion ends all connections
    return seen


def start_cluster_node(source, name, folder, stack):
    """Start a node of a Redis Cluster, and return its ports, its URL and a client."""
    bus = free_port()
    settings = redis_cluster.SETTINGS | {"cluster-port": str(bus), "cluster-node-timeout": "60000"}
    directives = [word for setting, value in settings.items() for word in (f"--{setting}", value)]
    port = start_redis(source, name, folder, *directives)
    client = stack.enter_context(closing(RawClient(port)))
    return SimpleNamespace(port=port, bus=bus, url=f"redis://127.0.0.1:{port}", client=client)


def run_cluster(old, new, folder):
    """Each of two shards has a node of each source.  A slot moves both ways, and then both replicas are elected."""
    with ExitStack() as stack:
        sources = {"old-master": old, "new-master": new, "new-replica": new, "old-replica": old}
        nodes = [start_cluster_node(source, name, folder, stack) for name, source in sources.items()]
        old_master, new_master, new_replica, old_replica = nodes
        addresses = [f"127.0.0.1:{node.port}" for node in nodes]
        redis_cluster.form([vars(node) for node in nodes], replicas=1)
        redis_cluster.until_agreed(addresses)

        for key, source, target in (("b", old_master, new_master), ("a", new_master, old_master)):
            assert ask(source.client, f"SET {key} moved") == b"OK"
            begin_move(key_slot(key.encode()), source, target)
            finish_move(key_slot(key.encode()), source, target)
            redis_cluster.until_agreed(addresses)

        for key, replica in (("a", new_replica), ("b", old_replica)):
            assert ask(replica.client, "CLUSTER FAILOVER") == b"OK"
            until(lambda replica=replica: field(replica.client, "role") == "master")
            redis_cluster.until_agreed(addresses)
            assert ask(replica.client, f"GET {key}") == b"moved"


HISTORIES = both_ways("the {} master fails", History(run, covers=("command *",)))
HISTORIES["a cluster reshards and fails over"] = History(run_cluster)
PLANTED_BUGS = {
    "SPOP is passed on in words that the release lacks": Misread(
        "the new master fails",
        (Change(sets.spop, '(b"SREM", key, member)', '(b"SPOPPED", key, member)'),),
        "the replica stops following after SPOP s",
    )
}
