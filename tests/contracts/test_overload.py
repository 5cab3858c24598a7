"""Our own overload is not an outage of the other side.

Of 300 simultaneous requests exactly the limit passes.  A documented limit refuses at once, but neither it nor a lack of
files marks a healthy store, backend or peer as down.

overload/NAME.py has OVERLOAD: an `Exempt`, or cases by name.  A case is a `Scenario` for the simulator, or a function
that needs real threads, and is slow.  Its PLANTED_BUGS are rows of a case's name and a change.
"""

import pytest

from tests.contracts.cases import Exempt, Scenario
from tests.contracts.each_server import ROWS, declared, each_server
from tests.contracts.rig import check

CASES = {
    f"{row.name}: {name}": case
    for row in ROWS
    if isinstance(cases := declared(row, "OVERLOAD", "overload"), dict)
    for name, case in cases.items()
}
BUGS = [
    (f"{row.name}: {name}", change) for row in ROWS for name, change in declared(row, "PLANTED_BUGS", "overload") or ()
]


@each_server
def test_a_server_has_cases_or_a_reason_why_not(row):
    cases = declared(row, "OVERLOAD", "overload")
    assert isinstance(cases, Exempt) or (cases and declared(row, "PLANTED_BUGS", "overload"))


@pytest.mark.heavy
@pytest.mark.parametrize(
    "name",
    [name if isinstance(CASES[name], Scenario) else pytest.param(name, marks=pytest.mark.slow) for name in CASES],
)
def test_an_overload_marks_nothing_as_down(name):
    check(CASES[name])


@pytest.mark.slow
@pytest.mark.parametrize(("name", "change"), BUGS, ids=[name for name, _ in BUGS])
def test_the_contract_catches_a_planted_bug(name, change):
    with change.applied(), pytest.raises(AssertionError):
        check(CASES[name])
