"""Segments are deleted when they are no longer needed, even in the middle of the log."""

import asyncio

from tests.minirabbit.store.conftest import message
from tests.waiting import eventually

SMALL = {"segment_bytes": 8192, "look_every_s": 0.01}


async def fill(folder, queues, count, size=100):
    """`count` messages for each of the queues in turn, over several segments.  Returns their numbers, queue by queue."""
    numbers = {queue: [] for queue in queues}
    for _ in range(count):
        for queue in queues:
            kept = message(b"x" * size)
            folder.log.keep(kept, queue)
            numbers[queue].append(kept.number)
        folder.log.flush()
        if folder.log._end.size >= folder.log.segment_bytes:
            await eventually(lambda: folder.log._end.can_turn_over)
    return numbers


async def settle(folder, queue, numbers):
    for number in numbers:
        folder.log.settle(number, queue)
    await folder.durable()


async def test_a_segment_goes_when_its_last_message_is_settled_wherever_it_lies(folder):
    log = folder.open(segment_bytes=8192)
    numbers = (await fill(folder, [1], 200))[1]
    first, second, *_ = [segment.end for segment in log.segments]
    files = folder.segments()
    await settle(folder, 1, [number for number in numbers if first <= number < second])
    await eventually(lambda: not files[1].exists())
    assert files[0].exists()
    assert files[2].exists()
    folder.open()
    assert folder.found[1] == [number for number in numbers if not first <= number < second]


async def test_a_consumed_backlog_leaves_nothing_on_the_disk(folder):
    folder.open(segment_bytes=8192)
    numbers = (await fill(folder, [1], 300))[1]
    assert len(folder.segments()) > 4
    for start in range(0, 300, 30):
        await settle(folder, 1, numbers[start : start + 30])
    await eventually(lambda: len(folder.log.segments) <= 2)
    folder.open()
    assert folder.found[1] == []


async def test_a_deleted_queue_frees_its_segments(folder):
    log = folder.open(segment_bytes=8192)
    await fill(folder, [1], 200)
    log.drop_queue(1)
    await folder.durable()
    await eventually(lambda: len(log.segments) == 1)


async def test_old_messages_in_a_dead_letter_queue_keep_only_themselves(folder):
    """A journal that deletes only its oldest segments would keep everything after the old messages."""
    log = folder.open(**SMALL)
    old = (await fill(folder, [2], 3))[2]
    for _ in range(20):
        numbers = (await fill(folder, [1], 50))[1]
        await settle(folder, 1, numbers)
    await eventually(lambda: len(folder.octets()) < 3 * 8192)
    assert [each.number for each, _, _ in log.read(old, 2)] == old
    folder.open(**SMALL)
    assert folder.found == {1: [], 2: old, 3: []}


async def test_what_is_left_of_many_segments_becomes_one(folder):
    log = folder.open(**SMALL)
    numbers = await fill(folder, [1, 2], 400)
    survivors = numbers[1][::40]
    await settle(folder, 2, numbers[2])
    await settle(folder, 1, [number for number in numbers[1] if number not in survivors])
    await eventually(lambda: len(log.segments) <= 3)
    assert len(log.read(survivors, 1)) == len(survivors)
    folder.open(**SMALL)
    assert folder.found == {1: survivors, 2: [], 3: []}


async def test_a_copy_goes_in_small_pieces(folder, monkeypatch):
    monkeypatch.setattr("minirabbit.store.segment_copy.BYTES_AT_ONCE", 2000)
    log = folder.open(segment_bytes=20_000, look_every_s=0.01)
    numbers = (await fill(folder, [1], 400))[1]
    pauses = []
    sleep = asyncio.sleep

    async def counted(seconds):
        pauses.append(seconds)
        await sleep(seconds)

    monkeypatch.setattr("minirabbit.store.housekeeping.asyncio.sleep", counted)
    end = log.segments[0].end
    await settle(folder, 1, [number for number in numbers[10:] if number < end])
    before = len(folder.octets())
    await eventually(lambda: len(folder.octets()) < before - 10_000)
    assert len(pauses) >= 5
    assert len(log.read(numbers[:10], 1)) == 10


async def test_a_shared_body_outlives_the_message_it_came_with(folder):
    log = folder.open(**SMALL)
    old = message(b"shared" * 1000)
    log.keep(old, 1)
    log.flush()
    letter = message(old.body, header=b"died")
    letter.body_of = old.number
    log.keep(letter, 2)
    log.settle(old.number, 1)
    await folder.durable()
    for _ in range(5):
        await settle(folder, 1, (await fill(folder, [1], 60))[1])
    await eventually(lambda: len(folder.octets()) < 3 * 8192)
    assert [each.body for each, _, _ in log.read([letter.number], 2)] == [old.body]
    await settle(folder, 2, [letter.number])
    await settle(folder, 1, (await fill(folder, [1], 60))[1])
    await eventually(lambda: b"sharedshared" not in folder.octets())
