"""Our broker must answer as RabbitMQ did in every story of tests/golden/rabbit/stories, alone and in a cluster."""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.golden.rabbit.cluster import ClusterWorld, cluster_world
from tests.golden.rabbit.play import STORIES, Story, read_stories
from tests.golden.rabbit.real import RealWorld
from tests.golden.rabbit.replay import NEED_A_PROCESS, Row, known_differences, replay, unlike
from tooling.processes.child import Child, free_port, our_program
from tooling.processes.peer import Peer, running
from tooling.processes.rabbit import rabbit_answers

ALL_STORIES = [
    (path.stem, story) for path in sorted(STORIES.glob("*.txt")) for story in read_stories(path) if story.title
]
SURVIVING = [story for theme, story in ALL_STORIES if theme in NEED_A_PROCESS]


@pytest.mark.heavy
@pytest.mark.parametrize(
    "story",
    [pytest.param(story, id=f"{theme}: {story.title}") for theme, story in ALL_STORIES if theme not in NEED_A_PROCESS],
)
def test_our_broker_answers_as_rabbitmq_did(story: Story) -> None:
    assert [str(step) for step in replay(story, known_differences())] == []


IN_A_CLUSTER = [
    Row(
        r"exchange.declare\(exchange='lost', passive=1",
        r"channel\.close.*",
        "exchange.declare_ok()",
        "All definitions are in the Raft log, so a transient exchange survives a restart of all nodes.",
    )
]
"""The differences that a cluster adds to differences.tsv.  minirabbit/cluster/README.md states each."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[ClusterWorld]:
    with cluster_world() as world:
        yield world


@pytest.mark.heavy
@pytest.mark.parametrize("far_home", [False, True], ids=["home here", "home elsewhere"])
@pytest.mark.parametrize("story", [pytest.param(story, id=f"{theme}: {story.title}") for theme, story in ALL_STORIES])
def test_a_follower_answers_as_rabbitmq_did(cluster: ClusterWorld, story: Story, far_home: bool) -> None:
    cluster.far_home = far_home
    assert [str(step) for step in unlike(story, cluster, known_differences() + IN_A_CLUSTER)] == []


@dataclass
class Started:
    """A process that can be started again."""

    peer: Peer

    @property
    def child(self) -> Child:
        return self.peer.child

    def start(self) -> None:
        self.child.start()
        self.child.wait_ready(lambda: rabbit_answers(self.peer.port))


@pytest.mark.processes
def test_what_survives_a_restart_of_rabbitmq_survives_one_of_ours() -> None:
    """Over sockets, and with the management API in the place of an operator."""
    management_port = free_port()

    def command(port: int, folder: Path) -> list[str]:
        ports = ("--port", str(port), "--management-port", str(management_port), "--prometheus.tcp.port", "0")
        return our_program("cli.main", "rabbit", "start", *ports, "--dir", str(folder / "data"))

    with running("mini-rabbit", command, rabbit_answers) as peer:
        world = RealWorld(peer.port, management_port, Started(peer), silence_s=0.02)
        found = [str(step) for story in SURVIVING for step in unlike(story, world, known_differences())]
    assert found == []


def test_each_known_difference_is_met() -> None:
    recorded = [(line.text, answer) for _, story in ALL_STORIES for line in story.lines for answer in line.answers]
    met = set()
    for row in (rows := known_differences()):
        changed = [(request, row.apply(request, answer)) for request, answer in recorded]
        if changed != recorded:
            met.add(row)
        recorded = changed
    assert [row.why for row in rows if row not in met] == []
