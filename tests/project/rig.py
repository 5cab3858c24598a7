"""The layers of the packages, and the statements of their source."""

import ast
from functools import cache
from pathlib import Path

ROOT = Path(__file__).parents[2]
LAYERS = (
    ("cli",),
    ("learn",),
    ("examples",),
    ("bench", "lab"),
    ("mini_infra",),
    ("chaos",),
    ("tooling",),
    ("lb",),
    ("kvstore", "minikafka", "minirabbit", "miniredis", "ratelimit"),
    ("hashring", "raft", "simulation"),
    ("durable", "serving"),
)
"""From the top to the bottom.  A package may import only the packages of the rows below its own."""
PACKAGES = tuple(sorted(package for layer in LAYERS for package in layer))


def sources(*packages: str) -> list[Path]:
    return [path for package in packages for path in sorted((ROOT / package).rglob("*.py"))]


def statements(node):
    """Yield all statements below a node.  That is a tenth of what `ast.walk` visits."""
    for field in ("body", "orelse", "finalbody", "handlers", "cases"):
        for child in getattr(node, field, ()):
            yield child
            yield from statements(child)


@cache
def import_statements(path: Path) -> list[ast.Import | ast.ImportFrom]:
    return [node for node in statements(ast.parse(path.read_text())) if isinstance(node, ast.Import | ast.ImportFrom)]


def name_of(path: Path) -> str:
    return path.relative_to(ROOT).as_posix()
