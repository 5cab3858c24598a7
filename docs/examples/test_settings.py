"""Settings for all servers of one test file."""

import pytest


@pytest.fixture
def mini_settings():
    return {"redis": {"maxmemory": "1mb"}, "kafka": {"num.partitions": 3}}


def test_the_memory_is_limited(redis_client):
    assert redis_client.config_get("maxmemory") == {"maxmemory": "1048576"}
