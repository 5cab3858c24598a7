"""Runs a server's program on an imitated machine: `python imitation.py FILE PACKAGE ARGUMENTS...`.

FILE holds, pickled, whether folders can be synced, the limit of open files or None, and the planted bugs.
"""

import errno
import os
import pickle
import stat
import sys
from contextlib import ExitStack
from importlib import import_module
from pathlib import Path

from durable.system import throwaway_data
from serving.system import set_file_limits


def refuse_to_sync_folders():
    """Answer the fsync of a directory as some shared folders do."""
    real_fsync = os.fsync

    def fsync(fd):
        if stat.S_ISDIR(os.fstat(fd).st_mode):
            raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
        real_fsync(fd)

    os.fsync = fsync


if __name__ == "__main__":
    file, package, *arguments = sys.argv[1:]
    syncs_folders, files_max, changes = pickle.loads(Path(file).read_bytes())
    if not syncs_folders:
        refuse_to_sync_folders()
    if files_max:
        assert set_file_limits(files_max, files_max)
    bugs = ExitStack()  # it is never closed, because a bug may show only when Python exits
    for change in changes:
        bugs.enter_context(change.applied())
    with throwaway_data():  # so macOS calls `os.fsync` too
        sys.exit(import_module(f"{package}.main").main(arguments))
