"""The network of a test.  If the system refuses namespaces, the test is skipped, or fails if REQUIRE_NAMESPACES is set."""

import os
from contextlib import closing

import pytest

from tests.hosts.network import Network, refusal_reason

pytest.register_assert_rewrite("tests.hosts.clusters")  # so that its assertions show their values


@pytest.fixture
def network(tmp_path):
    if reason := refusal_reason():
        message = f"this system refuses the namespaces for several hosts: {reason}"
        if os.environ.get("REQUIRE_NAMESPACES"):
            pytest.fail(message)
        pytest.skip(message)
    with closing(Network(tmp_path)) as network:
        yield network
    for host in network.hosts:  # pytest shows this only if the test has failed
        print(f"-- the log of {host.name} --\n{host.log.read_text()}")
