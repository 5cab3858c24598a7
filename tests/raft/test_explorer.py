"""Random worlds, every invariant after every event.  test_planted_bugs.py shows that these worlds notice mistakes."""

import pytest

from tests.effort import THOROUGH
from tests.raft.model import Cluster, explore

SEEDS = 1000 if THOROUGH else 60
IN_EACH = 10


@pytest.mark.heavy
@pytest.mark.parametrize("first", range(30, SEEDS, IN_EACH))
def test_more_worlds_keep_every_guarantee(first):
    for seed in range(first, min(first + IN_EACH, SEEDS)):
        explore(seed)


@pytest.mark.heavy
def test_the_first_worlds_keep_every_guarantee_and_go_where_the_mistakes_are():
    """Worlds in which nothing happens would keep every guarantee."""
    worlds = [explore(seed) for seed in range(30)]
    nodes = [node for world in worlds for node in world.nodes.values()]
    assert sum(world.invariants.committed.last_index for world in worlds) > 500
    assert sum(len(world.invariants.leaders) for world in worlds) > 80
    assert sum(node.first_index > 1 for node in nodes) > 30
    assert len({node.membership for node in nodes}) > 15


def test_the_same_seed_gives_the_same_run():
    def story(seed: int) -> list[object]:
        world: Cluster = explore(seed, events=800)
        return [world.states, world.invariants.leaders, {id: disk.saved for id, disk in world.disks.items()}]

    assert story(5) == story(5)
