"""The balancer's matchers, with the default limits for a head and a target."""

from chaos.planted import Change
from lb.cache import ranges, syntax, variants
from lb.cache.caches import Caches
from lb.config.listeners import ListenerSettings, Route
from lb.fast.usual_heads import usual_request
from lb.forward_proxy.destinations import destination_of
from lb.forward_proxy.requests import parse_proxy_request
from lb.l7 import prefixes, routes
from lb.l7.forward import logs_in_on_connection
from lb.wire.heads import BadMessage
from lb.wire.http1 import parse_request
from tests.contracts.matching.cases import Matcher, filled
from tests.contracts.matching.ratelimit import BY_RE_ALONE

HEAD, TARGET = ListenerSettings.max_head, ListenerSettings.max_target
START = b"GET / HTTP/1.1\r\nHost: a\r\n"


def route(text, **conditions):
    return Matcher(lambda head: routes.match([Route(**conditions)], parse_request(head)), text, None)


def to_path(start, repeated):
    return b"GET %b HTTP/1.1\r\nHost: a\r\n\r\n" % filled(TARGET, start, repeated)


def with_field(start, repeated, end=b""):
    return filled(HEAD, START + start, repeated, end + b"\r\n\r\n")


def stripped(target):
    return prefixes.changed_target(Route(strip_prefix="/api/v1"), target)[1]


def purged(url):
    caches = Caches()
    caches._stores[0] = type("Store", (), {"entries": [url], "fetches": [], "invalidate": len})()
    return sum(caches.purge(b"/%25%25%25/b*"))


MATCHERS = {
    "a path": route(to_path(b"/reports/", b"-"), path=("/reports/{year}-{month}-{day}.csv",)),
    "a host": route(filled(HEAD, START[:-2], b".a", b"\r\n\r\n"), host=("*.a.a.example",)),
    "a header": route(with_field(b"X-Plan: ", b"a"), header=((b"X-Plan", b"aab"),)),
    "a cookie": route(with_field(b"Cookie: ", b"a=;"), cookie=((b"plan", b"*"),)),
    "a query": route(to_path(b"/?", b"%61=&"), query=((b"plan", b"*"),)),
    "strip_prefix": Matcher(stripped, filled(TARGET, b"/api", b"/"), b""),
    "a request line": Matcher(parse_request, filled(HEAD, b"GET ", b"a", b"\r\n\r\n"), BadMessage),
    "a malformed Host": Matcher(parse_request, filled(HEAD, START[:-2] + b":", b"1", b"!\r\n\r\n"), BadMessage),
    "an upgrade": Matcher(
        lambda head: bool(parse_request(head).upgrade), with_field(b"Connection: upgrade\r\nUpgrade: ", b"h2h "), True
    ),
    "a usual head": Matcher(usual_request, with_field(b"", b"X-A: " + b"a" * 260 + b"\r\n", b"X-B: \x7f"), None),
    "a login": Matcher(lambda value: logs_in_on_connection({b"authorization": value}), filled(HEAD, b",", b" "), False),
    "CONNECT": Matcher(parse_proxy_request, filled(HEAD, b"CONNECT a", b":1111111"), BadMessage),
    "a destination": Matcher(destination_of, filled(HEAD, b"[", b"a:"), None),
    "an open quote in Cache-Control": Matcher(
        lambda value: len(syntax.directives(value)), filled(HEAD, b'"', b'\\"'), 1
    ),
    "CDN-Cache-Control": Matcher(syntax.targeted_directives, filled(HEAD, b"a", b"; a=1", b"!"), {}),
    "a date": Matcher(lambda value: syntax.date(value, 0), filled(HEAD, b"mon", b"day"), None),
    "a range": Matcher(
        lambda value: ranges.wanted_range({b"range": value}, None, 1, 0), filled(HEAD, b"bytes=", b" "), None
    ),
    "Forwarded in a cache key": Matcher(
        lambda lines: bool(variants.reported_origin(lines)), filled(HEAD, b"\nForwarded: ;", b" ", b"for\r\n"), True
    ),
    "a purge": Matcher(purged, filled(TARGET, b"a/", b"%25"), 0),
}
OLD_MEMBER = rb'(?:"(?:[^"\\]|\\.)*+"|[^,])++'
PLANTED_BUGS = {
    "a path": BY_RE_ALONE,
    "an open quote in Cache-Control": Change(syntax.members, "_members_with_quotes(", f"re.findall({OLD_MEMBER!r}, "),
}
