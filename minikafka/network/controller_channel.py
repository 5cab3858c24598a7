"""How a broker asks the active controller, wherever it is at the moment.

The controllers are the *voters* of a Raft group.  Only its leader, the active controller, answers.  The others, the
*standbys*, say NOT_CONTROLLER, and the next one is tried.

Every request (a heartbeat, an ISR change, a client's CreateTopics) travels in an Envelope (KIP-590).  The Envelope has its
own error code, so NOT_CONTROLLER does not depend on the request inside.  A node that is also a controller passes the same
request to itself, without a socket.

Heartbeats are sent to the standbys too (`tell_standbys`).  So the next active controller already knows which brokers
are alive.

A request that got no response may have been carried out, so it must be safe to repeat.  Registrations, heartbeats and ISR
proposals are safe.  For a client's admin call, the client decides.

Source: KIP-590; Kafka `NodeToControllerChannelManager`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Protocol

from minikafka.network.peer_link import PeerLink, connect
from minikafka.security.sockets import UNPROTECTED, Dialler
from minikafka.wire.apis import APIS
from minikafka.wire.compile import decode, encode
from minikafka.wire.errors import ErrorCode
from minikafka.wire.frame import request_frame, request_header
from minikafka.wire.messages.controller import EnvelopeRequest, EnvelopeResponse

SIZE_BYTES = 4
RETRY_S = 0.05
"""The pause before the next voter is tried.  An election takes longer than a request."""
DOUBT_S = 1.0
"""After this much silence from a voter, a request checks whether another voter has become the active controller."""
UNANSWERED_MAX = 10
"""The number of unanswered heartbeats at which the connection to a standby is aborted."""


class ControllerUnavailable(Exception):
    """No controller answered in time."""


class LocalController(Protocol):
    """The controller of this very process, if there is one."""

    def is_active(self) -> bool: ...

    def request(self, request: Any, respond: Callable[[Any], None]) -> None:
        """Handle `request` and call `respond(response)`.  The response is None if this controller is no longer active."""


def wrap(request: Any) -> EnvelopeRequest:
    """Return an Envelope that holds `request` with its header, as it would be on the wire."""
    frame = request_frame(request, APIS[request.__api_key__].newest, correlation_id=0)
    return EnvelopeRequest(request_data=frame[SIZE_BYTES:], client_host_address=b"")


def unwrap(envelope: EnvelopeRequest) -> Any:
    """Return the request inside `envelope`.  Raises WireError."""
    header = request_header(envelope.request_data, position=0)
    request, _ = decode(APIS[header.api_key].request, header.api_version, envelope.request_data, header.position)
    return request


def wrap_answer(response: Any) -> EnvelopeResponse:
    """Return the response to an Envelope.  A `response` of None becomes NOT_CONTROLLER."""
    if response is None:
        return EnvelopeResponse(error_code=ErrorCode.NOT_CONTROLLER, response_data=None)
    return EnvelopeResponse(response_data=encode(response, APIS[response.__api_key__].newest))


def ignore(response: Any) -> None:
    """Ignore the response of a standby, which is NOT_CONTROLLER."""


async def unless_silent(
    link: PeerLink, answer: asyncio.Future[Any], patience_s: float | None, waits_on: Callable[[], bool] = lambda: False
) -> Any:
    """Return `answer`.  Raises TimeoutError if no byte of it arrives for `patience_s`, unless `waits_on()` is true.

    The whole response may take longer, for example a snapshot over a slow link.  `waits_on` is called after each such
    silence, and returns whether to keep waiting all the same.
    """
    received_bytes = 0
    while True:
        await asyncio.wait([answer], timeout=patience_s)
        if answer.done():
            return answer.result()
        if link.partly_received <= received_bytes and not waits_on():
            raise TimeoutError
        received_bytes = link.partly_received


class ControllerChannel:
    """Sends the requests of one broker to whichever controller is active.

    voters    id -> (host, port) to dial
    me        this node's id
    local     this node's own controller, if it has one
    dialler   opens the connections, with TLS and SASL if the controllers ask for these
    """

    def __init__(
        self,
        voters: Mapping[int, tuple[str, int]],
        me: int,
        local: LocalController | None,
        dialler: Dialler = UNPROTECTED,
    ) -> None:
        self.voters = dict(voters)
        self.me = me
        self.local = local
        self.dialler = dialler
        self.active: int | None = None
        """The id of the controller that answered last."""
        self.informed: ControllerChannel | None = None
        """The broker's channel for heartbeats, which is always in use and so knows the active controller.

        A request without a time limit per voter gives up on a silent voter once that channel has found another one active.
        """
        self.on_no_majority: Callable[[], None] = lambda: None
        self._refusing: set[int] = set()  # the voters that have refused the last connection
        self._links: dict[int, PeerLink] = {}
        self._dialling: dict[int, asyncio.Lock] = {voter: asyncio.Lock() for voter in self.voters}
        self._order = sorted(self.voters)
        self._next = 0
        self._standby_dials: dict[int, asyncio.Task[None]] = {}  # the standbys that `tell_standbys` is dialling

    async def call(self, request: Any, timeout_s: float, *, try_s: float | None = None) -> Any:
        """Send `request` to the active controller and return its response.  Raises ControllerUnavailable.

        try_s   how long one controller may be silent before the next is asked; only for requests that are safe to
                repeat.  A response that is still arriving does not count as silence
        """
        try:
            async with asyncio.timeout(timeout_s):
                while True:
                    voter = self._choose()
                    response = await self._ask(voter, request, try_s)
                    if response is not None:
                        self.active = voter
                        return response
                    if self.active == voter:
                        self.active = None
                    is_only_voter = voter == self.me and len(self.voters) == 1  # its election takes only an fsync
                    await asyncio.sleep(RETRY_S / 10 if is_only_voter else RETRY_S)
        except TimeoutError:
            raise ControllerUnavailable(f"no controller answered within {timeout_s:g} s") from None

    def has_no_majority(self) -> bool:
        """Return whether so many voters refuse connections that the others cannot have an active controller."""
        return 2 * len(self._refusing) >= len(self.voters)

    def voters_named(self) -> str:
        """Return the controllers for the log, in the form of controller.quorum.voters."""
        return ",".join(f"{voter}@{host}:{port}" for voter, (host, port) in self.voters.items())

    def _active_id(self) -> int | None:
        """Return the id of the active controller, or None if it is not known."""
        return self.me if self.local is not None and self.local.is_active() else self.active

    def _choose(self) -> int:
        """Return the voter to ask: the active controller if it is known, and otherwise each voter in turn."""
        if (known := self._active_id()) is not None:
            return known
        self._next += 1
        return self._order[self._next % len(self._order)]

    async def _ask(self, voter: int, request: Any, try_s: float | None) -> Any:
        """Ask one voter once.  Return its response, or None if it is not active or cannot be reached."""
        future: asyncio.Future[Any] = asyncio.get_running_loop().create_future()

        def answered(response: Any) -> None:
            if not future.done():
                future.set_result(response)

        if voter == self.me:
            if self.local is None or not self.local.is_active():
                return None
            self.local.request(request, answered)
            return await future

        link: PeerLink | None = None
        try:
            async with asyncio.timeout(try_s):
                link = await self._link(voter)
            link.call(wrap(request), answered)
            informed = self.informed
            if try_s is None and informed is not None:
                envelope = await unless_silent(link, future, DOUBT_S, lambda: informed.active in (None, voter))
            else:
                envelope = await unless_silent(link, future, try_s)
        except (OSError, TimeoutError):
            if link is not None:
                link.abort("no answer in time")
            return None

        if envelope is None or envelope.error_code or envelope.response_data is None:
            return None
        api = APIS[request.__api_key__]
        response, _ = decode(api.response, api.newest, envelope.response_data)
        return response

    def tell_standbys(self, request: Any) -> None:
        """Send `request` to every controller except the one that answered last, without waiting for the responses.

        One of them may have become active since, even this node's own, while `call` still waits for the old one.
        """
        for voter in self._order:
            if voter == self.active:
                continue
            if voter == self.me:
                if self.local is not None:
                    self.local.request(request, ignore)
                continue
            link = self._links.get(voter)
            if link is None:
                if voter not in self._standby_dials:
                    self._standby_dials[voter] = asyncio.create_task(
                        self._dial_standby(voter), name=f"dialling {voter}"
                    )
            elif len(link) < UNANSWERED_MAX:
                link.call(wrap(request), ignore)
            else:
                link.abort("it does not answer")

    async def _dial_standby(self, voter: int) -> None:
        """Connect to a standby, so that the next `tell_standbys` reaches it."""
        try:
            await self._link(voter)
        except (OSError, TimeoutError):
            pass
        finally:
            del self._standby_dials[voter]

    async def _link(self, voter: int) -> PeerLink:
        """Return the connection to a voter, and open it if needed.  Raises OSError, TimeoutError."""
        async with self._dialling[voter]:
            link = self._links.get(voter)
            if link is None or not link.is_open:
                host, port = self.voters[voter]
                try:
                    link = await connect(
                        host, port, f"broker-{self.me}", partial(self._lost, voter), dialler=self.dialler
                    )
                except ConnectionRefusedError:
                    self._refusing.add(voter)
                    if self.has_no_majority():
                        self.on_no_majority()
                    raise
                self._refusing.discard(voter)
                self._links[voter] = link
        return link

    def _lost(self, voter: int, link: PeerLink) -> None:
        if self._links.get(voter) is link:
            del self._links[voter]
        if self.active == voter:
            self.active = None

    def close(self) -> None:
        for task in self._standby_dials.values():
            task.cancel()
        for link in list(self._links.values()):
            link.close()
