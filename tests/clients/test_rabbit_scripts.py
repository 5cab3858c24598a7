"""Random scripts about length limits, requeues and dead letters get the same answers from RabbitMQ 4 and from our broker."""

import pytest

from tests.golden.rabbit.queue_scripts import first_difference
from tooling.processes.rabbit import RABBITMQ_4, rabbitmq_server


@pytest.fixture(scope="module")
def rabbitmq():
    with rabbitmq_server(script=RABBITMQ_4) as running:
        yield running


@pytest.mark.parametrize("seed", range(1, 41))
def test_a_script_has_the_same_outcome_on_both_brokers(rabbitmq, seed):
    difference = first_difference(seed, rabbitmq.port)
    assert not difference, difference
