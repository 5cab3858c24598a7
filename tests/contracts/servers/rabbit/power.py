"""The procedures of minirabbit that move, copy or delete data."""

import asyncio
from contextlib import closing

from tests.contracts.cases import Procedure
from tests.contracts.servers.rabbit.subjects import TO_DEAD, Rabbit, WithDefinitions

AT_LEAST_ONCE = {"x-queue-type": "quorum", "x-overflow": "reject-publish", "x-dead-letter-strategy": "at-least-once"}
HOUSEKEEPING_S = 1.6  # three looks at the segments


class Tiny(Rabbit):
    """Four items fill a segment."""

    segment_bytes = 600


class Compacting(Rabbit):
    segment_bytes = 1500


class DeadLettering(Rabbit):
    """A dead letter of this size shares the body of its message."""

    queues = {"items": TO_DEAD, "dead": {}}  # noqa: RUF012
    item_bytes, segment_bytes = 4096, 8000


class Holding(Rabbit):
    """A quorum queue holds its dead letters while their target is full."""

    queues = {"items": TO_DEAD | AT_LEAST_ONCE, "dead": {"x-max-length": 1, "x-overflow": "reject-publish"}}  # noqa: RUF012

    async def read(self):
        """Take all messages out, since held letters move only when their target has room."""
        found = []
        async with self.client() as client:
            for name in self.queues:
                await client.call("basic.consume", 0, name, name, False, True, False, False, {})
            while delivery := await client.receive(1.5):
                found.append(delivery.body)
        return found


class Paging(Rabbit):
    options = "--vm_memory_high_watermark.absolute 5000"


class OnlyDefinitions(WithDefinitions):
    journal_bytes = 600

    def is_queue(self, number):
        return True


class Salvaging(WithDefinitions):
    options = "--accept-data-loss true"
    segment_bytes = journal_bytes = 600


def putting(count, at_once=4):
    async def put(subject):
        for first in range(0, count, at_once):
            await subject.put(range(first, min(count, first + at_once)))

    return put


def removing(numbers):
    async def remove(subject):
        await subject.remove(numbers)
        await asyncio.sleep(HOUSEKEEPING_S)

    return remove


async def compact(subject):
    """One item is left in each of two segments, and they become one."""
    await removing([*range(1, 12), *range(13, 24)])(subject)
    assert any(segment.fixed for segment in subject.broker.store.segments), "no segment was copied"


def emptying(*method):
    async def empty(subject):
        gone, subject.owed = subject.owed, set()
        async with subject.client() as client:
            await client.call(*method)
        await subject.make_durable()
        subject.allowed -= gone
        await subject.put([100])
        await asyncio.sleep(HOUSEKEEPING_S)

    return empty


async def reject(subject):
    """The items move to the queue `dead`, and then the first ones are acknowledged there."""
    await subject.settle(range(3), "basic.reject")
    await subject.make_durable()
    if not isinstance(subject, Holding):
        await removing(range(2))(subject)


async def page_out(subject):
    """Transient messages are written between the items.  They must not come back."""
    async with subject.client() as client:
        for _ in range(4):
            client.publish("", "items", b"transient", False, {})
        await asyncio.sleep(1.1)
    assert subject.broker.virtual_hosts["/"].queues["items"].paged_out_bytes > 4 * subject.item_bytes
    await subject.put([100])


async def rewrite_journal(subject):
    await subject.remove(range(1, 6))
    await subject.put([100])
    assert subject.broker.definitions._journal.start, "no segment of the journal was deleted"


async def start(subject):
    await subject.start()
    await subject.make_durable()


def ended_by(ending):
    """Return what writes and deletes items, and then ends the server."""

    async def prepare(subject):
        await putting(5)(subject)
        await subject.remove(range(2))
        await ending(subject)

    return prepare


def restarts_as(*versions):
    async def restart(subject):
        for version in versions:
            await subject.stop()
            subject.options = f"--rabbitmq_version {version}"
            await start(subject)

    return restart


async def stop(subject):
    await subject.stop()


async def kill_during_work(subject):
    """Leave what a crash can leave: a torn batch, and half a copy of a segment."""
    host = subject.world.host(subject.hosts[0])
    last = subject.broker.store.segments[-1].path
    subject.world.kill(host.name)
    for path in (last, f"{last}.new"):
        with closing(host.disk.open(path, "a")) as file:
            file.append(b"half")


async def stop_and_remove_stamps(subject):
    """Leave a folder in the format that has neither stamps nor markers."""
    await subject.stop()
    disk = subject.world.host(subject.hosts[0]).disk
    for folder in ("data/definitions", "data/messages"):
        for name in disk.listdir(folder):
            if name.startswith(("identity", "durable", "expected")):
                disk.unlink(f"{folder}/{name}")
        disk.fsync_dir(folder)


async def stop_and_corrupt(subject):
    """A marker names a segment that is missing.  No item was in it, so all of them must survive the salvage."""
    await subject.stop()
    disk = subject.world.host(subject.hosts[0]).disk
    disk.open("data/messages/expected-99", "a").close()
    disk.fsync_dir("data/messages")


async def salvage(subject):
    await subject.start()
    assert any("Starting with what is left" in record.getMessage() for record in subject.log)


async def fill_the_disk(subject):
    """The acknowledgements are written into the space of the reserve."""
    disk = subject.world.host(subject.hosts[0]).disk
    disk.options.capacity = disk.used()
    subject.owed -= {subject.item(0)}
    await subject.settle([0])
    assert subject.broker.store.refusing


async def fail_to_copy(subject):
    subject.world.host(subject.hosts[0]).disk.fail_next("append", path="messages.new")
    await removing(range(1, 12))(subject)


POWER = {
    "segment roll": Procedure(Tiny, putting(1), putting(8)),
    "deletion of segments": Procedure(Tiny, putting(9), removing(range(8))),
    "compaction": Procedure(Compacting, putting(25, at_once=12), compact),
    "a copy that fails": Procedure(Compacting, putting(13, at_once=12), fail_to_copy),
    "purge": Procedure(Tiny, putting(5), emptying("queue.purge", 0, "items", False)),
    "deletion of a queue": Procedure(Tiny, putting(5), emptying("queue.delete", 0, "items", False, False, False)),
    "dead-lettering": Procedure(DeadLettering, putting(3, at_once=2), reject),
    "dead-lettering at least once": Procedure(Holding, putting(3), reject),
    "rewrite of the journal": Procedure(OnlyDefinitions, putting(6), rewrite_journal),
    "paging": Procedure(Paging, putting(4), page_out),
    "spending the reserve": Procedure(Rabbit, putting(2), fill_the_disk),
    "stop": Procedure(Tiny, putting(2), stop),
    "identity": Procedure(Rabbit, ended_by(stop_and_remove_stamps), start),
    "start after a stop": Procedure(Rabbit, ended_by(stop), start),
    "start after a kill": Procedure(Tiny, ended_by(kill_during_work), start),
    "to RabbitMQ 4.2 and back": Procedure(Rabbit, putting(2), restarts_as("4.2", "3.13")),
    "accept-data-loss": Procedure(Salvaging, ended_by(stop_and_corrupt), salvage),
}
