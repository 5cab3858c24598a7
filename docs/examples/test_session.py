"""Data that is loaded once, into a server that lives for the whole run."""

import pytest
import redis


@pytest.fixture(scope="session")
def catalogue(redis_url_session):
    with redis.from_url(redis_url_session) as client:
        client.hset("prices", mapping={"milk": 2, "tea": 5})
        yield client


def test_tea_has_a_price(catalogue):
    assert catalogue.hget("prices", "tea") == b"5"
