"""API routes that show connections and channels, and close a connection."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from minirabbit.management.call import Call, Needs, has_access, not_authorised, not_found
from minirabbit.management.objects import DONE, missing
from minirabbit.management.reports import close_sessions
from minirabbit.management.views import View, channel_name, channel_view, connection_view, online_of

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
        if call.may_watch(session.user.name if session.user else ""):
            yield session, client


def visible_elsewhere(call: Call, subject: str) -> Iterator[View]:
    """The connections or the channels on other nodes that the user may see, by the rule of `visible`."""
    vhost = call.request.match_info.get("vhost")
    for view in call.reports[subject].values():
        if vhost in (None, view["vhost"]) and call.may_watch(view["user"]):
            yield view


def named_elsewhere(call: Call, subject: str) -> View | None:
    """Return the connection or the channel that the path names, if it is on another node."""
    view: View | None = call.reports[subject].get(call["name"])
    if view is not None:
        check_owner(call, view["user"])
    return view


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
    yield from visible_elsewhere(call, "connections")


def connection(call: Call) -> View:
    """GET one connection."""
    return named_elsewhere(call, "connections") or connection_view(call.broker, *connection_of(call), call.rates)


def close_connection(call: Call) -> int:
    """Close a connection; its client is told why, by the header X-Reason if there is one."""
    return close(call, [connection(call)["node"]], "name", call["name"])


def connections_of_user(call: Call) -> list[View]:
    """GET /api/connections/username/{user}."""
    check_owner(call, call["user"])
    return [view for view in connections(call) if view["user"] == call["user"]]


def close_connections_of_user(call: Call) -> int:
    """Close all connections of a user."""
    check_owner(call, call["user"])
    online = [node for node, is_online in online_of(call.broker).items() if is_online]
    return close(call, online, "user", call["user"])


def close(call: Call, nodes: list[str], field: str, value: str) -> int:
    """Close the connections of these nodes whose `field` ("name" or "user") has this value."""
    reason = call.request.headers.get(REASON_HEADER, REASON)
    for node in nodes:
        if node == call.broker.settings.node_name:
            close_sessions(call.server, field, value, reason)
        else:
            call.tell(node, "close", field, value, reason)
    return DONE


def channels(call: Call) -> Iterator[View]:
    """GET /api/channels."""
    for session, client in visible(call):
        for channel in list(session.channels.values()):
            yield channel_view(call.broker, channel, client)
    yield from visible_elsewhere(call, "channels")


def channels_of_connection(call: Call) -> list[View]:
    """GET the channels of one connection."""
    if named_elsewhere(call, "connections"):
        reported = call.reports["channels"].values()
        return [view for view in reported if view["connection_details"]["name"] == call["name"]]
    session, client = connection_of(call)
    return [channel_view(call.broker, channel, client) for channel in session.channels.values()]


def channel(call: Call) -> View:
    """GET one channel."""
    for session, client in call.server.clients.items():
        for found in session.channels.values():
            if channel_name(found) == call["name"]:
                check_owner(call, session.user.name if session.user else None)
                return channel_view(call.broker, found, client)
    return named_elsewhere(call, "channels") or missing()
