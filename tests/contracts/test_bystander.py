"""A bystander is served.

A server has loops that run timers, deadlines or background work for many clients.  If the work for one item raises, the
others go on, no node stops, and the log says so once.  The exception still fails a simulation.

Odd values are what usually makes such work raise.  After them the log has no traceback, everything can be read back, and
another client's waiting request still ends.

bystander/NAME.py has LOOPS and ODD_VALUES, which use the classes of bystander/cases.py.  A row of LOOPS may be an `Exempt`
that says why a loop is not isolated, and a row of ODD_VALUES may be a function that needs real sockets.  Its PLANTED_BUGS
are rows of a loop's name and a change.
"""

import asyncio
import inspect
import logging
from functools import wraps
from unittest.mock import patch

import pytest

from chaos.frame import Violated
from serving.background import FailureLog
from simulation.world import HostFailure
from tests.contracts.bystander.cases import ODD, WITHIN_S, Bug, Loop, OddValues, Planted
from tests.contracts.cases import Exempt
from tests.contracts.each_server import ROWS, declared, each_server
from tests.contracts.scenarios import within
from tests.contracts.subject import play


def cases_in(table):
    return {
        f"{row.name}: {name}": case
        for row in ROWS
        for name, case in (declared(row, table, "bystander") or {}).items()
        if not isinstance(case, Exempt)
    }


LOOPS = cases_in("LOOPS")
ODD_VALUES = cases_in("ODD_VALUES")
BUGS = [
    (f"{row.name}: {name}", change) for row in ROWS for name, change in declared(row, "PLANTED_BUGS", "bystander") or ()
]


def broken(function, bug):
    """Return a function that first lets `bug` raise, and then does what `function` does."""

    def call(*arguments, **named):
        bug.meet(arguments)
        return function(*arguments, **named)

    async def call_and_wait(*arguments, **named):
        return await call(*arguments, **named)

    return wraps(function)(call_and_wait if inspect.iscoroutinefunction(function) else call)


def check_loop(case):
    bug, logs = Bug(case.item_of), []

    class WithFailureLog(case.subject):
        def build(self, host, request_stop):
            asyncio.get_running_loop().set_exception_handler(FailureLog(logging.getLogger(host.name)))
            return super().build(host, request_stop)

    async def scenario(subject):
        logs.append(subject.log)
        await subject.start()
        await case.run(subject, bug)

    with (
        patch.object(case.owner, case.name, broken(getattr(case.owner, case.name), bug)),
        pytest.raises(HostFailure) as failure,
    ):
        play(WithFailureLog, scenario)
    assert [type(error.exception) for error in failure.value.errors] == [Planted] * bug.failures
    assert [record.exc_info[0] for record in logs[0] if record.exc_info] == [Planted]


def check_odd_values(case):
    async def scenario(subject):
        await subject.start()
        await subject.put([1])
        for text in ODD:
            async with within(10 * WITHIN_S, f"the bystander's request, with {text:.20},"):
                await asyncio.gather(case.wait(subject), case.send(subject, text))
                await case.read_back(subject)
        async with within(WITHIN_S, "the last request"):
            await case.wait(subject)
        assert not await subject.what_is_wrong()

    play(case.subject, scenario)


def check(case):
    if isinstance(case, Loop):
        check_loop(case)
    elif isinstance(case, OddValues):
        check_odd_values(case)
    else:
        case()


@each_server
def test_a_server_lists_its_loops_and_has_odd_values_and_a_planted_bug(row):
    assert all(declared(row, table, "bystander") for table in ("LOOPS", "ODD_VALUES", "PLANTED_BUGS"))


@pytest.mark.heavy
@pytest.mark.parametrize("name", LOOPS)
def test_a_loop_outlives_an_item_that_raises_and_logs_it_once(name):
    check(LOOPS[name])


@pytest.mark.heavy
@pytest.mark.parametrize("name", ODD_VALUES)
def test_odd_values_harm_no_other_client(name):
    check(ODD_VALUES[name])


@pytest.mark.slow
@pytest.mark.parametrize(("name", "change"), BUGS, ids=[name for name, _ in BUGS])
def test_the_contract_catches_a_planted_bug(name, change):
    with change.applied(), pytest.raises((AssertionError, Violated)):
        check(LOOPS[name])
