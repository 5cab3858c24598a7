"""One connection to a broker, over which client and broker have agreed on versions.

    connect ── ApiVersions ──> the versions of every API there ── ask(request) ──> the response

A client talks to brokers older and newer than itself.  For each API it uses the newest version that both know (KIP-35).
Encoding leaves out the fields that a version lacks; see wire/types.py.  Requests may be pipelined, and the broker
answers in order.

Source: KIP-35, KIP-511.  This builds on network/peer_link.py, which our nodes use among themselves with fixed versions.
"""

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from minikafka.network.peer_link import PeerLink, dial
from minikafka.security.sockets import UNPROTECTED, Dialler
from minikafka.wire.apis import API_VERSIONS, APIS, Api
from minikafka.wire.errors import ErrorCode, KafkaError, error_named
from minikafka.wire.frame import request_frame
from minikafka.wire.messages.cluster import ApiVersionsRequest, ApiVersionsResponse
from minikafka.wire.types import NEVER, Struct

if TYPE_CHECKING:
    from serving.open_connections import OpenConnections

SOFTWARE = ("mini-kafka", "0.19.0")
"""What the client announces.  The version is not looked up, so that a simulation sends the same bytes everywhere."""
HELLO_VERSION = 3
"""The version of our ApiVersions request.  Every broker since 2.4 knows it."""

NEWEST = {"Produce": 12}
"""Limits on the versions that this client uses.  It produces to topics by name, but Produce 13 needs topic ids."""

Versions = dict[int, tuple[int, int]]  # API key -> its first and last version


class ClientConnection(PeerLink):
    """A connection opened by `connect`.  Once it is lost, every request fails with the retriable NETWORK_EXCEPTION."""

    def __init__(self, connections: OpenConnections, client_id: str, on_lost: Callable[[PeerLink], None]) -> None:
        super().__init__(connections, client_id, on_lost)
        self.versions: Versions = {API_VERSIONS: (HELLO_VERSION, HELLO_VERSION)}

    def version_for(self, api: Api) -> int:
        """Return the newest version that both sides know.  Raises KafkaError(UNSUPPORTED_VERSION)."""
        ours = api.request.__versions__ if api.offered == NEVER else api.offered
        first, last = self.versions.get(api.key, (1, 0))  # an empty range if the broker lacks the API
        lowest = max(first, api.request.__versions__.first)
        highest = min(last, NEWEST.get(api.name, ours.last or 0))
        if lowest > highest:
            raise KafkaError(ErrorCode.UNSUPPORTED_VERSION, f"the broker supports none of our versions of {api.name}")
        return highest

    async def ask(self, request: Any, timeout_s: float) -> Any:
        """Return the response to `request`.  Raises KafkaError: NETWORK_EXCEPTION, REQUEST_TIMED_OUT, UNSUPPORTED_VERSION."""
        future: asyncio.Future[Any] = self.loop.create_future()

        def answered(response: Struct | None) -> None:
            if not future.done():
                future.set_result(response)

        self.call(request, answered)
        try:
            async with asyncio.timeout(timeout_s):
                response = await future
        except TimeoutError:
            # Responses come in order, so later requests would wait behind this one.  Close the connection.
            self.abort("no answer in time")
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, f"no answer within {timeout_s:g} s") from None
        if response is None:
            raise KafkaError(ErrorCode.NETWORK_EXCEPTION)
        return response

    def call(self, request: Any, answered: Callable[[Any], None]) -> None:
        """Send `request` in the version agreed on.  Raises KafkaError(UNSUPPORTED_VERSION)."""
        if not self.is_open or self.closing:
            answered(None)
            return
        api = APIS[request.__api_key__]
        self.call_in(self.version_for(api), request, answered)

    def send_without_response(self, request: Any) -> None:
        """Send a request that gets no response: Produce with acks=0.  Raises KafkaError."""
        if not self.is_open or self.closing:
            raise KafkaError(ErrorCode.NETWORK_EXCEPTION)
        version = self.version_for(APIS[request.__api_key__])
        self.write(request_frame(request, version, self.next_correlation(), self.client_id))


async def connect(
    host: str,
    port: int,
    client_id: str,
    on_lost: Callable[[PeerLink], None],
    timeout_s: float,
    dialler: Dialler = UNPROTECTED,
) -> ClientConnection:
    """Dial, log in if `dialler` says so, and agree on versions.  Raises OSError, TimeoutError, KafkaError."""
    async with asyncio.timeout(timeout_s):
        connection = await dial(ClientConnection, host, port, client_id, on_lost, dialler)
        try:
            name, version = SOFTWARE
            hello = ApiVersionsRequest(client_software_name=name, client_software_version=version)
            response: ApiVersionsResponse = await connection.ask(hello, timeout_s)
            if response.error_code:
                raise KafkaError(error_named(response.error_code))
        except BaseException:
            connection.abort("no agreement")
            raise
    connection.versions = {each.api_key: (each.min_version, each.max_version) for each in response.api_keys}
    return connection
