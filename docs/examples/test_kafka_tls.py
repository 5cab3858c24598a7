"""A broker that demands TLS and a password.  It needs `pip install cryptography`."""

import pytest
from confluent_kafka import Producer


@pytest.fixture
def mini_settings():
    return {"kafka": {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512"}}


def test_the_producer_logs_in(mini_kafka):
    assert Producer(mini_kafka.client_settings).list_topics(timeout=30).brokers
