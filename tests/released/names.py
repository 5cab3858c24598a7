"""What a release offers to programs: every importable module, its public names, and their signatures.

    python -P tests/released/names.py record FOLDER      write one file for each package
    python -P tests/released/names.py check FOLDER...    print what is recorded there and no longer works

To record a release, export it with `git archive`, and name the export in PYTHONPATH.

A file has a line for each module, and below it an indented line for each name:

    hashring.ring
        Ring(nodes, points=...)
        Ring.walk(self, position)

A name is public if it has no leading underscore, and the module defines it or exports it on purpose.
"""

import ast
import inspect
import sys
from collections.abc import Iterator
from enum import EnumType
from functools import cache
from importlib import import_module
from inspect import Parameter
from operator import attrgetter
from pathlib import Path

NOT_IN_THE_WHEEL = {"mini_infra.bare_names", "mini_infra.package_page", "mini_infra.wheel_layout"}
WITHOUT_BARE_NAME = ("examples", "learn")  # an installed mini has them only below `mini_infra`
POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


# Recording


def modules() -> list[str]:
    """Return the names of all modules of this version, former names included."""
    root = Path(import_module("serving").__file__).parent.parent
    packages = [init.parent for init in root.glob("*/__init__.py") if init.parent.name != "tests"]
    paths = [path.relative_to(root).with_suffix("") for package in packages for path in package.rglob("*.py")]
    present = {".".join(path.parts).removesuffix(".__init__") for path in paths} - NOT_IN_THE_WHEEL
    present = {f"mini_infra.{name}" if name.partition(".")[0] in WITHOUT_BARE_NAME else name for name in present}
    return sorted({*present, *import_module("mini_former.tables").MOVED})


def names_of(module) -> list[str]:
    """Return the names that a module defines, lists in `__all__`, or imports as `name as name`.

    Its former names are left out, since the release that had them has recorded them.
    """
    found = set(vars(module).get("__all__", ()))
    statements = ast.parse(Path(module.__file__).read_text()).body
    for statement in statements:
        if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            found.add(statement.name)
        elif isinstance(statement, ast.Assign | ast.AnnAssign):
            found |= {
                each.id for each in ast.walk(statement) if isinstance(each, ast.Name) and type(each.ctx) is ast.Store
            }
        elif isinstance(statement, ast.ImportFrom):
            found |= {alias.name for alias in statement.names if alias.asname == alias.name}
    return sorted(name for name in found if not name.startswith("_") and hasattr(module, name))


def signature_of(thing) -> inspect.Signature | None:
    """Return the signature of a function or a constructor that is written in Python, without types and default values."""
    if inspect.isclass(thing):
        if not (inspect.isfunction(thing.__init__) or hasattr(thing, "_fields")) or getattr(thing, "_is_protocol", 0):
            return None
    elif not (inspect.isfunction(thing) or inspect.ismethod(thing) or hasattr(thing, "cache_info")):
        return None
    return inspect.Signature(
        [
            Parameter(each.name, each.kind, default=Parameter.empty if each.default is Parameter.empty else ...)
            for each in inspect.signature(thing).parameters.values()
        ]
    )


def lines_of(name: str, thing, module: str) -> Iterator[str]:
    """Yield the line of one name, and the lines of its members if it is a class of `module`."""
    yield name + str(signature_of(thing) or "").replace("Ellipsis", "...")
    if inspect.isclass(thing) and thing.__module__ == module and thing.__qualname__ == name:
        for member in sorted(vars(thing)):
            if not member.startswith("_") and hasattr(thing, member):
                yield from lines_of(f"{name}.{member}", getattr(thing, member), module)


def record(folder: Path) -> None:
    folder.mkdir(exist_ok=True)
    files: dict[str, list[str]] = {}
    for name in modules():
        lines = files.setdefault(name.partition(".")[0], [])
        lines.append(name)
        module = import_module(name)
        for each in names_of(module):
            lines += [f"    {line}" for line in lines_of(each, getattr(module, each), name)]
    for package, lines in files.items():
        (folder / f"{package}.txt").write_text("\n".join(lines) + "\n")


# Checking


def takes_every_call(then: inspect.Signature, now: inspect.Signature) -> bool:
    """Return whether every call that fits the signature `then` fits `now`, with the same meaning of each argument."""
    old, new = list(then.parameters.values()), list(now.parameters.values())
    partners = set()
    for position, each in enumerate(old):
        if each.kind in VARIADIC:
            partner = next((other for other in new if other.kind is each.kind), None)
        elif each.kind in POSITIONAL:
            partner = new[position] if position < len(new) and new[position].kind in POSITIONAL else None
        else:
            partner = now.parameters.get(each.name)
        if partner is None or (each.default is ... and partner.default is not ...):
            return False
        may_be_named = each.kind in (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)
        if may_be_named and (partner.name != each.name or partner.kind is Parameter.POSITIONAL_ONLY):
            return False
        partners.add(partner.name)
    return all(each.name in partners or each.default is ... or each.kind in VARIADIC for each in new)


@cache
def parsed(parameters: str) -> inspect.Signature:
    """Return the signature that a text such as `(key, count=...)` describes."""
    return inspect.signature(eval(f"lambda {parameters[1:-1]}: None"))


def exceptions_in(folder: Path) -> dict[str, str]:
    """Return the names that the file `exceptions` of a release lists, each with what is still checked."""
    file = folder / "exceptions"
    lines = file.read_text().splitlines() if file.exists() else []
    return dict(line.split() for line in lines if line and not line.startswith("#"))


def by_keyword(signature: inspect.Signature) -> inspect.Signature:
    """Return the signature of those calls that name all their arguments."""
    return inspect.Signature([each.replace(kind=Parameter.KEYWORD_ONLY) for each in signature.parameters.values()])


def has_pythons_signature(thing) -> bool:
    """Return whether Python decides the signature, which then differs between its versions."""
    return isinstance(thing, EnumType) or (inspect.isclass(thing) and thing.__module__ in sys.stdlib_module_names)


def broken(folder: Path) -> Iterator[str]:
    """Yield a line for each recorded name that is gone, or that no longer takes the calls that it took."""
    exceptions = exceptions_in(folder)
    for file in sorted(folder.glob("*.txt")):
        for line in file.read_text().splitlines():
            if not line.startswith(" "):
                module_name, module = line, import_module(line)
                continue
            name, bracket, rest = line.strip().partition("(")
            checked = exceptions.get(f"{module_name}.{name}", "all")
            try:
                thing = attrgetter(name)(module)
            except AttributeError:
                if checked != "nothing":
                    yield f"{module_name}.{name} is gone"
                continue
            if bracket and checked in ("all", "keywords") and not has_pythons_signature(thing):
                then, now = parsed(bracket + rest), signature_of(thing)
                if now is None or not takes_every_call(by_keyword(then) if checked == "keywords" else then, now):
                    yield f"{module_name}.{line.strip()} has become {now}"


if __name__ == "__main__":
    if sys.argv[1] == "record":
        record(Path(sys.argv[2]))
    else:
        sys.stdout.writelines(f"{line}\n" for folder in sys.argv[2:] for line in broken(Path(folder)))
