"""One HTTP request to a server on loopback."""

import json
from base64 import b64encode
from contextlib import closing
from http.client import HTTPConnection


def ask_on(connection, method, path, body=None, headers=(), login="guest:guest"):
    """Send a request with `body` as JSON, and return the status and the text of the response."""
    fields = {"Authorization": f"Basic {b64encode(login.encode()).decode()}", "Content-Type": "application/json"}
    connection.request(method, path, None if body is None else json.dumps(body), fields | dict(headers))
    response = connection.getresponse()
    return response.status, response.read().decode()


def connected(port):
    return closing(HTTPConnection("127.0.0.1", port, timeout=30))


def call(port, method, path, body=None):
    """Send a request that must succeed, and return the JSON of its response, if it has any."""
    with connected(port) as connection:
        status, text = ask_on(connection, method, path, body)
    assert status < 300, f"{method} {path}: {status} {text}"
    return json.loads(text or "null")
