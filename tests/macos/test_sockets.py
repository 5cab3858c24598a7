"""The tests of socket options also pass with the values and defaults of macOS."""

import subprocess
import sys

import pytest

from tests.project.rig import ROOT

# The imitation sees only the datagrams that asyncio's own loop sends.
PYTEST = "import asyncio, pytest, sys, uvloop; uvloop.run = asyncio.run; sys.exit(pytest.main())"


@pytest.mark.parametrize(
    "test",
    [
        "tests/serving/test_listener.py::test_connections_begin_with_the_keepalive_of_the_listener",
        "tests/lb/test_transport.py::test_each_udp_source_has_a_session_that_leaves_a_dead_backend",
    ],
    ids=["keepalive", "a large datagram"],
)
def test_it_passes_under_the_imitation(test):
    ran = subprocess.run([sys.executable, "-c", PYTEST, "-q", test], cwd=ROOT, capture_output=True, text=True)
    assert ran.returncode == 0, ran.stdout + ran.stderr
