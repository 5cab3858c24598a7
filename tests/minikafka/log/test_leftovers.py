"""Temporary files after a crash: no valid record is removed, and no replaced segment comes back."""

from collections.abc import Iterable

import pytest

from minikafka.log.leftovers import clean_up_leftovers
from minikafka.records.batch import build_batch
from minikafka.records.record import Record
from simulation.disk import SimulatedDisk
from tests.minikafka.log.rig import disk

FOLDER = "data/topic-0"


def name(offset: int, suffix: str) -> str:
    return f"{offset:020d}{suffix}"


def with_files(files: Iterable[tuple[str, bytes]]) -> SimulatedDisk:
    on = disk()
    on.mkdir(FOLDER)
    for path, content in files:
        file = on.open(f"{FOLDER}/{path}", "w")
        file.append(content or b"x")
        file.fsync_now()
        file.close()
    on.fsync_dir(FOLDER)
    return on


def records(*offsets: int) -> bytes:
    """Build a batch for each offset."""
    return b"".join(build_batch([Record(b"key", b"")], base_offset=offset, timestamp_ms=1) for offset in offsets)


OLD = [(name(base, suffix), b"") for base in (0, 10, 20) for suffix in (".log", ".index", ".snapshot")]
COMPACTED = (name(0, ".log.swap"), records(3, 15)), (name(0, ".index.swap"), b"new")
FINISHED = [name(0, ".index"), name(0, ".log"), *(name(20, suffix) for suffix in (".index", ".log", ".snapshot"))]


def test_a_finished_swap_takes_the_place_of_the_segments_it_was_made_of():
    on = with_files([*OLD, *COMPACTED])
    clean_up_leftovers(on, FOLDER)
    assert on.listdir(FOLDER) == FINISHED
    assert on.read(f"{FOLDER}/{name(0, '.log')}") == records(3, 15)


@pytest.mark.parametrize("step", range(1, 12))
@pytest.mark.parametrize("seed", range(5))
def test_a_power_failure_at_any_step_of_a_swap_changes_nothing_of_its_end(step, seed):
    on = with_files([*OLD, *COMPACTED])
    on.random.seed(seed)
    on.strike_before(step, on.power_loss)
    try:
        clean_up_leftovers(on, FOLDER)
    except BaseException as struck:
        assert type(struck).__name__ == "Struck"
        clean_up_leftovers(on, FOLDER)
    index = name(0, ".index")  # may be lost, and is built again then
    assert [path for path in on.listdir(FOLDER) if path != index] == [path for path in FINISHED if path != index]
    assert on.read(f"{FOLDER}/{name(0, '.log')}") == records(3, 15)


def test_a_swap_beside_what_was_still_being_written_is_one_of_several_and_goes():
    on = with_files([*OLD, (name(0, ".log.cleaned"), b""), (name(10, ".log.swap"), records(10))])
    clean_up_leftovers(on, FOLDER)
    assert on.listdir(FOLDER) == sorted(path for path, _ in OLD)


def test_what_was_half_made_or_half_deleted_goes():
    half = [name(0, ".log.cut"), name(30, ".log.deleted"), name(30, ".index.cleaned"), "leader-epoch-checkpoint.new"]
    on = with_files([*OLD, *((path, b"") for path in half)])
    clean_up_leftovers(on, FOLDER)
    assert on.listdir(FOLDER) == sorted(path for path, _ in OLD)
