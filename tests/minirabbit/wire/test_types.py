"""Field tables: every value that a client can write is read, every value comes back, and corrupt input is refused."""

import struct
from decimal import Decimal

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pamqp import decode as pamqp_decode

from minirabbit.errors import SyntaxFault
from minirabbit.wire.types import (
    DEPTH_MAX,
    SIZES,
    Timestamp,
    check_table,
    decode_entries,
    decode_table,
    encode_table,
    with_entries,
)

KEYS = st.text(max_size=8)
PLAIN = (
    st.none()
    | st.booleans()
    | st.integers(-(2**63), 2**63 - 1)
    | st.floats(allow_nan=False)
    | st.text(max_size=20)
    | st.binary(max_size=20)
    | st.builds(Timestamp, st.integers(0, 2**64 - 1))
    | st.builds(
        lambda digits, scale: Decimal(digits).scaleb(-scale), st.integers(-(2**31), 2**31 - 1), st.integers(0, 255)
    )
)
VALUES = st.recursive(
    PLAIN, lambda inner: st.lists(inner, max_size=4) | st.dictionaries(KEYS, inner, max_size=4), max_leaves=10
)
TABLES = st.dictionaries(KEYS, VALUES, max_size=3)


def entry(key: bytes, tagged: bytes) -> bytes:
    return bytes([len(key)]) + key + tagged


def table(*entries: bytes) -> bytes:
    octets = b"".join(entries)
    return struct.pack(">I", len(octets)) + octets


@pytest.mark.heavy
@settings(max_examples=50, deadline=None)
@given(TABLES)
def test_every_table_comes_back(entries):
    encoded = encode_table(entries)
    decoded = decode_table(encoded)
    assert (decoded, encode_table(decoded), decode_entries(encoded[4:])) == (entries, encoded, entries)


@pytest.mark.parametrize(
    ("tagged", "value"),
    [
        (b"t\x01", True),
        (b"t\x00", False),
        (b"b\xff", -1),
        (b"B\xff", 255),
        (b"s\xff\xfe", -2),
        (b"u\xff\xfe", 65534),
        (b"I\xff\xff\xff\xfd", -3),
        (b"i\xff\xff\xff\xfd", 2**32 - 3),
        (b"l" + b"\xff" * 8, -1),
        (b"L" + b"\xff" * 8, -1),
        (b"f\x3f\x80\x00\x00", 1.0),
        (b"d\x3f\xf0\x00\x00\x00\x00\x00\x00", 1.0),
        (b"D\x02\x00\x00\x00\x7d", Decimal("1.25")),
        (b"S\x00\x00\x00\x02\xc3\xa9", "é"),
        (b"S\x00\x00\x00\x01\xff", "\udcff"),
        (b"x\x00\x00\x00\x02\xc3\xa9", b"\xc3\xa9"),
        (b"T\x00\x00\x00\x00\x00\x00\x00\x09", Timestamp(9)),
        (b"V", None),
        (b"A\x00\x00\x00\x04t\x01b\x07", [True, 7]),
        (b"F\x00\x00\x00\x04\x01kb\x07", {"k": 7}),
    ],
    ids=lambda value: chr(value[0]) if isinstance(value, bytes) and value[:1].isalpha() else "",
)
def test_each_tag_of_rabbitmq_is_read(tagged, value):
    decoded = decode_table(table(entry(b"key", tagged), entry(b"after", b"t\x01")))
    assert (decoded, type(decoded["key"])) == ({"key": value, "after": True}, type(value))


@pytest.mark.heavy
@settings(max_examples=50, deadline=None)
@given(st.dictionaries(st.text(max_size=30), st.booleans() | st.integers(-(2**63), 2**63 - 1) | KEYS, max_size=5))
def test_pamqp_reads_what_we_write(entries):
    encoded = encode_table(entries)
    assert pamqp_decode.field_table(encoded) == (len(encoded), entries)


def test_the_first_of_two_equal_keys_counts():
    assert decode_table(table(entry(b"a", b"b\x01"), entry(b"a", b"b\x02"))) == {"a": 1}


@pytest.mark.heavy
@settings(max_examples=50, deadline=None)
@given(TABLES)
def test_an_entry_cut_short_is_a_syntax_error(entries):
    octets = encode_table({"entry": list(entries.values())})[4:]
    for length in range(1, len(octets)):
        with pytest.raises(SyntaxFault):
            decode_entries(octets[:length])


@pytest.mark.parametrize("octets", [b"", b"\x00\x00\x00", b"\x00\x00\x00\x01", b"\x00\x00\x00\x00\x00"])
def test_a_table_is_as_long_as_it_says(octets):
    for read in (decode_table, check_table):
        with pytest.raises(SyntaxFault, match="a field table and its length differ"):
            read(octets)


@settings(max_examples=50, deadline=None)
@given(TABLES, st.data())
def test_corrupt_octets_are_read_as_something_or_refused(entries, data):
    corrupt = bytearray(encode_table(entries) + b"\x03keyx\x00\x00\x00\x01a")
    for _ in range(data.draw(st.integers(1, 3))):
        corrupt[data.draw(st.integers(4, len(corrupt) - 1))] = data.draw(st.integers(0, 255))
    whole = struct.pack(">I", len(corrupt) - 4) + corrupt[4:]
    try:
        decoded = decode_table(whole)
    except SyntaxFault:
        with pytest.raises(SyntaxFault):
            check_table(whole)
        return
    check_table(whole)
    assert decode_table(encode_table(decoded)).keys() == decoded.keys()


def test_an_inner_table_cannot_reach_beyond_its_own_length():
    inner = b"F\x00\x00\x00\x04\x01kI\x07"
    with pytest.raises(SyntaxFault):
        decode_table(table(entry(b"a", inner), entry(b"b", b"l" + bytes(8))))


def test_an_unknown_tag_is_named():
    with pytest.raises(SyntaxFault, match="there is no field type 'z'"):
        decode_table(table(entry(b"a", b"z\x00")))


def test_tables_lie_in_each_other_only_so_deep():
    def nested(depth: int) -> bytes:
        inner = table()
        for _ in range(depth):
            inner = table(entry(b"", b"F" + inner))
        return inner

    assert decode_table(nested(DEPTH_MAX))
    check_table(nested(DEPTH_MAX))
    with pytest.raises(SyntaxFault, match="more than 64 field tables"):
        decode_table(nested(DEPTH_MAX + 1))
    with pytest.raises(SyntaxFault):
        check_table(nested(DEPTH_MAX + 1))


def test_every_tag_has_a_size():
    assert {chr(tag) for tag in SIZES} == set("tbBsuIilLfdDSAxTFV")


@pytest.mark.parametrize("value", [2**63, Decimal("1e20"), Decimal("nan"), Decimal(2**31), (1, 2), {1, 2}], ids=repr)
def test_what_has_no_place_in_a_table_is_an_error_of_the_caller(value):
    with pytest.raises(ValueError):
        encode_table({"key": value})


OLD = table(entry(b"a", b"b\x01"), entry(b"b", b"I\x00\x00\x00\x02"), entry(b"c", b"V"), entry(b"a", b"b\x05"))


def test_a_changed_entry_keeps_its_place_and_all_others_keep_their_octets():
    assert with_entries(OLD, {"b": "two", "new": 1}) == table(
        entry(b"a", b"b\x01"),
        entry(b"b", b"S\x00\x00\x00\x03two"),
        entry(b"c", b"V"),
        entry(b"a", b"b\x05"),
        entry(b"new", b"l\x00\x00\x00\x00\x00\x00\x00\x01"),
    )


def test_none_removes_an_entry_and_its_repetitions():
    assert with_entries(OLD, {"a": None, "missing": None}) == table(
        entry(b"b", b"I\x00\x00\x00\x02"), entry(b"c", b"V")
    )


@pytest.mark.heavy
@settings(max_examples=50, deadline=None)
@given(TABLES, TABLES)
def test_changing_octets_is_changing_the_table(entries, changes):
    expected = {key: value for key, value in {**entries, **changes}.items() if not (key in changes and value is None)}
    assert decode_table(with_entries(encode_table(entries), changes)) == expected
