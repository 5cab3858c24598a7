"""Records that survive, tails that are cut, and corruption that is not mistaken for a tail."""

import asyncio
import errno
from random import Random

import pytest

from durable.journal import HEADER, MAGIC, SECTOR, CorruptJournal, Journal, encode_record
from durable.real_disk import RealDisk
from simulation.disk import DiskOptions, SimulatedDisk
from simulation.world import World
from tests.waiting import eventually

FIRST = "j/" + "0" * 20 + ".journal"


def opened(disk, folder="j", **options):
    found = []
    journal = Journal(disk, folder, replay=lambda position, data: found.append(data), **options)
    return journal, found


def rewrite(disk, path, content):
    file = disk.open(path, "w")
    file.append(content)
    file.fsync_now()
    file.close()


@pytest.fixture
def disk():
    return SimulatedDisk(Random(1))


def test_what_was_appended_is_replayed_in_order(tmp_path):
    journal, found = opened(RealDisk(), str(tmp_path / "j"))
    assert found == []
    journal.append([b"one", b"", b"three"])
    journal.append([b"4" * 100_000])
    journal.close()
    assert opened(RealDisk(), str(tmp_path / "j"))[1] == [b"one", b"", b"three", b"4" * 100_000]


def test_the_bytes_on_disk(disk):
    journal, _ = opened(disk)
    journal.append([b"abc"])
    assert disk.read(FIRST).hex(" ") == (
        "6d 69 6e 69 2d 6a 6f 75 72 6e 61 6c 20 31 0a 03 00 00 00 b7 3f 4b 36 ee 3e 6c bf 61 62 63"
    )


async def test_one_callback_reports_the_durable_position_of_all_records(tmp_path):
    import asyncio

    told, done = [], asyncio.Event()
    disk = RealDisk()
    journal, _ = opened(disk, str(tmp_path / "j"), on_durable=lambda position: (told.append(position), done.set()))
    start = journal.durable
    journal.append([b"abc"])
    journal.append([b"defg"])
    assert (journal.durable, journal.written) == (start, start + 2 * HEADER.size + 7)
    journal.sync()
    await done.wait()
    assert (told, journal.durable, journal.syncs) == ([journal.written], journal.written, 1)
    journal.close()
    disk.close()


@pytest.mark.parametrize("seed", range(40))
def test_after_a_power_failure_stands_a_prefix_that_holds_all_that_was_synced(seed):
    """The power fails several times, and the segments are so small that new ones begin all the time."""
    random = Random(seed)
    disk = SimulatedDisk(random, DiskOptions())
    synced, appended = [], []
    for _ in range(6):
        journal, found = opened(disk, segment_bytes=200)
        assert found[: len(synced)] == synced
        assert found == appended[: len(found)]
        synced, appended = list(found), list(found)
        for _ in range(random.randint(0, 30)):
            batch = [random.randbytes(random.randint(0, 60)) for _ in range(random.randint(1, 3))]
            appended += batch
            journal.append(batch)
            if random.random() < 0.4:
                journal.sync_now()
                synced = list(appended)
        disk.power_loss() if random.random() < 0.7 else disk.crash()


@pytest.mark.parametrize("seed", range(40))
def test_what_was_once_replayed_stays(seed):
    """A killed process leaves records in the page cache.  The next one may pass them on, so they must become durable."""
    disk = SimulatedDisk(Random(seed))
    journal, _ = opened(disk)
    journal.append([b"a" * 700, b"b" * 700])
    disk.crash()
    found = opened(disk)[1]
    disk.power_loss()
    assert opened(disk)[1] == found == [b"a" * 700, b"b" * 700]


@pytest.mark.parametrize("seed", range(20))
def test_what_a_failed_fsync_lost_is_never_reported_durable(seed):
    """The data is in the page cache and the next fsync succeeds, but the data is not on the disk (fsyncgate)."""
    disk = SimulatedDisk(Random(seed))
    journal, _ = opened(disk)
    journal.append([b"a" * 700])
    disk.fail_next("fsync")
    with pytest.raises(OSError):
        journal.sync_now()
    assert journal.broken
    with pytest.raises(OSError):
        journal.append([b"c"])
    disk.crash()
    found = opened(disk)[1]
    disk.power_loss()
    assert opened(disk)[1] == found


RECORDS = [letter * 700 for letter in (b"a", b"b", b"c", b"d")]


def fail_an_fsync(disk):
    """Append RECORDS to a new journal: the first becomes durable, and the fsync of the others fails."""
    journal, _ = opened(disk)
    journal.append(RECORDS[:1])
    journal.sync_now()
    for record in RECORDS[1:]:
        journal.append([record])
    disk.fail_next("fsync")
    with pytest.raises(OSError):
        journal.sync_now()


@pytest.mark.parametrize("seed", range(20))
def test_the_hole_that_a_failed_fsync_leaves_is_cut_off(seed):
    disk = SimulatedDisk(Random(seed))
    fail_an_fsync(disk)
    disk.power_loss()
    found = opened(disk)[1]
    assert found == RECORDS[: max(1, len(found))]


def test_a_failed_fsync_does_not_excuse_a_hole_in_what_was_durable(disk):
    fail_an_fsync(disk)
    rewrite(disk, FIRST, disk.read(FIRST).replace(RECORDS[0], bytes(700)))
    with pytest.raises(CorruptJournal):
        opened(disk)


def test_a_failed_fsync_excuses_nothing_once_the_journal_was_opened_again(disk):
    fail_an_fsync(disk)
    assert opened(disk)[1] == RECORDS
    disk.power_loss()
    rewrite(disk, FIRST, disk.read(FIRST).replace(RECORDS[2], bytes(700)))
    with pytest.raises(CorruptJournal):
        opened(disk)


CONTENT = MAGIC + encode_record(b"first") + encode_record(b"second" * 200)
WHOLE = len(MAGIC) + HEADER.size + 5


@pytest.mark.parametrize("kept", [*range(WHOLE, WHOLE + 30), len(CONTENT) - 1])
def test_a_torn_last_record_is_cut_off_and_appending_goes_on(disk, kept):
    opened(disk)
    rewrite(disk, FIRST, CONTENT[:kept])
    journal, found = opened(disk)
    assert found == [b"first"]
    journal.append([b"next"])
    assert opened(disk)[1] == [b"first", b"next"]


@pytest.mark.parametrize("kept", range(len(MAGIC)))
def test_a_segment_whose_first_bytes_were_torn_is_an_empty_one(disk, kept):
    opened(disk)
    rewrite(disk, FIRST, MAGIC[:kept])
    assert opened(disk)[1] == []


@pytest.mark.parametrize("sectors", [1, 2])
def test_a_tail_of_sectors_that_were_never_written_is_torn(disk, sectors):
    opened(disk)
    rewrite(disk, FIRST, CONTENT[: sectors * SECTOR] + bytes(len(CONTENT) - sectors * SECTOR))
    assert opened(disk)[1] == [b"first"]


@pytest.mark.heavy
@pytest.mark.parametrize("place", range(len(MAGIC), len(CONTENT), 7))
def test_a_flipped_bit_is_an_error_that_says_where(disk, place):
    """Even in the last record this is not a torn tail, because all of its bytes are there."""
    corrupt = bytearray(CONTENT)
    corrupt[place] ^= 4
    opened(disk)
    rewrite(disk, FIRST, corrupt)
    with pytest.raises(CorruptJournal) as raised:
        opened(disk)
    assert (raised.value.path, raised.value.position) == (FIRST, len(MAGIC) if place < WHOLE else WHOLE)


def test_zeros_from_the_first_byte_of_a_record_on_are_torn(disk):
    opened(disk)
    rewrite(disk, FIRST, CONTENT[:WHOLE] + bytes(100))
    assert opened(disk)[1] == [b"first"]


@pytest.mark.parametrize("place", [len(MAGIC), WHOLE - 1], ids=["header", "data"])
def test_zeros_at_the_end_do_not_excuse_corruption_in_an_earlier_record(disk, place):
    corrupt = bytearray(CONTENT + encode_record(bytes(2 * SECTOR)))
    corrupt[place] ^= 4
    opened(disk)
    rewrite(disk, FIRST, corrupt)
    with pytest.raises(CorruptJournal):
        opened(disk)


def test_the_error_names_the_corruption(disk):
    opened(disk)
    rewrite(disk, FIRST, CONTENT[:-1] + b"!")
    with pytest.raises(CorruptJournal) as raised:
        opened(disk)
    assert str(raised.value) == f"{FIRST} is corrupt at byte 32: a record of 1200 bytes does not match its checksum"


def test_a_short_segment_that_is_not_the_last_is_corrupt(disk):
    journal, _ = opened(disk, segment_bytes=50)
    for _ in range(9):
        journal.append([b"x" * 20])
        journal.sync_now()
    assert len(journal.segments) == 5
    second = journal.segments[1].path
    rewrite(disk, second, disk.read(second)[:-1])
    with pytest.raises(CorruptJournal) as raised:
        opened(disk)
    assert (raised.value.path, raised.value.position) == (second, 78)
    disk.unlink(second)
    with pytest.raises(CorruptJournal):
        opened(disk)


def test_a_foreign_file_is_not_taken_for_a_segment(disk):
    opened(disk)
    rewrite(disk, FIRST, b"something else entirely")
    with pytest.raises(CorruptJournal):
        opened(disk)


def test_a_segment_is_left_only_when_it_is_durable(disk):
    journal, _ = opened(disk, segment_bytes=100)
    for _ in range(4):
        journal.append([b"x" * 30])
    assert (len(journal.segments), journal.syncs) == (1, 0)
    journal.append([b"y" * 30])  # now it is twice as long as it should be
    journal.append([b"z" * 30])
    assert (len(journal.segments), journal.syncs, journal.durable) == (2, 1, journal.segments[1].base + len(MAGIC))


def test_records_are_read_by_position(disk):
    journal, _ = opened(disk, segment_bytes=60)
    places = {}
    for number in range(12):
        data = b"%d" % number * 10
        places[journal.append([data])] = data
        journal.sync_now()
    assert {place: journal.read(place) for place in places} == places
    for nowhere in (journal.written, journal.written + 5, -1):
        with pytest.raises(LookupError):
            journal.read(nowhere)


def test_reading_checks_the_record(disk):
    journal, _ = opened(disk)
    place = journal.append([b"abc"])
    corrupt = bytearray(disk.read(FIRST))
    corrupt[-1] ^= 1
    rewrite(disk, FIRST, corrupt)
    with pytest.raises(CorruptJournal) as raised:
        journal.read(place)
    assert raised.value.position == place
    with pytest.raises(CorruptJournal):
        journal.read(place + 1)


def test_dropping_forgets_whole_segments_and_never_the_last(disk):
    journal, _ = opened(disk, segment_bytes=50)
    for number in range(9):
        journal.append([b"%d" % number * 20])
        journal.sync_now()
    bases = [segment.base for segment in journal.segments]
    journal.drop_before(bases[2] + 1)
    assert [segment.base for segment in journal.segments] == bases[2:]
    with pytest.raises(LookupError):
        journal.read(len(MAGIC))
    journal.drop_before(journal.written)
    assert [segment.base for segment in journal.segments] == bases[-1:]
    disk.power_loss()
    assert opened(disk)[1] == [b"8" * 20]


@pytest.mark.parametrize("operation", range(1, 9))
@pytest.mark.parametrize("seed", range(4))
def test_power_may_fail_between_any_two_steps_of_dropping(seed, operation):
    disk = SimulatedDisk(Random(seed))
    journal, _ = opened(disk, segment_bytes=50)
    for number in range(9):
        journal.append([b"%d" % number * 20])
        journal.sync_now()
    disk.strike_before(operation, disk.power_loss)
    try:
        journal.drop_before(journal.written)
    except SystemExit:
        pass
    else:
        disk.power_loss()
    found = opened(disk)[1]
    assert found == [b"%d" % number * 20 for number in range(9)][-len(found) :]


@pytest.mark.parametrize("seed", range(3))
def test_segments_that_come_and_go_in_the_background_lose_nothing_and_block_nobody(seed):
    world = World(seed, disk=DiskOptions(fsync_s=(0.001, 0.02), stall=0, blocks=True))
    disk = world.host("a").disk
    ends = {}  # of each record
    power_failures = []  # for each: what it leaves, and the last durable record

    def on_durable(position):
        last = max((record for record, end in ends.items() if end <= position), default=None)
        for keeps in (lambda change: False, lambda change: disk.random.random() < 0.5):
            power_failures.append((disk.image(keeps), last))

    async def scenario(world):
        journal, _ = opened(disk, segment_bytes=200, on_durable=on_durable)
        blocking_threads = []
        disk.on_blocking = lambda seconds: blocking_threads.append(world.loop.thread_waits)
        for number in range(30):
            record = b"%020d" % number
            journal.append([record])
            ends[record] = journal.written
            journal.sync()
            journal.prepare_next()
            await asyncio.sleep(0.03)
            if number % 15 == 14:
                journal.drop_before_soon(journal.written - 100)
        await asyncio.sleep(0.1)
        assert journal.start > 600
        assert None not in blocking_threads

    world.run(scenario)
    for image, last in power_failures:
        rebooted = SimulatedDisk(Random(1))
        rebooted.restore(image)
        assert last is None or last in opened(rebooted)[1]


def test_a_record_in_a_prepared_segment_is_durable_only_with_the_name_of_that_segment(monkeypatch):
    async def scenario(world):
        folder_fsync = asyncio.Future()
        monkeypatch.setattr("durable.journal.fsync_dir_soon", lambda disk, folder: folder_fsync)
        journal, _ = opened(world.host("a").disk, segment_bytes=30)
        for _ in range(2):
            journal.append([bytes(20)])
            journal.sync()
            journal.prepare_next()
            await asyncio.sleep(1)
        assert journal.durable == journal.segments[1].base
        folder_fsync.set_result(None)
        await asyncio.sleep(0)
        assert journal.durable == journal.written

    World(1, disk=DiskOptions(stall=0)).run(scenario)


def test_a_full_disk_refuses_and_the_journal_goes_on_when_there_is_room(disk):
    journal, _ = opened(disk)
    disk.options.capacity = disk.used() + 20
    with pytest.raises(OSError) as raised:
        journal.append([b"x" * 30])
    assert raised.value.errno == errno.ENOSPC
    disk.options.capacity = None
    journal.append([b"y"])
    assert opened(disk)[1] == [b"y"]


def test_what_a_crash_left_of_a_new_segment_is_swept_away(disk):
    opened(disk)
    disk.open(FIRST + ".new", "a").append(b"half")
    assert opened(disk)[1] == []
    assert disk.listdir("j") == ["0" * 20 + ".journal"]


def test_a_cut_before_a_position_that_was_durable_is_corruption(disk):
    journal, _ = opened(disk)
    journal.append([b"one", b"two"])
    cut = disk.read(FIRST)[:-1]
    rewrite(disk, FIRST, cut)
    with pytest.raises(CorruptJournal, match="durable bytes are missing"):
        opened(disk, durable_up_to=journal.written)
    assert disk.read(FIRST) == cut
    assert opened(disk)[1] == [b"one"]
    with pytest.raises(CorruptJournal, match="all segments are missing"):
        opened(disk, "elsewhere", durable_up_to=1)


def test_a_journal_opens_on_a_full_disk_only_if_asked_and_is_durable_then(disk):
    opened(disk)[0].append([b"one"] * 50)
    disk.crash()
    disk.options.capacity = disk.used()
    with pytest.raises(OSError, match="No space left"):
        opened(disk)
    opened(disk, opens_when_full=True)
    disk.power_loss()
    assert opened(disk, opens_when_full=True)[1] == [b"one"] * 50


def test_an_fsync_in_place_that_failed_is_not_tried_again(disk):
    opened(disk)[0].append([b"one"])
    disk.options.capacity = disk.used()
    disk.fail_next("fsync")
    with pytest.raises(OSError, match="Input/output error"):
        opened(disk, opens_when_full=True)
    with pytest.raises(OSError, match="No space left"):
        opened(disk, opens_when_full=True)


@pytest.mark.parametrize("seed", range(20))
async def test_a_refused_record_does_not_return_into_a_closed_segment(seed):
    disk = SimulatedDisk(Random(seed))
    journal, _ = opened(disk, segment_bytes=100)
    journal.append([b"x" * 100])
    journal.sync()

    # The segment is full, but goes on while its fsync runs.
    disk.options.capacity = disk.used() + 20
    with pytest.raises(OSError):
        journal.append([b"refused" * 10])
    disk.options.capacity = None
    await eventually(lambda: journal.durable == journal.written)

    journal.append([b"y"])
    journal.sync_now()
    disk.power_loss()
    assert opened(disk)[1] == [b"x" * 100, b"y"]
