"""One node loses its disk, and nothing that the cluster has acknowledged is lost.

The node starts again with an empty disk, and is refilled.  If it finds only a node that lags, the two give no wrong
answer: they wait for the third one, and say why.  tests/raft/test_refill.py has the cases of Raft's example server.
"""

import asyncio
from contextlib import suppress
from functools import partial

import pytest

from chaos.frame import LOST, wait_until
from chaos.lost_disk import replace_disk
from tests.contracts.each_server import each_case, each_planted_bug, planted
from tests.contracts.scenarios import RECOVERY_S, failed_scenarios, started_with_items
from tests.contracts.subject import Refused

ALONE_S = 5.0  # enough for an election, and for a line in the log


async def each_in_turn(case, subject):
    """In the end, no disk is left to which the first items were written.  One node comes twice, so once as a follower."""
    traffic = await started_with_items(subject)
    for name in (subject.hosts[0], *subject.hosts):
        await subject.stop(name)
        replace_disk(subject.world, name)
        await subject.start(name)
        await wait_until(f"the refill of {name}", partial(case.is_whole, subject), RECOVERY_S)
        await traffic.check()


async def beside_a_node_that_lags(case, lagging, lost, complete, subject):
    traffic = await started_with_items(subject)
    await subject.stop(lagging)
    await traffic.until_taken()
    await subject.stop(lost, complete)
    replace_disk(subject.world, lost)
    subject.log[:] = [record for record in subject.log if record.exc_info]
    subject.launch(lagging, lost)
    await asyncio.sleep(1)
    subject.world.power_loss(lost)  # at its next start, the disk is no longer empty
    subject.launch(lost)
    await asyncio.sleep(ALONE_S)
    with suppress(Refused, *LOST):
        async with asyncio.timeout(1):
            assert await subject.what_is_wrong() == ""
    await subject.start(complete)
    await wait_until(f"the refill of {lost}", partial(case.is_whole, subject), RECOVERY_S)
    await traffic.check()
    assert subject.said(case.waits, lost), f"{lost} has not said what it waits for"


def scenarios_of(case):
    yield "each in turn", partial(each_in_turn, case)
    first, second, third = case.subject.hosts[:3]
    for names in (first, second, third), (second, third, first), (third, first, second):
        yield "{} lags, and {} is empty".format(*names), partial(beside_a_node_that_lags, case, *names)


violations = partial(failed_scenarios, scenarios_of=scenarios_of)


@pytest.mark.slow
@each_case("LOST_DISK")
def test_the_loss_of_one_disk_loses_nothing(case):
    assert list(violations(case)) == []


@each_planted_bug("LOST_DISK")
def test_the_contract_catches_a_planted_bug(row, name):
    with planted(row, name) as case:
        assert next(violations(case), None)
