"""Keys are stored in Redis and shown by /busiest, so they must hold no credential."""

import pytest

from ratelimit.config.rules_file import read_rules
from ratelimit.matching.callers import Request
from ratelimit.service.questions import query_of_rule

SECRET = "Bearer sk_live_51&x"


def rules_by(who):
    client = '[client]\napi_key_header = "x-pass"\n'
    return read_rules(f'{client}[[rules]]\nname = "a"\nwho = "{who}"\nlimit = "5/hour"\n', warn=lambda _: None)


def key_of(rules, name, value):
    [ask] = rules.asks(Request("GET", "/", "1.1.1.1", {name.lower(): value})).asks
    return ask.key


@pytest.mark.parametrize("name", ["Authorization", "Cookie", "X-Session-Id", "X-Pass"])
def test_a_credential_is_hashed(name):
    rules = rules_by(f"header:{name}")
    key = key_of(rules, name, SECRET)
    assert "sk_live" not in key
    assert key != key_of(rules, name, SECRET + "2")
    assert key_of(rules, name, "") == "{ip=1.1.1.1}:a"


def test_another_header_stays_readable():
    assert key_of(rules_by("header:X-Tenant"), "X-Tenant", "acme") == "{header:x-tenant=acme}:a"


def test_an_operator_finds_a_caller_by_its_credential_or_by_the_hash():
    rules = rules_by("header:X-User")
    key = key_of(rules, "X-User", "ann")
    hashed = key.removeprefix("{").removesuffix("}:a")
    for written in ("ann", "header:x-user=ann", hashed):
        assert [ask.key for ask in query_of_rule(rules, "a", written).asks] == [key]
    for written in ("header:x-user=ann", hashed):
        assert [ask.key for _, ask in rules.asks_about(written)] == [key]
