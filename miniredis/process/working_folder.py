"""The data folder of a real process, which is its working directory, as in Redis.

The kernel keeps track of that directory.  So a relative path is still right after somebody has renamed the folder.
"""

import os
from collections.abc import Hashable, Iterator
from contextlib import contextmanager, suppress

from durable.real_disk import identity
from miniredis.process.data_folder import DataFolder
from miniredis.process.file_claims import claim, is_claimed_by_another, moving_claims
from miniredis.process.machine import change_folder


class WorkingFolder(DataFolder):
    """The working directory, in which this process has claimed its files."""

    @property
    def path(self) -> str:
        return os.curdir

    def refresh_name(self) -> str:
        with suppress(OSError):  # a folder that was removed keeps its last name
            self.settings.dir = os.getcwd()
        return self.settings.dir

    def whole_path(self) -> str | None:
        try:
            return os.getcwd()
        except OSError:  # the folder was removed
            return None

    def claim(self, name: str) -> bool:
        return claim(name)

    def is_claimed_by_another(self, name: str) -> bool:
        return is_claimed_by_another(name)

    @contextmanager
    def entering(self) -> Iterator[Hashable]:
        """Change the working directory, and claim the files there.  Raises OSError, or ValueError with a reason."""
        former = os.open(os.curdir, os.O_RDONLY | os.O_DIRECTORY)
        try:
            change_folder(self.settings)
            with moving_claims(self.settings), super().entering() as entered:
                yield entered
        except BaseException:
            os.fchdir(former)
            raise
        finally:
            os.close(former)

    def identity_of(self, path: str) -> Hashable:
        return identity(os.stat(path))
