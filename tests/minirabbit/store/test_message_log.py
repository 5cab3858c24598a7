"""The rules of the message log, one by one.  test_random_crashes.py tries them all together."""

import asyncio
import errno
import os
from array import array
from operator import attrgetter

import pytest

from minirabbit.store.contract import Store
from minirabbit.store.definitions import Definitions
from minirabbit.store.log_reader import READ_AHEAD
from minirabbit.store.message_log import MessageLog
from simulation.disk import DiskOptions
from simulation.world import World
from tests.minirabbit.store.conftest import message
from tests.waiting import eventually


def bodies(read):
    return [each.body for each, _, _ in read]


async def test_a_message_is_read_as_it_was_kept(folder):
    log: Store = folder.open()
    kept = message(b"payload", header=b"properties")
    kept.dead_letter = True
    log.keep(kept, 1, expires_at_ms=1234, priority=7)
    log.flush()
    ((read, expires_at_ms, deliveries),) = log.read([kept.number], 1)
    assert (read.address, read.header, read.body) == (kept.address, b"properties", b"payload")
    assert (read.persistent, read.dead_letter, read.number) == (True, True, kept.number)
    assert (expires_at_ms, deliveries) == (1234, 0)


async def test_a_message_can_be_read_before_it_is_written(folder):
    log = folder.open()
    kept = message()
    log.keep(kept, 1, 99)
    assert log.read([kept.number], 1) == [(kept, 99, 0)]


async def test_after_a_kill_all_that_was_flushed_is_back_in_order(folder):
    log = folder.open()
    kept = [message(b"%d" % number) for number in range(5)]
    for each in kept:
        log.keep(each, 1)
        log.flush()
    log.settle(kept[1].number, 1)
    log.flush()
    log.keep(message(b"never flushed"), 1)
    log = folder.open()
    assert bodies(log.read(folder.found[1], 1)) == [b"0", b"2", b"3", b"4"]
    assert folder.recovered[1].bytes == 4


async def test_priorities_have_lines_of_their_own(folder):
    log = folder.open()
    kept = [message() for _ in range(4)]
    for each, priority in zip(kept, (0, 9, 0, 9), strict=True):
        log.keep(each, 1, priority=priority)
    log.flush()
    folder.open()
    numbers = [each.number for each in kept]
    assert folder.recovered[1].numbers == {0: array("Q", numbers[::2]), 9: array("Q", numbers[1::2])}


async def test_one_body_is_stored_once_for_many_queues(folder):
    log = folder.open(queues=range(1, 11))
    kept = message(b"only once " * 10)
    for queue in range(1, 11):
        log.keep(kept, queue)
    log.flush()
    assert folder.octets().count(b"only once " * 10) == 1
    folder.open(queues=range(1, 11))
    assert folder.found == {queue: [kept.number] for queue in range(1, 11)}


async def test_a_message_that_is_settled_in_its_own_turn_is_never_written(folder):
    log = folder.open()
    before = folder.octets()
    kept = message(b"gone at once")
    log.keep(kept, 1)
    log.settle(kept.number, 1)
    log.sync()
    waits_for = log.batch
    log.flush()
    assert folder.octets() == before
    assert log.durable_batch >= waits_for, "its confirm has to wait for nothing"


async def test_a_dead_letter_has_new_headers_and_shares_a_large_body(folder):
    log = folder.open()
    large = bytes(range(256)) * 64
    old = message(large)
    log.keep(old, 1)
    log.flush()
    size = len(folder.octets())
    letter = message(large, header=b"died")
    letter.body_of = old.number
    log.keep(letter, 2)
    log.settle(old.number, 1)
    log.flush()
    assert len(folder.octets()) - size < 300
    log = folder.open()
    ((read, _, _),) = log.read(folder.found[2], 2)
    assert (read.header, read.body, read.body_of) == (b"died", large, old.number)
    assert folder.found == {1: [], 2: [letter.number], 3: []}


async def test_a_dead_letter_of_a_message_that_was_never_written_carries_the_body(folder):
    log = folder.open()
    old = message(b"x" * 10_000)
    log.keep(old, 1)
    letter = message(old.body)
    letter.body_of = old.number
    log.keep(letter, 2)
    log.settle(old.number, 1)
    log.flush()
    log = folder.open()
    assert bodies(log.read(folder.found[2], 2)) == [old.body]


async def test_transient_messages_can_be_paged_out_and_do_not_come_back(folder):
    log = folder.open()
    paged = message(b"transient", persistent=False)
    log.keep(paged, 1)
    log.flush()
    assert bodies(log.read([paged.number], 1)) == [b"transient"]
    folder.open()
    assert folder.found[1] == []


async def test_messages_of_queues_that_are_not_declared_any_more_are_dropped(folder):
    log = folder.open()
    log.keep(message(), 3)
    log.flush()
    folder.open(queues=(1,))
    assert folder.found == {1: []}
    assert folder.log.new_queue() == 4, "a new queue must not inherit what the log still holds of the old one"


async def test_a_message_that_enters_a_queue_in_a_later_turn_is_written_again(folder):
    log = folder.open()
    kept = message(b"late")
    log.keep(kept, 1)
    log.flush()
    first = kept.number
    log.keep(kept, 2)
    log.flush()
    folder.open()
    assert folder.found == {1: [first], 2: [kept.number], 3: []}


async def test_bodies_around_the_size_of_a_read_come_back_whole(folder):
    log = folder.open()
    sizes = [READ_AHEAD + 1, 1, READ_AHEAD, 3 * READ_AHEAD, READ_AHEAD - 1]
    kept = [message(bytes([number]) * size, header=b"header %d" % number) for number, size in enumerate(sizes)]
    for each in kept:
        log.keep(each, 1)
    log.flush()
    found = [each for each, _, _ in log.read([each.number for each in kept], 1)]
    parts = attrgetter("address", "header", "body")
    assert list(map(parts, found)) == list(map(parts, kept))


async def test_large_messages_are_read_a_few_at_a_time(folder):
    log = folder.open()
    kept = [message(b"x" * 1000) for _ in range(10)]
    for each in kept:
        log.keep(each, 1)
    log.flush()
    numbers = [each.number for each in kept]
    assert [len(log.read(numbers, 1, bytes_max=most)) for most in (0, 2500, 10**6)] == [1, 3, 10]


async def test_a_message_that_a_queue_does_not_hold_cannot_be_read(folder):
    log = folder.open()
    kept = message()
    log.keep(kept, 1)
    log.flush()
    with pytest.raises(LookupError):
        log.read([kept.number], 2)
    with pytest.raises(LookupError):
        log.read([kept.number + 5], 1)


async def test_a_purge_of_all_that_a_queue_holds_is_a_few_octets(folder):
    log = folder.open()
    kept = [message() for _ in range(3000)]
    for each in kept:
        log.keep(each, 1)
        log.keep(each, 2)
    log.flush()
    size = len(folder.octets())
    log.settle_many(array("Q", (each.number for each in kept)), 1)
    after = message()
    log.keep(after, 1)
    log.flush()
    assert len(folder.octets()) - size < 200
    folder.open()
    assert folder.found == {1: [after.number], 2: [each.number for each in kept], 3: []}


async def test_a_purge_leaves_what_is_not_acknowledged(folder):
    log = folder.open()
    kept = [message() for _ in range(3000)]
    for each in kept:
        log.keep(each, 1)
    log.flush()
    numbers = [each.number for each in kept]
    log.settle_many(array("Q", numbers[10:]), 1)
    log.flush()
    folder.open()
    assert folder.found[1] == numbers[:10]


# -- redelivered ------------------------------------------------------------------------------------------------------


async def test_after_a_clean_stop_only_those_are_redelivered_that_came_back(folder):
    log = folder.open()
    first, second = message(), message()
    log.keep(first, 1)
    log.keep(second, 1)
    log.flush()
    log.note_delivery(first.number, 1, 2)
    log.close()
    log = folder.open()
    assert [deliveries for _, _, deliveries in log.read(folder.found[1], 1)] == [2, 0]
    assert log.doubtful_below == 0


async def test_a_message_does_not_inherit_the_deliveries_of_one_that_was_never_written(folder):
    """The first message came, came back and was settled in one turn.  After a kill its number is given again."""
    log = folder.open()
    short_lived, kept = message(), message()
    log.keep(short_lived, 1)
    log.note_delivery(short_lived.number, 1, 1)
    log.settle(short_lived.number, 1)
    log.flush()
    log = folder.open()
    log.keep(kept, 1)
    log.flush()
    assert kept.number == short_lived.number
    log = folder.open()
    assert [deliveries for _, _, deliveries in log.read(folder.found[1], 1)] == [0]


async def test_after_a_kill_every_message_may_have_been_delivered(folder):
    log = folder.open()
    kept = message()
    log.keep(kept, 1)
    log.flush()
    assert folder.open().doubtful_below > kept.number


async def test_redelivered_after_a_crash_survives_a_graceful_shutdown_and_spares_new_messages(folder):
    log = folder.open()
    old, new = message(), message()
    log.keep(old, 1)
    log.flush()
    log = folder.open()
    log.keep(new, 1)
    log.close()
    log = folder.open()
    assert old.number < log.doubtful_below <= new.number


async def test_a_start_alone_makes_the_next_one_doubtful(folder):
    """Messages may have been delivered before the kill, and nothing was written."""
    log = folder.open()
    kept = message()
    log.keep(kept, 1)
    log.close()
    assert folder.open().doubtful_below == 0
    assert folder.open().doubtful_below > kept.number


# -- when things are durable --------------------------------------------------------------------------------------------


async def test_many_batches_share_an_fsync(folder):
    log = folder.open()
    for _ in range(100):
        log.keep(message(), 1)
        log.sync()
        log.flush()
    await eventually(lambda: log.durable_batch == log.batch - 1)
    assert len(folder.told) <= 3


async def test_an_fsync_comes_a_little_later_when_nobody_waits(folder):
    log = folder.open()
    log.keep(message(), 1)
    log.flush()
    assert log.durable_batch < log.batch - 1
    await eventually(lambda: log.durable_batch == log.batch - 1)


async def test_no_message_is_durable_before_the_declaration_of_its_queue(folder, monkeypatch):
    log = folder.open()
    monkeypatch.setattr(folder.definitions, "sync", lambda clients: None)
    folder.definitions.put("queue", ("/", "new"), {"number": 1})
    log.keep(message(), 1)
    batch = log.batch
    log.sync()
    log.flush()
    await eventually(lambda: log._end._appender.durable == log._end._appender.written)
    assert log.durable_batch < batch
    folder.definitions.sync_now()
    assert log.durable_batch == batch


# -- a disk that says no --------------------------------------------------------------------------------------------------


class FullDisk:
    """Lets a file append nothing until there is room again."""

    def __init__(self, file):
        self.file, self.full = file, True

    def append(self, data):
        if self.full:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return self.file.append(data)

    def __getattr__(self, name):
        return getattr(self.file, name)


async def test_a_full_disk_refuses_new_messages_and_loses_nothing(folder):
    log = folder.open()
    settled, kept = message(b"settled"), message(b"kept")
    log.keep(settled, 1)
    log.flush()
    disk = log._end._appender.file = FullDisk(log._end._appender.file)
    log.settle(settled.number, 1)
    log.keep(kept, 1)
    log.sync()
    log.flush()
    waits_for = log.batch
    assert log.refusing.errno == errno.ENOSPC
    assert bodies(log.read([kept.number], 1)) == [b"kept"]
    disk.full = False
    await eventually(lambda: log.durable_batch >= waits_for)
    await eventually(lambda: log.refusing is None)
    folder.open()
    assert folder.found[1] == [kept.number]


def test_consumers_make_room_on_a_full_disk():
    """The notes that messages were settled need room themselves."""

    async def process(host):
        definitions = Definitions(host.disk, "definitions")
        later = asyncio.get_running_loop().call_later
        log = MessageLog(host.disk, "messages", definitions, later=later, on_broken=pytest.fail, segment_bytes=65536)
        log.recover([1])
        for _ in range(3):
            waiting = []
            while log.refusing is None:
                waiting.append(message(b"x" * 1000))
                log.keep(waiting[-1], 1)
                log.flush()
                await asyncio.sleep(0.001)
            assert len(waiting) > 100
            for each in waiting:
                log.settle(each.number, 1)
                log.flush()
                await asyncio.sleep(0.001)
            async with asyncio.timeout(10):
                while log.refusing is not None:  # noqa: ASYNC110 — nobody would set an event
                    await asyncio.sleep(0.1)

    world = World(1, disk=DiskOptions(capacity=200_000))
    world.start("host", process)
    world.run(until=100)


async def test_a_failed_fsync_breaks_the_log_for_good(folder):
    log = folder.open()
    log.keep(message(), 1)

    async def failing():
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    log._end._appender.file.fsync = failing
    log.sync()
    log.flush()
    await eventually(lambda: folder.errors)
    log.keep(message(), 1)
    log.sync()
    log.flush()
    assert [error.errno for error in folder.errors] == [errno.EIO]
    assert (log.refusing is folder.errors[0], folder.told) == (True, [])
