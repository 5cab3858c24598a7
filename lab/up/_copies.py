"""The lab's copies of a named server's files.  They may hold passwords, so only their owner can read them."""

import hashlib
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from durable.real_disk import RealDisk
from durable.replace_file import replace_file

PRIVATE = 0o600
ACL_FILE = "users.acl"
ACL_DIGEST_FILE = "users.acl.copied"
"""Holds the SHA-256 that the user's own ACL file had at the last start."""


def write_private(file: Path, content: bytes) -> None:
    """Replace a file by a private one, atomically and durably.  Raises OSError."""
    aside = file.with_name(f"{file.name}.new")
    aside.unlink(missing_ok=True)  # a file that exists would keep its mode
    aside.touch(PRIVATE)
    replace_file(RealDisk(), str(file), content, temporary=aside.name)


def copy_acl_file(original: Path, folder: Path) -> Path:
    """Return the copy of an ACL file in a server's folder.  Raises OSError.

    ACL SAVE writes to the copy.  So it is replaced only if the original has changed, or else a deleted user would return.
    """
    copy = folder / ACL_FILE
    digest_file = folder / ACL_DIGEST_FILE
    content = original.read_bytes()
    digest = hashlib.sha256(content).hexdigest().encode()

    if not copy.exists():
        is_outdated = True
    elif digest_file.exists():
        is_outdated = digest_file.read_bytes() != digest
    else:  # an older lab has no digest, so the file that has changed last counts
        is_outdated = original.stat().st_ctime >= copy.stat().st_mtime

    if is_outdated:
        write_private(copy, content)
    copy.chmod(PRIVATE)
    write_private(digest_file, digest)
    return copy


def make_older_copies_private(data: Path, config_files: Sequence[str]) -> None:
    """Make the copies in the lab's folder private, also those of servers that no longer start."""
    for log in data.glob("logs/*.log"):
        folder = data / log.stem
        with suppress(OSError):
            # The user may keep files of these names in `data` too.  A named server's folder has this mark.
            if (folder / ".gitignore").read_bytes() != b"*\n":
                continue
            for file in folder.iterdir():
                if file.name in (ACL_FILE, *config_files) and not file.is_symlink():
                    file.chmod(PRIVATE)
