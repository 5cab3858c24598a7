"""One blocking HTTP request on a connection of its own."""

from collections.abc import Callable, Mapping
from contextlib import closing
from email.message import Message
from http.client import HTTPConnection
from select import select

MEANWHILE_S = 2.0


def request(
    connection: HTTPConnection,
    method: str,
    path: str,
    body: bytes | str | None = None,
    headers: Mapping[str, str] | None = None,
    on_connected: Callable[[], None] = lambda: None,
    meanwhile: Callable[[], None] | None = None,
) -> tuple[int, Message, bytes]:
    """Open `connection`, send a request, and close it.  Return the status, the headers and the body of the response.

    on_connected   is called just before the request is sent.  After that, the server may act on it without responding
    meanwhile      is called every few seconds until the response begins.  That wait has no deadline, unless this raises

    Raises OSError and HTTPException.
    """
    with closing(connection):
        connection.connect()
        on_connected()
        connection.request(method, path, body, dict(headers or {}))
        while meanwhile and not select([connection.sock], [], [], MEANWHILE_S)[0]:
            meanwhile()
        response = connection.getresponse()
        return response.status, response.headers, response.read()
