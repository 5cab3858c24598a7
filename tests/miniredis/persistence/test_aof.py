"""The log: what is written for each unit, when it is fsynced, and what happens when the disk says no."""

import errno

import pytest

from miniredis.persistence.aof_repair import SLOW_FSYNC_US, RepairableLog
from tests.durable.broken_disk import BrokenFile
from tests.miniredis.engine_fixtures import ManualClock, make_settings


class Told:
    """A log on a file that fails on request, with a record of the log's callbacks.

    An fsync needs an event loop.  So the tests are `async` even if they expect no fsync: a wrong one must not crash them.
    """

    def __init__(self, file=None, **settings):
        self.clock = ManualClock()
        self.durable, self.errors = [], []
        self.log = RepairableLog(
            make_settings(**settings),
            self.clock,
            on_durable=lambda: self.durable.append(self.log.durable_offset),
            on_error=self.errors.append,
        )
        self.file = file or BrokenFile()
        self.log.open(self.file)

    def append(self, *unit):
        self.log.append([(database, words.split()) for database, words in unit])
        self.log.try_flush(sync=False)

    def text(self):
        return bytes(self.file.content).replace(b"\r\n", b" ").decode()


SET = "*3 $3 SET $1 k $1 v "
SELECT_0 = "*2 $6 SELECT $1 0 "
SELECT_3 = "*2 $6 SELECT $1 3 "


@pytest.mark.parametrize(("sync", "fsyncs"), [(False, 0), (True, 1)])
async def test_a_flush_starts_an_fsync_only_if_it_is_asked_to_sync(sync, fsyncs):
    told = Told()
    told.log.append([(0, (b"SET", b"k", b"v"))])
    told.log.try_flush(sync=sync)
    assert (told.text(), len(told.file.running)) == (SELECT_0 + SET, fsyncs)


async def test_the_database_is_selected_first_and_when_it_changes():
    told = Told()
    told.append((0, b"SET k v"))
    told.append((0, b"DEL k"))
    told.append((3, b"LPUSH l 1 2 3"))
    told.append((3, b"FLUSHALL"))
    assert told.text() == (
        SELECT_0 + SET + "*2 $3 DEL $1 k " + SELECT_3 + "*5 $5 LPUSH $1 l $1 1 $1 2 $1 3 " + "*1 $8 FLUSHALL "
    )


async def test_a_unit_of_several_commands_stands_between_multi_and_exec():
    told = Told()
    told.append((0, b"SET k v"), (3, b"SET k v"))
    assert told.text() == "*1 $5 MULTI " + SELECT_0 + SET + SELECT_3 + SET + "*1 $4 EXEC "


async def test_binary_words_are_written_by_their_length():
    told = Told()
    told.log.append([(0, (b"SET", b"a\r\n", b"\x00\xff"))])
    told.log.try_flush(sync=False)
    assert told.file.content.endswith(b"*3\r\n$3\r\nSET\r\n$3\r\na\r\n\r\n$2\r\n\x00\xff\r\n")


async def test_a_long_word_is_written_like_a_short_one():
    told = Told()
    told.append((0, b"DEL " + b"k" * 100_000))
    assert told.text().split() == [*SELECT_0.split(), "*2", "$3", "DEL", "$100000", "k" * 100_000]


async def test_the_time_is_noted_once_a_second_when_asked():
    told = Told(aof_timestamp_enabled=True)
    told.append((0, b"SET k v"))
    told.append((0, b"SET k v"))
    told.clock.us += 1_000_000
    told.append((0, b"SET k v"))
    assert told.text() == "#TS:1700000000 " + SELECT_0 + SET + SET + "#TS:1700000001 " + SET


async def test_the_commands_of_one_turn_of_the_loop_share_one_write():
    told, writes = Told(), []
    told.file.append = lambda data: (writes.append(data), len(data))[1]
    for _ in range(100):
        told.log.append([(0, (b"SET", b"k", b"v"))])
    assert (told.log.queued_bytes, told.log.flushed_offset) == (23 + 100 * 27, 0)
    told.log.try_flush(sync=False)
    told.log.try_flush(sync=False)
    assert (list(map(len, writes)), told.log.queued_bytes) == ([2723], 0)
    assert told.log.flushed_offset == told.log.queued_offset == 2723


async def test_offsets_follow_each_byte_to_the_disk():
    told = Told()
    told.append((0, b"SET k v"))
    told.log.try_flush(sync=True)
    told.append((0, b"SET k v"))
    assert (told.log.queued_offset, told.log.flushed_offset, told.log.durable_offset) == (77, 77, 0)
    await told.file.release()
    assert (told.durable, told.log.durable_offset) == ([50], 50)


async def test_offsets_count_on_in_the_next_file():
    told = Told()
    told.append((0, b"SET k v"))
    told.log.flush_now()
    next_file = BrokenFile()
    told.log.open(next_file)
    told.append((0, b"SET k v"))
    assert bytes(next_file.content) == bytes(told.file.content)  # each file begins with its own SELECT
    assert (told.log.queued_offset, told.log.durable_offset) == (100, 50)
    told.log.flush_now()
    assert told.log.durable_offset == 100


async def test_offsets_do_not_count_the_earlier_content_of_a_file():
    file = BrokenFile()
    file.append(b"x" * 1000)
    told = Told(file)
    assert (told.log.queued_offset, told.log.durable_offset) == (0, 0)
    told.append((0, b"SET k v"))
    assert told.log.queued_offset == 50


# -- everysec --------------------------------------------------------------------------------------------------------


async def test_every_second_one_fsync_begins_if_there_is_something_new():
    told = Told()
    begun = []
    for tenth in range(35):
        told.clock.us += 100_000
        if tenth < 15 or tenth == 33:
            told.append((0, b"SET k v"))
        told.log.sync_if_due()
        if told.file.running:
            begun.append(tenth)
            await told.file.release()
    assert begun == [0, 10, 20, 33]
    assert told.log.durable_offset == told.log.queued_offset


async def test_a_sync_with_nothing_new_does_not_put_off_the_next_fsync():
    told = Told()
    told.log.try_flush(sync=True)
    told.append((0, b"SET k v"))
    told.log.sync_if_due()
    assert len(told.file.running) == 1


async def test_no_fsync_begins_while_one_runs_and_a_slow_one_is_counted_once():
    told = Told()
    for _ in range(50):
        told.clock.us += 100_000
        told.append((0, b"SET k v"))
        told.log.sync_if_due()
    assert (len(told.file.running), told.log.delayed_fsyncs) == (1, 1)


# -- failures --------------------------------------------------------------------------------------------------------


async def test_a_partial_write_to_a_full_disk_is_truncated_and_repeated_when_there_is_room():
    told = Told(BrokenFile(room=60))
    told.append((0, b"SET k v"))
    told.append((0, b"SET k v"))
    assert (told.text(), [error.errno for error in told.errors]) == (SELECT_0 + SET, [errno.ENOSPC])
    told.file.room = None
    told.append((0, b"DEL k"))
    assert told.text() == SELECT_0 + SET  # not before a second has passed
    told.clock.us += 1_000_000
    told.log.try_flush(sync=False)
    assert told.text() == SELECT_0 + SET + SET + "*2 $3 DEL $1 k "
    assert (told.errors[-1], told.log.error, told.log.queued_bytes) == (None, None, 0)


async def test_after_a_failed_fsync_nothing_is_called_durable_until_there_is_a_new_log():
    told = Told()
    told.append((0, b"SET k v"))
    told.log.try_flush(sync=True)
    told.file.fsync_fails = True
    await told.file.release()
    assert (told.log.incomplete, [error.errno for error in told.errors]) == (True, [errno.EIO])
    told.log.append([(0, [b"SET", b"k", b"2"])])
    told.clock.us += 5_000_000
    told.log.try_flush(sync=True)
    assert (told.text(), told.log.queued_bytes, told.durable) == (SELECT_0 + SET, 27, [])

    fresh = BrokenFile()
    told.log.open_incomplete(fresh)
    assert (told.log.queued_bytes, told.log.queued_offset, told.log.flushed_offset) == (0, 77, 77)
    told.log.append([(0, [b"SET", b"k", b"3"])])
    told.log.try_flush(sync=True)
    await fresh.release()
    assert (told.log.durable_offset, told.errors[-1].errno) == (0, errno.EIO)
    told.log.mark_complete()
    assert (told.log.durable_offset, told.errors[-1], told.log.incomplete) == (127, None, False)
    assert bytes(fresh.content).endswith(b"$1\r\n3\r\n")


@pytest.mark.parametrize("fails", [False, True])
@pytest.mark.parametrize("has_next_file", [False, True])
async def test_an_fsync_that_ends_after_its_file_was_left_does_not_count(has_next_file, fails):
    told = Told()
    told.append((0, b"SET k v"))
    told.log.try_flush(sync=True)
    told.log.close()
    if has_next_file:
        told.log.open_incomplete(BrokenFile())
    told.file.fsync_fails = fails
    await told.file.release()
    assert (told.durable, told.errors) == ([], [])


async def test_a_blocking_flush_raises_what_went_wrong():
    told = Told(BrokenFile(room=10))
    told.log.append([(0, (b"SET", b"k", b"v"))])
    with pytest.raises(OSError):
        told.log.flush_now()
    told.file.room = None
    told.log.flush_now()
    assert told.log.durable_offset == 50


async def test_a_new_log_whose_own_fsync_has_failed_stays_incomplete():
    told = Told()
    fresh = BrokenFile()
    told.log.open_incomplete(fresh)
    told.append((0, b"SET k v"))
    told.log.try_flush(sync=True)
    fresh.fsync_fails = True
    await fresh.release()
    told.log.mark_complete()
    assert (told.log.incomplete, told.errors[-1].errno) == (True, errno.EIO)


async def test_an_fsync_counts_as_delayed_only_beyond_its_limit():
    told = Told()
    told.append((0, b"SET k v"))
    for step_us, delayed in (1_000_000, 0), (SLOW_FSYNC_US, 0), (1, 1):
        told.clock.us += step_us
        told.log.sync_if_due()
        told.log.try_flush(sync=True)  # the running fsync keeps its age
        assert told.log.delayed_fsyncs == delayed


def test_a_log_without_a_file_is_not_syncing():
    assert not RepairableLog(make_settings(), ManualClock(), on_durable=print, on_error=print).syncing
