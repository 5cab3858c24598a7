"""A client cannot escape a rule by how it spells a path, or by what it claims in a header field."""

from urllib.parse import unquote

import pytest

from ratelimit import asgi, wsgi
from ratelimit.config.rules_file import read_rules
from ratelimit.matching.client_address import Proxies
from ratelimit.service.envoy import query_of_descriptor
from ratelimit.service.questions import BadQuestion, forwarded_request, query_of

CLIENT = "203.0.113.9"
RULES = read_rules("""
[allow]
path = "/health"
[[rules]]
name = "search"
path = "/search/**"
limit = "9/s"
  [[rules.routes]]
  path = "/search/help"
  exempt = true
  [[rules.routes]]
  path = "/search/deep/**"
  cost = 5
[[rules]]
name = "keys"
path = ["/projects/*/keys", "/*"]
limit = "9/s"
""")


def by_asgi(target):
    path = target.partition("?")[0]
    return RULES.asks(asgi.request_of(RULES, {"method": "GET", "path": unquote(path), "raw_path": path.encode()}))


def by_wsgi(target):
    return RULES.asks(wsgi.request_of(RULES, {"REQUEST_METHOD": "GET", "PATH_INFO": unquote(target.partition("?")[0])}))


def by_question(target):
    return query_of(RULES, {"path": target})


def by_proxy(target):
    return RULES.asks(forwarded_request(RULES, CLIENT, {"x-original-uri": target}))


def by_envoy(target):
    return query_of_descriptor(RULES, [{"key": "path", "value": target}], 1)


def costs(query):
    return sorted((policy.name, ask.cost) for policy, ask in zip(query.policies, query.asks, strict=True))


@pytest.mark.parametrize("entrance", [by_asgi, by_wsgi, by_question, by_proxy, by_envoy])
@pytest.mark.parametrize(
    ("target", "expected"),
    [
        ("/health?a=%2F/../b", []),
        ("/search/help", []),
        ("/search/../health", [("keys", 1), ("search", 1)]),
        ("/search/x%2F..%2F..%2Fhealth", [("keys", 1), ("search", 1)]),
        ("/search/x/%2e%2e/help", [("search", 1)]),
        ("/search/deep/../x", [("search", 5)]),
        ("/search/x?next=http://a/health", [("search", 1)]),
        ("/health%3Fx", [("keys", 1)]),
        ("/projects/a%3Fb/keys", [("keys", 1)]),
    ],
)
def test_a_rule_applies_if_any_reading_matches_and_an_exemption_only_if_all_do(entrance, target, expected):
    assert costs(entrance(target)) == expected


@pytest.mark.parametrize("entrance", [by_asgi, by_question, by_proxy, by_envoy])
def test_an_escaped_slash_may_stay_within_its_segment(entrance):
    assert costs(entrance("/projects/g/a/keys")) == []
    assert costs(entrance("/projects/g%2Fa/keys")) == [("keys", 1)]


def test_a_fragment_does_not_hide_a_path():
    assert costs(by_proxy("/projects/a/keys#x")) == [("keys", 1)]


@pytest.mark.parametrize("claim", [{"x-original-uri": "/health"}, {"x-original-method": "GET"}])
def test_a_client_behind_traefik_cannot_overrule_it_with_the_fields_of_nginx(claim):
    written = {"x-forwarded-uri": "/search/x?a=1", "x-forwarded-method": "POST"}
    assert forwarded_request(RULES, CLIENT, written | {"x-original-url": "https://shop/search/x"}).path == "/search/x"
    with pytest.raises(BadQuestion, match="disagree"):
        forwarded_request(RULES, CLIENT, written | claim)


BY_FIELD = '[[rules]]\nname = "a"\nwho = "header:X-Forwarded-For"\nlimit = "1/s"\n'


@pytest.mark.parametrize(("peer", "chain"), [(CLIENT, "1.1.1.1"), ("10.0.0.2", f"1.1.1.1, {CLIENT}")])
def test_a_rule_that_counts_by_the_field_of_the_proxies_gets_the_believed_address(peer, chain, caplog):
    rules = read_rules('[client]\ntrusted_proxies = "10.0.0.0/8"\n' + BY_FIELD)
    query = query_of(rules, {"ip": peer, "headers": {"x-forwarded-for": chain}})
    assert (query.asks[0].key, caplog.text) == (f"{{header:x-forwarded-for={CLIENT}}}:a", "")


def test_without_trusted_proxies_such_a_rule_is_warned_of(caplog):
    read_rules(BY_FIELD)
    assert "any client can write" in caplog.text


@pytest.mark.parametrize("claim", ['"', 'for="1.1.1.1', 'for=1.1.1.1;x="\\'])
@pytest.mark.parametrize(("written", "client"), [(CLIENT, CLIENT), ('"[2001:db8::7]:80"', "2001:db8::7")])
def test_an_open_quote_does_not_make_a_client_pass_for_the_proxy(claim, written, client):
    assert Proxies(["10.0.0.0/8"], "forwarded").client("10.0.0.2", f"{claim}, for={written}") == client
