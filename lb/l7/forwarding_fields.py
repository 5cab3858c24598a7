"""The fields that tell a backend who the client is, since the backend's own peer is the balancer.

    X-Forwarded-For: 203.0.113.9        X-Forwarded-Proto: https        X-Forwarded-Host: example.org
    Forwarded: for=203.0.113.9;proto=https;host="example.org"           Via: 1.1 mini-lb

Any client can send such fields itself.  They are kept and extended if the peer is among `trusted_proxies`, and otherwise they
are dropped, so a backend can believe what it gets.  Trace context (traceparent, tracestate) passes like any other field.

Sources: RFC 7239; RFC 9110 §7.6.3 (Via).
"""

from ..config.values import Address
from ..frontend import Frontend
from ..legs.client_leg import is_among
from ..wire.heads import CLAIMS, Fields, RequestHead, fields_in, without
from ..wire.proxy_protocol import Endpoints

CHAINS = (b"x-forwarded-for", b"forwarded")
LINES = (
    b"X-Forwarded-For: %b\r\nX-Forwarded-Proto: %b\r\nX-Forwarded-Host: %b\r\n"
    b'Forwarded: for=%b;proto=%b;host="%b"\r\nVia: %b mini-lb\r\n'
)


class Caller:
    """The peer of one connection.  The fields that describe it are made once, and not for every request."""

    __slots__ = (
        "_authority",
        "_block",
        "_fields",
        "_frontend",
        "_trusted",
        "address",
        "endpoints",
        "logged_in",
        "secure",
    )

    def __init__(self, endpoints: Endpoints, secure: bool) -> None:
        self.endpoints = endpoints
        self.secure = secure
        self.address = endpoints[0][0].encode()
        self.logged_in = False  # whether a backend may know the user by the connection alone: see forward.py
        self._frontend: Frontend | None = None
        self._authority = b""
        self._trusted = False
        self._block = b""
        self._fields: Fields = ()  # of `_block`, once they have been needed

    @property
    def own_authority(self) -> bytes:
        """The address that the client has connected to, for a request that names no host."""
        return str(Address(*self.endpoints[1])).encode()

    def block(self, head: RequestHead, frontend: Frontend) -> bytes:
        """Return X-Forwarded-For and the other header lines that describe this peer.  They are cached for each connection."""
        if frontend is not self._frontend or head.authority != self._authority:
            self._frontend = frontend
            self._authority = head.authority
            proxies = frontend.settings.trusted_proxies
            if proxies or self._trusted:
                self._trusted = is_among(self.endpoints[0][0], proxies)
            scheme = b"https" if self.secure else b"http"
            host = head.authority or self.own_authority
            node = self.address if ":" not in self.endpoints[0][0] else b'"[%b]"' % self.address
            self._block = LINES % (self.address, scheme, host, node, scheme, host, head.version)
            self._fields = ()
        return self._block

    def forwarding(self, head: RequestHead, frontend: Frontend) -> tuple[bytes, Fields]:
        """Return the address of the client behind all trusted proxies, and the fields of `head` for a backend."""
        block = self.block(head, frontend)
        self._fields = self._fields or fields_in(block)
        if not head.values or not CLAIMS.search(b"\n" + b"\n".join(head.values)):
            return self.address, head.fields + self._fields
        if not self._trusted:
            return self.address, self.believable(head.fields) + self._fields
        fields = without(head.fields, set(CHAINS))
        for name, value in self._fields:
            earlier = head.values.get(name.lower())
            if not earlier or name == b"Via":
                fields += ((name, value),)
            elif name.lower() in CHAINS:
                fields += ((name, earlier + b", " + value),)
        chain = head.values.get(b"x-forwarded-for", b"").decode("latin-1")
        return frontend.proxies.client(self.address.decode(), chain).encode(), fields

    def value_of(self, head: RequestHead, name: bytes) -> bytes | None:
        """Return the field `name` of `head`.  A forwarding field that is dropped has the value that the balancer writes."""
        if self._trusted or not CLAIMS.match(b"\n" + name):
            return head.values.get(name)
        return next((value for own, value in fields_in(self._block) if own.lower() == name), None)

    def believable(self, fields: Fields) -> Fields:
        """Return `fields` without those that claim who the client is, unless the peer is trusted."""
        return tuple(field for field in fields if self._trusted or not CLAIMS.match(b"\n" + field[0].lower()))
