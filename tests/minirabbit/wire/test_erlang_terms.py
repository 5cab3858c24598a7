"""Values as Erlang prints them."""

from decimal import Decimal

import pytest

from minirabbit.wire.erlang_terms import term, type_name
from minirabbit.wire.types import Timestamp


@pytest.mark.parametrize(
    ("value", "printed", "kind"),
    [
        ("é", '<<"é">>', "longstr"),
        ('a"b\\c\n', r'<<"a\"b\\c\n">>', "longstr"),
        ("", "<<>>", "longstr"),
        (b"all", '<<"all">>', "binary"),
        (5, "5", "signedint"),
        (2**40, "1099511627776", "long"),
        (1.5, "1.5", "double"),
        (True, "true", "bool"),
        (None, "undefined", "void"),
        ([1, "a"], '[1,<<"a">>]', "array"),
        ({"a": 1}, '#{<<"a">> => 1}', "table"),
        (Timestamp(5), "5", "timestamp"),
        (Decimal(1), "1", "decimal"),
    ],
)
def test_a_value_and_its_type_read_as_in_rabbitmqs_texts(value, printed, kind):
    assert (term(value), type_name(value)) == (printed, kind)
