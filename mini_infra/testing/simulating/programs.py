"""Programs that a test names by a string, such as "shop.worker:main"."""

import ast
import pkgutil
import re
import sys
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec, resolve_name
from pathlib import Path
from typing import Any, NoReturn

from mini_infra.testing.simulating.story import is_the_users

PROGRAM = r"(\w+(?:\.\w+)*):(?!\d)\w+(?:\.\w+)*"
ALWAYS_SHARED = {*sys.stdlib_module_names, "mini_infra", "pytest"}


def packages_of(program: str, fresh: Collection[str]) -> list[str]:
    """Return the top-level packages that each start of `program` imports afresh.  Raises ValueError."""
    if not (found := re.fullmatch(PROGRAM, program)):
        raise ValueError(f"{program!r} does not have the form 'package.module:function'")
    if not isinstance(fresh, list | tuple | set | frozenset):
        raise ValueError(f"fresh must be a list of the names of packages, but it is {fresh!r}")
    packages = [found[1].partition(".")[0], *fresh]
    for name in packages:
        if not (isinstance(name, str) and name.isidentifier() and find_spec(name)):
            raise ValueError(f"{name!r} is not the name of a top-level package or module on the import path")
        if name in ALWAYS_SHARED:
            raise ValueError(f"{name!r} cannot be imported afresh, because the simulation shares it with all hosts")
    return packages


def call(program: str, fail: Callable[[BaseException], NoReturn], /, *args: object, **named: object) -> Any:
    """Import a program, and call its function.  A wrong name fails the test, since no restart would fix it."""
    try:
        main = pkgutil.resolve_name(program)
    except (ImportError, AttributeError, SyntaxError) as error:
        error.add_note(f"The program {program} cannot be imported.")
        fail(error)
    return main(*args, **named)


def import_libraries(test_file: str) -> None:
    """Import the libraries of the programs that a test file names.  The programs themselves are read, and not run.

    Otherwise each seed would import them again, and would be refused if one opens a socket at import, as urllib3 does.
    """
    modules = re.findall(f"""["']{PROGRAM}["']""", Path(test_file).read_text(errors="replace"))
    packages = {name.partition(".")[0] for name in modules}
    for name in modules:
        with suppress(Exception):  # a run that needs the module meets the error itself
            package, *inner = name.split(".")
            if package in ALWAYS_SHARED or not (spec := find_spec(package)):
                continue
            root = next(iter(spec.submodule_search_locations or ()), str(spec.origin))
            if package in packages or is_the_users(root):
                modules += [each for each in _imports(name, Path(root, *inner)) if each not in modules]
            else:
                import_module(name)


def _imports(module: str, path: Path) -> Iterator[str]:
    """Yield the parent of a module, and all that it imports unconditionally.  Some of those names are no modules."""
    yield (parent := module.rpartition(".")[0])
    file, package = (path / "__init__.py", module) if path.is_dir() else (path.with_suffix(".py"), parent)
    for node in ast.parse(file.read_bytes()).body:
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            source = resolve_name("." * node.level + (node.module or ""), package)
            yield from (source, *(f"{source}.{alias.name}" for alias in node.names))
