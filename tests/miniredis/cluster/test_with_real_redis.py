"""Debian's redis-server as the oracle: it gives the same replies, and forms one cluster with our nodes."""

import re
import shutil
import sys
from contextlib import closing
from pathlib import Path

import pytest

from tests.miniredis.cluster.counting import count_through_resharding_and_failover
from tests.miniredis.cluster.processes import (
    OURS,
    REAL,
    cluster_of,
    kill_and_replace,
    node_of,
    redis_cli,
    reshard,
    tag_in,
    wait_for_agreement,
)
from tests.oracles.real_redis import RawClient
from tests.oracles.replication import ask, contents
from tests.waiting import until

pytestmark = pytest.mark.processes

REQUESTS = (Path(__file__).parent / "requests.txt").read_text()
VALUES = "SET {0}s 1 EX 9000; RPUSH {0}l a b; SADD {0}e a b; HSET {0}h a 1; ZADD {0}z 1 a; XADD {0}x 1 a 1"


def replies_of(kind):
    """Play requests.txt on two nodes of this kind.  Return each request with its reply, without ids and ports."""
    version = ("--redis-version", "7.2") if kind is OURS else ()  # from 7.4 on, an error of SORT has other words
    with (
        node_of(kind, *version) as a,
        node_of(kind, *version) as b,
        closing(RawClient(a.port)) as to_a,
        closing(RawClient(b.port)) as to_b,
    ):
        a("CLUSTER SET-CONFIG-EPOCH 1"), b("CLUSTER SET-CONFIG-EPOCH 2")
        names = {"$a": a.id, "$b": b.id, "$port_a": str(a.port), "$port_b": str(b.port), "$bus_b": str(b.bus_port)}
        played = []
        for line in re.findall(r"(?m)^[^#\n].*", REQUESTS):
            if line == "agree":
                wait_for_agreement([a, b])
                continue
            who, *words = [word.strip('"') for word in re.findall(r'"[^"]*"|\S+', line)]
            reply = (to_a if who == "a:" else to_b).call(*(names.get(word, word).encode() for word in words)).decode()
            for name, value in names.items():
                reply = re.sub(rf"\b{value}\b", name, reply)
            played.append((line, reply))
        return played


def test_a_node_replies_as_the_real_one():
    assert [pair for pair in zip(replies_of(OURS), replies_of(REAL), strict=True) if pair[0] != pair[1]] == []


def fill(node, slots):
    for slot in slots:
        for line in VALUES.format(tag_in(slot)).split("; "):
            assert node(line) in (b"OK", 1, 2, b"1-0")


def keys_of(node):
    """Return the digest of each key, and whether it expires.  MIGRATE sends a duration, so the moment may shift."""
    with closing(RawClient(node.port)) as client:
        return {
            key: (ask(client, "DEBUG DIGEST-VALUE", key), ask(client, "TTL", key) > 0) for key in ask(client, "KEYS *")
        }


@pytest.mark.parametrize(("first", "second"), [(OURS, REAL), (REAL, OURS)], ids=["ours to real", "real to ours"])
def test_slots_move_to_the_other_kind_of_node_and_it_replaces_a_master(first, second):
    with cluster_of([first, second, first], [second]) as nodes:
        source, target, _, replica = nodes
        fill(source, range(4))
        before = keys_of(source)
        reshard(nodes, source, target, 2)
        assert (len(keys_of(target)), keys_of(source) | keys_of(target)) == (12, before)

        with closing(RawClient(target.port)) as listener:
            ask(listener, "SUBSCRIBE news")
            source("PUBLISH news hello")
            assert listener.reply().endswith(b"hello\r\n")

        # A manual failover, and then one because the new master is killed.  Both kinds of node vote.
        assert replica("CLUSTER FAILOVER") == b"OK"
        until(lambda: source.follows(replica))
        wait_for_agreement(nodes)
        kill_and_replace(nodes, replica, source)
        assert keys_of(source) | keys_of(target) == before
        replica.peer.child.start()
        until(lambda: replica.peer.answers(replica.port) and replica.follows(source))
        wait_for_agreement(nodes)
        assert "All 16384 slots covered" in redis_cli("check", replica.address)


def test_redis_cli_adds_rebalances_fixes_and_removes():
    with cluster_of([OURS] * 3) as nodes, node_of(OURS) as new:
        first, second, _ = nodes
        fill(first, (0, 1000))
        before = keys_of(first)
        redis_cli("add-node", new.address, first.address)
        wait_for_agreement([*nodes, new])
        weights = ("--cluster-weight", f"{new.id}=0.01", "--cluster-threshold", "0.1", "--cluster-use-empty-masters")
        redis_cli("rebalance", first.address, *weights)
        wait_for_agreement([*nodes, new])
        assert (first.owner_of(tag_in(0)), len(keys_of(new))) == (new.port, 6)

        # A resharding that was given up.  The target has most keys, so `fix` makes it the owner before it moves the rest.
        second(f"CLUSTER SETSLOT 1000 IMPORTING {first.id}"), first(f"CLUSTER SETSLOT 1000 MIGRATING {second.id}")
        for key in first("CLUSTER GETKEYSINSLOT 1000 4"):
            assert first(f"MIGRATE 127.0.0.1 {second.port} {key.decode()} 0 20000") == b"OK"
        redis_cli("fix", first.address)
        wait_for_agreement([*nodes, new])

        redis_cli("rebalance", first.address, "--cluster-weight", f"{new.id}=0")
        wait_for_agreement([*nodes, new])
        redis_cli("del-node", first.address, new.id)
        wait_for_agreement(nodes)
        assert "All 16384 slots covered" in redis_cli("check", first.address)
        assert ({key: value for node in nodes for key, value in keys_of(node).items()}, len(first.layout())) == (
            before,
            3,
        )


@pytest.mark.parametrize(("writer", "reader"), [(OURS, REAL), (REAL, OURS)], ids=["ours to real", "real to ours"])
def test_a_node_starts_on_the_files_of_the_other_kind(writer, reader, tmp_path):
    with node_of(writer) as old:
        old("CLUSTER ADDSLOTSRANGE 0 16383")
        wait_for_agreement([old])
        fill(old, [7])
        old("SAVE"), old("CLUSTER SAVECONFIG")
        for name in ("dump.rdb", "nodes.conf"):
            shutil.copy(old.peer.directory / name, tmp_path)
        with node_of(reader, "--dir", str(tmp_path)) as new:
            wait_for_agreement([old, new])
            with closing(RawClient(old.port)) as to_old, closing(RawClient(new.port)) as to_new:
                assert contents(to_new) == contents(to_old)


def test_redis_py_counts_exactly_through_a_resharding_and_goes_on_after_a_failover():
    count_through_resharding_and_failover([sys.executable, str(Path(__file__).parent / "redis_py_counter.py")])
