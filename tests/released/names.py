"""What a release offers to programs: every importable module, its public names, and their signatures.

    python -P tests/released/names.py record FOLDER    write one file for each package; run it with the release's Python
    python -P tests/released/names.py check FOLDER     print what is recorded there and no longer works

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
from importlib import import_module
from inspect import Parameter
from pathlib import Path

from mini_infra import PARTS
from mini_infra.moved import MOVED

NOT_IN_THE_WHEEL = {"mini_infra.bare_names", "mini_infra.package_page", "mini_infra.wheel_layout"}
POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


# Recording


def modules() -> list[str]:
    """Return the names of all modules of this version, former names included."""
    packages = [init.parent for init in PARTS.glob("*/__init__.py") if init.parent.name != "tests"]
    paths = [path.relative_to(PARTS).with_suffix("") for package in packages for path in package.rglob("*.py")]
    return sorted({".".join(path.parts).removesuffix(".__init__") for path in paths} - NOT_IN_THE_WHEEL | set(MOVED))


def names_of(module) -> list[str]:
    """Return the names that a module defines, lists in `__all__`, or imports as `name as name`."""
    found = set(getattr(module, "__all__", ()))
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


def parsed(parameters: str) -> inspect.Signature:
    """Return the signature that a text such as `(key, count=...)` describes."""
    return inspect.signature(eval(f"lambda {parameters[1:-1]}: None"))


def broken(folder: Path) -> Iterator[str]:
    """Yield a line for each recorded name that is gone, or that no longer takes the calls that it took."""
    for file in sorted(folder.glob("*.txt")):
        for line in file.read_text().splitlines():
            if not line.startswith(" "):
                module = import_module(line)
                continue
            name, bracket, rest = line.strip().partition("(")
            thing = module
            try:
                for part in name.split("."):
                    thing = getattr(thing, part)
            except AttributeError:
                yield f"{module.__name__}.{name} is gone"
                continue
            if bracket:
                now = signature_of(thing)
                if now is None or not takes_every_call(parsed(bracket + rest), now):
                    yield f"{module.__name__}.{line.strip()} has become {now}"


if __name__ == "__main__":
    if sys.argv[1] == "record":
        record(Path(sys.argv[2]))
    else:
        sys.stdout.writelines(f"{line}\n" for line in broken(Path(sys.argv[2])))
