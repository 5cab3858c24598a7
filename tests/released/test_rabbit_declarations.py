"""The replay of a released cluster's log refuses and accepts the same declarations as that release did.

declarations.py says how the logs were written.  If a test here fails, an upgrade would lose confirmed messages.  So do not
record the archives again: give the changed rule a new format of the log (minirabbit/cluster/log_format.py).
"""

import pytest

from chaos.planted import Change
from minirabbit.queues.arguments import check_declaration
from tests.released.declarations import VERSIONS, WITNESSES
from tests.released.rig import unpack
from tests.released.sources import COMMITS, Source, since, with_bug
from tests.released.stores import guest_channel
from tooling.processes.child import ROOT
from tooling.processes.rabbit_cluster import Cluster

pytestmark = pytest.mark.processes


def check_replay(source, release, version, folder):
    """Let nodes of this source replay a recorded log.  Assert that each witness has its own message, and no other."""
    unpack(release, f"rabbit-declarations-{version}-cluster", folder)
    data = folder / "data"
    snapshot_indexes = {int(file.name.split("-")[1]) for file in data.glob("*/raft/snapshots/*")}
    assert snapshot_indexes == {0}, "a snapshot would spare the nodes a part of the replay"
    witnesses = (data / WITNESSES).read_text().splitlines()
    assert {witness.split()[2] for witness in witnesses} == {"accepted", "refused"}

    cluster = Cluster(data, options=["--rabbitmq_version", version])
    cluster.children = {name: source.child(name, child.command, child.log) for name, child in cluster.children.items()}
    with cluster:
        channel = guest_channel(cluster.ports["rabbit-2"])
        with channel.connection:
            for witness in witnesses:
                bodies = [channel.basic_get(witness)[2] for _ in range(2)]
                assert bodies == [witness.encode(), None], f"the queue numbers have shifted {witness}"


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("release", since("0.18.0"))
def test_each_queue_keeps_its_messages_behind_refused_and_accepted_declarations(release, version, tmp_path):
    check_replay(Source(ROOT), release, version, tmp_path)


MODE = '"x-queue-mode" in arguments'
CHANGED_VERDICTS = [
    ("4.2", "not version.has_classic_v1", "True", "accepted classic x-queue-mode"),
    ("4.2", "if kind == QUORUM:", "if False:", "refused quorum durable=False"),
    ("4.3", MODE, f'{MODE} or "x-consumer-timeout" in arguments', "accepted classic x-consumer-timeout"),
    ("4.3", MODE, "False", "refused classic x-queue-mode"),
]
"""A version, a text of `check_declaration`, its replacement, and the first recorded declaration whose verdict changes."""


@pytest.mark.parametrize(("version", "old", "new", "declaration"), CHANGED_VERDICTS)
def test_a_changed_verdict_is_noticed_in_both_directions(version, old, new, declaration, tmp_path, tmp_path_factory):
    changed = with_bug([Change(check_declaration, old, new)], tmp_path_factory.mktemp("changed"))
    with pytest.raises(AssertionError, match=f"have shifted after the {declaration}"):
        check_replay(changed, COMMITS["0.18.0"], version, tmp_path)
