"""What is shared is shared fairly.

Clients, consumers, queues or partitions may share a budget or a connection: a prefetch limit, the bytes of a fetch, a pool.
If one of them is greedy, each of the others still makes progress, unless the real server starves it too.
test_fairness.py is about the one thing that all clients share, which is the event loop.

sharing/NAME.py has SHARED, with a row for each thing that is shared in that server.  A row is a `Scenario` for the
simulator, a function that needs real sockets or threads, or an `Exempt` that says why a member may starve.
Its PLANTED_BUGS are rows of a case's name and a change.
"""

import pytest

from tests.contracts.cases import Exempt, Scenario
from tests.contracts.each_server import ROWS, declared, each_server
from tests.contracts.rig import check

CASES = {
    f"{row.name}: {name}": case
    for row in ROWS
    for name, case in (declared(row, "SHARED", "sharing") or {}).items()
    if not isinstance(case, Exempt)
}
BUGS = [
    (f"{row.name}: {name}", change) for row in ROWS for name, change in declared(row, "PLANTED_BUGS", "sharing") or ()
]


@each_server
def test_a_server_lists_what_is_shared_and_has_a_planted_bug(row):
    assert declared(row, "SHARED", "sharing")
    assert declared(row, "PLANTED_BUGS", "sharing")


@pytest.mark.heavy
@pytest.mark.parametrize(
    "name",
    [name if isinstance(CASES[name], Scenario) else pytest.param(name, marks=pytest.mark.slow) for name in CASES],
)
def test_a_greedy_member_starves_no_other(name):
    check(CASES[name])


@pytest.mark.slow
@pytest.mark.parametrize(("name", "change"), BUGS, ids=[name for name, _ in BUGS])
def test_the_contract_catches_a_planted_bug(name, change):
    with change.applied(), pytest.raises(AssertionError):
        check(CASES[name])
