"""Makes `mini_infra.ratelimit` the same module as `ratelimit`, if that name is ours, and so for all our packages.

Python would load each file again under the second name.  `except ratelimit.RateLimited` would then miss the exception of
the copy.  If the bare name belongs to the project, Python loads our package under the prefixed name alone.
"""

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import ModuleType
from typing import Any

from mini_infra.our_packages import NAMES, is_ours

PREFIX = "mini_infra."


class PrefixedNames:
    """The finder of the prefixed names.  Python must ask it before any finder that would load the file."""

    @classmethod
    def install(cls) -> None:
        """Put the finder first in Python's import system."""
        sys.meta_path[:] = [cls(), *(finder for finder in sys.meta_path if not isinstance(finder, cls))]

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        """Claim the import of `name` if our module can be imported without the prefix."""
        bare = name.removeprefix(PREFIX)
        package = bare.partition(".")[0]
        if bare == name or package not in NAMES or not is_ours(package):
            return None
        is_loaded_apart = bare != package and sys.modules.get(PREFIX + package) is not sys.modules.get(package)
        if is_loaded_apart or (original := find_spec(bare)) is None:
            return None
        loader: Any = Alias(bare, original)
        spec = ModuleSpec(name, loader, origin=original.origin)
        spec.submodule_search_locations = original.submodule_search_locations
        return spec


class Alias:
    """The loader of one prefixed name."""

    def __init__(self, bare: str, original: Any) -> None:
        self._bare = bare
        self._original = original

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python create an empty module as a placeholder."""

    def exec_module(self, placeholder: ModuleType) -> None:
        """Replace the placeholder with the module of the bare name."""
        sys.modules[placeholder.__name__] = import_module(self._bare)
        # Python would bind these to their package again, perhaps over a function of the same name.
        for name, module in list(sys.modules.items()):
            if name.startswith(f"{self._bare}."):
                sys.modules[PREFIX + name] = module

    def get_code(self, name: str) -> Any:
        """Return the program that `python -m` runs."""
        return self._original.loader.get_code(self._original.name)
