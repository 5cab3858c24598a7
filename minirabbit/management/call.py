"""One authorised request to the management API: who asks, about which virtual host, and with what body.

The API differs from AMQP in what a user needs.  A tag decides what a user may ask at all:

    management      what belongs to the virtual hosts that the user may open
    policymaker     the same, and set policies and parameters there
    monitoring      read about all virtual hosts, connections and nodes
    administrator   everything

Beside that, the permissions of the user count as they do for AMQP, for example to declare a queue.

Source: https://www.rabbitmq.com/docs/management, "Access and Permissions".
"""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Iterable, Iterator, Mapping
from enum import IntEnum
from typing import TYPE_CHECKING, Any

from aiohttp import web

from minirabbit.errors import AccessRefused
from minirabbit.options import OPTIONS

if TYPE_CHECKING:
    from minirabbit.access import User
    from minirabbit.broker import Broker
    from minirabbit.management.rates import Rates
    from minirabbit.server import Server
    from minirabbit.virtual_host import VirtualHost
BODY_MAX = OPTIONS.load().management_http_max_body_size
"""The largest body of a request, unless the settings say otherwise."""


class Needs(IntEnum):
    """The access level that a route requires.  `has_access` says which tags give it."""

    MANAGEMENT = 1
    POLICYMAKER = 2
    MONITORING = 3
    ADMINISTRATOR = 4


class Refused(Exception):
    """An error response: an HTTP status, and the JSON fields `error` and `reason` as RabbitMQ sends them."""

    def __init__(self, status: int, error: str, reason: object) -> None:
        super().__init__(reason)
        self.status, self.error, self.reason = status, error, reason


def not_found() -> Refused:
    """Return the error for a path that names nothing."""
    return Refused(404, "Object Not Found", "Not Found")


def bad_request(reason: object) -> Refused:
    """Return the error for an invalid request; `reason` says what is wrong."""
    return Refused(400, "bad_request", reason)


def level_of(user: User) -> int:
    """The highest level that the tags of a user give, or 0: the user may not use this API."""
    return max((int(level) for level in Needs if level.name.lower() in user.tags), default=0)


def has_access(user: User, needs: Needs) -> bool:
    """Return whether the user's tags allow a route.  Neither of monitoring and policymaker includes the other."""
    if needs is Needs.MANAGEMENT:
        return level_of(user) > 0
    return needs.name.lower() in user.tags or "administrator" in user.tags


class Call:
    """A request whose user is known.

    body     the JSON object that came with it; empty if none came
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

    def __getitem__(self, part: str) -> str:
        """A part of the path, such as `name` in /api/queues/{vhost}/{name}."""
        return self.request.match_info[part]

    # -- virtual hosts --------------------------------------------------------------------------------------------

    @property
    def host(self) -> VirtualHost:
        """The virtual host that the path names.  Raises Refused if it does not exist, or is closed to this user."""
        host = self.broker.virtual_hosts.get(self["vhost"])
        if host is None:
            raise not_found()
        if not self.may_open(host):
            raise Refused(401, "not_authorised", "User not authorised to access virtual host")
        return host

    def hosts(self) -> Iterator[VirtualHost]:
        """The virtual hosts that this request is about: the one of the path, or all that the user may see."""
        if "vhost" in self.request.match_info:
            yield self.host
        else:
            yield from (host for host in self.broker.virtual_hosts.values() if self.may_open(host))

    def may_open(self, host: VirtualHost) -> bool:
        """Return whether this request may use a virtual host.  A monitoring user may only read those of others."""
        for_every_host = Needs.MONITORING if self.request.method == "GET" else Needs.ADMINISTRATOR
        return self.level >= for_every_host or host.name in self.user.permissions

    def check(self, right: str, host: VirtualHost, name: str) -> None:
        """Raise AccessRefused if the user's permissions do not give this right on a queue or exchange."""
        if not self.user.may(right, host.name, name):
            raise AccessRefused(f"access to '{name}' in vhost '{host.name}' refused for user '{self.user.name}'")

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
        if value in ("true", "false"):
            return bool(value == "true")
        if not isinstance(value, bool):
            raise bad_request(f"{{not_boolean,{json.dumps(value)}}}")
        return value

    def count(self, name: str) -> int | None:
        """Return a non-negative integer of the body, or None if it is missing.  `rabbitmqadmin` sends numbers as strings."""
        value = self.body.get(name)
        if isinstance(value, str) and value.isdecimal():
            value = int(value)
        if value is not None and (not isinstance(value, int) or isinstance(value, bool) or value < 0):
            raise bad_request(f"{name} should be a number")
        return value

    def table(self, name: str) -> dict[str, Any]:
        """A key of the body that is an object; empty if it is missing."""
        value = self.body.get(name) or {}
        if not isinstance(value, dict):
            raise bad_request(f"{name} should be a JSON object")
        return value


async def body_of(request: web.Request) -> dict[str, Any]:
    """The JSON object in the body of a request, whatever its Content-Type says.  Raises Refused."""
    text = await request.read()
    if not text.strip():
        return {}
    try:
        value = json.loads(text)
    except (ValueError, RecursionError):
        raise bad_request("not_json") from None
    if not isinstance(value, dict):
        raise bad_request("body must be a JSON object")
    return value


def login_of(request: web.Request) -> tuple[str, str] | None:
    """The name and password of Basic authentication, or None."""
    scheme, _, encoded = request.headers.get("Authorization", "").partition(" ")
    if scheme.lower() != "basic":
        return None
    try:
        name, colon, password = b64decode(encoded, validate=True).decode("utf-8", "surrogateescape").partition(":")
    except ValueError:
        return None
    return (name, password) if colon else None
