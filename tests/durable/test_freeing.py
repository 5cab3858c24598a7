"""A large file loses its name at once, and a thread waits for the kernel to free it."""

import os
import threading
from io import FileIO

import pytest

from durable import freeing
from durable.real_disk import RealDisk


@pytest.fixture
def closed(monkeypatch):
    """Return a list that gets, for each file that was held open, the closing thread and the file's remaining names."""
    found = []

    class Watched(FileIO):
        def close(self):
            if not self.closed:
                found.append((threading.current_thread().name.partition("_")[0], os.fstat(self.fileno()).st_nlink))
            super().close()

    monkeypatch.setattr(freeing, "FileIO", Watched)
    monkeypatch.setattr(freeing, "ROOM_MIN_BYTES", 0)
    monkeypatch.setattr(freeing, "open_files_max", lambda: 1_000_000)
    return found


@pytest.fixture
def large(tmp_path):
    path = tmp_path / "segment"
    path.write_bytes(bytes(freeing.LARGE_BYTES))
    return path


def unlink(path):
    disk = RealDisk()
    disk.unlink(str(path))
    assert not os.path.lexists(path)
    disk.close()


def test_a_deleted_large_file_is_freed_by_the_thread(closed, large):
    unlink(large)
    assert closed == [("freeing", 0)]


def test_a_replaced_large_file_is_freed_by_the_thread(closed, large, tmp_path):
    (tmp_path / "new").write_bytes(b"new")
    disk = RealDisk()
    disk.rename(str(tmp_path / "new"), str(large))
    disk.close()
    assert (closed, large.read_bytes()) == ([("freeing", 0)], b"new")


def test_a_small_file_and_a_link_to_a_large_one_are_not_opened(closed, large, tmp_path):
    (tmp_path / "small").write_bytes(b"x")
    (tmp_path / "link").symlink_to(large)
    unlink(tmp_path / "small")
    unlink(tmp_path / "link")
    assert (closed, large.exists()) == ([], True)


def test_on_a_nearly_full_disk_the_room_comes_at_once(closed, large, monkeypatch):
    monkeypatch.setattr(freeing, "ROOM_MIN_BYTES", 2**80)
    unlink(large)
    assert closed == []


def test_no_descriptor_is_held_if_they_are_scarce(closed, large, monkeypatch):
    monkeypatch.setattr(freeing, "open_files_max", lambda: 8)
    unlink(large)
    assert closed == [("MainThread", 1)]


def test_the_file_is_freed_at_once_if_no_thread_can_start(closed, large, monkeypatch):
    def refuse(thread):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(threading.Thread, "start", refuse)
    unlink(large)
    assert closed == [("MainThread", 0)]


def test_a_failed_rename_raises_its_own_error_and_keeps_the_file(closed, large, tmp_path):
    disk = RealDisk()
    with pytest.raises(FileNotFoundError):
        disk.rename(str(tmp_path / "missing"), str(large))
    disk.close()
    assert (closed, large.stat().st_size) == ([("freeing", 1)], freeing.LARGE_BYTES)
