"""A function, class or constant that was renamed, or has left its module, is still found there by its former name."""

import sys
from collections.abc import Callable
from importlib import import_module
from typing import Any

from mini_former._calls import keep_former_calls
from mini_former.finder import import_present, table_key
from mini_former.tables import MOVED, NAMES


def keep_former_names(namespace: dict[str, Any]) -> None:
    """Give the module with these globals its adapters for former calls, and a `__getattr__` for its former names.

    A type checker that saw that `__getattr__` would accept any misspelled name.
    """
    keep_former_calls(namespace)
    namespace["__getattr__"] = former(namespace["__name__"])


def former(module: str) -> Callable[[str], Any]:
    """Return the `__getattr__` of a module.  Python calls it only for a name that the module does not have."""

    def find(name: str) -> Any:
        places = places_of(module)
        if name == "__all__":  # so that `import *` gives the former names too
            return [*(each for each in vars(sys.modules[module]) if not each.startswith("_")), *places]
        if table_key(f"{module}.{name}", MOVED) in MOVED:  # `module` is a package, and this was one of its modules
            return import_module(f"{module}.{name}")
        if name not in places:
            raise AttributeError(f"module {module!r} has no attribute {name!r}", name=name, obj=sys.modules.get(module))
        home, present = places[name]
        return getattr(import_present(module, home), present)

    return find


def places_of(module: str) -> dict[str, tuple[str, str]]:
    """Return the present module and the present name for each former name of `module`."""
    places = {}
    for home, names in NAMES.get(table_key(module, NAMES), {}).items():  # a package or `__main__` may have no row
        for name in names.split():
            old, _, new = name.partition("=")
            places[old] = home, new or old
    return places
