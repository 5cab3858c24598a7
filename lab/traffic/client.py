"""What the traffic needs from the client of each server, and the connections that all clients open in the same way.

The clients speak through the wire modules of chaos, which share no code with the servers.  A client is used until
its first error.  Then it is closed and replaced, so it needs no code to recover.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from typing import Any, ClassVar, NamedTuple

from chaos.frame import Streams
from chaos.lb.wire import message, read_body, read_head
from lab.traffic.ledger import Ledger, Reading
from lab.traffic.settings import Setting

Row = dict[str, Any]
"""One node, as `mini ps --json` shows it."""


class Failed(Exception):
    """A server has answered with an error."""


class Limited(Exception):
    """A server has answered 429.  That is no failure, and the request is not repeated."""


class Response(NamedTuple):
    """An HTTP response.  The names of its fields are in lower case."""

    status: int
    fields: dict[str, str]
    body: bytes


@dataclass
class Client:
    """The base of the client of each server.  Any method may raise any error, or wait until it is cancelled.

    name      the name under which the traffic keeps its data
    nodes     returns the current rows of the server's nodes
    lane      the number of the lane that uses this client
    settings  the values of the settings that are not at their defaults
    counts    further figures, which all clients of a flow count together; an experiment can measure them
    shared    what all clients of a flow must remember, although each of them ends at its first error
    """

    STORES: ClassVar[bool] = True  # whether the server keeps the orders, so that they can be read back
    SETTINGS: ClassVar[tuple[Setting, ...]] = ()
    BESIDE: ClassVar[tuple[str, ...]] = ()  # other servers whose faults this one's clients notice

    name: str
    nodes: Callable[[], list[Row]]
    ledger: Ledger
    lane: int = 0
    opened: AsyncExitStack = field(default_factory=AsyncExitStack)  # closing it closes all connections
    _http: dict[str, Streams] = field(default_factory=dict)
    settings: Mapping[str, str] = field(default_factory=dict, kw_only=True)
    counts: Counter[str] = field(default_factory=Counter, kw_only=True)
    shared: dict[str, Any] = field(default_factory=dict, kw_only=True)

    def value_of(self, setting: Setting) -> str:
        """Return the current value of a setting."""
        return self.settings.get(setting.name, setting.default)

    def lanes(self) -> int:
        """Return how many clients send at the same time."""
        return 1

    async def open(self) -> None:
        """Connect, and create what the traffic needs in the server.  This is called before each of the next three."""

    async def send(self, number: int) -> None:
        """Send one order, and return when it is acknowledged."""
        raise NotImplementedError

    async def read_back(self, reading: Reading) -> None:
        """Fill in `reading`, and delete the orders below the ledger's floor."""

    async def consume(self) -> None:
        """Play the application that processes the orders, if the server has one."""

    async def remove(self) -> None:
        """Delete all that the traffic has in the server."""

    async def apply(self, setting: Setting, value: str) -> None:
        """Change the server option that a setting stands for, if there is one.  The client is not open yet.

        For a setting that is not at its default, this is called before the first order.  After the last order it is called
        with the default, which means: put back what was there.  A call that has failed is repeated.
        """

    async def unsettled(self) -> str:
        """Return why the server has not recovered from a fault yet, or "" if it has.  The client is not open yet."""
        return ""

    async def connect(self, node: Row, port: str = "", source: str | None = None) -> Streams:
        """Connect to a node's main port, or to the one of its other ports that is called `port`."""
        if node["pid"] is None:  # another program may have taken the port of a dead node
            raise ConnectionRefusedError(f"{node['name']} does not run")
        number = node["other_ports"][port] if port else node["port"]
        streams = await asyncio.open_connection("127.0.0.1", number, local_addr=(source, 0) if source else None)
        self.opened.callback(streams[1].transport.abort)
        return streams

    async def http(
        self,
        node: Row,
        request: str,
        body: bytes = b"",
        fields: Mapping[str, str] | None = None,
        allowed: tuple[int, ...] = (),
    ) -> Response:
        """Send a request such as "GET /" to a node.  Raises Failed for a status from 400 on that is not `allowed`."""
        if node["name"] not in self._http:
            self._http[node["name"]] = await self.connect_http(node)
        reader, writer = streams = self._http.pop(node["name"])
        head = {"host": "127.0.0.1", "content-type": "application/json", **(fields or {})}
        writer.write(b"".join(message(f"{request} HTTP/1.1", head, body, chunked=False)))
        (_, status, *_), head = await read_head(reader)
        response = Response(int(status), head, b"" if status == "204" else await read_body(reader, head))
        if head.get("connection") == "close":
            writer.close()
        else:
            self._http[node["name"]] = streams
        if response.status >= 400 and response.status not in allowed:
            detail = (
                response.body[:100].decode(errors="replace") if "text/plain" in head.get("content-type", "") else ""
            )
            raise Failed(f"{node['name']} answers {status} {detail}".strip())
        return response

    async def connect_http(self, node: Row) -> Streams:
        """Open the connection that `http` uses for a node."""
        return await self.connect(node)
