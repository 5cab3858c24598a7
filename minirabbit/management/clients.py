"""API routes that show connections and channels, and close a connection."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from minirabbit.errors import ConnectionForced
from minirabbit.management.call import Call, Needs, has_access, not_authorised, not_found
from minirabbit.management.lists import View
from minirabbit.management.objects import DONE
from minirabbit.management.views import channel_name, channel_view, connection_view

if TYPE_CHECKING:
    from minirabbit.client_socket import Client
    from minirabbit.connections.session import Session

REASON_HEADER = "X-Reason"
REASON = "Closed via management plugin"
NOT_YOURS = "User not authorised to access object"


def visible(call: Call) -> Iterator[tuple[Session, Client]]:
    """The connections that the user may see: all, those of the virtual host in the path, or the user's own."""
    vhost = call.host if "vhost" in call.request.match_info else None
    for session, client in list(call.server.clients.items()):
        if vhost is not None and session.vhost is not vhost:
            continue
        if call.may_watch(session.user):
            yield session, client


def connection_of(call: Call) -> tuple[Session, Client]:
    """The connection that the path names."""
    for session, client in call.server.clients.items():
        if session.name == call["name"]:
            check_owner(call, session.user.name if session.user else None)
            return session, client
    raise not_found()


def check_owner(call: Call, owner: str | None) -> None:
    """Raise Refused unless the connections of this user may be seen or, for DELETE, be closed.

    Everybody may do both with their own.  Those of others are seen by monitoring, and closed only by an administrator.
    """
    needs = Needs.ADMINISTRATOR if call.request.method == "DELETE" else Needs.MONITORING
    if owner != call.user.name and not has_access(call.user, needs):
        raise not_authorised(NOT_YOURS)


def connections(call: Call) -> Iterator[View]:
    """GET /api/connections."""
    for session, client in visible(call):
        yield connection_view(call.broker, session, client, call.rates)


def connection(call: Call) -> View:
    """GET one connection."""
    return connection_view(call.broker, *connection_of(call), call.rates)


def close_connection(call: Call) -> int:
    """Close a connection; its client is told why, by the header X-Reason if there is one."""
    session, _ = connection_of(call)
    return close(call, [session])


def connections_of_user(call: Call) -> list[View]:
    """GET /api/connections/username/{user}."""
    check_owner(call, call["user"])
    return [view for view in connections(call) if view["user"] == call["user"]]


def close_connections_of_user(call: Call) -> int:
    """Close all connections of a user."""
    check_owner(call, call["user"])
    return close(call, [each for each in call.server.clients if each.user and each.user.name == call["user"]])


def close(call: Call, sessions: list[Session]) -> int:
    """Close sessions with the reason of the request, cut to the length that Connection.Close can hold."""
    error = ConnectionForced(call.request.headers.get(REASON_HEADER, REASON))
    for session in sessions:
        session.close(error.code, error.text)
    return DONE


def channels(call: Call) -> Iterator[View]:
    """GET /api/channels."""
    for session, client in visible(call):
        for channel in list(session.channels.values()):
            yield channel_view(call.broker, channel, client)


def channels_of_connection(call: Call) -> list[View]:
    """GET the channels of one connection."""
    session, client = connection_of(call)
    return [channel_view(call.broker, channel, client) for channel in session.channels.values()]


def channel(call: Call) -> View:
    """GET one channel."""
    for session, client in call.server.clients.items():
        for found in session.channels.values():
            if channel_name(found) == call["name"]:
                check_owner(call, session.user.name if session.user else None)
                return channel_view(call.broker, found, client)
    raise not_found()
