"""Modules that have moved can still be imported, and run with `python -m`, by their former names.

Both names give the same module object, so classes compare equal and a patch under one name is seen under the other.
"""

import sys
from collections.abc import Container
from contextlib import AbstractContextManager, nullcontext
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType
from typing import Any

from mini_former.tables import FORMER_PACKAGES, MOVED, SPLIT

PREFIX = "mini_infra."
"""Each of our packages can also be imported below this name."""

_our_packages: list[ModuleType] = []


def keep_former_modules(package: str) -> None:
    """Make the former modules of `package` importable.  A user's own package of the same name never calls this."""
    _our_packages.append(sys.modules[package])
    FormerNames.install()


class FormerNames:
    """The finder and loader of the former names.  Python asks it only after it has found no file."""

    @classmethod
    def install(cls) -> None:
        """Add the finder to Python's import system, unless it is there already."""
        if not any(isinstance(finder, cls) for finder in sys.meta_path):
            sys.meta_path.append(cls())

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        """Claim the import of `name` if it is a former name, unless its package belongs to the user's project."""
        bare = table_key(name, MOVED)
        if (bare not in MOVED and bare not in FORMER_PACKAGES) or not _is_ours(name.partition(".")[0]):
            return None
        return ModuleSpec(name, self, is_package=bare in FORMER_PACKAGES)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python create an empty module as a placeholder."""

    def exec_module(self, placeholder: ModuleType) -> None:
        """Replace the placeholder with the module at its new place.  A former package stays empty."""
        name = placeholder.__name__
        bare = table_key(name, MOVED)
        if bare in FORMER_PACKAGES:
            self.install()
            return
        parts = [import_present(name, present) for present in (MOVED[bare], *SPLIT.get(bare, ()))]
        sys.modules[name] = parts[0] if len(parts) == 1 else SplitModule(name, parts)

    def get_code(self, name: str) -> CodeType:
        """Return the program that `python -m` runs for a former name."""
        return compile(f"from mini_former.finder import run; run({name!r})", name, "exec")


def former_package(name: str, folder_of_data: ModuleSpec | None) -> ModuleSpec | None:
    """Return the spec of a former top package.  If the project has a folder of data with that name, it is that folder's."""
    if folder_of_data is None:
        return FormerNames().find_spec(name)
    FormerNames.install()
    folder_of_data.loader_state = FormerNames  # the mark by which `_is_ours` lets former modules be imported below it
    return folder_of_data


class SplitModule(ModuleType):
    """A former module whose names lie in several modules today.  Reading and patching a name reach its module."""

    def __init__(self, name: str, parts: list[ModuleType]) -> None:
        super().__init__(name, parts[0].__doc__)
        public = sorted({each for part in parts for each in vars(part) if not each.startswith("_")})
        vars(self).update(_parts=parts, _last_holders={})  # not through __setattr__
        vars(self).update(__all__=public, __file__=parts[0].__file__, __spec__=ModuleSpec(name, None))

    def _holders(self, name: str) -> list[ModuleType]:
        """Return the modules that have `name`, or had it last: `unittest.mock` deletes a name before it restores it."""
        if holders := [part for part in self._parts if hasattr(part, name)]:
            self._last_holders[name] = holders
        return holders or self._last_holders.get(name, self._parts[:1])

    def __getattr__(self, name: str) -> Any:
        return getattr(self._holders(name)[0], name)

    def __setattr__(self, name: str, value: Any) -> None:
        for part in self._holders(name):
            setattr(part, name, value)

    def __delattr__(self, name: str) -> None:
        for part in self._holders(name):
            delattr(part, name)


def run(former: str) -> None:
    """Run the module that was called `former` as the main program."""
    import runpy

    present = MOVED[table_key(former, MOVED)]
    with _finding(former, present):
        runpy.run_module(present, run_name="__main__", alter_sys=True)


def table_key(module: str, table: Container[str]) -> str:
    """Return the name under which `table` would list a module: `mini_infra.ratelimit.rules` is `ratelimit.rules`."""
    return module if module in table else module.removeprefix(PREFIX)


def _is_ours(package: str) -> bool:
    """Return whether the package that was imported under this name is ours, or whether none was."""
    module = sys.modules.get(package)
    if module is None or isinstance(module.__loader__, FormerNames):
        return True
    is_folder_of_data = getattr(module.__spec__, "loader_state", None) is FormerNames
    return is_folder_of_data or module in _our_packages


def import_present(former: str, present: str) -> ModuleType:
    """Import the module `present`.  A name below `mini_infra.ratelimit` stays below it, and so on."""
    if former.startswith(PREFIX + present.partition(".")[0] + "."):
        return import_module(PREFIX + present)
    with _finding(former, present):
        return import_module(present)


def _finding(former: str, present: str) -> AbstractContextManager[None]:
    """Return a block in which `present` is found.  The user of our `scenarios` may have a `lab` of their own."""
    if former.partition(".")[0] == present.partition(".")[0]:
        return nullcontext()
    block: AbstractContextManager[None] = import_module("mini_infra.our_packages").our_packages()
    return block
