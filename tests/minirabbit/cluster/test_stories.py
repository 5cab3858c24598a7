"""The clients of a cluster see what stories.txt says.  Each story has a new cluster in the simulator."""

from pathlib import Path

import pytest

from tests.golden.rabbit.cluster import cluster_world
from tests.golden.rabbit.play import read_stories
from tests.golden.rabbit.replay import unlike


@pytest.mark.heavy
@pytest.mark.parametrize(
    "story", read_stories(Path(__file__).with_name("stories.txt"))[1:], ids=lambda each: each.title
)
def test_the_clients_of_a_cluster_see_what_is_guaranteed(story):
    with cluster_world() as world:
        assert [str(step) for step in unlike(story, world, [])] == []
