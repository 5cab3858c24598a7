"""The client of the servers that speak HTTP, and the job that they have in common."""

from contextlib import ExitStack
from http.client import HTTPConnection, HTTPException
from typing import Self

TIMEOUT_S = 120


class Client(HTTPConnection):
    """One connection to a port on loopback.  It checks each status, so that a refused job does not look cheap."""

    def __init__(self, port: int) -> None:
        super().__init__("127.0.0.1", port, timeout=TIMEOUT_S)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def call(self, method: str, path: str, body: bytes | None = None, status: int = 200) -> bytes:
        """Send a request, and return the body of its response."""
        self.request(method, path, body, {"Content-Type": "application/json"} if body else {})
        return self.receive(status)

    def receive(self, status: int = 200) -> bytes:
        """Return the body of the next response.  Raises HTTPException unless it has `status`."""
        response = self.getresponse()
        body = response.read()
        if response.status != status:
            raise HTTPException(f"expected {status}, not {response.status}: {body[:200]!r}")
        return body


def connect_many(port: int, path: str, count: int) -> None:
    """Open `count` connections, and send a GET on each.  All stay open until the last one has its response."""
    with ExitStack() as clients:
        for _ in range(count):
            clients.enter_context(Client(port)).call("GET", path)
