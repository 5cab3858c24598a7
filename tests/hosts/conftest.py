"""The network or the disk of a test.  If the system refuses it, the test skips, or fails if REQUIRE_NAMESPACES is set."""

import os
from contextlib import closing

import pytest

from tests.hosts.disk import Machine
from tests.hosts.network import Network, refusal_reason

pytest.register_assert_rewrite("tests.hosts.clusters")  # so that its assertions show their values


def skip_unless_required(message):
    if os.environ.get("REQUIRE_NAMESPACES"):
        pytest.fail(message)
    pytest.skip(message)


@pytest.fixture
def network(tmp_path):
    if reason := refusal_reason():
        skip_unless_required(f"this system refuses the namespaces for several hosts: {reason}")
    with closing(Network(tmp_path)) as network:
        yield network
    for host in network.hosts:  # pytest shows this only if the test has failed
        print(f"-- the log of {host.name} --\n{host.log.read_text()}")


@pytest.fixture
def machine(tmp_path):
    with closing(Machine(tmp_path)) as machine:
        if reason := machine.format():
            skip_unless_required(f"this system refuses to mount an image: {reason}")
        machine.power_on()
        yield machine
