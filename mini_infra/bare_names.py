"""Lets `import miniredis` find our packages in an installed mini, but only where the project has none of that name.

It is not enough that `parts` is the last folder on `sys.path`.  Python would still prefer it to two kinds of package:

    a folder without `__init__.py`    It counts only if no folder on the whole path has a regular package.
    an editable installation          Its finder is asked only after the whole path was searched.

So Python's search of the path is made blind for `parts`.  A finder of ours asks all other finders first, and offers our
package if they have found no Python code.  `parts` stays on the path, because type checkers look there.
It never offers the packages that only the command `mini` imports.

An installation has this file as `mini_infra_bare_names.py`.  zz_mini_infra.pth runs it at every start of Python, so it
imports as little as it can.  PYTEST_DONT_REWRITE keeps pytest from warning that it was imported so early.
"""

import os
import sys
from importlib.machinery import SOURCE_SUFFIXES, FileFinder, ModuleSpec, SourceFileLoader, all_suffixes
from types import ModuleType

TYPE_CHECKING = False  # `typing` is slow to import
if TYPE_CHECKING:
    from collections.abc import Sequence

PARTS = os.path.dirname(__file__)
SITE_PACKAGES = os.path.dirname(os.path.dirname(PARTS))
OF_THE_COMMAND = {"bench", "cli", "lab"}


def is_put_first() -> bool:
    """Return whether `parts` is ahead of site-packages on the path, as it is in the command `mini` and in our servers."""
    return next((entry for entry in sys.path if entry in (PARTS, SITE_PACKAGES)), None) == PARTS


def holds_python(folder: str) -> bool:
    """Return whether a module can be imported from `folder` or from a folder below it."""
    for _, folders, files in os.walk(folder):
        if any(name.endswith(tuple(all_suffixes())) for name in files):
            return True
        folders[:] = [name for name in folders if name.isidentifier() and name != "__pycache__"]
    return False


class BlindFinder(FileFinder):
    """Searches `parts` for `mini_infra.ratelimit`, but for a bare name only if `parts` was put first."""

    def find_spec(self, fullname: str, target: ModuleType | None = None) -> ModuleSpec | None:
        return super().find_spec(fullname, target) if "." in fullname or is_put_first() else None


class BareNames:
    """The first finder that Python asks.  It answers only for the names of our packages."""

    def __init__(self, names: set[str]) -> None:
        self._names = names
        self._ours = FileFinder(PARTS, (SourceFileLoader, SOURCE_SUFFIXES))

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return the project's package of that name if it holds Python, and otherwise ours."""
        if name not in self._names or PARTS not in sys.path or is_put_first():
            return None
        for finder in sys.meta_path[sys.meta_path.index(self) + 1 :]:
            spec = finder.find_spec(name, path, target) if hasattr(finder, "find_spec") else None
            if spec is None:
                continue
            is_only_folders = spec.origin in (None, "namespace") and spec.submodule_search_locations is not None
            if not is_only_folders or any(map(holds_python, spec.submodule_search_locations or ())):
                return spec
        return self._ours.find_spec(name, target)


def install() -> None:
    """Add the finders to Python's import system."""
    sys.path_importer_cache[PARTS] = BlindFinder(PARTS, (SourceFileLoader, SOURCE_SUFFIXES))
    if not any(isinstance(finder, BareNames) for finder in sys.meta_path):
        sys.meta_path.insert(0, BareNames(set(os.listdir(PARTS)) - OF_THE_COMMAND))
