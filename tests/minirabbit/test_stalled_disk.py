"""While the disk of a single node stalls, only those clients wait whose replies depend on it."""

import asyncio

import pytest

from minirabbit.connections import channel
from minirabbit.store import log_end
from minirabbit.wire import methods as m
from tests.contracts.servers.rabbit.subjects import PORT, Rabbit
from tests.contracts.subject import play
from tests.minirabbit.live_server import Client

JOBS = m.QueueDeclare(queue="jobs", durable=True)
NEW = m.QueueDeclare(queue="new", durable=True)


class Node(Rabbit):
    segment_bytes = 16_000_000

    @property
    def disk(self):
        return self.world.host(self.dialled).disk

    def stall(self):
        self.world.stall_disk(self.dialled)

    def resume(self):
        self.world.resume_disk(self.dialled)

    async def dial(self, **login):
        client = Client(*await asyncio.open_connection(self.dialled, PORT))
        await client.log_in(**login)
        return client


def in_virtual_time(scenario):
    """Run `scenario(node, client)` on a node that has the durable queue `jobs`."""

    async def prepared(node):
        await node.start()
        client = await node.dial()
        await client.call(JOBS)
        await scenario(node, client)

    play(Node, prepared)


async def arrivals(client, seconds=0.1):
    """Return the names of the methods that come until the server is silent for so long."""
    names = []
    try:
        while method := await asyncio.wait_for(client.next(), seconds):
            names.append(type(method[0] if isinstance(method, tuple) else method).__name__)
    except TimeoutError:
        return names
    return [*names, "the end"]


@pytest.mark.parametrize("change", [NEW, m.QueuePurge(queue="jobs")], ids=["declare", "purge"])
def test_a_change_waits_for_its_fsync_and_other_clients_go_on(change):
    async def scenario(node, client):
        client.publish("jobs", delivery_mode=2)
        await asyncio.sleep(0.1)
        node.stall()
        client.send(change)
        assert await arrivals(client) == []

        other = await node.dial()
        other.send(JOBS, m.QueueDeclare(queue="transient"), m.QueueBind(queue="transient", exchange="amq.fanout"))
        other.publish("transient")
        other.send(m.BasicGet(queue="transient"))
        assert await arrivals(other) == ["QueueDeclareOk", "QueueDeclareOk", "QueueBindOk", "BasicGetOk"]
        node.resume()
        assert await arrivals(client) == [f"{type(change).__name__}Ok"]

    in_virtual_time(scenario)


@pytest.mark.parametrize(
    "method",
    [
        NEW,
        m.QueueDeclare(queue="new", passive=True),
        m.QueueBind(queue="new", exchange="amq.fanout"),
        m.QueueBind(queue="new", exchange="transient"),
    ],
    ids=["declare", "passive", "durable binding", "transient binding"],
)
def test_another_client_that_relies_on_a_new_queue_waits_for_its_fsync_too(method):
    async def scenario(node, client):
        other = await node.dial()
        await other.call(m.ExchangeDeclare(exchange="transient", type="fanout"))
        node.stall()
        client.send(NEW)
        await asyncio.sleep(0.1)
        other.send(method)
        assert await arrivals(other) == []
        node.resume()
        assert await arrivals(other) == [f"{type(method).__name__}Ok"]

    in_virtual_time(scenario)


def test_frames_keep_their_order_behind_a_reply_that_waits():
    async def scenario(node, client):
        await client.call(m.BasicConsume(queue="jobs", consumer_tag="c"))
        node.stall()
        client.send(m.QueueDelete(queue="jobs"), m.BasicQos())
        await asyncio.sleep(0.1)
        client.send(NEW, m.ChannelClose())
        client.send(m.ConnectionClose(), channel=0)
        assert await arrivals(client) == []
        node.resume()
        replies = ["QueueDeleteOk", "BasicCancel", "BasicQosOk", "QueueDeclareOk"]
        assert await arrivals(client) == [*replies, "ChannelCloseOk", "ConnectionCloseOk"]

    in_virtual_time(scenario)


def test_declarations_of_many_clients_share_their_fsyncs():
    async def scenario(node, client):
        async def declare_five(number):
            client = await node.dial()
            for queue in range(5):
                await client.call(m.QueueDeclare(queue=f"{number}.{queue}", durable=True))

        node.disk.options.fsync_s = (0.02, 0.02)
        before = node.disk.fsyncs
        await asyncio.gather(*map(declare_five, range(10)))
        assert node.disk.fsyncs - before <= 10, "for 50 declarations"

    in_virtual_time(scenario)


def test_a_client_that_waits_gets_heartbeats_and_is_not_taken_for_dead():
    async def scenario(node, client):
        client = await node.dial(heartbeat=1)
        node.stall()
        client.send(NEW)
        for _ in range(15):
            assert await client.reader.readexactly(8) == b"\x08\0\0\0\0\0\0\xce"
        node.resume()
        assert await arrivals(client) == ["QueueDeclareOk"]

    in_virtual_time(scenario)


def test_a_client_that_hangs_up_meanwhile_loses_nothing_of_what_it_has_sent():
    async def scenario(node, client):
        node.stall()
        client.send(NEW)
        await asyncio.sleep(0.1)
        client.publish("new")
        client.writer.close()
        await asyncio.sleep(0.1)
        node.resume()
        await asyncio.sleep(0.1)
        assert node.broker.virtual_hosts["/"].queues["new"].ready_count == 1
        assert not node.broker.sessions and not node.broker.held_for_disk

    in_virtual_time(scenario)


def test_a_client_that_dies_meanwhile_loses_its_exclusive_queue_at_once():
    async def scenario(node, client):
        exclusive = m.QueueDeclare(queue="mine", exclusive=True)
        await client.call(exclusive)
        node.stall()
        client.send(NEW)
        await asyncio.sleep(0.1)
        client.writer.close()
        await asyncio.sleep(0.1)
        successor = await node.dial()
        successor.send(exclusive)
        assert await arrivals(successor) == ["QueueDeclareOk"]

    in_virtual_time(scenario)


@pytest.mark.parametrize(("stall_s", "frames"), [(3, ["QueueDeclareOk", "ConnectionClose"]), (30, [])])
def test_a_shutdown_sends_no_reply_before_its_fsync(stall_s, frames):
    async def scenario(node, client):
        node.stall()
        client.send(NEW)
        await asyncio.sleep(0.1)
        stopping = asyncio.create_task(node.stop())
        asyncio.get_running_loop().call_later(stall_s, node.resume)
        assert await arrivals(client, 25) == [*frames, "the end"]
        await stopping

    in_virtual_time(scenario)


def test_a_publisher_waits_while_too_many_confirms_wait_for_the_disk(monkeypatch):
    monkeypatch.setattr(channel, "UNCONFIRMED_MAX", 20)

    async def scenario(node, client):
        await client.call(m.ConfirmSelect())
        node.stall()
        for _ in range(50):
            client.publish("jobs", delivery_mode=2)
            await asyncio.sleep(0.01)
        assert node.broker.counts.received == 20
        node.resume()
        await asyncio.sleep(0.1)
        assert node.broker.counts.confirmed == 50

    in_virtual_time(scenario)


def test_the_log_remembers_only_so_many_batches_of_a_stall_and_confirms_none_early(monkeypatch):
    monkeypatch.setattr(log_end, "MARKS_MAX", 5)

    async def scenario(node, client):
        await client.call(m.ConfirmSelect())
        node.stall()
        for _ in range(50):
            client.publish("jobs", delivery_mode=2)
            await asyncio.sleep(0.01)
        assert len(node.broker.store._end._marks) == 5
        node.disk.options.fsync_s = (1, 1)
        node.resume()
        await asyncio.sleep(0.5)
        assert node.broker.counts.confirmed == 1
        await asyncio.sleep(1)
        assert node.broker.counts.confirmed == 50

    in_virtual_time(scenario)
