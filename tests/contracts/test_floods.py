"""A server does not finish one client's flood before it serves another client.

The server is paused while the kernel takes as much of the flood as it can, and then a probe.  The probe's answer says how
much of the flood had been carried out by then.  `mini bench fairness` measures the times.
"""

import pytest

from bench.fairness import plain_connection
from tests.contracts.floods import FLOOD, probe_beside, queued_before_the_probe


@pytest.mark.processes
def test_a_pipeline_of_redis_commands_does_not_starve_other_clients(mini_redis):
    large = b"*3\r\n$3\r\nSET\r\n$1\r\nl\r\n$1000000\r\n%b\r\n" % bytes(1_000_000)
    flood = b"*2\r\n$4\r\nINCR\r\n$1\r\nk\r\n" * FLOOD
    answer = probe_beside(large, flood, b"GET k\r\n", mini_redis, mini_redis.port, plain_connection)
    assert int(answer.split()[-1].lstrip(b"$")) < FLOOD / 2


@pytest.mark.processes
def test_a_publisher_does_not_starve_other_clients(mini_rabbit):
    assert queued_before_the_probe(mini_rabbit) < FLOOD / 2
