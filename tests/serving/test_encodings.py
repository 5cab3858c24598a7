"""Settings files as editors save them: the text that is meant, or a refusal that says what to do."""

import pytest

from serving.encodings import decode_bytes, decode_properties, decode_utf8

TEXT = "rack = Köln\n"


@pytest.mark.parametrize("decode", [decode_utf8, decode_properties, decode_bytes])
def test_the_byte_order_mark_is_not_a_part_of_the_text(decode):
    assert decode(TEXT.encode()) == decode(TEXT.encode("utf-8-sig")) == TEXT


@pytest.mark.parametrize("decode", [decode_utf8, decode_properties, decode_bytes])
def test_utf16_is_refused_with_the_remedy(decode):
    with pytest.raises(ValueError, match=r"not text in UTF-8: .*save it as UTF-8"):
        decode(TEXT.encode("utf-16"))


@pytest.mark.parametrize("decode", [decode_properties, decode_bytes])
def test_a_zero_byte_is_refused_with_both_remedies(decode):
    with pytest.raises(ValueError, match=r"line 2 .*: remove it, or, if the file is UTF-16, save it as UTF-8"):
        decode(TEXT.encode() + b"\0")


def test_java_properties_that_are_not_utf8_are_latin1():
    assert decode_properties(TEXT.encode("latin-1")) == TEXT


def test_toml_that_is_not_utf8_is_refused_by_line():
    with pytest.raises(ValueError, match="line 2 holds the byte 0xf6, which is not text in UTF-8"):
        decode_utf8("#\n".encode("utf-8-sig") + TEXT.encode("latin-1"))


def test_values_of_redis_conf_keep_their_bytes():
    assert decode_bytes(b"requirepass \xff\xfa").encode(errors="surrogateescape") == b"requirepass \xff\xfa"
