"""Frames: the size and the header that come before the body of a request or response.

    request    +--------+-----------+---------------+------------------+---------------------+----------+------
               | size   | api key   | api version   | correlation id   | client id           | tags     | body
               | int32  | int16     | int16         | int32            | int16 + bytes       |          |
               +--------+-----------+---------------+------------------+---------------------+----------+------
    response   +--------+------------------+----------+------
               | size   | correlation id   | tags     | body
               | int32  | int32            |          |
               +--------+------------------+----------+------

`size` counts the bytes after it.  The tags are present if the body is in the compact layout (`Api.first_flexible`).
The client id keeps its old form even then, and the response to ApiVersions never has tags.  The client chooses the
correlation id, and the response repeats it.

Source: "Kafka protocol guide", Protocol Primitives; KIP-482; KIP-511 for ApiVersions.  Next: apis.py.
"""

import struct
from typing import NamedTuple

from minikafka.wire.apis import APIS, BY_NAME, Api
from minikafka.wire.compile import Part, decoder, encoder, part_encoder
from minikafka.wire.decode_source import skip_tags
from minikafka.wire.types import Struct, WireError

_REQUEST = struct.Struct(">hhih")  # api key, api version, correlation id, length of the client id
_REQUEST_FRAME = struct.Struct(">ihhih")  # the same after the size
_RESPONSE = struct.Struct(">ii")  # size, correlation id
_RESPONSE_TAGGED = struct.Struct(">iix")  # the same, and a zero byte for no tags

# The bytes of the headers, without the size and the client id.
_REQUEST_BYTES = 10
_RESPONSE_BYTES = 4
_RESPONSE_TAGGED_BYTES = 5

_FIRST_FLEXIBLE = {key: api.first_flexible for key, api in APIS.items()}


class RequestHeader(NamedTuple):
    """The header of a request, and the position where the body begins."""

    api_key: int
    api_version: int
    correlation_id: int
    client_id: str | None
    position: int


def request_header(frame: bytes | bytearray, position: int = 4) -> RequestHeader:
    """Return the header that begins at `position`, by default after the size.

    Raises WireError if the header is cut short or its API is unknown.  The length of an unknown API's header cannot be
    known, so Kafka closes the connection.
    """
    try:
        api_key, api_version, correlation_id, length = _REQUEST.unpack_from(frame, position)
        first_flexible = _FIRST_FLEXIBLE[api_key]
    except struct.error as error:
        raise WireError("a request header cut short") from error
    except KeyError:
        raise WireError(f"a request of the unknown api key {api_key}") from None
    position += _REQUEST_BYTES

    client_id = None
    if length >= 0:
        end = position + length
        client_id = frame[position:end].decode("utf-8", "replace")
        position = end

    # Skip the tags.  Usually there are none, which takes one zero byte.
    try:
        if api_version >= first_flexible:
            position = position + 1 if frame[position] == 0 else skip_tags(frame, position)
    except IndexError as error:
        raise WireError("a request header cut short") from error
    if position > len(frame):
        raise WireError("a request header cut short")
    return RequestHeader(api_key, api_version, correlation_id, client_id, position)


def response_frame(value: Struct, version: int, correlation_id: int, tagged: bool) -> bytes:
    """Return a whole response, with its size first.  `tagged` is `Api.response_header_version(version)`."""
    body = encoder(type(value), version)(value)
    if tagged:
        return _RESPONSE_TAGGED.pack(len(body) + _RESPONSE_TAGGED_BYTES, correlation_id) + body
    return _RESPONSE.pack(len(body) + _RESPONSE_BYTES, correlation_id) + body


def response_parts(value: Struct, version: int, correlation_id: int, tagged: bool) -> list[Part]:
    """Return a whole response in parts for `writelines`, so that large Records are not copied."""
    parts = part_encoder(type(value), version)(value)
    size = sum(map(len, parts))
    if tagged:
        parts[0] = _RESPONSE_TAGGED.pack(size + _RESPONSE_TAGGED_BYTES, correlation_id) + parts[0]
    else:
        parts[0] = _RESPONSE.pack(size + _RESPONSE_BYTES, correlation_id) + parts[0]
    return parts


def request_frame(value: Struct, version: int, correlation_id: int, client_id: str | None = None) -> bytes:
    """Return a whole request, as a client sends it: the size, the header, the body."""
    body = encoder(type(value), version)(value)
    name = b"" if client_id is None else client_id.encode()
    length = -1 if client_id is None else len(name)
    tags = b"\0" if version >= _FIRST_FLEXIBLE[value.__api_key__] else b""
    size = _REQUEST_BYTES + len(name) + len(tags) + len(body)
    return _REQUEST_FRAME.pack(size, value.__api_key__, version, correlation_id, length) + name + tags + body


def response_header(frame: bytes | bytearray, api: Api, version: int, position: int = 4) -> tuple[int, int]:
    """Return the correlation id of a response, and where its body begins.  Raises WireError if it is cut short."""
    try:
        (correlation_id,) = struct.unpack_from(">i", frame, position)
        position += 4
        if api.response_header_version(version):
            position = skip_tags(frame, position)
    except (struct.error, IndexError) as error:
        raise WireError("a response header cut short") from error
    return correlation_id, position


def read_response[StructType: Struct](
    frame: bytes | bytearray, cls: type[StructType], version: int
) -> tuple[int, StructType]:
    """Return the correlation id and the decoded body of a whole response.  Raises WireError."""
    api = BY_NAME[cls.__name__.removesuffix("Response")]
    correlation_id, position = response_header(frame, api, version)
    value, _ = decoder(cls, version)(frame, position)
    return correlation_id, value
