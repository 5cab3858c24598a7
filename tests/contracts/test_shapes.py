"""Each simulation draws its shape from the seed, and says which shapes and faults it has met.

A simulation with one shape can pass thousands of seeds, and miss what the first user meets with the default settings.  So
chaos/NAME/simulated.py has a function `draw_shape(world)`, which takes every choice from `World.draw`.
tests/chaos/test_seeds.py shows that a run reports its faults.
"""

from importlib import import_module

import pytest

from chaos.planted import bugs_of
from mini_infra import PARTS
from simulation.runner import Summary
from simulation.world import World

SEEDS = range(1, 301)
SIMULATIONS = sorted(path.parent.name for path in (PARTS / "chaos").glob("*/simulated.py"))
each_simulation = pytest.mark.parametrize("name", SIMULATIONS)

FIXED_SIZES = {"redis": set(), "rabbit": set(), "rabbit_cluster": {"3", "5"}}
"""The numbers of nodes that these simulations draw.  Redis and rabbit simulate their clusters apart."""


def simulation(name):
    return import_module(f"chaos.{name}.simulated")


@pytest.mark.heavy
@each_simulation
def test_300_seeds_meet_every_shape_and_often_the_defaults(name):
    summary = Summary()
    for seed in SEEDS:
        world = World(seed)
        simulation(name).draw_shape(world)
        summary.count_met(world.met)
        world.loop.close()
    assert summary.never_met() == []
    assert summary.met["settings"]["defaults"] >= len(SEEDS) / 6
    sizes = set(summary.met.get("nodes", ()))
    assert sizes == FIXED_SIZES[name] if name in FIXED_SIZES else "1" in sizes and len(sizes) >= 3


@each_simulation
def test_the_checker_demands_progress_during_a_fault(name):
    """tests/chaos/test_planted.py shows that each planted bug is caught with its verdict."""
    assert any("no progress during" in bug.verdict for bug in bugs_of(name).values())
