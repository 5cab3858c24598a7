import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from serving.words import quote, quote_if_needed, split_bytes, split_words


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("save 60 1000", ["save", "60", "1000"]),
        ("  \t a \t b  ", ["a", "b"]),
        ("", []),
        (r'"a \"b\" \x41\n\q"', ['a "b" A\nq']),
        (r'"\xzz \xc3\xa9"', ["xzz é"]),
        (r"'it\'s \n'", [r"it's \n"]),
        ("a\"b\" '' c", ["ab", "", "c"]),
        (r"a\ b", ["a\\", "b"]),
        ("é 日本", ["é", "日本"]),
    ],
)
def test_words_are_split_as_redis_splits_them(line, words):
    assert split_words(line) == words


@pytest.mark.parametrize("line", ['"open', "'open", '"a"b', "'a'b", 'x"a"y', '"\\'])
def test_quotes_that_do_not_end_with_their_word_are_refused(line):
    with pytest.raises(ValueError, match="Unbalanced quotes in configuration line"):
        split_words(line)


@pytest.mark.parametrize(
    ("line", "words"),
    [
        (b"", []),
        (b"  a  b\t", [b"a", b"b"]),
        (b'"\\n\\r\\t\\b\\a\\\\\\"\\x4a\\q"', [b'\n\r\t\b\a\\"Jq']),
        (b"'it\\'s \\n'", [b"it's \\n"]),
        (b'a"b"', [b"ab"]),
        (b'"a"b', None),
        (b"'a", None),
    ],
)
def test_inline_words_are_quoted_as_in_a_shell(line, words):
    assert split_bytes(line) == words


@pytest.mark.parametrize("line", [b'"a\\', b"'a\\"])
def test_a_backslash_at_the_end_of_a_line_leaves_its_quote_unclosed(line):
    assert split_bytes(line) is None


@settings(deadline=None)  # other programs may keep the machine busy
@given(st.lists(st.binary(), min_size=1))
def test_any_bytes_come_back_from_their_quotes(words):
    texts = [word.decode("utf-8", "surrogateescape") for word in words]
    assert split_words(" ".join(map(quote, texts))) == texts
    assert split_words(" ".join(map(quote_if_needed, texts))) == texts
