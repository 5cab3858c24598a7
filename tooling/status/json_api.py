"""One request to a server that answers with JSON over HTTP."""

import base64
import json
from collections.abc import Callable
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any
from urllib.parse import unquote, urlsplit

from tooling.http_requests import request


class Refused(OSError):
    """The server has answered, but not with 200.  The text is the body of its answer."""

    def __init__(self, status: int, body: bytes) -> None:
        super().__init__(body.decode(errors="replace").strip()[:65536] or f"status {status}")
        self.status = status


def ask(
    address: str,
    path: str,
    timeout_s: float,
    method: str = "GET",
    body: Any = None,
    login: str = "",
    on_connected: Callable[[], None] = lambda: None,
) -> Any:
    """Send `body` as JSON, and return the JSON of the answer.  Raises Refused, or ConnectionError if there is no answer.

    address        `host:port` or a URL, which may hold a user and a password
    login          `user:password`, for an address that holds none
    on_connected   is called just before the request is sent.  After that, the server may act on it without an answer
    """
    try:
        url = urlsplit(address if "://" in address else f"http://{address}")
        login = f"{unquote(url.username)}:{unquote(url.password or '')}" if url.username else login
        headers = {"Content-Type": "application/json"}
        if login:
            headers["Authorization"] = f"Basic {base64.b64encode(login.encode()).decode()}"
        kind = HTTPSConnection if url.scheme == "https" else HTTPConnection
        connection = kind(url.netloc.rpartition("@")[2], timeout=timeout_s)
        text = None if body is None else json.dumps(body)
        status, _, content = request(connection, method, url.path.rstrip("/") + path, text, headers, on_connected)
        if status == 200:
            return json.loads(content)
    except (OSError, ValueError, OverflowError, HTTPException) as error:
        reason = getattr(error, "strerror", None) or error
        raise ConnectionError(f"no answer from {address.rpartition('@')[2]}: {reason}") from error
    raise Refused(status, content)
