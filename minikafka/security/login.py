"""SASL authentication (a login) as Kafka's requests carry it: frames in, frames out.  No sockets, no clock.

    ApiVersions         once, if the client wants to
    SaslHandshake       chooses a mechanism          an unknown one: UNSUPPORTED_SASL_MECHANISM, and the enabled ones
    SaslAuthenticate    once for each token          a wrong password: SASL_AUTHENTICATION_FAILED

The connection ends after each of these errors, and after any request that is out of this order.  Old clients send
version 0 of SaslHandshake.  Their tokens then travel in frames without a header, so they cannot be told an error.

Source: KIP-43, KIP-152; Kafka `SaslServerAuthenticator`.  Next: sockets.py reads and writes the frames.
"""

from collections.abc import Callable, Mapping
from typing import Any

from minikafka.security.plain import LoginFailed, Side
from minikafka.wire.apis import API_VERSIONS, APIS
from minikafka.wire.compile import decode
from minikafka.wire.errors import ErrorCode
from minikafka.wire.frame import RequestHeader, read_response, request_frame, request_header, response_frame
from minikafka.wire.messages.cluster import ApiVersionsRequest, ApiVersionsResponse
from minikafka.wire.messages.security import (
    SaslAuthenticateRequest,
    SaslAuthenticateResponse,
    SaslHandshakeRequest,
    SaslHandshakeResponse,
)
from minikafka.wire.types import Struct, WireError

HANDSHAKE = SaslHandshakeRequest.__api_key__
AUTHENTICATE = SaslAuthenticateRequest.__api_key__
OUR_VERSION = 1
"""The version of both requests in our own logins.  Every Kafka since 2.2 knows it."""
FRAMES_MAX = 10
"""A login needs at most five frames.  But a client could repeat an invalid ApiVersions, and never read the answers."""


class Refused(LoginFailed):
    """The server ends the connection.  It sends the frame `last` before, which may be empty."""

    def __init__(self, reason: str, last: bytes = b"") -> None:
        super().__init__(reason)
        self.last = last


def answer(header: RequestHeader, response: Struct) -> bytes:
    """Return the frame that answers the request with `header`."""
    tagged = bool(APIS[header.api_key].response_header_version(header.api_version))
    return response_frame(response, header.api_version, header.correlation_id, tagged)


def unsupported_version(header: RequestHeader) -> bytes:
    """Return the frame that tells a newer client in which versions it may send ApiVersions."""
    own = ApiVersionsResponse.Api(api_key=API_VERSIONS, min_version=0, max_version=4)
    response = ApiVersionsResponse(error_code=ErrorCode.UNSUPPORTED_VERSION, api_keys=[own])
    return response_frame(response, 0, header.correlation_id, tagged=False)


class ServerLogin:
    """The server's side of one login.

    mechanisms   for each enabled mechanism, a function that begins it
    versions     returns the response to an ApiVersions of some version
    """

    def __init__(
        self,
        mechanisms: Mapping[str, Callable[[], Side]],
        versions: Callable[[ApiVersionsRequest, int], ApiVersionsResponse],
    ) -> None:
        self.mechanisms = mechanisms
        self.versions = versions
        self._side: Side | None = None  # None until the handshake
        self._has_bare_tokens = False
        self._knows_versions = False
        self._frames = 0

    @property
    def done(self) -> bool:
        return self._side is not None and self._side.done

    def claimed_user(self) -> str:
        """Return the name that the client has given, or an empty one if it has not come that far."""
        return getattr(self._side, "claimed_user", "")

    def step(self, frame: bytes) -> bytes:
        """Return the answer to a frame of the client.  Raises Refused."""
        self._frames += 1
        if self._frames > FRAMES_MAX:
            raise Refused("too many requests came before the login")

        # An old client's token has only its size of four bytes before it.
        if self._side is not None and self._has_bare_tokens:
            try:
                token = self._side.step(frame[4:])
            except LoginFailed as error:
                raise Refused(str(error)) from None
            return len(token).to_bytes(4, "big") + token

        try:
            header = request_header(frame)
            api = APIS[header.api_key]
            if api.key == API_VERSIONS and header.api_version not in api.served:
                return unsupported_version(header)
            if api.key not in (API_VERSIONS, HANDSHAKE, AUTHENTICATE) or header.api_version not in api.served:
                raise Refused(f"{api.name} {header.api_version} came before the login")
            request, _ = decode(api.request, header.api_version, frame, header.position)
        except WireError as error:
            raise Refused(f"malformed request: {error}") from None
        return self._handshake(header, request) if self._side is None else self._token(header, request, self._side)

    def _handshake(self, header: RequestHeader, request: Any) -> bytes:
        """Answer a request that comes before the mechanism is chosen: ApiVersions or SaslHandshake."""
        if header.api_key == API_VERSIONS and not self._knows_versions:
            versions = self.versions(request, header.api_version)
            self._knows_versions = not versions.error_code
            return answer(header, versions)
        if header.api_key != HANDSHAKE:
            raise Refused(f"{APIS[header.api_key].name} came instead of SaslHandshake")
        response = SaslHandshakeResponse(mechanisms=list(self.mechanisms))
        if request.mechanism not in self.mechanisms:
            response.error_code = ErrorCode.UNSUPPORTED_SASL_MECHANISM
            raise Refused(f"the mechanism {request.mechanism[:40]!r} is not enabled", answer(header, response))
        self._side = self.mechanisms[request.mechanism]()
        self._has_bare_tokens = header.api_version == 0
        return answer(header, response)

    def _token(self, header: RequestHeader, request: Any, side: Side) -> bytes:
        """Pass the token of a SaslAuthenticate to the mechanism, and answer with its next token."""
        if header.api_key != AUTHENTICATE:
            refusal: Any = APIS[header.api_key].response()
            refusal.error_code = ErrorCode.ILLEGAL_SASL_STATE
            raise Refused(f"{APIS[header.api_key].name} came instead of SaslAuthenticate", answer(header, refusal))
        response = SaslAuthenticateResponse(error_message="", auth_bytes=b"")
        try:
            response.auth_bytes = side.step(bytes(request.auth_bytes))
        except LoginFailed as error:
            response.error_code = ErrorCode.SASL_AUTHENTICATION_FAILED
            response.error_message = f"Authentication failed: {error}"
            raise Refused(str(error), answer(header, response)) from None
        return answer(header, response)


class ClientLogin:
    """The client's side of one login.  It sends `first`, and then what `step` returns, until it is `done`."""

    def __init__(self, mechanism: str, side: Side) -> None:
        self.mechanism = mechanism
        self.side = side
        self.first = request_frame(SaslHandshakeRequest(mechanism=mechanism), OUR_VERSION, 0)
        self._is_agreed = False

    @property
    def done(self) -> bool:
        return self.side.done

    def step(self, frame: bytes) -> bytes:
        """Return the request that follows a frame of the server.  Raises LoginFailed."""
        try:
            token = self._token_in(frame)
        except WireError as error:
            raise LoginFailed(f"malformed response: {error}") from None
        return request_frame(SaslAuthenticateRequest(auth_bytes=self.side.step(token)), OUR_VERSION, 0)

    def _token_in(self, frame: bytes) -> bytes:
        """Return the server's token.  The response to the handshake has none, and gives an empty one."""
        if self._is_agreed:
            _, response = read_response(frame, SaslAuthenticateResponse, OUR_VERSION)
            if response.error_code:
                raise LoginFailed(f"the server says {response.error_message!r:.200}")
            return bytes(response.auth_bytes)
        _, offer = read_response(frame, SaslHandshakeResponse, OUR_VERSION)
        if offer.error_code:
            raise LoginFailed(f"{self.mechanism} is not among the listener's mechanisms {offer.mechanisms!r:.200}")
        self._is_agreed = True
        return b""
