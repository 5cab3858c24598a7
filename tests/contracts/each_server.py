"""Runs a contract for each row of the table of servers, so that a new server cannot skip it.

What a contract must know about one server is in servers/NAME.py, under the contract's name in capitals.  That is a
dictionary of cases, or an `Exempt` (cases.py) that says why the contract does not apply.
"""

from contextlib import ExitStack, contextmanager
from importlib import import_module

import pytest

from mini_infra.servers import TABLE

REQUIRED = {"lb": {"backend": "127.0.0.1:1"}}
"""The settings without which a server does not start."""

CONTRACTS = (
    "FOLDERS",
    "LOST_DISK",
    "POWER",
    "FAIRNESS",
    "FULL_DISK",
    "MEMORY_LIMIT",
    "STOPS",
    "CLOCKS",
    "NAMES",
    "READY",
)
"""The names under which each server declares its cases."""

ROWS = [row for row in TABLE if row.fixture]
each_server = pytest.mark.parametrize("row", ROWS, ids=lambda row: row.name)


def started(row, settings):
    """Return the context manager that runs the server of `row` with these settings."""
    return row.fixture({**REQUIRED.get(row.name, {}), **settings})


def declared(row, name, folder="servers"):
    """Return what FOLDER/NAME.py has under `name`, or None."""
    module = f"tests.contracts.{folder}.{row.name}"
    try:
        return getattr(import_module(module), name, None)
    except ModuleNotFoundError as error:
        if error.name != module:
            raise
        return None


def cases_of(row, contract):
    """Return the cases that a server has for a contract, by name.  test_table.py demands cases or an exemption."""
    cases = declared(row, contract)
    return cases if isinstance(cases, dict) else {}


def each_case(contract, is_slow=lambda case: False):
    """Return the mark that runs a test with each case of each server."""
    cases = {f"{row.name}: {name}": case for row in ROWS for name, case in cases_of(row, contract).items()}
    marked = [pytest.param(case, marks=[pytest.mark.slow] * is_slow(case)) for case in cases.values()]
    return pytest.mark.parametrize("case", marked, ids=cases)


def each_planted_bug(*contracts):
    """Return the mark that runs a test with each bug that these contracts must catch.  So their cases reach the right code.

    PLANTED_BUGS in servers/NAME.py has a row for each contract: the name of a case, and the changes that plant the bug.  A
    further row has a name such as "STOPS, dead letters".
    """
    bugs = []
    for row in ROWS:
        required = [name for name in contracts if cases_of(row, name)]
        further = [name for name in cases_of(row, "PLANTED_BUGS") if name.partition(",")[0] in contracts]
        for name in dict.fromkeys(required + further):
            bugs.append(pytest.param(row, name, id=f"{row.name}: {name}", marks=pytest.mark.slow))
    return pytest.mark.parametrize(("row", "name"), bugs)


@contextmanager
def planted(row, name):
    """Plant a bug of PLANTED_BUGS, and yield the case that must catch it."""
    case, *changes = declared(row, "PLANTED_BUGS")[name]
    with ExitStack() as stack:
        for change in changes:
            stack.enter_context(change.applied())
        yield cases_of(row, name.partition(",")[0])[case]
