"""Atomic replacement of a small file: a reader, or a reboot, finds either the old content or the new.

    1  write the new content aside, under a temporary name
    2  fsync it                          else step 3 may be durable before the bytes are: an empty file
    3  rename it over the old one        atomic to everyone who looks
    4  fsync the folder                  now a power failure cannot bring the old name back

If a step is left out, the bug shows only when the power fails.

Source: Pillai et al., "All File Systems Are Not Created Equal" (OSDI 2014); POSIX rename.
"""

import errno
from collections.abc import Callable, Iterable
from contextlib import closing, suppress
from posixpath import dirname, join

from durable.disk import Disk, DiskError, File
from durable.folder_names import fsync_dir_soon

NO_ROOM = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)


def replace_file(disk: Disk, path: str, content: bytes | memoryview, *, temporary: str | None = None) -> None:
    """Put `content` at `path`, durably.

    Raises OSError.  Then `path` is unchanged, unless only the fsync of the folder failed.

    temporary  the temporary name, in the same folder; a file that a crash has left there is overwritten
    """
    aside = _temporary_path(path, temporary)
    try:
        with closing(disk.open(aside, "w")) as file:
            _append(file, content)
            file.fsync_now()
        disk.rename(aside, path)
    except OSError:
        _remove_temporary(disk, aside)
        raise
    disk.fsync_dir(dirname(path) or ".")


def rewrite_or_sync(disk: Disk, path: str, content: bytes | memoryview, failure_marker: str) -> None:
    """Make `content`, which was read from the start of the file at `path`, durable, and truncate the rest.  Raises OSError.

    The file is replaced, because after a failed fsync no later fsync writes the same pages.  If the disk has no room for
    that, the file is synced in place, unless an fsync has failed.

    failure_marker  the path of an empty file that exists if an fsync has failed; it is created if this one fails
    """
    try:
        replace_file(disk, path, content)
        return
    except OSError as error:
        if error.errno not in NO_ROOM or disk.exists(failure_marker):
            raise
    with closing(disk.open(path, "a")) as file:
        file.truncate(len(content))
        try:
            file.fsync_now()
        except OSError:
            leave_marker(disk, failure_marker)
            raise
    disk.fsync_dir(dirname(path) or ".")


def leave_marker(disk: Disk, path: str) -> None:
    """Create an empty file durably, if the disk still allows that."""
    with suppress(OSError):
        disk.open(path, "a").close()
        disk.fsync_dir(dirname(path) or ".")


async def replace_file_soon(
    disk: Disk,
    path: str,
    content: bytes | Iterable[bytes | memoryview],
    *,
    temporary: str | None = None,
    wanted: Callable[[], bool] = lambda: True,
) -> None:
    """Put `content` at `path` as `replace_file` does, but let other tasks run during the fsyncs.

    A large content should come in pieces.  Each piece gets an fsync of its own, so that neither the loop nor the fsync of
    another file has to wait for the whole content.

    If another task replaces `path` in that time, `wanted()` must return False.  Then `content` is dropped.
    """
    aside = _temporary_path(path, temporary)
    pieces = [content] if isinstance(content, bytes | bytearray | memoryview) else content
    try:
        with closing(disk.open(aside, "w")) as file:
            for piece in pieces:
                _append(file, piece)
                await file.fsync()
        if not wanted():
            _remove_temporary(disk, aside)
            return
        disk.rename(aside, path)
    except OSError:
        _remove_temporary(disk, aside)
        raise
    await fsync_dir_soon(disk, dirname(path) or ".")


def _temporary_path(path: str, temporary: str | None) -> str:
    return join(dirname(path), temporary) if temporary else path + ".new"


def _append(file: File, content: bytes | bytearray | memoryview) -> None:
    if (written := file.append(content)) < len(content):
        raise DiskError(errno.ENOSPC, f"No space left on device after {written} of {len(content)} bytes", file.path)


def _remove_temporary(disk: Disk, aside: str) -> None:
    with suppress(OSError):
        disk.unlink(aside)
