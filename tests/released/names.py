"""What a release offers to programs: every module, every name without a leading underscore, and the signatures.

    python -P tests/released/names.py record VERSION     write public_names/VERSION.xz
    python -P tests/released/names.py check              print what a release offered, and what no longer works

To record a release, export it with `git archive`, and name the export in PYTHONPATH.  `xzcat` shows a record.  It has a
line for each module, and below it an indented line for each fact:

    hashring.ring
        Ring(weights, points=...)        a name, with its signature if it can be called
        Ring.walk(self, position)        a member of a class
        Ring.weights: attribute          an attribute of each instance
        Ring: abstract                   the methods that a subclass must write, here none
        Point: fields position node      the fields of a named tuple, which a program may unpack

This file imports nothing of the tests, because it also runs beside an export and beside the wheel.
"""

import ast
import csv
import gc
import inspect
import lzma
import re
import sys
from collections.abc import Iterator
from enum import EnumType
from functools import cache, cached_property
from importlib import import_module
from inspect import Parameter
from operator import attrgetter
from pathlib import Path

import cli

PARTS = Path(cli.__file__).parents[1]
"""The folder of our packages: a checkout, an export, or a part of the wheel."""
RECORDS = Path(__file__).with_name("public_names")
POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)
NOT_IN_THE_WHEEL = {"mini_infra.bare_names", "mini_infra.package_page", "mini_infra.wheel_layout"}
PUBLIC_MEMBER = re.compile(r"[^_].*|__(a?enter|a?exit|a?iter|a?next|await|call|contains|len|[gs]etitem|delitem)__")
DEFINITIONS = ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef


# Looking at the source that is installed


@cache
def syntax_of(module: str) -> ast.Module:
    return ast.parse(Path(sys.modules[module].__file__).read_text())


@cache
def is_ours(module: str) -> bool:
    package = module.partition(".")[0]
    return package in ("mini_infra", "mini_former") or (PARTS / package / "__init__.py").exists()


def our_bases(kind: type) -> list[type]:
    return [base for base in kind.__mro__ if is_ours(base.__module__)]


@cache
def declared_attributes(kind: type) -> set[str]:
    """Return the fields that the body of a class declares, and the attributes that its methods assign to `self`."""
    definition = syntax_of(kind.__module__)
    for name in kind.__qualname__.split("."):
        classes = {each.name: each for each in definition.body if isinstance(each, ast.ClassDef)}
        if name not in classes:  # a function has made the class
            return set()
        definition = classes[name]
    found = {each.target.id for each in definition.body if isinstance(each, ast.AnnAssign)}
    for node in ast.walk(definition):
        if isinstance(node, ast.Attribute) and type(node.ctx) is ast.Store and getattr(node.value, "id", "") == "self":
            found.add(node.attr)
    return found


def instance_attributes(kind: type) -> set[str]:
    return {name for base in our_bases(kind) for name in declared_attributes(base)}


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
    has_module = inspect.isclass(thing) or inspect.isbuiltin(thing) or inspect.isfunction(thing)
    return isinstance(thing, EnumType) or (has_module and thing.__module__ in sys.stdlib_module_names)


# Recording


def modules() -> list[str]:
    """Return all public modules.  A former name of a module is in the record of the release that had it."""
    packages = [init.parent for init in PARTS.glob("*/__init__.py") if init.parent.name != "tests"]
    paths = [path.relative_to(PARTS).with_suffix("") for package in packages for path in package.rglob("*.py")]
    names = {".".join(path.parts).removesuffix(".__init__") for path in paths}
    return sorted(name for name in names - NOT_IN_THE_WHEEL if "._" not in name)


def defined_in(node: ast.AST) -> Iterator[str]:
    """Yield the names that the statements of a module define, or import as `name as name`."""
    for child in ast.iter_child_nodes(node):
        if isinstance(child, DEFINITIONS) or (isinstance(child, ast.alias) and child.asname == child.name):
            yield child.name
        elif isinstance(child, ast.Name) and type(child.ctx) is ast.Store:
            yield child.id
        elif not isinstance(child, ast.For | ast.comprehension):  # the variable of a loop is not offered
            yield from defined_in(child)


def names_of(module) -> list[str]:
    found = {*vars(module).get("__all__", ()), *defined_in(syntax_of(module.__name__))}
    return sorted(name for name in found if not name.startswith("_") and hasattr(module, name))


def lines_of(name: str, thing, module: str) -> Iterator[str]:
    """Yield the line of one name.  If it is a class that `module` defines, also yield the facts about that class."""
    signature = None if has_pythons_signature(thing) or name.endswith("__") else signature_of(thing)
    yield name + str(signature or "").replace("Ellipsis", "...")
    if not (inspect.isclass(thing) and (thing.__module__, thing.__qualname__) == (module, name)):
        return
    yield " ".join([f"{name}: abstract", *sorted(getattr(thing, "__abstractmethods__", ()))])
    if issubclass(thing, tuple) and hasattr(thing, "_fields"):
        yield " ".join([f"{name}: fields", *thing._fields])
    members = {member for base in our_bases(thing) for member in vars(base)} | instance_attributes(thing)
    for member in sorted(filter(PUBLIC_MEMBER.fullmatch, members)):
        value = getattr(thing, member, None)
        if not hasattr(thing, member) or inspect.isdatadescriptor(value) or isinstance(value, cached_property):
            yield f"{name}.{member}: attribute"
        else:
            yield from lines_of(f"{name}.{member}", value, module)


def record_of(module_names: list[str]) -> str:
    lines = []
    for name in module_names:
        module = import_module(name)
        lines.append(name)
        lines += [f"    {line}" for each in names_of(module) for line in lines_of(each, getattr(module, each), name)]
    return "\n".join(lines) + "\n"


# Checking


def takes_every_call(then: inspect.Signature, now: inspect.Signature) -> bool:
    """Return whether every call that fits the signature `then` fits `now`, with the same meaning of each argument."""
    old, new = list(then.parameters.values()), list(now.parameters.values())
    partners = set()
    for position, each in enumerate(old):
        if each.name.startswith("_") and each.default is ...:  # the private field of a dataclass
            continue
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


def by_keyword(signature: inspect.Signature) -> inspect.Signature:
    """Return the signature of those calls that name all their arguments."""
    return inspect.Signature([each.replace(kind=Parameter.KEYWORD_ONLY) for each in signature.parameters.values()])


FACT = re.compile(r" +(?P<name>[\w.]+)(?P<parameters>\(.*\))?(: (?P<kind>\w+)(?P<words>.*))?")
MISSING = object()


def find(module, name: str):
    try:
        return attrgetter(name)(module)
    except AttributeError:
        return MISSING


def difference(module, fact: re.Match, checked: str = "all") -> str | None:
    """Return how today's module differs from a recorded fact, if it does.  public_names/README.md explains `checked`."""
    owner_name, _, member = fact["name"].rpartition(".")
    owner = find(module, owner_name) if owner_name else module
    if checked == "nothing" or owner is MISSING:  # the line of a lost class reports it, and its members need not
        return None
    if fact["kind"] == "attribute":
        return None if has_attribute(owner, member) else "is gone"
    thing = find(owner, member)
    if thing is MISSING:
        return "is gone"

    if fact["kind"] == "abstract":
        added = set(getattr(thing, "__abstractmethods__", ())) - set(fact["words"].split())
        return f"has the new abstract methods {sorted(added)}" if added else None
    if fact["kind"] == "fields" and checked == "all":
        then, now = tuple(fact["words"].split()), getattr(thing, "_fields", ())
        return None if then == now else f"had the fields {then}, and now has {now}"
    if fact["parameters"] and checked != "name" and not has_pythons_signature(thing):
        then = parsed(fact["parameters"])
        now = signature_of(thing)
        if now is None or not takes_every_call(by_keyword(then) if checked == "keywords" else then, now):
            return f"took {fact['parameters']}, and now takes {now}".replace("Ellipsis", "...")
    return None


def has_attribute(kind, name: str) -> bool:
    return hasattr(kind, name) or (inspect.isclass(kind) and name in instance_attributes(kind))


def releases_by_line(records: dict[str, str]) -> dict[str, dict[str, list[str]]]:
    """Return for each module its lines, each with the releases that have it.  Most lines are in many records."""
    by_module = {}
    for release, text in records.items():
        for line in text.splitlines():
            if not line.startswith(" "):
                lines = by_module.setdefault(line, {})
            else:
                lines.setdefault(line, []).append(release)
    return by_module


def broken(records: dict[str, str], exceptions: dict[tuple[str, str], str]) -> list[str]:
    """Return a line for each difference that no exception excuses, and for each exception that excuses nothing.

    records       the text of each release's record
    exceptions    for a name and a release: what is still checked
    """
    releases_by_report, unused = {}, set(exceptions)
    for module_name, lines in releases_by_line(records).items():
        needs_prefix = module_name.startswith(("examples", "learn")) and not is_ours(module_name)  # in the wheel
        module = import_module(f"mini_infra.{module_name}" if needs_prefix else module_name)
        for line, releases in lines.items():
            fact = FACT.fullmatch(line)
            if not difference(module, fact):
                continue
            name = f"{module_name}.{fact['name']}"
            for release in releases:
                unused.discard((name, release))
                if found := difference(module, fact, exceptions.get((name, release), "all")):
                    releases_by_report.setdefault(f"{name} {found}", set()).add(release)
    reports = [f"{report} [{' '.join(sorted(releases))}]" for report, releases in releases_by_report.items()]
    return reports + [f"{name} is listed, but does not differ [{release}]" for name, release in sorted(unused)]


def check() -> list[str]:
    records = {path.stem: lzma.decompress(path.read_bytes()).decode() for path in sorted(RECORDS.glob("*.xz"))}
    rows = csv.DictReader((RECORDS / "differences.tsv").read_text().splitlines(), delimiter="\t")
    exceptions = {(row["name"], release): row["still checked"] for row in rows for release in row["releases"].split()}
    return broken(records, exceptions)


if __name__ == "__main__":
    gc.disable()  # all modules and their syntax trees stay, so a collection would only take time
    if sys.argv[1] == "record":
        (RECORDS / f"{sys.argv[2]}.xz").write_bytes(lzma.compress(record_of(modules()).encode()))
    else:
        sys.stdout.writelines(f"{line}\n" for line in check())
