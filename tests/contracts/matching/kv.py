"""The matchers of the key-value store, and those of serving/ that every server has."""

from types import SimpleNamespace

from chaos.planted import Change
from kvstore.api import redis_commands, routes
from kvstore.api.sites import LINE_BYTES_MAX
from kvstore.keys import KEY_BYTES_MAX
from kvstore.wire.resp import LINE_MAX, RequestReader
from serving.kinds import Real
from serving.site import FIELD_BYTES_MAX, host_of
from tests.contracts.matching.cases import Matcher, backtracks, filled


def keys(name):
    async def pages(prefix, local, within):
        yield [name]

    session = SimpleNamespace(node=SimpleNamespace(listing=SimpleNamespace(pages=pages)), prefix=b"", protocol=2)
    try:
        redis_commands._matching(session, b"*a*a*a?*b", range(1)).send(None)
    except StopIteration as end:
        return end.value


def is_routed(path):
    return any(pattern.fullmatch(path) for pattern, _ in routes._COMPILED)


def first_request(data):
    (reader := RequestReader()).receive(data)
    return reader.next_request()


def host(field):
    return len(host_of(SimpleNamespace(headers={"Host": field})))


MATCHERS = {
    "KEYS and SCAN": Matcher(keys, b"a" * KEY_BYTES_MAX, []),
    "a route": Matcher(is_routed, filled(LINE_BYTES_MAX, "/types/t/buckets/", "a", "/other"), False),
    "empty requests": Matcher(first_request, filled(LINE_MAX, b"\n", b" "), None),
    "the Host of a site": Matcher(host, filled(FIELD_BYTES_MAX, "", ":111111x"), FIELD_BYTES_MAX),
    "a real number in a setting": Matcher(
        lambda text: Real().read(text, None), filled(LINE_MAX, "", "1", "x"), ValueError
    ),
}
PLANTED_BUGS = {
    "KEYS and SCAN": Change(
        redis_commands._matching, 'fnmatch.translate(pattern.decode("latin-1"))', '".*a.*a.*a..*b"'
    ),
    "a real number in a setting": backtracks(Real.read, "REAL", "++", "+"),
}
