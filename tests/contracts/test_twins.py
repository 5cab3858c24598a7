"""A restart changes nothing that follows.

Two stores get the same seeded history.  One is stopped or killed several times on the way, and its twin never is.  Both
must give the same answers, apart from what a restart is documented to change.  So a mistake in what a start rebuilds
shows when the store lives on it: at the next request, at the next housekeeping, or after the restart that follows.

twins/NAME.py has TWINS, with a subclass of `Twin` for each store, and PLANTED_BUGS.  To try more seeds:

    python -m tests.contracts.test_twins "rabbit: queues" 1000
"""

import sys
from contextlib import ExitStack
from random import Random
from unittest.mock import patch

import pytest

from simulation.disk import DiskOptions
from simulation.network import NetworkOptions
from simulation.world import World
from tests.contracts.cases import Exempt
from tests.contracts.each_server import ROWS, declared, each_server
from tests.contracts.twins import raft
from tests.contracts.twins.twin import KILL, STOP
from tests.effort import THOROUGH


def of_all_servers(name):
    tables = {row.name: declared(row, name, "twins") for row in ROWS} | {"raft": getattr(raft, name)}
    return {
        f"{row}: {key}": each for row, table in tables.items() if isinstance(table, dict) for key, each in table.items()
    }


TWINS, PLANTED_BUGS = of_all_servers("TWINS"), of_all_servers("PLANTED_BUGS")


class Difference(AssertionError):
    """A restart has changed something."""


def compare(where, expected, found):
    """Raise Difference unless the dictionaries are equal.  A missing key counts as None."""
    keys = [key for key in expected | found if expected.get(key) != found.get(key)]
    if lines := [f"{key}\n  without: {expected.get(key)}\n  with:    {found.get(key)}" for key in keys]:
        raise Difference(f"{where}: " + "\n".join(lines))


def live(case, seed, on_answers, restarts):
    """Run the history of `seed` on one twin, and call `on_answers` with a dictionary after each step.  Return the twin."""
    world = World(seed, network=NetworkOptions(), disk=DiskOptions(stall=0))
    twin, endings = case(world, Random(seed)), Random(f"endings {seed}")

    async def work(life):
        on_answers(f"the start of life {life}", await twin.contents())
        for step in range(endings.randint(1, 2 * case.steps_per_life)):
            on_answers(f"life {life}, step {step}", dict([await twin.step()]))

    async def scenario(world):
        await world.spawn("store", twin.start())
        for life in range(case.lives):
            await world.spawn("store", work(life))
            ending = endings.choice([STOP, KILL])
            await world.spawn("store", twin.prepare(ending))
            if restarts:
                await restart(life, ending)
            else:
                await world.spawn("store", twin.forget(ending))
        await world.spawn("store", work(case.lives))
        on_answers("the end", await world.spawn("store", twin.contents()))

    async def restart(life, ending):
        if ending == STOP:
            await world.spawn("store", twin.stop())
        before = twin.bookkeeping()
        twin.kill()
        await world.spawn("store", twin.start())
        compare(f"seed {seed}, the bookkeeping after the {ending} of life {life}", before, twin.bookkeeping())

    with ExitStack() as stack:
        for module, name, value in case.constants:
            stack.enter_context(patch.object(module, name, value))
        world.run(scenario, until=100_000)
    return twin


def check(case, seeds):
    """Raise Difference if the twins differ in the history of any seed.  Return what the restarted ones have met."""
    met = set()
    for seed in seeds:
        expected = {}
        live(case, seed, expected.__setitem__, restarts=False)

        def judge(where, found, seed=seed, expected=expected):
            compare(f"seed {seed}, {where}", expected[where], found)

        met |= live(case, seed, judge, restarts=True).met
    return met


@each_server
def test_a_server_has_twins_with_a_planted_bug_each_or_a_reason_why_not(row):
    twins = declared(row, "TWINS", "twins")
    assert twins, f"tests/contracts/twins/{row.name}.py must declare TWINS"
    if not isinstance(twins, Exempt):
        assert {case for case, _, _ in declared(row, "PLANTED_BUGS", "twins").values()} == set(twins.values())


@pytest.mark.heavy
@pytest.mark.parametrize("case", TWINS.values(), ids=TWINS)
def test_twins_answer_alike(case):
    check(case, range(case.quick))


@pytest.mark.slow
@pytest.mark.parametrize("case", TWINS.values(), ids=TWINS)
def test_twins_answer_alike_in_more_histories(case):
    seeds = range(case.quick, case.quick + case.slow * (20 if THOROUGH else 1))
    assert set(case.must_meet) - check(case, seeds) == set()


@pytest.mark.slow
@pytest.mark.parametrize(("case", "seed", "change"), PLANTED_BUGS.values(), ids=PLANTED_BUGS)
def test_twins_differ_with_a_planted_bug(case, seed, change):
    """`seed` catches the bug.  After a change of the store or of the history, it may take one of the next seeds."""
    with change.applied(), pytest.raises(Difference):
        check(case, range(seed, seed + 100))


if __name__ == "__main__":
    print("The histories have met:", sorted(check(TWINS[sys.argv[1]], range(int(sys.argv[2])))))
