"""The traffic against one whole lab, in which orders are really lost and duplicated.

The lab's files are small, and it cleans them often.  Most tests run a Traffic of their own, which sends faster.
"""

import asyncio
import json
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from unittest.mock import ANY

import pytest
import redis
from confluent_kafka import TopicPartition

from lab import control
from lab.traffic import CLIENTS, Traffic, kafka, kv
from lab.traffic.flow import Workload
from lab.traffic.ledger import order, orders_in
from tests.lab.traffic.rig import RealLab
from tests.waiting import until
from tooling.status import kafka as kafka_status

pytestmark = pytest.mark.processes

STORES = ("redis", "kafka", "rabbit", "kv")
FAST = Workload(rate=50, retry_s=0.05, check_s=20)
PROJECT = """
[redis]
settings = { auto-aof-rewrite-min-size = "2kb" }
[kafka.settings]
log.retention.check.interval.ms = 200
log.segment.delete.delay.ms = 0
offsets.topic.num.partitions = 1
group.initial.rebalance.delay.ms = 0
[kv]
settings = { file-size = "4kb", failure-timeout = 1, hint-interval = 0.2 }
[rabbit]
[redis-ha]
[ratelimit]
settings = { store-timeout-ms = 5000 }
"""


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    lab = RealLab(tmp_path_factory.mktemp("traffic"))
    (lab.folder / "mini.toml").write_text(PROJECT)
    try:
        lab.mini("up -d " + " ".join(f"--port={server}=0" for server in (*STORES, "ratelimit", "redis-ha")))
        lab.ask("ps")
        yield lab
    finally:
        if control.is_held(lab.data):
            control.ask(lab.data, "kill", " ".join(row["name"] for row in lab.rows))
            lab.mini("down")


async def acknowledges(traffic, count):
    """Wait until each server has acknowledged `count` more orders."""
    goals = {server: figures["acknowledged"] + count for server, figures in traffic.status()["servers"].items()}
    async with asyncio.timeout(60):
        while any(traffic.status()["servers"][server]["acknowledged"] < goal for server, goal in goals.items()):  # noqa: ASYNC110
            await asyncio.sleep(0.02)


async def checked(traffic, *fields):
    """Check, and return some fields of the result for each server."""
    servers = (await traffic.act("check"))["servers"]
    return {server: tuple(figures["check"][field] for field in fields) for server, figures in servers.items()}


@asynccontextmanager
async def sending(lab, folder, servers, workload=FAST):
    """Yield a running Traffic with a name of its own, and that name."""
    traffic = Traffic(folder, lambda: [row for row in lab.rows if row["server"] in servers], workload)
    try:
        name = (await traffic.act("start"))["name"]
        await acknowledges(traffic, 30)
        yield traffic, name
    finally:
        await traffic.stop()
        await lab.act("heal", " ".join(servers))


def test_the_commands_run_traffic_on_all_servers_and_leave_nothing_but_the_users_data(lab):
    def everything():
        with lab.http("kv") as store, lab.http("rabbit", "management") as rabbit, lab.http("ratelimit") as limiter:
            state = lab.kafka_status()
            return {
                "keys": sorted(lab.redis().keys()),
                "topics and groups": [each["name"] for each in state["topics"] + state["groups"]],
                "virtual hosts": [each["name"] for each in rabbit.get("/api/vhosts").json()],
                "buckets": store.get("/buckets?buckets=true").json(),
                "the user's cart": store.get("/buckets/traffic/keys/cart-0").text,
                "the user's limits": [
                    each["remaining"] for each in limiter.get("/limits/ip=127.0.0.1").json()["limits"]
                ],
            }

    def flows_everywhere():
        figures = lab.ask("traffic", "status")["traffic"]["servers"]
        return (
            figures.keys() == CLIENTS.keys() - {"redis-cluster"}  # test_redis_cluster.py has that one
            and all(each["acknowledged"] > 10 for each in figures.values())
            and figures["ratelimit"]["limited"]
        )

    lab.redis().set("traffic:orders", "the user's")
    with lab.http("kv") as store:
        store.put("/buckets/traffic/keys/cart-0", json="the user's").raise_for_status()
    before = everything()
    result = lab.traffic("check")
    assert (result.exit_code, "No traffic has run yet" in result.stdout) == (3, True)

    name = json.loads(lab.traffic("start --json").stdout)["name"]
    later = ("lb", "demo", "rabbit-cluster")
    lab.mini("up -d lb rabbit-cluster " + " ".join(f"--port={name}=0" for name in later))
    until(flows_everywhere, deadline_s=120, pause_s=2)  # each look holds up the supervisor, and so its relays
    until(lambda: any(group["members"] and group["lag"] for group in lab.kafka_status()["groups"]))
    assert everything()["the user's limits"] == before["the user's limits"]
    assert lab.traffic("check").stdout.count("Nothing was lost.") == len(STORES) + 2

    # A dead server has lost nothing, but its data cannot be removed.
    lab.ask("kill", "rabbit")
    result = lab.traffic("check")
    assert (result.exit_code, "cannot be read now: rabbit does not run" in result.stdout) == (3, True)
    assert "rabbit is stopped" in lab.mini.refusal("rabbit queues")  # the cluster beside it is another broker
    assert "is still in rabbit (rabbit does not run)" in lab.traffic("remove").stderr
    lab.ask("start", "rabbit")
    until(lambda: lab.traffic("remove").exit_code == 0)  # a busy machine may need a second try
    assert everything() == before
    lab.ask("kill", "rabbit-cluster")  # no other test needs it
    with lab.http("kv") as store:
        assert store.get(f"/buckets/{name}/props").json()["props"]["allow_mult"] is False


async def test_a_check_counts_exactly_the_orders_that_were_taken_away_or_stored_again(lab, tmp_path):
    async with sending(lab, tmp_path, STORES) as (traffic, name):
        assert await checked(traffic, "verdict") == dict.fromkeys(STORES, ("ok",))
        await traffic.stop()
        duplicated, before = await checked(traffic, "doubled"), traffic.status()["servers"]

        # Order 25 is stored again, and then some early orders are deleted through other clients.
        for flow in traffic._flows.values():
            async with flow.client() as client:
                await client.open()
                await client.send(25)
        lab.redis().hdel(f"{name}:orders", order(1), order(2))
        admin = lab.kafka()
        (deleted,) = admin.delete_records([TopicPartition(name, 0, 1)]).values()
        deleted.result(20)
        with lab.rabbit(name) as connection:
            assert connection.channel().basic_get("archive", auto_ack=True)[2] == order(0)
        with lab.http("kv") as store:
            store.delete(f"/buckets/{name}/keys/cart-0?r=all&w=all").raise_for_status()

        await traffic.start()
        await acknowledges(traffic, 5)
        assert await checked(traffic, "verdict", "lost_numbers", "unreadable") == {
            "redis": ("lost", [1, 2], 0),
            "kafka": ("lost", [ANY], 0),
            "rabbit": ("lost", [0], 0),
            "kv": ("lost", list(range(20)), 0),
        }
        more = {
            server: count - duplicated[server][0] for server, (count,) in (await checked(traffic, "doubled")).items()
        }
        for server, expected in {"redis": 1, "kafka": 1, "rabbit": 1, "kv": 0}.items():
            retried = traffic.status()["servers"][server]["failed"] - before[server]["failed"]  # on a busy machine
            assert expected <= more[server] <= expected + retried, server


async def test_a_message_that_another_client_holds_is_not_lost(lab, tmp_path):
    async with sending(lab, tmp_path, ["rabbit"]) as (traffic, name):
        await traffic.stop()
        with lab.rabbit(name) as connection:
            connection.channel().basic_get("archive")
            assert await checked(traffic, "verdict", "unreadable") == {"rabbit": ("unreadable", 1)}
        assert await checked(traffic, "verdict") == {"rabbit": ("ok",)}


async def test_an_order_that_is_sent_again_to_a_frozen_server_is_duplicated(lab, tmp_path):
    async with sending(lab, tmp_path, ["redis"], Workload(rate=200, timeout_s=0.2, retry_s=0.01)) as (traffic, _):
        await lab.act("pause", "redis")
        failed = traffic.status()["servers"]["redis"]["failed"]
        await asyncio.to_thread(until, lambda: traffic.status()["servers"]["redis"]["failed"] > failed + 1)
        await lab.act("resume", "redis")
        await asyncio.to_thread(until, lambda: traffic.status()["servers"]["redis"]["doubled"])
        assert traffic.status()["servers"]["redis"]["longest_outage_s"] >= 0.4


async def both_sides_take_orders_and_none_is_lost(lab, tmp_path):
    async with sending(lab, tmp_path, ["kv"]) as (traffic, name):
        await lab.act("cut", "kv-1 kv-2")
        await acknowledges(traffic, 60)
        await asyncio.to_thread(until, lambda: not traffic.status()["servers"]["kv"]["error"])
        await acknowledges(traffic, 40)
        assert await checked(traffic, "lost") == {"kv": (0,)}
        await traffic.stop()
        await lab.act("heal", "kv")
        with lab.http("kv") as store:
            carts = [f"/buckets/{name}/keys/cart-{cart}" for cart in range(kv.CARTS)]
            await asyncio.to_thread(until, lambda: any(store.get(cart).status_code == 300 for cart in carts))
        async with asyncio.timeout(60):
            while (result := await checked(traffic, "verdict")) != {"kv": ("ok",)}:
                assert result == {"kv": ("unreadable",)}


async def what_a_former_leader_lacks_is_not_lost(lab, tmp_path):
    async with sending(lab, tmp_path, ["kafka"]) as (traffic, name):
        await lab.act("cut", "kafka-1")

        def has_failed_over():
            state = kafka_status.read([node["address"] for node in lab.nodes("kafka")[1:]], timeout_s=5, topic=name)
            return all(1 not in partition["isr"] for partition in state["partitions"])

        await asyncio.to_thread(until, has_failed_over)
        await asyncio.to_thread(until, lambda: not traffic.status()["servers"]["kafka"]["error"])
        await acknowledges(traffic, 30)
        assert await checked(traffic, "verdict") == {"kafka": ("ok",)}
        await traffic.stop()
        former, *others = lab.nodes("kafka")
        traffic._rows = lambda: [former, *({**node, "state": "paused"} for node in others)]  # so only kafka-1 is asked
        assert await checked(traffic, "verdict", "lost") == {"kafka": ("unreadable", 0)}


async def what_a_former_master_took_is_lost(lab, tmp_path):
    servers = [redis.Redis("127.0.0.1", node["port"]) for node in lab.nodes("redis-ha")[:3]]
    await asyncio.to_thread(until, lambda: all(server.info()["master_link_status"] == "up" for server in servers[1:]))
    async with sending(lab, tmp_path, ["redis-ha"]) as (traffic, name):
        assert await checked(traffic, "verdict") == {"redis-ha": ("ok",)}
        await lab.act("cut", "ha-1")
        await asyncio.to_thread(until, lambda: any(server.role()[0] == b"master" for server in servers[1:]))
        await traffic.stop()
        master = next(server for server in servers[1:] if server.role()[0] == b"master")
        acknowledged = set(map(order, traffic._flows["redis-ha"].ledger.acknowledged))
        gone = acknowledged - set(master.hkeys(f"{name}:orders"))
        async with asyncio.timeout(60):
            while (result := await checked(traffic, "verdict", "lost"))["redis-ha"][0] != "lost":
                assert result["redis-ha"][1] == 0  # the other sentinels learn of the new master a moment later
        assert result == {"redis-ha": ("lost", len(gone))}


async def test_a_check_is_right_about_network_partitions(lab, tmp_path):
    """The three stories mostly wait for timeouts, so they run at once."""
    async with asyncio.TaskGroup() as stories:
        for story in (
            both_sides_take_orders_and_none_is_lost,
            what_a_former_leader_lacks_is_not_lost,
            what_a_former_master_took_is_lost,
        ):
            (tmp_path / story.__name__).mkdir()
            stories.create_task(story(lab, tmp_path / story.__name__))


async def test_old_orders_leave_the_servers_and_their_disks(lab, tmp_path, monkeypatch):
    """Time is shortened: 20 orders are kept instead of 600.  minirabbit's files have a fixed size, so its queue is read."""
    monkeypatch.setitem(kafka.CONFIGS, "segment.ms", "200")
    monkeypatch.setattr(kv, "CARTS", 2)
    (tmp_path / "traffic.name").write_text("traffic-000000 6\n")
    first = 7 * 10**9

    def has_only_new_orders(pattern):
        """Stop at the first old order.  To read all files again and again would starve the clients in this process."""
        numbers = []
        for path in lab.data.glob(pattern):
            with suppress(OSError):
                numbers += [number - first for number in orders_in(path.read_bytes()) if number >= first]
            if numbers and min(numbers) <= 100:
                return False
        return bool(numbers)

    async with sending(lab, tmp_path, STORES, replace(FAST, rate=100, kept=20)) as (traffic, name):
        for pattern in ("redis/*/*", f"kafka-*/{name}-*/*", "kv-*/bitcask/*.data"):
            async with asyncio.timeout(60):
                while not has_only_new_orders(pattern):  # noqa: ASYNC110
                    await asyncio.sleep(0.5)
        await traffic.stop()
        assert await checked(traffic, "verdict") == await checked(traffic, "verdict") == dict.fromkeys(STORES, ("ok",))
        with lab.rabbit(name) as connection:
            assert orders_in(connection.channel().basic_get("archive")[2])[0] > first + 50
