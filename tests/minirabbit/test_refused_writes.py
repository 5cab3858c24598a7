"""No change is reported as done before it is durable, or while the disk refuses to write it."""

import errno
from random import Random

import pytest

from minirabbit.wire.methods import (
    BasicGet,
    BasicQos,
    ExchangeBind,
    ExchangeDeclare,
    ExchangeDelete,
    ExchangeUnbind,
    QueueBind,
    QueueDeclare,
    QueueDelete,
    QueuePurge,
    QueueUnbind,
)
from simulation.disk import DiskOptions, SimulatedDisk
from tests.minirabbit.live_server import live_server


@pytest.fixture
def disk():
    return SimulatedDisk(Random(1), DiskOptions(fsync_s=(0.001, 0.002), stall=0))


async def test_a_change_survives_a_power_failure_once_it_was_made_durable(disk):
    async with live_server(disk=disk, dir="data") as live:
        live.broker.put_user("ann", "secret")
        await live.server.make_durable()
        live.server.over = True
        disk.power_loss()
    async with live_server(disk=disk, dir="data") as live:
        assert "ann" in live.broker.users.by_name


async def test_whoever_waits_for_a_change_learns_that_the_disk_refuses_it(disk):
    async with live_server(disk=disk, dir="data") as live:
        disk.options.capacity = 0
        live.broker.put_user("ann", "secret")
        for _ in range(2):
            with pytest.raises(OSError, match="No space left"):
                await live.server.make_durable()
        disk.options.capacity = None
        await live.server.make_durable()


async def test_a_change_that_fits_into_the_reserve_is_done(disk):
    async with live_server(disk=disk, dir="data") as live:
        disk.options.capacity = disk.used()
        live.broker.delete_user("guest")
        await live.server.make_durable()
        assert live.broker.store.refusing.errno == errno.ENOSPC


async def test_a_failed_fsync_ends_the_wait(disk):
    async with live_server(disk=disk, dir="data") as live:
        disk.fail_next("fsync")
        live.broker.put_user("ann", "secret")
        with pytest.raises(OSError, match="writes nothing more"):
            await live.server.make_durable()


async def test_a_server_without_a_folder_has_nothing_to_wait_for():
    async with live_server() as live:
        live.broker.put_user("ann", "secret")
        await live.server.make_durable()
        assert "ann" in live.broker.users.by_name


BEFORE = [
    QueueDeclare(queue="jobs", durable=True),
    ExchangeDeclare(exchange="news", type="fanout", durable=True),
    QueueBind(queue="jobs", exchange="news"),
    ExchangeBind(destination="news", source="amq.direct"),
]
CHANGES = [
    QueueDeclare(queue="new", durable=True),
    QueueDeclare(queue="", durable=True),
    QueueDelete(queue="jobs"),
    QueueBind(queue="jobs", exchange="amq.fanout"),
    QueueUnbind(queue="jobs", exchange="news"),
    QueuePurge(queue="jobs"),
    ExchangeDeclare(exchange="new", type="topic", durable=True),
    ExchangeDelete(exchange="news"),
    ExchangeBind(destination="news", source="amq.fanout"),
    ExchangeUnbind(destination="news", source="amq.direct"),
]


async def fill(live, disk):
    """Declare some things and publish a message.  Then the disk takes nothing more."""
    await prepared_client(live)
    disk.options.capacity = 0


@pytest.mark.parametrize("change", CHANGES, ids=lambda method: type(method).__name__)
async def test_a_change_over_amqp_is_refused_until_the_disk_takes_it(disk, change):
    async with live_server(disk=disk, dir="data", drain_seconds=0) as live:
        await fill(live, disk)
        for _ in range(2):  # the second time the change is in memory already
            answer = await (await live.client()).call(change)
            assert answer.reply_code == 541
            assert "the disk refuses this change" in answer.reply_text
        disk.options.capacity = None
        answer = await (await live.client()).call(change)
        assert type(answer).__name__ == type(change).__name__ + "Ok"
        assert not live.broker.definitions.waiting
        hang_up(live)


def declared_and_ready(live):
    """Return all stored definitions, and the number of ready messages in each queue."""
    queues = live.broker.virtual_hosts["/"].queues
    return list(live.broker.definitions.everything()), {name: queue.ready_count for name, queue in queues.items()}


async def prepared_client(live):
    """Declare some things and publish a message, durably.  Return the client."""
    client = await live.client()
    for method in BEFORE:
        await client.call(method)
    client.publish("jobs", b"work", delivery_mode=2)
    await client.call(BEFORE[0])
    await live.server.make_durable()
    return client


@pytest.mark.parametrize("repeats", [False, True], ids=["first", "after no_wait"])
@pytest.mark.parametrize("change", CHANGES, ids=lambda method: type(method).__name__)
async def test_a_change_over_amqp_survives_a_power_failure_right_after_its_reply(disk, change, repeats):
    async with live_server(disk=disk, dir="data", drain_seconds=0) as live:
        client = await prepared_client(live)
        disk.options.fsync_s = (0.05, 0.05)  # an early reply would come long before its fsync
        if repeats and hasattr(change, "no_wait"):
            client.send(type(change)(**vars(change) | {"no_wait": True}))
            await client.call(BasicQos())  # after this reply, the change is written
        await client.call(change)
        image = disk.image(lambda change: False)
        answered = declared_and_ready(live)
        hang_up(live)
    rebooted = SimulatedDisk(Random(1))
    rebooted.restore(image)
    async with live_server(disk=rebooted, dir="data") as live:
        assert declared_and_ready(live) == answered


async def test_transient_things_and_repeated_declarations_cost_no_fsync(disk):
    async with live_server(disk=disk, dir="data", drain_seconds=0) as live:
        client = await prepared_client(live)
        before = disk.fsyncs
        for method in [
            *BEFORE,
            QueueDeclare(queue="transient"),
            QueueDeclare(queue="replies", durable=True, exclusive=True),
            ExchangeDeclare(exchange="passing", type="fanout"),
            QueueBind(queue="jobs", exchange="passing"),
            QueueBind(queue="replies", exchange="news"),
            QueuePurge(queue="replies"),
            QueueDelete(queue="transient"),
            ExchangeDelete(exchange="passing"),
        ]:
            assert type(await client.call(method)).__name__ == type(method).__name__ + "Ok"
        assert disk.fsyncs == before
        hang_up(live)


@pytest.mark.parametrize(
    "change", [QueueDeclare(queue="new", durable=True), QueuePurge(queue="jobs")], ids=["declare", "purge"]
)
async def test_a_change_whose_fsync_fails_gets_no_reply(disk, change):
    async with live_server(disk=disk, dir="data", drain_seconds=0) as live:
        client = await prepared_client(live)
        disk.fail_next("fsync")
        client.send(change)
        assert await client.rest() == b""


async def test_a_consumer_declares_and_drains_while_the_disk_refuses_the_change_of_another(disk):
    async with live_server(disk=disk, dir="data") as live:
        await fill(live, disk)
        await (await live.client()).call(QueueBind(queue="jobs", exchange="amq.fanout"))
        client = await live.client()
        for method in [*BEFORE, QueueDeclare(queue="replies", exclusive=True)]:
            assert type(await client.call(method)).__name__ == type(method).__name__ + "Ok"
        assert (await client.call(BasicGet(queue="jobs")))[1] == b"work"
        hang_up(live)


def hang_up(live):
    """Close all connections, so that the stop does not wait for their clients."""
    for client in list(live.server.clients.values()):
        client.abort("the test is over")
