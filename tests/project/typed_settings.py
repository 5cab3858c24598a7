"""Writes the typed view of each table of options, so that mypy and editors know each setting.  `make settings` runs this.

A setting has the type that its kind's `parse` or `read` returns.  It may also be None if that is its default.
"""

import builtins
import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path

from minikafka.settings.kinds import Or
from serving.config import Option, Table
from serving.kinds import Kind, Members, Words

ROOT = Path(__file__).parents[2]

VIEWS = {
    "kvstore/typed_settings.py": {"KvSettings": "kvstore.options.OPTIONS"},
    "lb/config/typed_settings.py": {"LbSettings": "lb.options.OPTIONS"},
    "miniredis/settings/typed_settings.py": {"RedisSettings": "miniredis.settings.options.OPTIONS"},
    "miniredis/sentinel/typed_settings.py": {
        "SentinelSettings": "miniredis.sentinel.options.OPTIONS",
        "OwnSettings": "miniredis.sentinel.options.OWN_OPTIONS",
        "GroupSettings": "miniredis.sentinel.options.GROUP_OPTIONS",
    },
    "minikafka/settings/typed_settings.py": {"KafkaSettings": "minikafka.settings.options.OPTIONS"},
    "minirabbit/settings/typed_settings.py": {"RabbitSettings": "minirabbit.settings.options.OPTIONS"},
    "ratelimit/service/typed_settings.py": {"ServiceSettings": "ratelimit.service.options.OPTIONS"},
}
"""For each file that is written: its classes, and the table of each."""

NOT_OPTIONS = {
    "KafkaSettings": ("of_listeners: dict[str, Given]", "from serving.config import Given"),
    "RabbitSettings": ("raised: list[str]",),
}
"""An attribute that a table's `load` adds to the settings, and the imports that its type needs."""

HEAD = '''"""The settings with their types, for mypy and editors.  `make settings` writes this file from the options."""

from typing import TYPE_CHECKING

from serving.config import TypedSettings

if TYPE_CHECKING:
'''


def table_at(place: str) -> Table:
    module, _, name = place.rpartition(".")
    return getattr(import_module(module), name)


def type_of_kind(kind: Kind, imports: set[str]) -> str:
    """Return the type of a kind's values as source text, and add the lines that import its names to `imports`."""
    if isinstance(kind, Members):
        return f"dict[str, {type_of_kind(kind.kind, imports)}]"
    if isinstance(kind, Or):
        return type_of_kind(kind.number, imports)
    method = type(kind).read if type(kind).parse is Kind.parse else type(kind).parse
    if method is Kind.read:
        return "str"
    if method is Words.parse:  # its own annotation leaves room for the kinds that extend it
        return "tuple[str, ...]"
    source = Path(sys.modules[method.__module__].__file__).read_text().splitlines()
    definition = " ".join(source[method.__code__.co_firstlineno - 1 :])
    returned = re.search(r"-> (.+?):(?: |$)", definition)[1]
    for name in set(re.findall(r"\b[A-Za-z_]\w*", returned)) - set(dir(builtins)):
        imports.add(f"from {home_of(name, method.__module__, source)} import {name}")
    return returned


def home_of(name: str, module: str, source: list[str]) -> str:
    """Return the module that defines a name which `module` uses."""
    found = re.search(rf"^ *from (\.*)([\w.]+) import (?:\([^)]*|.*)\b{name}\b", "\n".join(source), re.M)
    if found is None:
        return module
    return ".".join([*module.split(".")[: -len(found[1])], found[2]]) if found[1] else found[2]


def line_of(option: Option, imports: set[str]) -> str:
    returned = type_of_kind(option.kind, imports)
    may_be_none = option.default is None and returned != "Any" and not returned.endswith("None")
    return f"    {option.attribute}: {returned}{' | None' * may_be_none}\n"


def text_of(file: str) -> str:
    """Return the source of one file of VIEWS, as ruff lays it out."""
    imports, classes = set(), ""
    for name, place in VIEWS[file].items():
        classes += f'\n\nclass {name}(TypedSettings):\n    """The values of `{place}`."""\n\n'
        classes += "".join(line_of(option, imports) for option in table_at(place).options)
        if name in NOT_OPTIONS:
            classes += f"    {NOT_OPTIONS[name][0]}\n"
            imports.update(NOT_OPTIONS[name][1:])
    head = HEAD + "".join(f"    {line}\n" for line in imports)
    if not imports:
        head = HEAD.replace("from typing import TYPE_CHECKING\n\n", "").removesuffix("\nif TYPE_CHECKING:\n")
    text = head + classes
    for step in (["check", "--select", "I", "--fix", "--quiet"], ["format"]):
        command = [sys.executable, "-m", "ruff", *step, "--stdin-filename", file]
        text = subprocess.run(command, input=text, capture_output=True, text=True, check=True, cwd=ROOT).stdout
    return text


if __name__ == "__main__":
    for each in VIEWS:
        (ROOT / each).write_text(text_of(each))
