"""Starts on files that are torn, corrupt, old, new or long."""

import asyncio
import shutil
from pathlib import Path

import pytest

from minirabbit.store.batch import FILE_HEADER, whole_batches
from minirabbit.store.errors import CorruptLog
from tests.minirabbit.store.conftest import message


async def filled(folder, batches=5, **options):
    """A log with a message in each batch; every batch is durable before the next one begins."""
    log = folder.open(**options)
    for number in range(batches):
        log.keep(message(b"%d" % number * 50), 1)
        await folder.durable()
    return log


def places(path: Path) -> list[int]:
    """Where the batches of a segment begin."""
    return [batch.offset for batch in whole_batches(memoryview(path.read_bytes()), len(FILE_HEADER))]


async def test_a_torn_tail_is_truncated(folder):
    await filled(folder)
    (segment,) = folder.segments()
    content = segment.read_bytes()
    for end in range(places(segment)[-1], len(content), 9):
        segment.write_bytes(content[:end])
        folder.open()
        assert len(folder.found[1]) == 4, f"cut at {end}"


async def test_zeros_and_noise_behind_a_torn_tail_are_truncated(folder):
    await filled(folder)
    (segment,) = folder.segments()
    content = segment.read_bytes()
    for rest in (bytes(5000), b"\xb1mrl" * 1000, content[-100:]):
        segment.write_bytes(content + rest)
        folder.open()
        assert len(folder.found[1]) == 5


async def test_corruption_in_the_middle_refuses_the_start_with_a_sentence(folder):
    """Any octet that was promised to be on the disk may be the corrupt one."""
    await filled(folder)
    (segment,) = folder.segments()
    content = segment.read_bytes()
    for place in range(places(segment)[1], places(segment)[-2], 7):
        corrupt = bytearray(content)
        corrupt[place] ^= 0x40
        segment.write_bytes(corrupt)
        with pytest.raises(CorruptLog) as raised:
            folder.open()
        assert raised.value.path == str(segment)
        assert raised.value.position <= place
        assert segment.read_bytes() == corrupt, "nothing is changed in a corrupt log"
    assert str(segment) in str(raised.value)
    assert "Restore the folder from a backup" in str(raised.value)


async def test_corruption_in_a_finished_segment_is_found_at_the_start(folder):
    await filled(folder, 60, segment_bytes=4096)
    first = folder.segments()[0]
    content = first.read_bytes()
    for place in (0, 20, len(content) // 2, len(content) - 100, len(content) - 1):
        corrupt = bytearray(content)
        corrupt[place] ^= 1
        first.write_bytes(corrupt)
        with pytest.raises(CorruptLog) as raised:
            folder.open()
        assert raised.value.path == str(first)
    first.write_bytes(content)
    folder.open()
    assert len(folder.found[1]) == 60


@pytest.mark.heavy
@pytest.mark.parametrize("place", [0, 1, -1], ids=["first", "middle", "last"])
async def test_a_deleted_segment_refuses_the_start_until_it_is_put_back(folder, place):
    log = await filled(folder, 100, segment_bytes=4096)
    segment = Path(log.segments[place].path)
    away = segment.rename(folder.path / "away")
    with pytest.raises(CorruptLog, match=f"{segment} is missing, .* Put the file back"):
        folder.open()
    away.rename(segment)
    folder.open()
    assert len(folder.found[1]) == 100


async def test_a_log_whose_only_segment_was_deleted_starts_empty_once_its_folder_is_moved_away(folder):
    (await filled(folder)).close()
    folder.segments()[0].unlink()
    with pytest.raises(CorruptLog, match="is missing"):
        folder.open()
    (folder.path / "messages").rename(folder.path / "away")
    folder.open()
    assert folder.found[1] == []


async def test_a_folder_without_markers_opens_and_is_guarded_from_then_on(folder):
    shutil.copytree(Path(__file__).parent / "version_1", folder.path / "messages")
    folder.open().close()
    for segment in folder.segments():
        segment.unlink()
    with pytest.raises(CorruptLog, match=r"0000000001.messages is missing \(and 1 more\)"):
        folder.open()


async def test_a_file_of_a_later_version_is_not_taken_for_corruption(folder):
    await filled(folder)
    (segment,) = folder.segments()
    segment.write_bytes(segment.read_bytes().replace(b"minirabbit log 1\n", b"minirabbit log 2\n"))
    with pytest.raises(CorruptLog, match="written by a later version of minirabbit"):
        folder.open()


async def test_what_a_killed_process_left_in_the_page_cache_is_written_anew(folder):
    log = folder.open()
    log.keep(message(), 1)
    log.flush()
    (segment,) = folder.segments()
    before = segment.stat().st_ino
    folder.open()
    assert segment.stat().st_ino != before
    folder.log.close()
    before = segment.stat().st_ino
    folder.open()
    assert segment.stat().st_ino == before, "a clean stop has made everything durable"


async def test_a_log_of_version_1_can_be_read_for_ever(folder):
    """The folder was written by the first version of the log: two segments, the first with its table of contents."""
    (folder.path / "messages").mkdir()
    for file in (Path(__file__).parent / "version_1").iterdir():
        (folder.path / "messages" / file.name).write_bytes(file.read_bytes())
    log = folder.open()
    found = {
        queue: [(each.header, each.body, expires, deliveries) for each, expires, deliveries in log.read(numbers, queue)]
        for queue, numbers in folder.found.items()
    }
    assert found == {
        1: [(b"second", b"two", 0, 3), (b"fourth", b"x" * 5000, 0, 0)],
        2: [(b"first", b"one", 12345, 0), (b"second", b"two", 0, 0), (b"third, died", b"y" * 5000, 0, 0)],
        3: [],
    }
    assert log.doubtful_below == 0


async def test_a_long_recovery_tells_how_far_it_is(folder, monkeypatch):
    monkeypatch.setattr("minirabbit.store.recovery.TELL_FROM", 10_000)
    await filled(folder, 100, segment_bytes=4096)
    folder.progress.clear()
    folder.open()
    assert len(folder.progress) >= 3
    assert folder.progress[-1].startswith("Read 100% of the message log: ")


async def test_a_log_can_be_opened_again_and_again(folder):
    for count in range(8):
        log = folder.open(segment_bytes=1000)
        assert len(folder.found[1]) == 3 * count
        for _ in range(3):
            log.keep(message(b"x" * 300), 1)
            log.flush()
            await asyncio.sleep(0.002)
        if count % 2:
            log.close()
