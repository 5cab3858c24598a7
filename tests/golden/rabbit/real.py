"""The real broker of a story.  Its processes work side by side, so a step needs an end that can be seen.

a fence on each channel    a method that has an answer and no effect: the channels have done what came before it
a second one               so have the channels to which the first ones led
silence for a moment       for what goes through queues or over the disk
"""

import base64
import json
import os
import select
import socket
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, Protocol
from urllib.parse import quote

from tests.golden.rabbit.client import Client, Link
from tooling.processes.child import Child
from tooling.processes.rabbit import rabbitmq_server

SILENCE_S = 0.08
TIMEOUT_S = 20.0
VHOST = "^`!$&%@~;=+,"[os.getpid() % 12]
"""One octet like `/`, because long reply texts are cut.  Two runs on one broker usually get different names."""


class SocketLink:
    """A connection to a port of the loopback."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=TIMEOUT_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.ended = False

    def send(self, data: bytes) -> None:
        try:
            self.socket.sendall(data)
        except OSError:
            self.ended = True

    def heard(self, timeout_s: float = 0.0) -> bytes:
        out = b""
        while not self.ended and select.select([self.socket], [], [], 0 if out else timeout_s)[0]:
            try:
                data = self.socket.recv(1 << 20)
            except OSError:
                data = b""
            self.ended = not data
            out += data
        return out

    def close(self) -> None:
        self.socket.close()


class Restartable(Protocol):
    """A broker of our own: one of tooling/processes/rabbit.py."""

    @property
    def child(self) -> Child: ...

    def start(self) -> None: ...


class RealWorld:
    """A running RabbitMQ with its management API, by which virtual hosts and policies are made."""

    def __init__(
        self, port: int, management_port: int, rabbit: Restartable | None = None, silence_s: float = SILENCE_S
    ) -> None:
        self.port, self.management_port, self.rabbit, self.silence_s = port, management_port, rabbit, silence_s
        self.begun = False

    def http(self, method: str, path: str, body: Any = None) -> None:
        request = urllib.request.Request(f"http://127.0.0.1:{self.management_port}/api/{path}", method=method)
        request.add_header("Authorization", "Basic " + base64.b64encode(b"guest:guest").decode())
        request.add_header("Content-Type", "application/json")
        urllib.request.urlopen(request, None if body is None else json.dumps(body).encode(), timeout=TIMEOUT_S).close()

    def begin(self) -> str:
        with suppress(urllib.error.HTTPError):  # there is none, unless an earlier run was interrupted
            self.http("DELETE", f"vhosts/{quote(VHOST)}")
        self.http("PUT", f"vhosts/{quote(VHOST)}", {})
        self.begun = True
        return VHOST

    def end(self) -> None:
        """Delete the virtual host of the story."""
        if self.begun:
            self.http("DELETE", f"vhosts/{quote(VHOST)}")
            self.begun = False

    def connect(self) -> Link:
        return SocketLink(self.port)

    def settle(self, clients: list[Client]) -> None:
        for _ in range(2):
            for client in clients:
                self.pass_fence(client)
        last = time.monotonic()
        over = last + TIMEOUT_S
        while time.monotonic() - last < self.silence_s or (
            time.monotonic() < over and any(client.waits_for_confirms() for client in clients)
        ):
            for client in clients:
                if client.link is not None and (data := client.link.heard()):
                    client.data += data
                    last = time.monotonic()
            time.sleep(0.002)

    def pass_fence(self, client: Client) -> None:
        """Wait until a client's channels have answered; an error in between takes the answers with it."""
        client.fence()
        over = time.monotonic() + TIMEOUT_S
        while client.waits_at_fence() and time.monotonic() < over:
            assert client.link is not None
            client.data += client.link.heard(0.2)

    def wait(self, milliseconds: int) -> None:
        time.sleep(milliseconds / 1000)

    def order(self, name: str, given: dict[str, Any]) -> None:
        vhost = quote(given.pop("vhost"), safe="")
        if name == "policy":
            given["apply-to"] = given.pop("apply_to", "all")
            self.http("PUT", f"policies/{vhost}/{given.pop('name')}", given)
        elif name == "drop_policy":
            self.http("DELETE", f"policies/{vhost}/{given['name']}")
        elif name == "user":
            self.http("PUT", f"users/{given['name']}", {"password": given["password"], "tags": ""})
        elif name == "permission":
            self.http(
                "PUT", f"permissions/{vhost}/{given.pop('user')}", {"configure": "", "write": "", "read": ""} | given
            )
        elif name == "topic_permission":
            self.http("PUT", f"topic-permissions/{vhost}/{given.pop('user')}", {"write": "", "read": ""} | given)
        elif name == "restart":
            assert self.rabbit is not None, "only a broker of our own can be restarted"
            self.rabbit.child.stop(30.0)
            self.rabbit.start()
        else:
            raise AssertionError(f"no operator does {name}")


@contextmanager
def real_world(at: str = "", silence_s: float = SILENCE_S) -> Iterator[RealWorld]:
    """A broker of our own, or with `at` ("5672,15672") one that runs already."""
    if at:
        port, management_port = map(int, at.split(","))
        world = RealWorld(port, management_port, silence_s=silence_s)
        yield world
        world.end()
    else:
        with rabbitmq_server(management=True) as rabbit:
            yield RealWorld(rabbit.port, rabbit.management_port, rabbit, silence_s)
