"""The active controller falls silent without closing its connections, and another one takes over."""

import asyncio
import logging

import pytest

from tests.minikafka.simulated_nodes import Nodes, in_world


@pytest.mark.heavy
def test_the_next_controller_fences_only_the_broker_that_was_isolated_with_the_old_one(caplog):
    """The session here is shorter than a broker's wait for a silent controller.

    In Kafka that wait is always shorter than a session: `BrokerServer` derives it from the settings.
    """

    async def story(nodes: Nodes) -> int:
        await asyncio.sleep(0.3)  # by now every controller has overheard every broker
        (old,) = (id for id in nodes.ids if nodes.node[id].quorum.is_active())
        nodes.world.network.isolate(f"n{old}")
        await asyncio.sleep(3)
        return old

    with caplog.at_level(logging.INFO, "minikafka"):
        old = in_world(story, nodes=3, broker_heartbeat_interval_ms=100, broker_session_timeout_ms=500)
    fenced = [line for line in caplog.messages if " is fenced" in line]
    assert fenced == [f"Broker {old} is fenced: clients are no longer sent to it"]
