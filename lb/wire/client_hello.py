"""The server name (SNI) in the first message of TLS.  That message is not encrypted, so no key is needed to route by it.

    record        | 22 | version | length u16 | a part of the message |            one record or several
    ClientHello   | 1 | length u24 | version | random | session | ciphers | compression | extensions |
    server_name   | 0 u16 | length u16 | list length u16 | 0 | length u16 | name |

Sources: RFC 8446 §4.1.2 and §5.1; RFC 6066 §3.
"""

HANDSHAKE_RECORD = 22
CLIENT_HELLO = 1
SERVER_NAME = b"\0\0"
RECORD_HEADER_BYTES = 5
MESSAGE_HEADER_BYTES = 4
VERSION_BYTES = 2
RANDOM_BYTES = 32
BYTES_MAX = 32 * 1024
RECORDS_MAX = 64


def server_name(data: bytes) -> str | None:
    """Return the server name that a TLS client asks for, in lower case.  `data` is all that the client has sent so far.

    Returns None if the ClientHello is not complete yet.  Returns "" if the client names no server or does not speak TLS.
    """
    # Join the contents of the records until they hold one whole message.
    message = b""
    start = 0
    for _ in range(RECORDS_MAX):
        if len(data) > start and data[start] != HANDSHAKE_RECORD:
            break
        content = start + RECORD_HEADER_BYTES
        end = content + int.from_bytes(data[content - 2 : content])  # the header ends with the length
        if end > BYTES_MAX:
            break
        if len(data) < end:
            return None
        message = message + data[content:end]
        start = end

        length = int.from_bytes(message[1:MESSAGE_HEADER_BYTES])  # it follows the type
        if len(message) >= MESSAGE_HEADER_BYTES + length:
            return _name_in(message) if message[0] == CLIENT_HELLO else ""
    return ""


def _name_in(hello: bytes) -> str:
    """Return the server name in a whole ClientHello, or "" if it has none."""
    position = MESSAGE_HEADER_BYTES + VERSION_BYTES + RANDOM_BYTES
    _session, position = _vector(hello, position, length_bytes=1)
    _ciphers, position = _vector(hello, position, length_bytes=2)
    _compression, position = _vector(hello, position, length_bytes=1)
    extensions, _ = _vector(hello, position, length_bytes=2)

    position = 0
    while position < len(extensions):
        kind = extensions[position : position + 2]
        content, position = _vector(extensions, position + 2, length_bytes=2)
        if kind == SERVER_NAME:  # the name follows the length of the list and one byte for its type
            name, _ = _vector(content, position=3, length_bytes=2)
            return name.decode("latin-1").lower()
    return ""


def _vector(data: bytes, position: int, length_bytes: int) -> tuple[bytes, int]:
    """Return the length-prefixed bytes at `position`, and the position after them."""
    start = position + length_bytes
    end = start + int.from_bytes(data[position:start])
    return data[start:end], end
