"""What a release offers to programs: modules, their names, and the signatures.

    python -P tests/released/names.py record FOLDER      write one file for each package
    python -P tests/released/names.py check FOLDER...    print what is recorded there and no longer works

To record a release, export it with `git archive`, and name the export in PYTHONPATH.

A file has a line for each module, and below it an indented line for each name:

    hashring.ring
        Ring(nodes, points=...)
        Ring.walk(self, position)

A release records the names of docs/surface.md, the fixtures, and the methods of `sim`.  Those up to 0.3.0 recorded every name
without a leading underscore.
"""

import inspect
import sys
from collections.abc import Iterator
from enum import EnumType
from functools import cache
from importlib import import_module
from inspect import Parameter
from operator import attrgetter
from pathlib import Path

POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


# Recording


def offered() -> dict[str, list[str]]:
    """Return the names that this version offers, by module."""
    plugin = import_module("mini_infra.testing.plugin")
    fixtures = [name for name, each in vars(plugin).items() if type(each) is type(plugin.mini_redis) and name[0] != "_"]
    listed = import_module("tests.test_surface").OFFERED
    return {**listed, plugin.__name__: fixtures, "mini_infra.testing.simulating.sim": ["Sim"]}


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


def has_pythons_signature(thing) -> bool:
    """Return whether Python decides the signature, which then differs between its versions."""
    return isinstance(thing, EnumType) or (inspect.isclass(thing) and thing.__module__ in sys.stdlib_module_names)


def lines_of(name: str, thing) -> Iterator[str]:
    """Yield the line of one name.  For a class, also yield its public members, and those of our base classes."""
    signature = None if has_pythons_signature(thing) else signature_of(thing)
    yield name + str(signature or "").replace("Ellipsis", "...")
    if inspect.isclass(thing) and "." not in name:
        ours = [base for base in thing.__mro__ if base.__module__.partition(".")[0] not in sys.stdlib_module_names]
        for member in sorted({member for base in ours for member in vars(base)}):
            if not member.startswith("_") and hasattr(thing, member):
                yield from lines_of(f"{name}.{member}", getattr(thing, member))


def record(folder: Path) -> None:
    folder.mkdir(exist_ok=True)
    files: dict[str, list[str]] = {}
    for name, names in sorted(offered().items()):
        lines = files.setdefault(name.partition(".")[0], [])
        lines.append(name)
        module = import_module(name)
        for each in sorted(names):
            lines += [f"    {line}" for line in lines_of(each, getattr(module, each))]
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
