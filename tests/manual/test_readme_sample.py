"""The pytest sample that the README quotes.  Its mark comes last, so that the quoted lines stand together."""

import pytest
import redis


def test_the_stock_survives_a_crash(mini_redis):
    client = redis.from_url(mini_redis.url)
    client.set("stock", 7)
    mini_redis.kill()
    mini_redis.restart()
    assert client.get("stock") == b"7"


pytestmark = pytest.mark.processes
