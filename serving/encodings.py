"""From the bytes of a settings file to its text, however an editor saved it.

    begins with               is                         here
    EF BB BF                  UTF-8 with a mark          read; the mark is left out
    FF FE or FE FF            UTF-16, as Windows' shell  refused, as by the real servers: every second byte is a zero
                              and Notepad may write it
    valid UTF-8               UTF-8                      read
    anything else             a code page of one byte    what the format says: see the functions

The mark is the byte order mark.  Nothing is guessed or replaced, because a rule with a misread path would silently
never apply.
"""

from codecs import BOM_UTF8, BOM_UTF16_BE, BOM_UTF16_LE


def decode_utf8(data: bytes) -> str:
    """Decode a format that is UTF-8 by definition (TOML).  Raises ValueError, which names the line."""
    data = without_mark(data)
    try:
        return data.decode()
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        wrong = data[error.start]
        raise ValueError(
            f"line {line} holds the byte {wrong:#04x}, which is not UTF-8: save the file as UTF-8"
        ) from None


def decode_properties(data: bytes) -> str:
    """Decode Java properties as UTF-8 if that is valid, or else as Latin-1, as Java does.  Raises ValueError."""
    data = without_mark(data)
    try:
        return data.decode()
    except UnicodeDecodeError:
        return data.decode("latin-1")


def decode_bytes(data: bytes) -> str:
    """Decode a format whose values are bytes (redis.conf).  Raises ValueError.

    Bytes that are not UTF-8 come back unchanged when the text is encoded with `surrogateescape`.
    """
    return without_mark(data).decode(errors="surrogateescape")


def without_mark(data: bytes) -> bytes:
    """Return `data` without the byte order mark that some editors put before UTF-8.  Raises ValueError for UTF-16."""
    if data.startswith((BOM_UTF16_LE, BOM_UTF16_BE)):
        raise ValueError("the file is UTF-16: save it as UTF-8")
    return data.removeprefix(BOM_UTF8)
