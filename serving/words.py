r"""Words on a line, as in redis.conf, CONFIG SET and inline commands: splitting and quoting.

    save 60 1000              three words
    requirepass "a \"b\" \xff"     two: double quotes know \n \r \t \a \b \xHH, any other \c is c
    requirepass 'it\'s'       two: single quotes know only \'

Text is `str` with bytes that are not UTF-8 kept as surrogates, so that a binary password survives the trip.

Source: Redis 7.2 `sds.c`, sdssplitargs and sdscatrepr.
"""

import re

SPACE = b" \n\r\t\v\f\0"
# An element of `bytes` is a number, so these characters are numbers too.
DOUBLE_QUOTE = ord('"')
SINGLE_QUOTE = ord("'")
QUOTES = (DOUBLE_QUOTE, SINGLE_QUOTE)
BACKSLASH = ord("\\")

ESCAPED = {"\\": r"\\", '"': r"\"", "\n": r"\n", "\r": r"\r", "\t": r"\t", "\a": r"\a", "\b": r"\b"}
UNESCAPED = {ord("n"): b"\n", ord("r"): b"\r", ord("t"): b"\t", ord("b"): b"\b", ord("a"): b"\a"}
"""What a letter means after a backslash."""
HEX_ESCAPE = re.compile(rb"x(?P<digits>[0-9a-fA-F]{2})")
ESCAPE_SIZE = 2  # a backslash and one character
HEX_ESCAPE_SIZE = 4  # a backslash, x, and two digits


def split_words(line: str) -> list[str]:
    """Return the words of one line of text.  Raises ValueError where `split_bytes` returns None."""
    words = split_bytes(line.encode("utf-8", "surrogateescape"))  # \xHH means a byte, not a character
    if words is None:
        raise ValueError("Unbalanced quotes in configuration line")
    return [word.decode("utf-8", "surrogateescape") for word in words]


def split_bytes(line: bytes) -> list[bytes] | None:
    """Return the words of one line, or None if a quote stays open, or if text directly follows a closing quote."""
    words: list[bytes] = []
    at = 0
    end = len(line)
    while True:
        while at < end and line[at] in SPACE:
            at += 1
        if at == end:
            return words

        word = bytearray()
        while at < end and line[at] not in SPACE:
            byte = line[at]
            if byte in QUOTES:
                after_quote = _read_quoted(line, at, word)
                if after_quote is None:
                    return None
                at = after_quote
                if at < end and line[at] not in SPACE:  # the closing quote must end the word
                    return None
            else:
                word.append(byte)
                at += 1
        words.append(bytes(word))


def _read_quoted(line: bytes, start: int, word: bytearray) -> int | None:
    """Append the text in the quotes that open at `start` to `word`.  Return the position after them, or None if unclosed."""
    quote = line[start]
    at = start + 1
    end = len(line)
    while at < end:
        byte = line[at]
        if byte == quote:
            return at + 1
        is_escape = byte == BACKSLASH and at + 1 < end
        if is_escape and quote == DOUBLE_QUOTE:
            at += _read_escape(line, at, word)
        elif is_escape and line[at + 1] == SINGLE_QUOTE:  # single quotes have no other escape
            word.append(SINGLE_QUOTE)
            at += ESCAPE_SIZE
        else:
            word.append(byte)
            at += 1
    return None


def _read_escape(line: bytes, at: int, word: bytearray) -> int:
    """Append the byte that the escape at `at` stands for to `word`, and return the length of the escape."""
    hexadecimal = HEX_ESCAPE.match(line, at + 1)
    if hexadecimal:
        word.append(int(hexadecimal["digits"], 16))
        return HEX_ESCAPE_SIZE

    letter = line[at + 1]
    if letter in UNESCAPED:
        word += UNESCAPED[letter]
    else:
        word.append(letter)
    return ESCAPE_SIZE


def quote(word: str) -> str:
    """Return `word` in double quotes, such that `split_words` gives it back."""
    text = word.encode("utf-8", "surrogateescape").decode("latin-1")
    inside = "".join(map(_escaped, text))
    return f'"{inside}"'


def _escaped(letter: str) -> str:
    """Return one byte, given as a Latin-1 character, as it is written between double quotes."""
    if letter in ESCAPED:
        return ESCAPED[letter]
    if " " <= letter <= "~":  # printable ASCII
        return letter
    return f"\\x{ord(letter):02x}"


def quote_if_needed(word: str) -> str:
    """Return `word` unchanged if that is safe, or else in quotes."""
    has_special = any(special in word for special in " \"'#\\")
    is_plain = word and word.isascii() and word.isprintable() and not has_special
    return word if is_plain else quote(word)
