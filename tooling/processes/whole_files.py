"""Writes the lab's small files.

The next start trusts a file that exists.  So a full disk must not leave a part of one, nor a power failure an empty one.
"""

import errno
import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from durable.real_disk import PRIVATE_FILE
from durable.system import force_out

DISK_IS_FULL = (errno.ENOSPC, errno.EDQUOT)
_NO_FSYNC = (errno.EINVAL, errno.ENOTSUP)  # the answers of a file system that cannot sync


def read_whole(file: Path) -> str:
    """Return the text of a file.  `write_whole` restores the bytes that are not UTF-8.  Raises OSError."""
    return file.read_text("utf-8", "surrogateescape")


def has_text(file: Path) -> bool:
    """Return whether a file exists, and is neither empty nor all zeros, as after a power failure.  Raises OSError."""
    return file.exists() and any(file.read_bytes())


def write_whole(file: Path, text: str) -> None:
    """Give a file this text.  A new file appears whole or not at all.  Raises OSError, which names the file.

    An existing file is rewritten in place, so that it keeps its mode, its owner and its hard links.  That happens only
    if its text differs, so a later start needs no disk space for it.
    """
    if not file.exists():
        replace_all({file.resolve(): text})  # a symbolic link stays one
    elif read_whole(file) != text:
        with naming(file):
            _write_durably(file, text)


def replace_all(texts: Mapping[Path, str]) -> None:
    """Replace each file atomically by a new one.  If one text does not fit, no file changes.  Raises OSError."""
    temporaries = {file: file.with_name(f"{file.name}.{os.getpid()}.new") for file in texts}
    try:
        for file, temporary in temporaries.items():
            with naming(file):
                _write_durably(temporary, texts[file])
        for file, temporary in temporaries.items():
            temporary.replace(file)
    finally:
        for temporary in temporaries.values():
            with suppress(OSError):
                temporary.unlink()


def _write_durably(file: Path, text: str) -> None:
    """Write and sync a file.  Without the fsync, its name becomes durable up to half a minute before its text."""
    file.touch(PRIVATE_FILE)
    with file.open("w", encoding="utf-8", errors="surrogateescape") as opened:
        opened.write(text)
        opened.flush()
        try:
            force_out(opened.fileno())
        except OSError as error:
            if error.errno not in _NO_FSYNC:  # a lab without stores, such as `mini up lb`, needs no fsync to run
                raise


@contextmanager
def naming(file: Path) -> Iterator[None]:
    """Add the name of a file to an OSError.  The error of a failed write has none."""
    try:
        yield
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(file)) from None
