"""Planting a bug.  These tests run no seed, so they are the quick check after a change of a server's source."""

import builtins
import dis
import re
from importlib import import_module
from pathlib import Path

import pytest

from chaos.planted import Bug, Change, bugs_of, error_of
from cli.simulate import simulate
from tests.raft import planted_bugs as of_the_explorer


class Account:
    @property
    def balance(self):
        return 1 + 1


def test_a_change_holds_only_within_its_block():
    with (
        pytest.raises(ZeroDivisionError),
        Change(Account.balance, "return 1 + 1", "zero = 0\nreturn 1 / zero").applied(),
    ):
        _ = Account().balance
    assert Account().balance == 2


def test_a_change_is_shown_with_its_file_and_line():
    line = Account.balance.fget.__code__.co_firstlineno + 2
    shown = Change(Account.balance, "+", "-").shown()
    assert shown == [f"tests/chaos/test_planted.py:{line}", "- return 1 + 1", "+ return 1 - 1"]


@pytest.mark.parametrize("right", ["1", "3"])
def test_words_that_do_not_occur_exactly_once_are_refused(right):
    with pytest.raises(LookupError, match="exactly once"):
        Change(Account.balance, right, "0").shown()


def test_a_verdict_is_sought_neither_in_the_traceback_nor_in_the_trace():
    failure = (
        'Traceback (most recent call last):\n  File "x.py", line 1, in f\n    check("lost")\nViolated: late\n  twice\n'
        "the last lines of the trace (time, callbacks, event):\n    lost"
    )
    assert error_of(failure) == "Violated: late\n  twice"


def test_a_verdict_does_not_count_if_the_changed_code_has_crashed():
    bug = Bug("stall", "Nothing moves.", verdict="no progress", needs=None, seed=1)
    stalled = "Violated: no progress"
    crashed = f"{stalled}\nalso unhandled: n1 at 1.0 s: the process ended with an exception: AttributeError('log')"
    assert [bug.caught_in(failure) for failure in (None, stalled, crashed)] == [False, True, False]


def unknown_names(change):
    """Return the undefined variables of an applied change.  Renaming a local variable of the server leaves one behind."""
    if isinstance(change.where, Path):
        return set()
    function = getattr(change.where, "fget", change.where)
    used = {step.argval for step in dis.get_instructions(function) if step.opname == "LOAD_GLOBAL"}
    return used - function.__globals__.keys() - vars(builtins).keys()


SERVERS = [name.replace("-", "_") for name in simulate.commands]
TABLES = {server: import_module(f"chaos.{server}.planted_bugs").BUGS for server in SERVERS}
TABLES["explorer"] = of_the_explorer.BUGS

UNRELATED_ERRORS = (
    "AssertionError",
    "chaos.frame.Violated: ",
    "raft.invariants.InvariantViolated: ",
    "simulation.history.NotLinearizable: ",
    "simulation.world.HostFailure: n1 at 1.0 s: the process ended with an exception: ValueError()",
    "ConnectionResetError: Connection lost",
    "MemoryError: out of memory",
    "timed out after 30 s of waiting for every replica to be in sync",
    "no progress after everything was healed",
    "the server ended by itself, exit code 1",
    "the server does not answer PING within 60 s of its start",
    "the cluster has not settled within 90 s: ",
    "the client of the keys private:0:1:*: 5 writes sent, 4 acknowledged, the first 4 must survive; ",
)
"""Errors that any fault may cause, and beginnings that several errors of a checker share."""


@pytest.mark.parametrize("server", SERVERS)
def test_every_bug_has_a_name_of_its_own(server):
    assert len(bugs_of(server)) == len(TABLES[server])


@pytest.mark.parametrize("table", TABLES)
def test_no_verdict_is_so_wide_that_an_unrelated_error_fits_it(table):
    fits = [(bug.name, error) for bug in TABLES[table] for error in UNRELATED_ERRORS if re.search(bug.verdict, error)]
    assert fits == []


@pytest.mark.heavy
@pytest.mark.parametrize("table", TABLES)
def test_every_bug_fits_the_source(table):
    for bug in TABLES[table]:
        assert len({change.where for change in bug.changes}) == len(bug.changes), (
            "a function takes one change at a time"
        )
        for change in bug.changes:
            with change.applied():
                assert len(change.shown()) > 1
                assert unknown_names(change) == set(), bug.name
