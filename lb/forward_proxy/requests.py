"""A client of the forward proxy: how its requests are read, and what is taken out of them.

A reverse proxy tells its backends who the client is.  A forward proxy does not trust its servers, so it does the opposite.

Source: RFC 9112 §3.2.2 and §3.2.3 (the two forms of a target); RFC 9110 §7.6.3 (Via), §11.7 (Proxy-Authorization).
"""

import re
from dataclasses import replace

from ..config.pools import Timeouts
from ..frontend import Port
from ..l7.client_connection import ClientConnection
from ..l7.edits import without_names
from ..l7.exchange import Exchange
from ..l7.forward import Forward
from ..l7.forwarding_fields import Caller
from ..l7.interfaces import Downstream, Failure
from ..legs.leg import Leg
from ..wire.heads import CLAIMS, BadMessage, Body, Fields, RequestHead, ResponseHead, without
from ..wire.http1 import parse_request
from ..wire.reader import Reader
from .connecting import ProxyFrontend
from .destinations import destination_of, is_listed
from .steps import ESTABLISHED, ProxyForward, Tunnel

CONNECT = re.compile(rb"CONNECT ([^\s/?]+:\d+)( HTTP/\d\.\d\r\n)")


def parse_proxy_request(data: bytes) -> RequestHead:
    """Parse the head of a request that names its destination in the request line.  Raises BadMessage."""
    if connect := CONNECT.match(data):
        return _parse_connect(data, connect)

    _method, _, after_method = data.partition(b" ")
    scheme = after_method[: len(b"https://")].lower()
    if scheme == b"https://":
        raise BadMessage(
            400, "this forward proxy does not begin TLS itself; for https://, send CONNECT with a host and a port"
        )
    if not scheme.startswith(b"http://") or data.startswith(b"CONNECT "):
        raise BadMessage(400, "this is a forward proxy; it takes a URL with http://, or CONNECT with a host and a port")
    return parse_request(data)


def _parse_connect(data: bytes, request_line: re.Match[bytes]) -> RequestHead:
    """Parse a CONNECT request.  Its fields have the rules of any request, so it is parsed as a GET.  Raises BadMessage."""
    authority, end_of_line = request_line.groups()
    field_lines = data[request_line.end() :]
    if b"\nhost:" not in data.lower():  # simple clients leave it out
        field_lines = b"Host: %b\r\n%b" % (authority, field_lines)
    head = parse_request(b"GET http://%b/%b%b" % (authority, end_of_line, field_lines))
    if head.length != 0:
        raise BadMessage(400, "a CONNECT request has no body")

    # After a refusal, what the client has sent for the tunnel must not be read as a further request.
    return replace(head, method=b"CONNECT", line=request_line.group().rstrip(), keep_alive=False)


def _without_client_fields(fields: Fields) -> Fields:
    """Return `fields` without those that name the client or are meant for a proxy."""
    kept = without_names(fields, [b"proxy-authorization"])
    return tuple((name, value) for name, value in kept if not CLAIMS.match(b"\n" + name.lower()))


class ProxyExchange(Exchange):
    """One request to a forward proxy.  The list of destinations comes before the cache, and before any look-up."""

    __slots__ = ("_destination",)

    def route(self) -> None:
        """Check the request's destination.  Then open a tunnel for a CONNECT, and forward any other request."""
        request = self.request
        head = request.head
        frontend = request.frontend
        assert isinstance(frontend, ProxyFrontend)
        destination = destination_of(head.authority)
        if destination is None:
            self.refuse(Failure(400, "the host or the port is malformed"))
        elif not is_listed(frontend.proxy.destinations, destination):
            self.refuse(Failure(403, "this host and port are not among the destinations"))
        elif head.method == b"CONNECT":
            self.upstream = Tunnel(self, frontend, destination)
            self.upstream.start()
        else:
            self._destination = destination
            request.fields = (*_without_client_fields(head.fields), (b"Via", head.version + b" mini-lb"))
            request.added_response_fields += ((b"Via", b"1.1 mini-lb"),)
            super().route()

    def new_forward(self, respond_to: Downstream) -> Forward:
        self.forward = ProxyForward(self, respond_to, self._destination)
        return self.forward

    def request_end(self, trailers: Fields) -> None:
        super().request_end(_without_client_fields(trailers))

    def response_head(self, head: ResponseHead, body: Body | None) -> None:
        if b"proxy-authenticate" in head.values:  # a browser would ask its user for the password of this proxy
            head = replace(head, fields=without(head.fields, {b"proxy-authenticate"}))
        super().response_head(head, body)


class ProxyConnection(ClientConnection):
    """A client of a listener with `forward_proxy`."""

    __slots__ = ()
    exchange_type = ProxyExchange

    def __init__(self, port: Port) -> None:
        super().__init__(port)
        self._reader = Reader(parse_proxy_request, parse_proxy_request)

    def opened(self) -> None:
        # The client's URLs have http://, even if it reaches the proxy by TLS.
        self._caller = Caller(self.endpoints, secure=False)

    def send_upgrade(self, head: ResponseHead, fields: Fields, upstream: Leg, timeouts: Timeouts) -> None:
        """Begin a tunnel.  The response to a CONNECT has no Upgrade field, unlike that for a WebSocket."""
        if head is ESTABLISHED:
            self.post(self._encode(head, fields))
            self.early_input = self._reader.buffer
            self._reader.buffer = b""
            self.join(upstream, timeouts)
        else:
            super().send_upgrade(head, fields, upstream, timeouts)
