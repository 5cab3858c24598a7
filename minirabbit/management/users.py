"""API routes for users and their permissions."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from minirabbit.cluster.changes import hashed
from minirabbit.definitions.access import check_limits
from minirabbit.management.call import Call, bad_request, not_found
from minirabbit.management.objects import DONE, answer_created, missing
from minirabbit.management.slow_patterns import check_compiling
from minirabbit.management.views import View, user_view

if TYPE_CHECKING:
    from minirabbit.definitions.access import User

RIGHTS = ("configure", "write", "read")


def whoami(call: Call) -> View:
    """GET /api/whoami: the user who asks."""
    return {"name": call.user.name, "tags": list(call.user.tags)}


def user_of(call: Call) -> User:
    """The user that the path names."""
    user = call.broker.users.by_name.get(call["user"])
    if user is None:
        raise not_found()
    return user


def users(call: Call) -> Iterator[View]:
    """GET /api/users."""
    yield from map(user_view, sorted(call.broker.users.by_name.values(), key=lambda user: user.name))


def users_without_permissions(call: Call) -> list[View]:
    """GET /api/users/without-permissions."""
    return [view for view in users(call) if not call.broker.users.by_name[view["name"]].permissions]


def user(call: Call) -> View:
    """GET one user."""
    return user_view(user_of(call))


def put_user(call: Call) -> int:
    """Create or change a user.  The body has `tags`, and `password` or `password_hash`; without either nobody can log in."""
    if "tags" not in call.body:
        raise bad_request("tags_not_present")
    limits = call.table("limits") if "limits" in call.body else None
    check_limits(limits or {})
    name = call["user"]
    was_there = name in call.broker.users.by_name
    tags = call.tags()

    password = call.body.get("password")
    if password is not None:
        password = str(password)
    password_hash = str(call.body.get("password_hash", ""))
    algorithm = str(call.body.get("hashing_algorithm", ""))
    login = hashed(call.broker, name, password, password_hash, algorithm)
    call.change("put_user", name, tags, login.password_hash, login.hashing, limits)
    return answer_created(was_there)


def delete_user(call: Call) -> int:
    """Delete a user; the connections of the user are closed."""
    call.change("delete_users", [user_of(call).name])
    return DONE


def delete_users(call: Call) -> int:
    """POST /api/users/bulk-delete.  A name that no user has is no error."""
    (names,) = call.need(("users",))
    if not isinstance(names, list) or not all(isinstance(name, str) for name in names):
        raise bad_request("users should be a list of strings")
    call.change("delete_users", names)
    return DONE


def hash_password(call: Call) -> View:
    """GET the `password_hash` of a password, for a file of definitions."""
    return {"ok": hashed(call.broker, "", call["password"], "", "").password_hash}


# -- permissions ----------------------------------------------------------------------------------------------------------


def texts(call: Call, names: tuple[str, ...]) -> list[str]:
    """Return the strings under these keys of the body.  Raises Refused for other types, which would give wrong patterns."""
    values = call.need(names)
    for name, value in zip(names, values, strict=True):
        if not isinstance(value, str):
            raise bad_request(f"{name} should be a string")
    return values


def _check_path(call: Call) -> None:
    """Raise Refused if the path names a user or a virtual host that does not exist, or to which the caller has no access."""
    if "vhost" in call.request.match_info:
        call.host  # noqa: B018  the property raises
    if "user" in call.request.match_info:
        user_of(call)


def _is_selected(call: Call, user: str, vhost: str) -> bool:
    """Return whether the path selects this user and this virtual host.  A path that names none selects all."""
    parts = call.request.match_info
    return parts.get("user") in (None, user) and parts.get("vhost") in (None, vhost)


def permissions(call: Call) -> list[View]:
    """Permissions by user and virtual host: all of them, or those of the user or of the virtual host that the path names."""
    _check_path(call)
    return [
        {"user": user.name, "vhost": vhost, **permission._asdict()}
        for user in call.broker.users.by_name.values()
        for vhost, permission in user.permissions.items()
        if _is_selected(call, user.name, vhost)
    ]


def permission(call: Call) -> View:
    """GET the permission of a user in a virtual host."""
    found = permissions(call)
    if not found:
        raise not_found()
    return found[0]


def put_permission(call: Call) -> int:
    """Set the three patterns of a user for a virtual host."""
    configure, write, read = texts(call, RIGHTS)
    if call["user"] not in call.broker.users.by_name or call["vhost"] not in call.broker.virtual_hosts:
        raise bad_request("vhost_or_user_not_found")
    was_there = call["vhost"] in user_of(call).permissions
    check_compiling(configure, write, read)
    call.change("put_permission", call["user"], call["vhost"], configure, write, read)
    return answer_created(was_there)


def delete_permission(call: Call) -> int:
    """Take a virtual host away from a user."""
    permission(call)  # raises if there is none
    call.change("delete_permission", call["user"], call["vhost"])
    return DONE


# -- topic permissions ----------------------------------------------------------------------------------------------------


def topic_permissions(call: Call) -> list[View]:
    """Topic permissions: all of them, or those of the user or of the virtual host that the path names."""
    _check_path(call)
    return [
        {"user": user.name, "vhost": vhost, "exchange": exchange, **permission._asdict()}
        for user in call.broker.users.by_name.values()
        for (vhost, exchange), permission in user.topic_permissions.items()
        if _is_selected(call, user.name, vhost)
    ]


def topic_permissions_of_user(call: Call) -> list[View]:
    """GET the topic permissions of a user in a virtual host, one for each exchange that has one."""
    return topic_permissions(call) or missing()


def put_topic_permission(call: Call) -> int:
    """Set the two patterns of a user for the routing keys of an exchange.  201 if they are the user's first ones there."""
    exchange, write, read = texts(call, ("exchange", "write", "read"))
    if call["user"] not in call.broker.users.by_name or call["vhost"] not in call.broker.virtual_hosts:
        raise bad_request("vhost_or_user_not_found")
    was_there = bool(topic_permissions(call))
    check_compiling(write, read)
    call.change("put_topic_permission", call["user"], call["vhost"], exchange, write, read)
    return answer_created(was_there)


def delete_topic_permissions(call: Call) -> int:
    """Delete the topic permissions of a user in a virtual host, or only the one for the exchange that the path names."""
    topic_permissions_of_user(call)  # raises if there are none
    call.change("delete_topic_permissions", call["user"], call["vhost"], call.request.match_info.get("exchange"))
    return DONE
