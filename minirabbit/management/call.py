"""One authorised request to the management API: who asks, about which virtual host, and with what body.

The API differs from AMQP in what a user needs.  A tag decides what a user may ask at all:

    management      what belongs to the virtual hosts that the user may open
    policymaker     the same, and set policies and parameters there
    monitoring      see the names of all virtual hosts, all connections, and the nodes; this gives no right to change
    administrator   everything

Beside that, the permissions of the user count as they do for AMQP, for example to declare a queue (direct_session.py).

Source: https://www.rabbitmq.com/docs/management, "Access and Permissions".
"""

import json
from base64 import b64decode
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from email import message_from_bytes
from enum import IntEnum
from typing import TYPE_CHECKING, Any

from aiohttp import web

from minirabbit.cluster.changes import CHANGES, encode_change
from minirabbit.definitions import document
from minirabbit.definitions.parameters import COMPONENTS
from minirabbit.definitions.policies import OPERATOR_POLICY
from minirabbit.errors import AccessRefused
from minirabbit.management.direct_session import DirectSession
from minirabbit.management.reports import key_of, result_of, tell
from minirabbit.management.views import DOWN, Tally, local_of

if TYPE_CHECKING:
    from minirabbit.broker import Broker
    from minirabbit.definitions.access import User
    from minirabbit.management.rates import Rates
    from minirabbit.queues.queue import Queue
    from minirabbit.server import Server
    from minirabbit.virtual_host import VirtualHost
    from minirabbit.wire.declaring import Method


class Needs(IntEnum):
    """The access level that a route requires.  `has_access` says which tags give it."""

    MANAGEMENT = 1
    POLICYMAKER = 2
    MONITORING = 3
    ADMINISTRATOR = 4


NOT_AUTHORISED = {
    Needs.MANAGEMENT: "Not management user",
    Needs.POLICYMAKER: "User not authorised to access object",
    Needs.MONITORING: "Not monitor user",
    Needs.ADMINISTRATOR: "Not administrator user",
}
"""What RabbitMQ tells a user who lacks a level."""


class Refused(Exception):
    """An error response: an HTTP status, and the JSON fields `error` and `reason` as RabbitMQ sends them."""

    def __init__(self, status: int, error: str, reason: object) -> None:
        super().__init__(reason)
        self.status = status
        self.error = error
        self.reason = reason


def not_found() -> Refused:
    """Return the error for a path that names nothing."""
    return Refused(404, "Object Not Found", "Not Found")


def bad_request(reason: object) -> Refused:
    """Return the error for an invalid request; `reason` says what is wrong."""
    return Refused(400, "bad_request", reason)


def unavailable(reason: str) -> Refused:
    """Return the error for a request that may succeed later, or on another node."""
    return Refused(503, "service_unavailable", reason)


def not_authorised(reason: str) -> Refused:
    """Return the error for a request that this user may not make."""
    return Refused(401, "not_authorised", reason)


def level_of(user: User) -> int:
    """The highest level that the tags of a user give, or 0: the user may not use this API."""
    return max((int(level) for level in Needs if level.name.lower() in user.tags), default=0)


def has_access(user: User, needs: Needs) -> bool:
    """Return whether the user's tags allow a route.  Neither of monitoring and policymaker includes the other."""
    if needs is Needs.MANAGEMENT:
        return level_of(user) > 0
    return needs.name.lower() in user.tags or "administrator" in user.tags


def check_access(user: User, needs: Needs) -> None:
    """Raise Refused unless the user's tags give this level."""
    if not has_access(user, needs):
        lacking = needs if level_of(user) else Needs.MANAGEMENT
        raise not_authorised(NOT_AUTHORISED[lacking])


class Call:
    """A request whose user is known.

    body     the JSON object that came with it; empty if none came
    reports  what the other nodes of a cluster have reported (reports.py): for each subject, the views by their keys
    """

    def __init__(self, server: Server, rates: Rates, user: User, request: web.Request, body: dict[str, Any]) -> None:
        self.server = server
        self.rates = rates
        self.broker: Broker = server.broker
        self.user = user
        self.level = level_of(user)
        self.request = request
        self.query: Mapping[str, str] = request.query
        self.body = body
        self.reports: dict[str, dict[str, Any]] = defaultdict(dict)
        self._session: DirectSession | None = None
        self._to_propose: list[tuple[bytes, Callable[[Any], object]]] = []
        self._to_tell: dict[str, tuple[str, ...]] = {}

    def __getitem__(self, part: str) -> str:
        """A part of the path, such as `name` in /api/queues/{vhost}/{name}."""
        return self.request.match_info[part]

    def check_may_change(self, component: str) -> None:
        """Raise Refused unless the user may change the runtime parameters of this component."""
        if component in COMPONENTS:  # these are limits, and a policymaker must not lift those that were set for it
            check_access(self.user, Needs.ADMINISTRATOR)
        is_disabled = self.broker.settings.management_restrictions_operator_policy_changes_disabled
        if is_disabled and component == OPERATOR_POLICY:
            raise Refused(405, "method_not_allowed", "Broker settings disallow editing of operator policies.")

    def may_watch(self, user: str) -> bool:
        """Return whether this request may see the connections, consumers and limits of the user of this name."""
        return user == self.user.name or has_access(self.user, Needs.MONITORING)

    def counts_of(self, queue: Queue) -> Queue | Tally:
        """Return what holds the counts of a queue: the queue itself, or the tally that its node has reported."""
        local = local_of(self.broker, queue)
        if local is not None:
            return local
        reported = self.reports["tallies"].get(key_of(queue.host.name, queue.name))
        return DOWN if reported is None else Tally(*reported)

    # -- virtual hosts --------------------------------------------------------------------------------------------

    @property
    def host(self) -> VirtualHost:
        """The virtual host that the path names.  Raises Refused if it does not exist, or is closed to this user."""
        host = self.broker.virtual_hosts.get(self["vhost"])
        if host is None:
            raise not_found()
        if not self.may_open(host):
            raise not_authorised("User not authorised to access virtual host")
        return host

    def hosts(self) -> Iterator[VirtualHost]:
        """The virtual hosts that this request is about: the one of the path, or all that the user may open."""
        if "vhost" in self.request.match_info:
            yield self.host
        else:
            yield from (host for host in self.broker.virtual_hosts.values() if self.may_open(host))

    def watched_hosts(self) -> list[VirtualHost]:
        """Return the virtual hosts that this request is about, including those that a monitoring user may only watch."""
        return self.all_hosts() if has_access(self.user, Needs.MONITORING) else list(self.hosts())

    def all_hosts(self) -> list[VirtualHost]:
        """Return the virtual host of the path, or all of them, whatever the user's rights are.  Raises Refused."""
        name = self.request.match_info.get("vhost")
        if name is not None and name not in self.broker.virtual_hosts:
            raise not_found()
        return [host for host in self.broker.virtual_hosts.values() if name in (None, host.name)]

    def may_open(self, host: VirtualHost) -> bool:
        """Return whether this request may use the queues, exchanges and policies of a virtual host."""
        return self.level == Needs.ADMINISTRATOR or host.name in self.user.permissions

    def check(self, right: str, host: VirtualHost, name: str) -> None:
        """Raise AccessRefused if the user's permissions do not give this right on a queue or exchange."""
        if not self.user.may(right, host.name, name):
            raise AccessRefused(f"access to '{name}' in vhost '{host.name}' refused for user '{self.user.name}'")

    # -- changes --------------------------------------------------------------------------------------------------

    def session(self) -> DirectSession:
        """Return this request's session in the virtual host of the path.  An administrator needs permissions too."""
        if self._session is None:
            if self.host.name not in self.user.permissions:
                raise not_authorised("Access refused.")
            self._session = DirectSession(self.server, self.user, self.host)
        return self._session

    def carry_out(self, method: Method) -> None:
        """Carry out one AMQP method as this user.  Raises AmqpError; in a cluster, `finish` may raise it instead."""
        self.session().start(method)

    def change(self, name: str, *arguments: Any, then: Callable[[Any], object] = lambda result: None) -> None:
        """Make a change of cluster/changes.py, and call `then` with its result.  In a cluster, `finish` does that."""
        if self.broker.cluster is None:
            then(CHANGES[name](self.broker, *arguments))
        else:
            self._to_propose.append((encode_change(name, *arguments), then))

    def tell(self, node: str, *question: str) -> None:
        """Let `finish` send a question of reports.py to another node of the cluster."""
        self._to_tell[node] = question

    async def finish(self) -> None:
        """Wait until the cluster has done what this request began.  Raises what a single node raises at once."""
        if self._session is not None:
            await self._session.replies()
        if (member := self.broker.cluster) is None:
            return
        for change, then in self._to_propose:
            self.server.begin_turn()
            try:
                then(await result_of(member.change(change)))
            except KeyError:  # another request has deleted the user or the virtual host meanwhile
                raise not_found() from None
        if silent := await tell(self.server, member, self._to_tell):
            raise unavailable(f"These nodes have not answered: {', '.join(silent)}")

    def close(self) -> None:
        """End the session, if the request has opened one."""
        if self._session is not None:
            self.server.begin_turn()
            self._session.lost()
            self._session = None

    # -- the body -------------------------------------------------------------------------------------------------

    def need(self, names: Iterable[str]) -> list[Any]:
        """The values of these keys of the body.  Raises Refused, naming all that are missing."""
        names = list(names)
        missing = [f"{{key_missing,{name}}}" for name in names if name not in self.body]
        if missing:
            raise bad_request(f"[{','.join(missing)}]")
        return [self.body[name] for name in names]

    def flag(self, name: str) -> bool:
        """Return a boolean of the body, or False if it is missing.  As in RabbitMQ, it may be given as a string."""
        value = self.body.get(name, False)
        try:
            return document.flag(value)
        except ValueError:
            raise bad_request(f"{{not_boolean,{json.dumps(value)}}}") from None

    def count(self, name: str) -> int | None:
        """Return a non-negative integer of the body, or None if it is missing.  `rabbitmqadmin` sends numbers as strings."""
        value = self.body.get(name)
        if value is None:
            return None
        if isinstance(value, str) and value.isdecimal():
            value = int(value)
        if not isinstance(value, int) or isinstance(value, bool) or value < 0:
            raise bad_request(f"{name} should be a number")
        return value

    def tags(self) -> list[str]:
        """Return the tags of the body, which are a list or one string with commas."""
        try:
            return document.tags(self.body.get("tags"))
        except ValueError as error:
            raise bad_request(f"tags {error}") from None

    def table(self, name: str) -> dict[str, Any]:
        """A key of the body that is an object; empty if it is missing."""
        value = self.body.get(name) or {}
        if not isinstance(value, dict):
            raise bad_request(f"{name} should be a JSON object")
        return value


async def body_of(request: web.Request, may_be_form: bool) -> dict[str, Any]:
    """The JSON object in the body of a request, whatever its Content-Type says.  Raises Refused.

    may_be_form   whether the object may also come as the field `file` of a form, as `curl -F file=@NAME` sends it
    """
    text = await request.read()
    if may_be_form and request.content_type == "multipart/form-data":
        text = _file_in_form(request.headers["Content-Type"], text)
    if not text.strip():
        return {}
    try:
        value = json.loads(text, parse_constant=int)  # `int` refuses NaN and Infinity, which are not JSON
    except ValueError, RecursionError:
        raise bad_request("not_json") from None
    if not isinstance(value, dict):
        raise bad_request("body must be a JSON object")
    return value


def _file_in_form(content_type: str, body: bytes) -> bytes:
    """Return the field `file` of a form, or the whole body if that is no form.  Raises Refused.

    A form has the syntax of a mail with attachments (RFC 7578).  It is parsed after it has been read whole, so that
    `management.http.max_body_size` limits it like any other body.
    """
    header = f"Content-Type: {content_type}\r\n\r\n".encode("utf-8", "surrogateescape")
    try:
        form = message_from_bytes(header + body)
        fields = {part.get_param("name", header="Content-Disposition"): part for part in form.walk()}
    except ValueError, TypeError, RecursionError:  # `email` raises TypeError for some malformed parameters
        raise bad_request("the form cannot be read") from None
    if not form.is_multipart():
        return body
    content = fields["file"].get_payload(decode=True) if "file" in fields else None
    if not isinstance(content, bytes):
        raise bad_request("the form has no field 'file'")
    return content


def login_of(request: web.Request) -> tuple[str, str] | None:
    """The name and password of Basic authentication, or None."""
    scheme, _, encoded = request.headers.get("Authorization", "").partition(" ")
    if scheme.lower() != "basic":
        return None
    try:
        credentials = b64decode(encoded, validate=True).decode("utf-8", "surrogateescape")
    except ValueError:
        return None
    name, colon, password = credentials.partition(":")
    return (name, password) if colon else None
