"""What has ended is forgotten.

On every port, connections end in the middle of a large request and of a large reply, requests are abandoned, and large
ones are refused.  Named things are created and deleted.  Afterwards the server's objects, buffers and open files are back
where they were, no large buffer waits for the garbage collector, and the log has no traceback.

The servers are real processes, because a `main` tunes the collector, and libraries hold much of a connection's state.
forgetting/NAME.py has SETUPS, with the classes of forgetting/cases.py.  Its PLANTED_BUGS are rows of a setup's name, a
case's name, words of the complaint, and changes.
"""

import pytest

from tests.contracts.access_control.ports import ports_of
from tests.contracts.each_server import ROWS, declared, each_server
from tests.contracts.forgetting.counting import Client, Counted

SETUPS = {name: setup for row in ROWS for name, setup in (declared(row, "SETUPS", "forgetting") or {}).items()}
CASES = {f"{name}: {case}": name for name, setup in SETUPS.items() for case in setup.cases()}
BUGS = [
    (name, case, words, changes)
    for row in ROWS
    for name, case, words, *changes in declared(row, "PLANTED_BUGS", "forgetting") or ()
]


@pytest.fixture(scope="module")
def counted(request, tmp_path_factory):
    """Run the server of the setup that the parameter names.  All its cases share it."""
    with Counted(SETUPS[request.param], tmp_path_factory.mktemp("forgetting")) as counted:
        server = counted.server
        setup = counted.setup
        known = {server._port(purpose) for purpose in (*setup.ports, *setup.as_elsewhere)}
        assert ports_of(server.pid) <= known, "every port needs cases"
        yield counted


def check(counted, case, **options):
    purpose, function = counted.setup.cases()[case]
    function(Client(counted, purpose, **options))


@each_server
def test_a_server_has_cases_and_a_planted_bug(row):
    assert declared(row, "SETUPS", "forgetting")
    assert declared(row, "PLANTED_BUGS", "forgetting")


@pytest.mark.processes
@pytest.mark.parametrize(("case", "counted"), CASES.items(), indirect=["counted"], scope="module", ids=CASES)
def test_what_has_ended_is_forgotten(counted, case):
    check(counted, case.partition(": ")[2])


@pytest.mark.processes
@pytest.mark.parametrize(("name", "case", "words", "changes"), BUGS, ids=[": ".join(bug[:3]) for bug in BUGS])
def test_the_contract_catches_a_planted_bug(name, case, words, changes, tmp_path):
    with Counted(SETUPS[name], tmp_path, changes) as counted, pytest.raises(AssertionError, match=words):
        check(counted, case, rounds_max=1)
