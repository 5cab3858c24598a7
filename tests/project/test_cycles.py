"""Modules that import each other in a circle cannot be read one at a time.  No package's largest cycle may grow.

An import under `TYPE_CHECKING`, or inside a function, counts like any other.
`python -m tests.project.test_cycles` prints the cycles.
"""

import ast
from importlib.util import resolve_name

import pytest

from tests.project.rig import PACKAGES, ROOT, import_statements, sources

LARGEST_CYCLE = {
    "chaos": 2,
    "kvstore": 4,
    "lb": 20,
    "mini_infra": 2,
    "minikafka": 9,
    "minirabbit": 11,
    "miniredis": 23,
    "raft": 5,
    "ratelimit": 2,
    "serving": 3,
    "simulation": 4,
}
"""The number of modules in each package's largest cycle.  A package that is not listed has no cycle."""


def imports_within(package: str) -> dict[str, set[str]]:
    """Return, for each module of a package, the modules of that package which it imports."""
    paths = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path
        for path in sources(package)
    }
    arrows = {module: set() for module in paths}
    for module, path in paths.items():
        for node in import_statements(path):
            if isinstance(node, ast.Import):
                arrows[module] |= {alias.name for alias in node.names}
            else:
                home = resolve_name("." * node.level + (node.module or ""), ".".join(path.relative_to(ROOT).parts[:-1]))
                arrows[module] |= {
                    f"{home}.{each.name}" if f"{home}.{each.name}" in paths else home for each in node.names
                }
    return {module: (imported & paths.keys()) - {module} for module, imported in arrows.items()}


def largest_cycle(arrows: dict[str, set[str]]) -> set[str]:
    """Return the largest set of modules that can all reach each other."""
    reached = {}
    for start in arrows:
        reached[start], new = set(), arrows[start]
        while new:
            reached[start] |= new
            new = set().union(*(arrows[module] for module in new)) - reached[start]
    return max(({other for other in reached[start] if start in reached[other]} for start in arrows), key=len)


def test_only_modules_that_reach_each_other_form_a_cycle():
    arrows = {"a": {"b"}, "b": {"c"}, "c": {"a", "d"}, "d": {"e"}, "e": {"d"}, "f": {"a"}}
    assert largest_cycle(arrows) == {"a", "b", "c"}
    assert largest_cycle({"a": {"b"}, "b": set()}) == set()


@pytest.mark.parametrize("package", PACKAGES)
def test_the_largest_cycle_has_its_recorded_size(package):
    """If you have made a cycle smaller, lower its number."""
    cycle = largest_cycle(imports_within(package))
    assert len(cycle) == LARGEST_CYCLE.get(package, 0), sorted(cycle)


if __name__ == "__main__":
    for name in PACKAGES:
        modules = sorted(largest_cycle(imports_within(name)))
        print(name, len(modules), *(module.partition(".")[2] for module in modules))
