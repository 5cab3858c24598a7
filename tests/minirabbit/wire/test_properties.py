"""Message properties: read as pamqp reads them, and changed without touching what stays."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pamqp import commands, header

from minirabbit.errors import SyntaxFault
from minirabbit.wire import properties
from minirabbit.wire.properties import CACHED_MAX, PROPERTIES, changed, make_header, properties_of
from minirabbit.wire.types import with_entries

TEXTS = st.text(max_size=60)
BY_NAME = {
    **{name: TEXTS for name, kind in PROPERTIES.items() if kind == "short string"},
    "headers": st.dictionaries(st.text(min_size=1, max_size=20), st.booleans() | TEXTS, max_size=3).map(
        lambda table: dict(sorted(table.items()))
    ),
    "delivery_mode": st.integers(1, 2),
    "priority": st.integers(0, 255),
    "timestamp": st.integers(0, 2**32 - 1),  # pamqp reads a larger one as milliseconds
}
SOME = st.fixed_dictionaries({}, optional=BY_NAME)

FULL = make_header(
    1000,
    content_type="text/plain",
    content_encoding="utf-8",
    headers={"x-match": "all", "n": 1},
    delivery_mode=2,
    priority=7,
    correlation_id="c-1",
    reply_to="answers",
    expiration="60000",
    message_id="m-1",
    timestamp=1_700_000_000,
    type="greeting",
    user_id="guest",
    app_id="app",
    cluster_id="cluster",
)


@pytest.mark.heavy
@settings(max_examples=50, deadline=None)
@given(st.integers(0, 2**64 - 1), SOME)
def test_pamqp_reads_the_same_properties(body_size, some):
    ours = make_header(body_size, **some)
    theirs = header.ContentHeader(0, body_size, commands.Basic.Properties())
    theirs.unmarshal(ours)
    named = {"message_type": "type"}  # pamqp's own name
    read = {named.get(name, name): value for name, value in theirs.properties if value is not None}
    if "timestamp" in read:
        read["timestamp"] = int(read["timestamp"].timestamp())
    assert (theirs.body_size, read) == (body_size, {"cluster_id": "", **some})  # pamqp's default
    assert properties_of(ours).present() == some


def test_all_fourteen_properties_can_be_asked_for():
    found = properties_of(FULL)
    assert {name: getattr(found, name) for name in PROPERTIES} == found.present()
    assert len(found.present()) == 14


def test_a_message_without_properties_has_the_defaults():
    found = properties_of(make_header(5))
    assert found.present() == {}
    assert (found.priority, found.headers, found.expiration, found.delivery_mode) == (0, {}, None, None)
    assert (found.plain, found.persistent) == (True, False)


@pytest.mark.parametrize("name", PROPERTIES)
def test_only_properties_that_a_rule_looks_at_keep_a_message_from_being_plain(name):
    one = {name: properties_of(FULL).present()[name]}
    looked_at = name in ("headers", "expiration", "priority", "reply_to", "user_id")
    assert properties_of(make_header(0, **one)).plain is not looked_at


def test_delivery_mode_2_is_persistent():
    assert [properties_of(make_header(0, delivery_mode=mode)).persistent for mode in (1, 2, 3)] == [False, True, False]


def test_equal_headers_share_their_properties():
    assert properties_of(bytes(bytearray(make_header(7)))) is properties_of(make_header(7))


def test_the_cache_does_not_grow_without_end():
    for size in range(2 * CACHED_MAX + 10):
        properties_of(make_header(size))
    assert len(properties._cache) <= CACHED_MAX


@pytest.mark.parametrize("length", range(len(FULL)))
def test_a_header_cut_short_is_a_syntax_error(length):
    with pytest.raises(SyntaxFault):
        properties_of(FULL[:length])
    with pytest.raises(SyntaxFault):
        changed(FULL[:length], priority=1)


def test_octets_behind_the_last_property_are_a_syntax_error():
    with pytest.raises(SyntaxFault):
        properties_of(FULL + b"\x00")


def test_corrupt_headers_are_refused_when_somebody_asks_for_them():
    found = properties_of(make_header(0, headers=b"\x00\x00\x00\x02\x05a"))
    with pytest.raises(SyntaxFault):
        _ = found.headers


@pytest.mark.heavy
@settings(max_examples=50, deadline=None)
@given(SOME, st.fixed_dictionaries({}, optional={name: st.none() | values for name, values in BY_NAME.items()}))
def test_changing_a_header_is_changing_its_properties(some, changes):
    expected = {name: value for name, value in {**some, **changes}.items() if value is not None}
    before = make_header(9, **some)
    after = changed(before, **changes)
    assert (after[:12], properties_of(after).present()) == (before[:12], expected)


def test_what_is_not_changed_keeps_its_octets():
    """A client chose an 8-bit integer; a dead letter leaves with a header more, and with the same integer."""
    table = b"\x00\x00\x00\x04\x01nb\x07"
    before = make_header(3, headers=table, expiration="5", message_id="m")
    after = changed(before, expiration=None, headers=with_entries(table, {"why": "expired"}))
    assert after == make_header(3, headers=b"\x00\x00\x00\x14\x01nb\x07\x03whyS\x00\x00\x00\x07expired", message_id="m")


def test_a_header_can_announce_another_body():
    assert changed(FULL, 5)[4:12] == b"\x00\x00\x00\x00\x00\x00\x00\x05"


@pytest.mark.parametrize("wrong", [{"priority": 256}, {"timestamp": -1}, {"type": "t" * 256}], ids=str)
def test_a_value_that_does_not_fit_is_an_error_of_the_caller(wrong):
    with pytest.raises(ValueError):
        make_header(0, **wrong)
