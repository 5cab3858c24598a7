"""Which names of fields count as credentials."""

import pytest

from ratelimit.matching.credentials import is_credential

CREDENTIALS = (
    "Cookie Authorization Proxy-Authorization X-Api-Key X-Auth-Token X-Session-Id X-Origin-Secret X-Password "
    "X-Forwarded-User X-User-Id X-Email Cf-Access-Jwt-Assertion X-Amzn-Oidc-Identity X-Client-Cert Sec-Token"
)
OTHERS = (
    "Host Accept Accept-Language User-Agent Idempotency-Key Sec-Fetch-User Sec-WebSocket-Key X-Request-Id Keep-Alive"
)


@pytest.mark.parametrize("name", CREDENTIALS.split())
def test_a_field_that_names_or_proves_a_user_is_a_credential(name):
    assert is_credential(name.lower().encode())


@pytest.mark.parametrize("name", OTHERS.split())
def test_an_ordinary_field_is_none(name):
    assert not is_credential(name.lower().encode())
