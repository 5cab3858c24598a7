"""The sums of INCRBYFLOAT at the edges of C's `long double`.  redis-server 7.0.15 on x86-64 gives these replies."""

import pytest

from miniredis.errors import NotAFloat, RedisError
from miniredis.values.long_double import add_floats


@pytest.mark.parametrize(
    ("number", "increment", "total"),
    [
        (b"10.5", b"0.1", b"10.6"),
        (b"1000.1", b"0.2", b"1000.29999999999999999"),
        (b"100", b"-100", b"0"),
        (b"0", b"-1e-30", b"0"),
        (b"0", b"3e-4951", b"0"),
        (b"0x1.8p3", b"88", b"100"),
        (b"0x1p2000", b"-0x.8p2001", b"0"),
        (b"0", b"0xffffffffffffffff", b"18446744073709551615"),
        (b"1", b"0x0p99999999999999", b"1"),
        (b"0", b"1e" + b"0" * 4400 + b"2", b"100"),
        (b"18446744073709551616", b"1", b"18446744073709551616"),
        (b"18446744073709551616", b"3", b"18446744073709551620"),
    ],
    ids=lambda text: text[:24].decode(),
)
def test_a_sum_is_rounded_to_64_bits_and_printed_with_17_decimals(number, increment, total):
    assert add_floats(number, increment) == total


def test_a_number_may_have_more_digits_than_python_converts_to_an_int():
    total = add_floats(b"0", b"1" * 4500)
    assert (total[:30], len(total)) == (b"111111111111111111110621397621", 4500)


@pytest.mark.parametrize(
    "increment", [b"0x1p99999", b"0x1p-99999999999999", b"0x1p-16446", b"1.2e4932", b"1e-4951", b"1e99999", b"1e", b""]
)
def test_a_number_out_of_range_is_not_a_float(increment):
    with pytest.raises(NotAFloat):
        add_floats(b"0", increment)


def test_a_sum_out_of_range_is_refused():
    with pytest.raises(RedisError, match="would produce NaN or Infinity"):
        add_floats(b"1e4932", b"1e4932")
