"""The model and the real server give the same answers to the same random commands."""

import asyncio
from random import Random

import pytest

from chaos.redis import model as redis_model
from chaos.redis.wire import Client
from tooling.processes import redis as peers


@pytest.mark.processes
@pytest.mark.parametrize("seed", range(4))
async def test_model_and_redis_give_the_same_replies(seed):
    random, model = Random(seed), redis_model.Model()
    commands = [redis_model.draw(random, b"p:", b"%d" % number) for number in range(1500)]
    with peers.redis_server() as peer:
        client = Client(await asyncio.open_connection("127.0.0.1", peer.port))
        replies = await client.pipeline(commands)
        assert replies == [model.apply(command) for command in commands]
        read = redis_model.in_order(await client.pipeline(redis_model.reads(b"p:", field_expiry=False)))
        assert read == model.reading(b"p:")
        await client.close()
