"""The contracts that need real processes, on one cluster of minirabbit.  servers/rabbit/cluster.py has the simulated ones."""

import os
from fnmatch import fnmatch
from random import Random
from types import SimpleNamespace

import pytest

from mini_infra.testing import RabbitCluster
from tests.contracts.access_control.cases import CANARY
from tests.contracts.access_control.ports import PATHS, Port, from_a_page, ports_of
from tests.contracts.access_control.rabbit import RIGHTS, add_a_user
from tests.contracts.floods import FLOOD, queued_before_the_probe
from tests.contracts.rig import files_with, rights_that_stay
from tests.contracts.settings.rabbit import api, declare_everything, definitions, set_a_policy_and_declare_queues

pytestmark = pytest.mark.processes

SETTINGS = {"allowed-hosts": "laptop.example", "cluster-secret": CANARY, "cluster-snapshot-after": 20_000}


@pytest.fixture(scope="module")
def cluster():
    """The variables of a developer's shell are set, and must not change the login or the names of the nodes."""
    umask = os.umask(0o022)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("RABBITMQ_DEFAULT_USER", "ann")
        patch.setenv("RABBITMQ_NODENAME", "other")
        with RabbitCluster(settings=SETTINGS) as cluster:
            os.umask(umask)
            yield cluster
            assert "Traceback" not in cluster.log


def test_every_port_rejects_cross_origin_requests_and_garbage_harms_no_link(cluster):
    node = cluster.leader_of()
    ports = [Port(number, has_tls=False) for number in ports_of(node.pid)]
    http = [port for port in ports if port.status("POST", "/", origin="http://other.example")]
    assert (len(ports), len(http)) == (4, 2)
    assert all(port.is_guarded(path) for port in http for path in PATHS)
    for garbage in from_a_page("POST", "/", length=100), b"\xff" * 64, bytes(64), Random(1).randbytes(100_000):
        for port in set(ports) - set(http):
            port.exchange(garbage)  # raises TimeoutError if the node waits for more
    assert [each["online"] for each in cluster.status()["cluster"]["nodes"]] == [True] * 3


def test_a_permission_revoked_through_one_node_is_gone_on_another(cluster):
    first, second, _ = cluster.nodes
    both = SimpleNamespace(management_url=first.management_url, host=second.host, port=second.port)
    staying = rights_that_stay(RIGHTS, both)
    kept = [pattern for patterns in RIGHTS.kept for pattern in patterns]
    assert [name for name in staying if not any(fnmatch(name, pattern) for pattern in kept)] == []
    api(first, "DELETE", "vhosts/shop")


def test_a_publisher_does_not_starve_other_clients(cluster):
    assert queued_before_the_probe(cluster.nodes[0]) < FLOOD / 2
    api(cluster.nodes[0], "DELETE", "queues/%2F/q0")


def test_all_nodes_start_on_what_was_changed_through_one_and_keep_its_secrets_private(cluster):
    first = cluster.nodes[0]
    secrets = {CANARY, *add_a_user(first)}
    declare_everything(first)
    api(first, "DELETE", "vhost-limits/%2F/max-queues")
    set_a_policy_and_declare_queues(first)
    changed = definitions(first)
    cluster.kill(*cluster.nodes)
    cluster.start()
    for node in cluster.nodes:
        assert definitions(node) == changed
        found = files_with(secrets, node.folder.parent)
        assert found and not any(found.values()), found
