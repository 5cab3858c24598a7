"""From the bytes of a settings file to its text.

Files are UTF-8, with or without the byte order mark that some editors write.  Only two formats allow more: Java
properties may be Latin-1, and the values of redis.conf are bytes.  Nothing is replaced, because a rule with a misread
path would silently never apply.
"""

from pathlib import Path

from serving.readers import lines_of


def read_text(path: str | Path) -> str:
    """Return the text of a UTF-8 file, with line feeds for all line ends.  Raises OSError or ValueError."""
    text = decode_utf8(Path(path).read_bytes())
    return "\n".join(lines_of(text))


def decode_utf8(data: bytes) -> str:
    """Decode a format that is UTF-8 by definition, such as TOML.  Raises ValueError, which names the line."""
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        raise _wrong_byte(error.object, error.start, "save it as UTF-8") from None


def decode_bytes(data: bytes) -> str:
    """Decode a format whose values are bytes, such as redis.conf.  Raises ValueError for what is no text at all.

    Bytes that are not UTF-8 come back unchanged when the text is encoded with `surrogateescape`.
    """
    _refuse_zeros(data)
    return data.decode("utf-8-sig", "surrogateescape")


def decode_properties(data: bytes) -> str:
    """Decode Java properties as UTF-8 if that is valid, or else as Latin-1, which is their standard.  Raises ValueError."""
    _refuse_zeros(data)
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        return error.object.decode("latin-1")  # the bytes after the mark


def _refuse_zeros(data: bytes) -> None:
    """Raise ValueError for a zero byte.  No text has one, but a format that takes any byte would decode it."""
    if 0 in data:
        raise _wrong_byte(data, data.index(0), "remove it, or, if the file is UTF-16, save it as UTF-8")


def _wrong_byte(data: bytes, position: int, remedy: str) -> ValueError:
    line = data.count(b"\n", 0, position) + 1
    return ValueError(f"line {line} holds the byte {data[position]:#04x}, which is not text in UTF-8: {remedy}")
