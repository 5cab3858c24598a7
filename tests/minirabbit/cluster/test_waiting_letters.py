"""A dead letter from a quorum queue waits in the replicated state until the home of its classic target has it durably."""

import asyncio
from dataclasses import replace

import pytest

from chaos.frame import wait_until
from minirabbit.cluster import consensus
from minirabbit.cluster.log_format import BCC_FORMAT
from minirabbit.queues.limits import DEAD_LETTER_WORK
from minirabbit.queues.timers import TURN_WORK
from minirabbit.resources.alarms import BACKLOG
from minirabbit.wire import methods as m
from tests.minirabbit.cluster.memory_cluster import QUORUM, Cluster
from tests.minirabbit.cluster.rig import TO_ALL, TO_TARGET, bound, confirm, fill_up, knowing, reject, restart
from tests.minirabbit.cluster.whole_nodes import on_three_nodes

TEN = [b"%d" % number for number in range(10)]


def waiting(nodes):
    return [node.replica.letters.counts_by_home().total() for node in nodes]


def source_of(cluster):
    """Declare the queue `source`, and return a client of b."""
    client = cluster.b.client()
    client.declare("source", QUORUM | TO_ALL)
    return client


def lose(node):
    """Freeze a node until the leader has declared it down."""
    node.is_frozen = True
    node.cluster.wait(6000)


def start_from_snapshot(cluster, name):
    cluster.start(name).member.restore(cluster.a.snapshot())
    cluster.settle()


# -- what keeps them, and what frees them ---------------------------------------------------------------------------------


def test_each_home_frees_only_its_own_letters(cluster):
    client = source_of(cluster)
    for node, name in (cluster.a, "at a"), (cluster.c, "first at c"), (cluster.c, "second at c"):
        bound(node, name)
    lose(cluster.c)
    reject(client, *TEN)
    assert (waiting([cluster.a, cluster.b]), client.drain("at a")) == ([20, 20], TEN)
    start_from_snapshot(cluster, "c")
    assert [client.drain("first at c"), client.drain("second at c")] == [TEN, TEN]
    assert [(node.replica.letters.by_target, node.broker.memory_bytes()) for node in cluster] == [({}, 0)] * 3


def test_a_replica_from_a_snapshot_has_the_same_letters_and_counts_on_from_the_same_position(cluster):
    client = source_of(cluster)
    bound(cluster.c, "target")
    reject(client, b"stored")
    lose(cluster.c)
    reject(client, bytes(5000), b"small")
    start_from_snapshot(cluster, "b")
    reject(cluster.a.client(), b"later")
    replicas = cluster.a.replica, cluster.b.replica
    assert len({(each.digest(), each.letters.size_bytes, each.letters.last_position) for each in replicas}) == 1


def test_a_home_takes_a_long_line_in_several_turns(cluster):
    client = source_of(cluster)
    bound(cluster.c, "target")
    lose(cluster.c)
    share = TURN_WORK // DEAD_LETTER_WORK
    reject(client, *[b""] * (share + 1))
    home = cluster.start("c")
    home.turn()
    assert home.queue("target").ready_count == share
    cluster.settle()
    assert (home.queue("target").ready_count, waiting(cluster)) == (share + 1, [0] * 3)


def test_a_home_that_has_lost_its_report_in_a_pause_takes_no_letter_twice(cluster):
    client = source_of(cluster)
    bound(cluster.c, "target")
    cluster.c.is_muted = True
    reject(client, b"x")
    assert waiting(cluster) == [1] * 3
    cluster.c.is_muted = False
    cluster.c.member.pause("of a test")
    cluster.settle()
    assert (waiting(cluster), cluster.c.client().drain("target")) == ([0] * 3, [b"x"])


def test_letters_that_a_full_target_refuses_wait_no_longer(cluster):
    client = source_of(cluster)
    bound(cluster.c, "target", {"x-max-length": 1, "x-overflow": "reject-publish"})
    reject(client, *TEN)
    assert (waiting(cluster), client.drain("target")) == ([0] * 3, TEN[:1])


def test_the_letters_for_a_transient_queue_go_with_it(cluster):
    client = source_of(cluster)
    owner = cluster.c.client()
    owner.declare("target", durable=False)
    owner.call(m.QueueBind(queue="target", exchange="amq.fanout"))
    cluster.c.is_frozen = True
    reject(client, b"x")
    assert waiting([cluster.a]) == [1]
    lose(cluster.c)
    assert waiting([cluster.a]) == [0]


def test_letters_outlive_their_source_but_not_their_virtual_host(cluster):
    client = source_of(cluster)
    bound(cluster.c, "target")
    lose(cluster.c)
    reject(client, b"x")
    client.call(m.QueueDelete(queue="source"))
    assert waiting([cluster.a]) == [1]
    cluster.a.change("delete_vhost", "/")
    assert (waiting([cluster.a]), cluster.a.replica.letters.size_bytes) == ([0], 0)


@pytest.mark.parametrize(
    ("bodies", "flags"),
    [([], {}), ([b"x"], {"if_empty": True}), ([b"x"], {"if_unused": True})],
    ids=["no letters", "if empty", "if unused"],
)
def test_any_other_deletion_still_needs_the_home(cluster, bodies, flags):
    client = source_of(cluster)
    bound(cluster.c, "target")
    lose(cluster.c)
    reject(client, *bodies)
    (reply,) = client.call(m.QueueDelete(queue="target", **flags))
    assert (reply.reply_code, waiting([cluster.a])) == (404, [len(bodies)])


# -- the limit of the backlog ---------------------------------------------------------------------------------------------


@pytest.fixture
def blocked():
    """A cluster whose backlog is full of the letters for c, which is down."""
    cluster = Cluster(cluster_backlog_limit=20_000)
    client = source_of(cluster)
    bound(cluster.c, "target")
    lose(cluster.c)
    for _ in range(2):
        reject(client, bytes(10_000))
        cluster.wait(1500)
    return cluster


def test_letters_fill_the_backlog_and_each_node_says_once_for_whom_they_wait(blocked, caplog):
    said = [record.getMessage() for record in caplog.get_records("setup") if "full backlog" in record.getMessage()]
    advice = "Start that node, with an empty folder if its own is lost, or delete their target queues, such as 'target'"
    assert said == [f"Dead letters that take room in the full backlog, because c is down: 2.  {advice}"] * 2
    assert [list(node.broker.alarms) for node in (blocked.a, blocked.b)] == [[BACKLOG]] * 2


def test_the_return_of_the_home_ends_the_alarm(blocked):
    start_from_snapshot(blocked, "c")
    blocked.wait(1000)
    assert ([list(node.broker.alarms) for node in blocked], blocked.c.queue("target").ready_count) == ([[]] * 3, 2)


def test_the_deletion_of_the_target_ends_the_alarm_without_its_home(blocked, caplog):
    assert blocked.b.client().call(m.QueueDelete(queue="target")) == [m.QueueDeleteOk(0)]
    blocked.wait(1000)
    assert [list(node.broker.alarms) for node in (blocked.a, blocked.b)] == [[]] * 2
    assert "dropped because their target queue is deleted: 2, such as one of queue 'source'" in caplog.text


# -- an upgrade -----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("has_applied_it", "arrived"), [(False, [b"old"]), (True, [])])
def test_before_the_upgrade_no_letter_waits_and_a_home_takes_those_that_it_has_not_applied(has_applied_it, arrived):
    with knowing(BCC_FORMAT):
        cluster = Cluster()
    client = source_of(cluster)
    bound(cluster.c, "target")
    restart(cluster, "a")
    cluster.c.is_frozen = not has_applied_it
    reject(client, b"old")
    assert waiting(cluster) == [0] * 3

    stopped_at = cluster.c.replica.applied
    cluster.start("c").member.replayed = stopped_at
    restart(cluster, "b")
    client = cluster.b.client()
    reject(client, b"new")
    assert (client.drain("target"), cluster.a.replica.letters.last_position) == ([*arrived, b"new"], 1)


# -- whole nodes ----------------------------------------------------------------------------------------------------------


async def with_ten_messages(nodes, **arguments):
    """Declare the queue `q` with ten messages, and its classic `target` on n3."""
    await nodes.declare("target", "classic elsewhere")
    await nodes.declare("q", **TO_TARGET, **arguments)
    for body in TEN:
        await confirm(nodes, body)


async def reject_all(nodes):
    channel = await nodes.channel()
    while message := await channel.get("q"):
        message.reject(requeue=False)


async def arrived_at_last(nodes):
    """Wait until no letter waits, and return the bodies in `target`."""
    replicas = [nodes.member(name).replica for name in nodes.serving()]
    await wait_until("the letters to be stored", lambda: not any(each.letters.by_target for each in replicas), 10)
    return await nodes.drain("target")


@pytest.mark.heavy
@pytest.mark.parametrize("death", ["rejected", "expired"])
@pytest.mark.parametrize("end", ["stop", "kill"])
def test_a_home_that_is_refilled_from_a_snapshot_gets_the_letters_of_its_absence(monkeypatch, end, death):
    monkeypatch.setattr(consensus, "SETTINGS", replace(consensus.SETTINGS, kept_entries=5))

    async def scenario(nodes):
        await with_ten_messages(nodes, **({"x-message-ttl": 2000} if death == "expired" else {}))
        if end == "stop":
            await nodes.stop("n3")
        else:
            nodes.world.kill("n3")  # the first letters come before it is declared down
        if death == "rejected":
            await reject_all(nodes)
        await asyncio.sleep(2.5)

        await nodes.declare("filler")
        channel = await nodes.channel()
        for _ in range(20):
            await channel.send(bytes(1000), routing_key="filler")
        await nodes.start("n3")
        assert nodes.member("n3").log.driver.node.log.term_at(2) is None  # a snapshot has replaced its old entries
        return await arrived_at_last(nodes)

    assert on_three_nodes(scenario, "--cluster-snapshot-after 1000") == TEN


@pytest.mark.heavy
@pytest.mark.parametrize("gets_new_disk", [False, True])
def test_letters_survive_the_loss_of_another_node_while_their_home_is_away(gets_new_disk):
    async def scenario(nodes):
        await with_ten_messages(nodes)
        await nodes.stop("n3")
        await reject_all(nodes)
        nodes.world.kill("n1")
        await nodes.start("n3")
        if gets_new_disk:
            nodes.replace_disk("n1", {})
            await nodes.start("n1")
        return await arrived_at_last(nodes)

    assert on_three_nodes(scenario) == TEN


@pytest.mark.heavy
def test_a_home_with_a_new_disk_gets_the_letters_that_were_waiting():
    async def scenario(nodes):
        await with_ten_messages(nodes)
        nodes.world.kill("n3")
        await reject_all(nodes)
        nodes.replace_disk("n3", {})
        await nodes.start("n3")
        return await arrived_at_last(nodes)

    assert on_three_nodes(scenario) == TEN


@pytest.mark.heavy
@pytest.mark.parametrize("delay_s", [0.02, 1.0], ids=["before the fsync", "after it"])
@pytest.mark.parametrize("crash", ["kill", "power_loss"])
def test_a_home_that_crashes_before_its_report_has_each_letter_once(crash, delay_s):
    async def scenario(nodes):
        await with_ten_messages(nodes)
        home = nodes.member("n3")
        home.intake._report = lambda position: None
        await reject_all(nodes)
        await asyncio.sleep(delay_s)
        assert (home.intake.checkpoint, len(home.replica.letters.for_home(3))) == (10, 10)
        if crash == "kill":
            nodes.world.kill("n3")
            await nodes.start("n3")
        else:
            await nodes.black_out()
        return await arrived_at_last(nodes)

    assert on_three_nodes(scenario) == TEN


@pytest.mark.heavy
def test_letters_that_a_full_disk_has_refused_survive_a_blackout():
    async def scenario(nodes):
        await with_ten_messages(nodes)
        fill_up(nodes.disk("n3"), "data/classic")
        await reject_all(nodes)
        await asyncio.sleep(1)
        await nodes.black_out()
        return await arrived_at_last(nodes)

    assert on_three_nodes(scenario) == TEN


@pytest.mark.heavy
@pytest.mark.parametrize("is_away", [False, True], ids=["at once", "after an absence"])
def test_a_checkpoint_that_is_ahead_of_a_restored_log_hides_no_new_letter(is_away):
    async def scenario(nodes):
        # A backup of running nodes has copied the folder `classic` last.
        await with_ten_messages(nodes)
        await asyncio.sleep(1)
        backups = {name: nodes.disk(name).image(lambda change: True) for name in nodes.hosts}
        await reject_all(nodes)
        assert await arrived_at_last(nodes) == TEN
        await asyncio.sleep(1)
        later = nodes.disk("n3").image(lambda change: True)
        backups["n3"] = {path: content for path, content in backups["n3"].items() if "data/classic" not in path}
        backups["n3"] |= {path: content for path, content in later.items() if "data/classic" in path}
        for name, backup in backups.items():
            nodes.world.kill(name)
            nodes.replace_disk(name, backup)
        await nodes.start()

        if is_away:
            await nodes.stop("n3")
        await reject_all(nodes)
        if is_away:
            await nodes.start("n3")
        return await arrived_at_last(nodes)

    assert on_three_nodes(scenario) == TEN
