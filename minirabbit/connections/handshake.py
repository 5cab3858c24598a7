"""The AMQP handshake as a state table: authentication, negotiation of limits, and the choice of a virtual host.

    client                                   server
    "AMQP" 0 0 9 1              ------->
                                <-------     Connection.Start     what I am, and how you may log in
    Connection.StartOk          ------->                          what I am, my name and my password
                                <-------     Connection.Tune      the limits that I propose
    Connection.TuneOk           ------->                          the limits that we use
    Connection.Open             ------->                          the virtual host that I want
                                <-------     Connection.OpenOk
    now channels may be opened

A client that fails here is not trusted.  Only three mistakes are reported with Connection.Close: a refused login, if the
client says that it understands this, a limit outside ours, and a virtual host that it may not open.  After any other
one the server stays silent for three seconds and closes the socket, which makes it slow to try many passwords.

Source: AMQP 0-9-1, section 2.2.4, and the grammar of class `connection`; https://www.rabbitmq.com/docs/auth-notification.
"""

import logging
from collections.abc import Callable
from functools import lru_cache
from typing import TYPE_CHECKING, Any, NamedTuple

from minirabbit import PRODUCT, RABBIT_VERSION
from minirabbit.errors import AmqpError, ChannelFault, LoginRefused, NotAllowed, SyntaxFault
from minirabbit.wire.declaring import Method
from minirabbit.wire.methods import (
    METHODS,
    ConnectionOpen,
    ConnectionOpenOk,
    ConnectionStart,
    ConnectionStartOk,
    ConnectionTune,
    ConnectionTuneOk,
    ConnectionUpdateSecret,
    ConnectionUpdateSecretOk,
)
from minirabbit.wire.reader import PROTOCOL_HEADER
from minirabbit.wire.types import decode_entries

if TYPE_CHECKING:
    from minirabbit.connections.session import Session

_logger = logging.getLogger("minirabbit")

NEW = "new"
STARTING = "starting"
TUNING = "tuning"
OPENING = "opening"
RUNNING = "running"
"""The states, named as RabbitMQ shows them.  In the first one the protocol header is not complete."""

HEADERS = {PROTOCOL_HEADER, b"AMQP\x01\x01\x00\x09", b"AMQP\x01\x01\x09\x01"}
"""The protocol headers that begin a connection: that of 0-9-1 and two older spellings of it."""
AMQP_1_HEADERS = {b"AMQP\x00\x01\x00\x00", b"AMQP\x02\x01\x00\x00", b"AMQP\x03\x01\x00\x00"}
"""The protocol headers of AMQP 1.0: plain, before TLS, and before SASL."""
NO_AMQP_1 = (
    "The client speaks AMQP 1.0, and minirabbit only AMQP 0-9-1.  Use a client for 0-9-1, such as pika or amqp091-go.  "
    "On https://www.rabbitmq.com/tutorials, choose the tutorials for AMQP 0-9-1."
)

CAPABILITIES = (
    "publisher_confirms",
    "exchange_exchange_bindings",
    "basic.nack",
    "consumer_cancel_notify",
    "connection.blocked",
    "consumer_priorities",
    "authentication_failure_close",
    "per_consumer_qos",
    "direct_reply_to",
)
"""RabbitMQ's extensions of the protocol.  Clients look here before they use one of them."""

SILENCE_MS = 3000
"""How long the server stays silent before it closes the socket, after an error that it does not report."""


def read_plain(response: bytes) -> tuple[str, str]:
    """Return the name and the password of a PLAIN response; each follows a zero byte.  Raises SyntaxFault."""
    parts = response.split(b"\0")
    if len(parts) != 3:
        raise SyntaxFault("a response of PLAIN has three parts")
    _, name, password = parts
    return text(name), text(password)


def read_amqplain(response: bytes) -> tuple[str, str]:
    """Return the name and the password of an AMQPLAIN response, a field table without its length.  Raises SyntaxFault."""
    table = decode_entries(response)
    name = table.get("LOGIN")
    password = table.get("PASSWORD")
    if not isinstance(name, str) or not isinstance(password, str):
        raise SyntaxFault("a response of AMQPLAIN has the entries LOGIN and PASSWORD")
    return name, password


MECHANISMS = {"PLAIN": read_plain, "AMQPLAIN": read_amqplain}
"""The ways to log in."""


def text(octets: bytes) -> str:
    """Decode bytes as UTF-8; invalid bytes are preserved."""
    return octets.decode("utf-8", "surrogateescape")


# -- the steps: one method in, the reply out ----------------------------------------------------------------------------


def log_in(session: Session, given: ConnectionStartOk) -> ConnectionTune:
    """Check the client's name and password, and propose our limits.  Raises LoginRefused."""
    session.client_properties = given.client_properties
    capabilities = given.client_properties.get("capabilities")
    session.capabilities = capabilities if isinstance(capabilities, dict) else {}
    read = MECHANISMS.get(given.mechanism)
    if read is None or given.mechanism not in session.broker.settings.auth_mechanisms.values():
        raise ChannelFault(f"there is no login mechanism '{given.mechanism}'")
    session.mechanism = given.mechanism
    name, password = read(given.response)
    session.user = session.broker.users.log_in(name, password, session.is_local)
    if session.user is None:
        reason = session.broker.users.refusal_reason(name, session.is_local)
        _logger.warning("%s: %s login refused for user %.100r: %s", session.name, given.mechanism, name, reason)
        raise LoginRefused(
            f"Login was refused using authentication mechanism {given.mechanism}. For details see the broker logfile."
        )
    return ConnectionTune(session.channel_max, session.frame_max, session.broker.settings.heartbeat)


def agree_on_limits(session: Session, given: ConnectionTuneOk) -> None:
    """Accept the client's limits: it may lower `channel_max` and `frame_max`, and it chooses `heartbeat`.

    A maximum of 0 means "no limit", and so counts as higher than ours.  Raises NotAllowed.
    """
    for name, least in (("channel_max", 0), ("frame_max", session.broker.version.frame_max_least)):
        ours = getattr(session, name)
        theirs = getattr(given, name)
        if theirs and theirs < least:
            raise NotAllowed(f"negotiated {name} = {theirs} is lower than the minimum allowed value ({least})")
        if ours and not 0 < theirs <= ours:
            no_limit = "" if theirs else " (no limit)"
            raise NotAllowed(
                f"negotiated {name} = {theirs}{no_limit} is higher than the maximum allowed value ({ours})"
            )
    session.use_limits(given.channel_max, given.frame_max, given.heartbeat)


def open_virtual_host(session: Session, given: ConnectionOpen) -> ConnectionOpenOk:
    """Open the virtual host that the client chose, if its rights and the limits allow that.  Raises NotAllowed."""
    name = given.virtual_host
    user = session.user
    assert user is not None
    vhost = session.broker.virtual_hosts.get(name)
    if vhost is None:
        raise NotAllowed(f"vhost {name} not found")
    if name not in user.permissions:
        raise NotAllowed(f"access to vhost '{name}' refused for user '{user.name}'")

    # The node, the virtual host and the user may each have a limit.  Only connections that are open count for it.
    sessions = session.broker.sessions
    limit = session.broker.settings.connection_max
    if len(sessions) > limit:
        on_node = sum(1 for other in sessions if other.vhost is not None)
        if on_node >= limit:
            raise NotAllowed(f"connection refused: node connection limit ({limit}) is reached")
    limit = vhost.limits.get("max-connections", -1)
    if limit >= 0:  # a negative number is no limit
        in_vhost = sum(1 for other in sessions if other.vhost is vhost)
        if in_vhost >= limit:
            raise NotAllowed(
                f"access to vhost '{name}' refused for user '{user.name}': connection limit ({limit}) is reached"
            )
    if user.limits:
        of_user = sum(1 for other in sessions if other.user is user and other.vhost is not None)
        user.check_connections(of_user)

    session.enter(vhost)
    return ConnectionOpenOk()


def update_secret(session: Session, given: ConnectionUpdateSecret) -> ConnectionUpdateSecretOk:
    """Accept and ignore a renewed token.  Only passwords are used here, and they do not expire."""
    return ConnectionUpdateSecretOk()


class Step(NamedTuple):
    """What a method does in one state, and the state after it."""

    run: Callable[[Session, Any], Method | None]
    next_state: str


STEPS: dict[tuple[str, type[Method]], Step] = {
    # state    received                      what it does       next state
    (STARTING, ConnectionStartOk): Step(log_in, TUNING),
    (TUNING, ConnectionTuneOk): Step(agree_on_limits, OPENING),
    (OPENING, ConnectionOpen): Step(open_virtual_host, RUNNING),
    (RUNNING, ConnectionUpdateSecret): Step(update_secret, RUNNING),
}
"""Every method of class `connection` that may come, apart from Close and CloseOk, which may always come."""


class Handshake:
    """The progress of a connection's handshake.  `state` is NEW, STARTING, TUNING, OPENING or RUNNING."""

    __slots__ = ("_header", "is_amqp_1", "state")

    def __init__(self) -> None:
        self.state = NEW
        self.is_amqp_1 = False
        self._header = b""

    def read_protocol_header(self, data: bytes) -> tuple[bool | None, bytes]:
        """Take the first eight bytes.

        Returns whether they are right, or None while they are not complete, and the bytes after them.
        """
        self._header += data
        if len(self._header) < len(PROTOCOL_HEADER):
            return None, b""
        header = self._header[: len(PROTOCOL_HEADER)]
        rest = self._header[len(PROTOCOL_HEADER) :]
        self._header = b""
        self.state = STARTING
        self.is_amqp_1 = header in AMQP_1_HEADERS
        return header in HEADERS, rest

    def take(self, session: Session, payload: bytes) -> Method | None:
        """Carry out a method of class `connection`; returns the reply.  Raises ChannelFault if it may not come now."""
        method = METHODS.get(payload[:4])
        step = STEPS.get((self.state, method)) if method is not None else None
        if method is None or step is None:
            raise ChannelFault(f"unexpected method in connection state {self.state}")
        reply = step.run(session, method.decode(payload))
        self.state = step.next_state
        return reply

    def tells(self, session: Session, error: AmqpError) -> bool:
        """Whether this error is reported to the client.  If not, the server stays silent."""
        if self.state == RUNNING:
            return True
        if self.state in (TUNING, OPENING) and isinstance(error, NotAllowed):
            return True
        return isinstance(error, LoginRefused) and session.understands("authentication_failure_close")


@lru_cache(maxsize=8)
def start(cluster_name: str, mechanisms: str, version: str = RABBIT_VERSION) -> bytes:
    """The frame of the server's first method: what it is, what it can do, and how one may log in."""
    properties: dict[str, Any] = {
        "capabilities": dict.fromkeys(CAPABILITIES, True),
        "cluster_name": cluster_name,
        "copyright": "minirabbit, MIT licence",
        "information": "Licensed under the MIT licence.",
        "platform": "Python",
        "product": PRODUCT,
        "version": version,
    }
    return ConnectionStart(0, 9, properties, mechanisms.encode(), b"en_US").frame(0)
