"""Each test of this folder runs against a single node, and through a follower of a cluster.

The tests of one file share these processes, so each test keeps to queues of its own.  They end with their file, because an
idle cluster takes CPU time too.
"""

from itertools import count

import pytest

from mini_infra.testing import RabbitCluster
from tooling.processes.rabbit import mini_rabbit

_numbers = count(1)


@pytest.fixture(scope="module")
def single_node():
    with mini_rabbit() as peer:
        yield peer


@pytest.fixture(scope="module")
def cluster():
    with RabbitCluster() as cluster:
        yield cluster
        assert "Traceback" not in cluster.log


@pytest.fixture(scope="module", params=["single node", "follower"])
def ports(request):
    """The port for a test's client, and one for its partner.  In a cluster they belong to the two followers."""
    if request.param == "single node":
        return [request.getfixturevalue("single_node").port] * 2
    cluster = request.getfixturevalue("cluster")
    leader = cluster.leader_of()
    return [node.port for node in cluster.nodes if node is not leader]


@pytest.fixture
def port(ports):
    return ports[0]


@pytest.fixture
def url(port):
    return f"amqp://guest:guest@127.0.0.1:{port}/"


@pytest.fixture
def name():
    """A name that no other test uses."""
    return f"test-{next(_numbers)}"
