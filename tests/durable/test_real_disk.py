"""Errors of the operating system, locks, and shared fsyncs."""

import asyncio
import errno
import os
import subprocess
import sys
import threading

import pytest

from durable import mapped_file, real_disk
from durable.disk import FsyncFailed
from durable.real_disk import RealDisk
from durable.replace_file import replace_file
from tests.systems import only_linux


@only_linux
def test_a_full_disk_takes_nothing_and_says_so():
    file = RealDisk().open("/dev/full", "a")
    with pytest.raises(OSError) as raised:
        file.append(b"abc")
    assert (raised.value.errno, raised.value.filename) == (errno.ENOSPC, "/dev/full")


def test_a_disk_that_fills_up_midway_tells_how_much_went_in(tmp_path, monkeypatch):
    answers = iter([4, 3, OSError(errno.ENOSPC, "No space left on device")])

    def write(fd, data):
        answer = next(answers)
        if isinstance(answer, OSError):
            raise answer
        assert bytes(data)[:1] == b"%d" % {4: 0, 3: 4}[answer]
        return answer

    file = RealDisk().open(str(tmp_path / "f"), "a")
    monkeypatch.setattr(os, "write", write)
    assert file.append(b"0123456789") == 7


@pytest.mark.processes
def test_a_lock_of_another_process_is_respected(tmp_path):
    path = str(tmp_path / "lock")
    hold = (
        f"from durable.real_disk import RealDisk; lock = RealDisk().lock({path!r}); print('held', flush=True); input()"
    )
    holder = subprocess.Popen(
        [sys.executable, "-c", hold], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=os.getcwd()
    )
    assert holder.stdout.readline() == "held\n"
    with pytest.raises(BlockingIOError) as raised:
        RealDisk().lock(path)
    assert raised.value.filename == path
    holder.kill()
    holder.communicate()
    RealDisk().lock(path).close()


@pytest.mark.processes
@pytest.mark.parametrize("kind", ["flock", "lockf"])
def test_both_kinds_of_locks_are_held_and_respected(tmp_path, kind):
    """Java's FileChannel.lock takes a POSIX lock, which flock does not see."""
    path = tmp_path / "lock"
    attempt = (
        f"import fcntl; file = open({str(path)!r}, 'a'); fcntl.{kind}(file, fcntl.LOCK_EX | fcntl.LOCK_NB); "
        "print('held', flush=True)"
    )
    lock = RealDisk().lock(str(path))
    refused = subprocess.run([sys.executable, "-c", attempt], capture_output=True, text=True, check=False)
    assert "BlockingIOError" in refused.stderr
    lock.close()
    holder = subprocess.Popen(
        [sys.executable, "-c", f"{attempt}; input()"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    assert holder.stdout.readline() == "held\n"
    with pytest.raises(BlockingIOError):
        RealDisk().lock(str(path))
    holder.communicate("\n")
    RealDisk().lock(str(path)).close()


@pytest.mark.processes
def test_a_second_attempt_in_the_same_process_does_not_loosen_the_lock(tmp_path):
    path = str(tmp_path / "lock")
    lock = RealDisk().lock(path)
    with pytest.raises(BlockingIOError):
        RealDisk().lock(path)
    attempt = f"import fcntl; fcntl.lockf(open({path!r}, 'a'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
    refused = subprocess.run([sys.executable, "-c", attempt], capture_output=True, text=True, check=False)
    assert "BlockingIOError" in refused.stderr
    lock.close()


async def test_those_who_ask_while_an_fsync_runs_share_the_next(tmp_path, monkeypatch):
    go_on, calls = threading.Event(), []

    def slow(fd):
        calls.append(fd)
        assert go_on.wait(10)

    monkeypatch.setattr(real_disk, "force_out", slow)
    file = RealDisk().open(str(tmp_path / "f"), "a")
    waiting = [file.fsync() for _ in range(1000)]
    go_on.set()
    await asyncio.gather(*waiting)
    assert len(calls) == 2


async def test_a_failed_fsync_is_told_to_all_who_waited_for_it(tmp_path, monkeypatch):
    def fail(fd):
        raise OSError(errno.EIO, "Input/output error")

    path = str(tmp_path / "f")
    monkeypatch.setattr(real_disk, "force_out", fail)
    file = RealDisk().open(path, "a")
    results = await asyncio.gather(file.fsync(), file.fsync(), return_exceptions=True)
    assert [(type(error), error.errno, error.filename) for error in results] == [(FsyncFailed, errno.EIO, path)] * 2
    with pytest.raises(OSError):
        file.fsync_now()


async def test_a_file_closed_during_its_fsync_stays_open_until_that_ends(tmp_path, monkeypatch):
    go_on = threading.Event()
    monkeypatch.setattr(real_disk, "force_out", lambda fd: (go_on.wait(10), os.fsync(fd)))
    file = RealDisk().open(str(tmp_path / "f"), "a")
    done = file.fsync()
    file.close()
    go_on.set()
    await done
    with pytest.raises(OSError):
        os.fstat(file.fileno())
    with pytest.raises(OSError):
        await file.fsync()


async def test_the_threads_end_with_the_disk(tmp_path):
    others = set(threading.enumerate())  # disks of earlier tests may still wait for the garbage collector
    disk = RealDisk()
    await disk.open(str(tmp_path / "f"), "a").fsync()
    disk.close()
    assert [thread.name for thread in set(threading.enumerate()) - others if thread.name.startswith("fsync")] == []


def test_a_new_folder_and_its_parents_are_durable_at_once(tmp_path, monkeypatch):
    synced = []
    disk = RealDisk()
    monkeypatch.setattr(disk, "fsync_dir", synced.append)
    disk.mkdir(str(tmp_path / "a" / "b"))
    disk.mkdir(str(tmp_path / "a" / "b"))
    assert synced == [str(tmp_path), str(tmp_path / "a")]


def test_a_file_in_the_place_of_a_folder_is_told(tmp_path):
    (tmp_path / "f").touch()
    with pytest.raises(FileExistsError):
        RealDisk().mkdir(str(tmp_path / "f"))


def refuse_folder_fsyncs(monkeypatch, number):
    def fsync(fd):
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(real_disk, "full_fsync", fsync)
    monkeypatch.setattr(real_disk, "_first_warning", threading.Lock())


@pytest.mark.parametrize("number", [errno.EINVAL, errno.EBADF])
def test_a_file_system_that_cannot_sync_folders_gets_one_warning(tmp_path, monkeypatch, caplog, number):
    refuse_folder_fsyncs(monkeypatch, number)
    RealDisk().mkdir(str(tmp_path / "a" / "b"))
    RealDisk().fsync_dir(str(tmp_path))
    assert caplog.messages == [
        f"The file system of {tmp_path} cannot fsync a folder ({os.strerror(number)}), "
        "so a new or renamed file may not survive a power failure"
    ]


@pytest.mark.parametrize("number", [errno.EIO, errno.ENOSPC, errno.EROFS])
def test_any_other_error_of_a_folders_fsync_counts(tmp_path, monkeypatch, number):
    refuse_folder_fsyncs(monkeypatch, number)
    with pytest.raises(FsyncFailed) as raised:
        RealDisk().fsync_dir(str(tmp_path))
    assert (raised.value.errno, raised.value.filename) == (number, str(tmp_path))


@pytest.mark.parametrize(("files_max", "is_mapped"), [(1_000_000, True), (float("inf"), True), (8, False)])
def test_a_view_is_a_copy_if_descriptors_are_scarce(tmp_path, monkeypatch, files_max, is_mapped):
    monkeypatch.setattr(mapped_file, "_FEW_MAPPINGS", 0)
    monkeypatch.setattr(mapped_file, "open_files_max", lambda: files_max)
    (tmp_path / "file").write_bytes(b"0123456789")
    view = RealDisk().view(str(tmp_path / "file"), 6, 100)
    assert (bytes(view), mapped_file.mapping_of(view) is not None) == (b"6789", is_mapped)


def test_a_few_views_are_mapped_anyway_and_a_dropped_one_makes_room(tmp_path, monkeypatch):
    monkeypatch.setattr(mapped_file, "_mappings", set())
    monkeypatch.setattr(mapped_file, "_FEW_MAPPINGS", 2)
    monkeypatch.setattr(mapped_file, "open_files_max", lambda: 8)
    monkeypatch.setattr(mapped_file, "_LAST_DESCRIPTORS", -1_000_000)
    (tmp_path / "file").write_bytes(b"content")
    views = [RealDisk().view(str(tmp_path / "file"), 0, 7) for _ in range(3)]
    assert [mapped_file.mapping_of(view) is not None for view in views] == [True, True, False]
    del views[0]
    assert mapped_file.mapping_of(RealDisk().view(str(tmp_path / "file"), 0, 7)) is not None


def test_no_view_takes_one_of_the_last_descriptors(tmp_path, monkeypatch):
    monkeypatch.setattr(mapped_file, "open_files_max", lambda: mapped_file._LAST_DESCRIPTORS)
    (tmp_path / "file").write_bytes(b"content")
    assert mapped_file.mapping_of(RealDisk().view(str(tmp_path / "file"), 0, 7)) is None


@pytest.mark.parametrize(("before", "after"), [(0o600, 0o600), (0o640, 0o640), (0o440, 0o640), (0o644, 0o600)])
def test_a_replacement_is_private_unless_the_file_was_opened_to_its_group_alone(tmp_path, before, after):
    file = tmp_path / "dump.rdb"
    file.touch()
    file.chmod(before)
    replace_file(RealDisk(), str(file), b"new")
    assert file.stat().st_mode & 0o777 == after


def test_dropping_the_cache_loses_no_bytes_that_are_still_to_be_written(tmp_path):
    disk = RealDisk()
    file = disk.open(str(tmp_path / "f"), "a")
    file.append(b"not synced")
    disk.drop_cache(file.path)
    file.close()
    assert disk.read(file.path) == b"not synced"
