"""Warnings for a server that has started, but not as its settings lead the user to expect."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from minirabbit.settings.environment import REFERENCE

if TYPE_CHECKING:
    from minirabbit.broker import Broker


def start_warnings(broker: Broker) -> Iterator[str]:
    """Yield the lines for the log.  Call this after the broker has restored its state and loaded its definitions."""
    settings, users = broker.settings, broker.users
    # The default user and virtual host are created only at the first start, and only without definitions.
    has_user = users.log_in(settings.default_user, settings.default_pass, from_loopback=True) is not None
    has_vhost = settings.default_vhost in broker.virtual_hosts
    holds = {"default_user": has_user, "default_pass": has_user, "default_vhost": has_vhost}
    unused = [f"{name} ({settings.where[name]})" for name in holds if name in settings.where and not holds[name]]
    if unused:
        why = (
            "load_definitions turns the defaults off"
            if settings.load_definitions
            else "the folder has its users already"
        )
        remedy = "Change users and virtual hosts in the management API or in a file of definitions"
        yield f"Not applied, because {why}: {', '.join(unused)}.  {remedy}"
        if users.log_in("guest", "guest", from_loopback=True) is not None:
            yield "The user guest can still log in with the password guest"
    if not any(user.password_hash and (user.permissions or user.tags) for user in users.by_name.values()):
        yield (
            "Nobody can use this server: no user has a password and a permission.  Declare users and permissions in "
            "load_definitions; with that setting the default user is not created"
        )
    for name, where in settings.where.items():
        option = settings.table.find(name)
        if option.effect and not option.secret and (reference := REFERENCE.search(settings.text(name))):
            yield f"{where}: {reference[0]} in {name} was not replaced, and is used as it is written"
