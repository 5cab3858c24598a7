"""Commands as bytes, for the append-only file and the replication stream.  The format is RESP, as clients send it."""

from io import BytesIO

from miniredis.wire.replies import ARRAY_HEADERS, BULK_HEADERS
from miniredis.wire.requests import Request

Unit = list[tuple[int, Request]]
"""Commands that take effect together, each with its database.  Several are logged between MULTI and EXEC."""

MULTI = b"*1\r\n$5\r\nMULTI\r\n"
EXEC = b"*1\r\n$4\r\nEXEC\r\n"
NO_DATABASE = -1  # no SELECT has been logged, so the next command gets one


ARGUMENT = b"$%d\r\n%b\r\n"
FORMATS = [b"*%d\r\n" % count + ARGUMENT * count for count in range(6)]
"""`FORMATS[count]` encodes a command of so many words.  It takes the length and the bytes of each."""


def select(database: int) -> bytes:
    """Return an encoded SELECT, which tells a reader of the log the database of the next commands."""
    return encode((b"SELECT", b"%d" % database))


def _encode_plain(request: Request) -> bytes:
    """Encode a request of any size: the number of its words, and then each word with its length."""
    encoded = BytesIO()  # a list of pieces and their `join` would take much more memory
    encoded.write(b"*%d\r\n" % len(request))
    for word in request:
        encoded.write(ARGUMENT % (len(word), word))
    return encoded.getvalue()


def encode(request: Request) -> bytes:
    """Encode `request` as an array of bulk strings.  The result is that of `_encode_plain`, but usual requests are faster."""
    if len(request) == 3:  # as SET has; its value is often too long for the tables below
        name, key, value = request
        return FORMATS[3] % (len(name), name, len(key), key, len(value), value)

    # Two tables hold the lines `*count` and `$length` for small numbers, so that these need no formatting.
    try:
        lines = [ARRAY_HEADERS[len(request)]]
        for word in request:
            lines.append(BULK_HEADERS[len(word)])
            lines.append(word)
    except IndexError:  # the tables have no header for so long a word, or for so many words
        return _encode_plain(request)
    lines.append(b"")  # for the last CRLF
    return b"\r\n".join(lines)
