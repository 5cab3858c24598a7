"""Every bug of `mini simulate SERVER --bug` is caught, and for its own reason.  Its failure is told in sentences."""

import re
from functools import partial
from importlib import import_module
from itertools import chain
from types import FunctionType

import pytest

from chaos.failed_seeds import story_lines
from chaos.planted import bugs_of, error_of, search_from
from cli.simulate import simulate
from simulation.runner import run_seed

PYTHON_VALUE = re.compile(
    r"""\b[A-Z]\w+\(|(?<!\S)b['"]|[\[({]b?['"(]|\{\d|\(\d+,|\b(None|True|False)\b|<\S+ .*>|\.\d{9}"""
)
"""How Python writes an object, bytes, a collection, a constant or an unrounded float."""
FAILURES_WITHOUT_BUG = {}
"""By scenario and seed.  Several bugs may need the same ones."""


def identity_of(value):
    """Return a value that is equal for two scenarios that one function has made from equal arguments."""
    if isinstance(value, partial):
        return identity_of(value.func), tuple(map(identity_of, value.args)), repr(value.keywords)
    if isinstance(value, FunctionType):
        cells = [identity_of(cell.cell_contents) for cell in value.__closure__ or ()]
        return value.__module__, value.__code__, repr(value.__defaults__), *cells
    return repr(value)


def failure_without_bug(scenario, seed, until):
    key = identity_of(scenario), seed
    if key not in FAILURES_WITHOUT_BUG:
        FAILURES_WITHOUT_BUG[key] = run_seed(scenario, seed, until=until).failure
    return FAILURES_WITHOUT_BUG[key]


@pytest.mark.slow
@pytest.mark.parametrize(("server", "name"), [(each, name) for each in simulate.commands for name in bugs_of(each)])
def test_a_seed_fails_with_the_verdict_of_the_bug_and_passes_without_the_bug(server, name, request):
    """build/test-slow.xml has each `seed`.  If that is not the bug's own, write it into the table: the search is slow."""
    bug, until = bugs_of(server)[name], import_module(f"chaos.{server.replace('-', '_')}.simulated").UNTIL_S
    other_errors = []
    for seed in chain(*search_from(bug.seed)):
        result = run_seed(bug.judge, seed, until=until, trace_lines=0)
        failure = result.failure
        if bug.caught_in(failure):
            request.node.user_properties.append(("seed", seed))
            story = "\n".join(story_lines(result))
            assert story
            assert not PYTHON_VALUE.search(story), "give this violation a story, by `with_story`"
            assert failure_without_bug(bug.needs, seed, until) is None
            return
        other_errors += [error_of(failure)] if failure else []
    pytest.fail(f"no seed from {bug.seed} on failed with {bug.verdict!r}; other errors: {other_errors[:3]}")
