"""The limit of open files.  Every client and every data file takes one, and the usual soft limit is 1,024 or only 256."""

import os

from serving.system import UNLIMITED, file_limits, set_file_limits

OPEN_MAX = 10240
"""The highest soft limit that every macOS accepts."""
FILES_MAX = 2**20
"""Stands for "unlimited".  Programs count up to their limit, or pass it to C as an int, so it must be a plain number."""


def allow_many_files() -> int:
    """Raise the soft limit to the hard one if the system allows it, and return the limit that is in force."""
    soft, hard = file_limits()
    for wanted in (FILES_MAX if hard == UNLIMITED else hard, OPEN_MAX):
        if (soft == UNLIMITED or soft < wanted) and set_file_limits(wanted, hard):
            return wanted
    return FILES_MAX if soft == UNLIMITED else soft


def open_private(path: str, flags: int) -> int:
    """The `opener` with which Python's `open` creates a file that only its owner can read."""
    return os.open(path, flags, 0o600)
