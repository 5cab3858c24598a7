"""The fixtures and simulated servers do not wait for the disk, unless the test's settings ask for it."""

import pytest
import redis
import redis.asyncio
from confluent_kafka.admin import AdminClient, ConfigResource

from mini_infra.testing import Kafka, KeyValueStore, Redis, simulated


@pytest.mark.parametrize(("settings", "policy"), [({}, "everysec"), ({"appendfsync": "always"}, "always")])
def test_redis_syncs_every_second_unless_told_otherwise(settings, policy):
    with Redis(settings) as server, redis.Redis.from_url(server.url, decode_responses=True) as client:
        assert client.config_get("appendonly", "appendfsync") == {"appendonly": "yes", "appendfsync": policy}


@pytest.mark.parametrize(("settings", "messages"), [({}, 2**63 - 1), ({"log.flush.interval.messages": 1}, 1)])
def test_kafka_is_given_a_flush_setting_unless_the_test_has_its_own(settings, messages):
    with Kafka(settings) as server:
        admin = AdminClient(server.client_settings)
        [described] = admin.describe_configs([ConfigResource("broker", "1")]).values()
        entry = described.result(60)["log.flush.interval.messages"]
    assert (int(entry.value), entry.is_default) == (messages, False)


@pytest.mark.parametrize(("settings", "policy"), [({}, "everysec"), ({"sync": "always"}, "always")])
def test_kvstore_syncs_every_second_unless_told_otherwise(settings, policy):
    with KeyValueStore(settings) as server:
        arguments = server._arguments()
    assert arguments.count("--sync") == 1
    assert arguments[arguments.index("--sync") + 1] == policy


@pytest.mark.parametrize(("settings", "policy"), [({}, "everysec"), ({"appendfsync": "always"}, "always")])
@simulated(seeds=1)
async def test_a_simulated_redis_syncs_every_second_unless_told_otherwise(sim, settings, policy):
    client = redis.asyncio.Redis.from_url(await sim.redis(settings=settings), decode_responses=True)
    assert await client.config_get("appendfsync") == {"appendfsync": policy}
