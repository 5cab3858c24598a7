"""Decodes HTTP/1.  RFC 9112, section 6.3, says where a body ends."""

from .credentials import note_credentials
from .reader import Reader


def read(reader: Reader) -> None:
    """Read a request or a response."""
    if reader.is_dialler:
        _read_request(reader)
    else:
        _read_response(reader)


def _read_request(reader: Reader) -> None:
    method, target, _version = reader.line("request line").split(b" ")
    reader.message.title = method
    reader.message.detail = [target]
    headers = _read_headers(reader)
    if b"x-forwarded-uri" in headers:  # a proxy asks the limiter about this other request
        reader.message.detail += [b" for ", headers[b"x-forwarded-uri"]]
    _read_body(reader, headers, default_size=0)
    reader.pair_by_order()


def _read_response(reader: Reader) -> None:
    message = reader.message
    _version, _, status_text = reader.line("status line").partition(b" ")
    status = int(status_text[:3])
    headers = _read_headers(reader)
    message.title = status_text
    message.is_reply = True
    message.is_error = status >= 400
    if status < 200:  # the final response is yet to come
        return
    reader.pair_by_order()
    answers_head = message.request is not None and message.request.title == b"HEAD"
    if status not in (204, 304) and not answers_head:
        _read_body(reader, headers, default_size=len(reader.data) - reader.position)


def _read_headers(reader: Reader) -> dict[bytes, bytes]:
    """Read the headers and the empty line after them.  Return their values by their names in lower case."""
    headers = {}
    while not (reader.is_at(b"\r\n") or reader.is_at(b"\n")):
        name, _, value = reader.line("header").partition(b":")
        headers[name.lower()] = value.strip()
        note_credentials(reader.message, name.lower(), value.strip())
    reader.line("end of the headers")
    return headers


def _read_body(reader: Reader, headers: dict[bytes, bytes], default_size: int) -> None:
    if b"chunked" not in headers.get(b"transfer-encoding", b"").lower():
        reader.rest("body", reader.position + int(headers.get(b"content-length", default_size)))
        return
    while size := int(reader.line("chunk size").partition(b";")[0], 16):
        reader.add("chunk", reader.peek(size), size + len(b"\r\n"))
    _read_headers(reader)
