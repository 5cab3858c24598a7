"""The server name (SNI) in the first message of TLS.  That message is not encrypted, so no key is needed to route by it.

    record        | 22 | version | length u16 | a part of the message |            one record or several
    ClientHello   | 1 | length u24 | version | random | session | ciphers | compression | extensions |
    server_name   | 0 u16 | length u16 | list length u16 | 0 | length u16 | name |

Sources: RFC 8446 §4.1.2 and §5.1; RFC 6066 §3.
"""

HANDSHAKE_RECORD, CLIENT_HELLO, SERVER_NAME = 22, 1, b"\0\0"
BYTES_MAX, RECORDS_MAX = 32 * 1024, 64


def server_name(data: bytes) -> str | None:
    """Return the name in the ClientHello at the start of `data` in lower case, or None until more bytes have come.

    Returns "" if the client names no server or does not speak TLS.
    """
    message, start = b"", 0
    for _ in range(RECORDS_MAX):
        if len(data) > start and data[start] != HANDSHAKE_RECORD:
            break
        end = start + 5 + int.from_bytes(data[start + 3 : start + 5])
        if end > BYTES_MAX:
            break
        if len(data) < end:
            return None
        message, start = message + data[start + 5 : end], end
        if len(message) >= 4 + int.from_bytes(message[1:4]):
            return _name_in(message) if message[0] == CLIENT_HELLO else ""
    return ""


def _name_in(hello: bytes) -> str:
    position = 4 + 2 + 32  # the type and length, the version, the random bytes
    for length_bytes in (1, 2, 1):  # the session, the ciphers, the methods of compression
        _, position = _vector(hello, position, length_bytes)
    extensions, position = _vector(hello, position, 2)[0], 0
    while position < len(extensions):
        kind = extensions[position : position + 2]
        content, position = _vector(extensions, position + 2, 2)
        if kind == SERVER_NAME:
            return _vector(content, 3, 2)[0].decode("latin-1").lower()
    return ""


def _vector(data: bytes, position: int, length_bytes: int) -> tuple[bytes, int]:
    """Return the length-prefixed bytes at `position`, and the position after them."""
    start = position + length_bytes
    end = start + int.from_bytes(data[position:start])
    return data[start:end], end
