"""The folder `dir`, which CONFIG SET may change, and which may be renamed while the server runs.

`DataFolder` serves tests and simulation, where a folder is known by its path.  A real process has a `WorkingFolder`
(working_folder.py).
"""

from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from posixpath import normpath

from miniredis.settings.typed_settings import RedisSettings

TAKEN = "another miniredis writes {name} in {folder}: give this one its own --dir"


class DataFolder:
    """The folder that the server is in.  `identity` stays the same if that folder gets another name."""

    def __init__(self, settings: RedisSettings) -> None:
        self.settings = settings
        self.store_node_state: Callable[[], None] = lambda: None  # a node of a cluster writes its nodes.conf here
        self.identity = self.identity_of(settings.dir)

    @property
    def path(self) -> str:
        """How the paths of the data files begin.  Such a path holds until the server enters another folder."""
        return self.settings.dir

    def refresh_name(self) -> str:
        """Set `dir` to the folder's present name, and return it.  It holds until the folder is renamed."""
        return self.settings.dir

    def whole_path(self) -> str | None:
        """Return a path that still leads here after the server has entered another folder, or None if there is none."""
        return str(self.identity)

    def is_at(self, path: str) -> bool:
        """Return whether `path` names this folder.  Raises OSError."""
        return self.identity_of(path) == self.identity

    def claim(self, name: str) -> bool:
        """Keep other servers from writing the file `name`.  Return False if one of them has claimed it."""
        return True

    def is_claimed_by_another(self, name: str) -> bool:
        return False

    @contextmanager
    def entering(self) -> Iterator[Hashable]:
        """Enter the folder that `dir` names, and yield its identity.  If the block raises, go back."""
        identity = self.identity_of(self.settings.dir)
        yield identity
        self.identity = identity

    def identity_of(self, path: str) -> Hashable:
        return normpath(path)
