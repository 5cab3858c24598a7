"""The manual's examples for several hosts, run as they are printed.  Only `N=1` becomes the number of each host.

<!-- run: once on each host -->   before the first start
<!-- run: on each host -->        at each start of a host
<!-- run: once on one host -->    when all servers answer
"""

import time
from subprocess import CalledProcessError

import pytest

from tests.hosts.clusters import Kafka, Kvstore, Rabbit, RedisCluster, Sentinel
from tests.manual.rig import FENCE, ROOT
from tests.waiting import until

CLUSTERS = {"kafka": Kafka, "rabbit": Rabbit, "redis cluster": RedisCluster, "sentinel": Sentinel, "kv": Kvstore}
PAUSE_S = 0.5
"""The pause after a step has failed.  Each try starts many programs, and an election takes seconds."""


def script(cluster, mark, host):
    """Return the example's blocks with this mark, as they are typed on `host`."""
    _, _, after_heading = (ROOT / cluster.page).read_text().partition(f"\n### {cluster.heading}\n")
    section, _, _ = after_heading.partition("\n##")
    text = "".join(fence["body"] for fence in FENCE.finditer(section) if fence["mark"] == f"run: {mark}")
    number = host.name.removeprefix("host")
    return text.replace("N=1 ", f"N={number} ")


def retried(step, *arguments):
    """Repeat a step until it succeeds, and return its result.  At the deadline, raise its last error."""
    results = []
    errors = []

    def succeeds():
        try:
            results.append(step(*arguments))
        except (AssertionError, CalledProcessError) as error:
            errors.append(error)
            time.sleep(PAUSE_S)
        return results

    try:
        return until(succeeds)[0]
    except AssertionError as timeout:
        raise errors[-1] from timeout


@pytest.mark.parametrize("kind", CLUSTERS.values(), ids=CLUSTERS)
def test_a_cluster_keeps_its_writes_when_its_leader_loses_power_and_returns_at_another_address(kind, network):
    hosts = [network.add_host(f"host{number}", number) for number in (1, 2, 3)]
    cluster = kind(hosts, client=network.add_host("client", 100))
    early_words = [f"early{number}" for number in range(12)]
    late_words = [f"late{number}" for number in range(12)]

    # Start the example, and write.
    for host in hosts:
        host.run(script(cluster, "once on each host", host))
        host.start(script(cluster, "on each host", host))
    retried(cluster.prepare)
    hosts[0].run(script(cluster, "once on one host", hosts[0]))
    retried(cluster.check_whole)
    retried(cluster.write, hosts[0], early_words)
    retried(cluster.check_whole)

    # Cut the leader's power, and write on.
    leader = cluster.leader()
    leader.power_off()
    survivor = next(host for host in hosts if host is not leader)
    retried(cluster.write, survivor, late_words)

    # Bring it back at another address.  A write that was tried again may be there twice.
    leader.power_on(50)
    leader.start(script(cluster, "on each host", leader))
    retried(cluster.check_whole)
    assert set(retried(cluster.read, leader)) == {*early_words, *late_words}
