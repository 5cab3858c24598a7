"""Imports inside minirabbit point one way: down.  Those that only a type checker reads count too.

Where a lower layer must call a higher one, it declares a small Protocol, as queues/host.py does.
"""

import ast
from pathlib import Path

import pytest

import minirabbit

ROOT = Path(minirabbit.__file__).parent

LAYERS = (
    ("__init__", "errors", "versions", "message", "wire", "cluster.answers"),
    ("client",),
    ("store",),
    ("queues",),
    ("routing",),
    ("definitions", "resources", "settings"),
    ("services", "lost_letters"),
    ("virtual_host", "definitions.hash_rows"),
    ("definitions.catalog",),
    ("definitions.stored", "definitions.transfer"),
    ("broker",),
    ("connections",),
    ("handlers",),
    ("connections.session", "connections.handshake"),
    ("client_socket", "sites", "starting"),
    ("server",),
    ("cluster",),
    ("management",),
    ("cluster.server", "clock_jumps"),
    ("main", "__main__"),
)
"""The lowest layer comes first.  A file belongs to the layer of its folder, unless it is named itself."""
HEIGHT = {name: height for height, layer in enumerate(LAYERS) for name in layer}


def height_of(module: str) -> int:
    """Return the layer of a dotted name below `minirabbit`.  Raises KeyError for a new folder or loose file."""
    folder, *rest = module.split(".")
    return HEIGHT.get(".".join([folder, *rest[:1]]), HEIGHT[folder])


def imported_by(source: str) -> set[str]:
    """Return the dotted names below `minirabbit` that the source imports, wherever the import stands."""
    names = set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.ImportFrom):
            assert not node.level, "a relative import would escape this test"
            names |= {f"{node.module}.{alias.name}" for alias in node.names}
        elif isinstance(node, ast.Import):
            names |= {alias.name for alias in node.names}
    ours = {name.removeprefix("minirabbit.") for name in names if name.startswith("minirabbit.")}
    return {name for name in ours if not name.isupper()}  # such constants belong to the package itself


def upward(module: str, source: str) -> list[str]:
    return [f"{module} imports {name}" for name in sorted(imported_by(source)) if height_of(name) > height_of(module)]


@pytest.mark.heavy
def test_no_import_points_up():
    files = {".".join(path.relative_to(ROOT).with_suffix("").parts): path for path in sorted(ROOT.rglob("*.py"))}
    assert [line for module, path in files.items() for line in upward(module, path.read_text())] == []


def test_an_import_for_the_type_checker_counts():
    source = "if TYPE_CHECKING:\n    from minirabbit.connections.session import Session\n"
    assert upward("connections.channel", source) == ["connections.channel imports connections.session.Session"]
