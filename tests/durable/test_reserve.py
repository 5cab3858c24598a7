"""A reserve gives room to the files that may use it, and takes it back."""

from random import Random

import pytest

from durable.replace_file import replace_file
from durable.reserve import ReservingDisk
from simulation.disk import SimulatedDisk

SHARES = {"data/bulk": 0.0, "data/half": 0.5}


@pytest.fixture
def full():
    """Return a full disk with a reserve of 100 bytes."""
    below = SimulatedDisk(Random(1))
    below.mkdir("data")
    below.options.capacity = 100
    disk = ReservingDisk(below, ["data"], 100, lambda path: SHARES.get(path, 1.0))
    disk.refill(["data"])
    return disk


@pytest.mark.parametrize(("path", "room"), [("data/bulk", 0), ("data/half", 50), ("data/small", 100), ("other", 0)])
def test_a_file_gets_its_share_of_the_reserve_and_no_more(full, path, room):
    file = full.open(path, "a")
    assert file.append(bytes(room)) == room
    with pytest.raises(OSError, match="No space"):
        file.append(b"x")
    assert full.size("data/.reserve") == 100 - room


def test_the_reserve_takes_back_the_room_of_a_replaced_or_removed_file(full):
    for _ in range(5):
        replace_file(full, "data/small", bytes(40))
        assert full.size("data/.reserve") == 60
    full.unlink("data/small")
    assert full.size("data/.reserve") == 100
