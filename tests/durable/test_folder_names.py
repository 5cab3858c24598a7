"""Names in a folder become durable without holding up the event loop."""

import threading

import pytest

from durable.folder_names import fsync_dir_soon
from durable.real_disk import RealDisk
from durable.reserve import ReservingDisk


async def test_it_ends_when_the_real_folder_is_synced(tmp_path):
    disk = RealDisk()
    disk.open(str(tmp_path / "new"), "x").close()
    assert await fsync_dir_soon(disk, str(tmp_path)) is None
    disk.close()


async def test_a_folder_that_is_not_there_is_an_error(tmp_path):
    disk = RealDisk()
    with pytest.raises(FileNotFoundError):
        await fsync_dir_soon(disk, str(tmp_path / "absent"))
    disk.close()


async def test_a_disk_with_a_reserve_uses_the_threads_for_fsync_too(tmp_path):
    """The default executor has only a few threads, so a hundred new folders would wait for each other."""
    real_disk = RealDisk()
    disk = ReservingDisk(real_disk, [], 0, lambda path: 0.0)
    names = []
    disk.fsync_dir = lambda folder: names.append(threading.current_thread().name)
    await fsync_dir_soon(disk, str(tmp_path))
    assert names == ["fsync"]
    real_disk.close()
