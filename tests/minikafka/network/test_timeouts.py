"""Timeouts that grow with retries, and the requests that use them."""

import asyncio
from types import SimpleNamespace

from minikafka.cluster.producer_ids import ProducerIds
from minikafka.network.broker_links import BrokerLinks
from minikafka.network.controller_channel import ControllerUnavailable
from minikafka.network.timeouts import GrowingTimeout
from minikafka.wire.messages.controller import AllocateProducerIdsResponse


def test_a_timeout_doubles_up_to_its_limit_and_shrinks_with_the_responses():
    timeout = GrowingTimeout(2, 10)
    lengths = []
    for _ in range(4):
        timeout.grow()
        lengths.append(timeout.seconds)
    for took_s in (3, 0.1):
        timeout.shrink(took_s)
        lengths.append(timeout.seconds)
    assert lengths == [4, 8, 10, 10, 6, 2]


async def test_a_broker_waits_longer_for_producer_ids_whose_commit_is_slow():
    tries = []

    async def call(request, timeout_s, try_s):
        tries.append(try_s)
        if try_s < 3:
            raise ControllerUnavailable
        return AllocateProducerIdsResponse(producer_id_start=7, producer_id_len=1000)

    broker = SimpleNamespace(
        me=1,
        settings=SimpleNamespace(request_timeout_ms=30_000),
        lifecycle=SimpleNamespace(epoch=1),
        admin=SimpleNamespace(call=call),
        background=SimpleNamespace(start=lambda work, name: asyncio.create_task(work)),
    )
    ids = ProducerIds(broker)
    for _ in range(4):
        ids.prefetch()
        await asyncio.sleep(0)
    assert (tries, ids.take()) == ([1, 2, 4, 1], 7)


def test_a_request_does_not_wait_for_the_dial_to_a_broker_that_has_left():
    endless_dials = SimpleNamespace(start=lambda work, name: work.close())
    links = BrokerLinks(SimpleNamespace(me=1, background=endless_dials), "markers", version=1)
    responses = []
    links.call(2, "a request", responses.append)
    links.drop(2)
    assert responses == [None]
