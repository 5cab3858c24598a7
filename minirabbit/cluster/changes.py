"""The changes that an operator makes: to users, virtual hosts, permissions, policies and parameters.

    management API ── encode_change ── the Raft log ── apply_change, on every node ── Catalog

A single node calls the functions of `CHANGES` at once.  In a cluster, other changes may be applied between a request and
its own change.  So a function checks again that its user or virtual host exists, and raises KeyError before it changes
anything.  All nodes must reach the same state, so it uses no random numbers: a password is hashed before it is proposed.

A *join* is the entry with which a node enters the cluster at each start.  It holds a change too (`JOINS`): the definitions
that this node's settings ask for.

A change is stored as a field table, {"change": [name, argument, ...]}.  Old logs must stay readable, so never rename a
row of `CHANGES` or reorder its arguments.  A new row needs a new format (log_format.py).
"""

from collections.abc import Callable, Mapping
from copy import copy, deepcopy
from types import SimpleNamespace
from typing import Any, cast

from minirabbit.definitions.access import Permission, TopicPermission, User, Users
from minirabbit.definitions.catalog import Catalog
from minirabbit.definitions.document import BadDefinitions, DefinitionFiles, Item, items_of, items_of_files
from minirabbit.definitions.parameters import LIMITS_NAME, VHOST_LIMITS
from minirabbit.definitions.policies import OPERATOR_POLICY, Policy
from minirabbit.definitions.transfer import (
    APPLY,
    check_item,
    check_policy_patterns,
    checked,
    import_files,
    import_items,
)
from minirabbit.errors import PreconditionFailed
from minirabbit.queues.queue import Queue
from minirabbit.routing.exchanges import PREDECLARED
from minirabbit.settings.typed_settings import RabbitSettings
from minirabbit.store.definitions import check_storable
from minirabbit.store.no_log import NoLog
from minirabbit.versions import VERSIONS
from minirabbit.virtual_host import VirtualHost
from minirabbit.wire.types import decode_table, encode_table
from raft.frames import UnknownEntry

CHANGE_BYTES_MAX = 16 * 1024 * 1024
"""A change is one entry of the log, so it has the same limit as a message."""
IMPORT_PIECE = 200
"""How many entries one import holds.  A node sends no heartbeats while it applies a change, so a change must be short."""

Entries = list[list[Any]]
"""The entries of a document of definitions.  Each is an `Item` as a list, because a field table has no tuples."""


# -- the changes ----------------------------------------------------------------------------------------------------------


def _put_vhost(catalog: Catalog, name: str, metadata: dict[str, Any] | None, creator: str) -> None:
    is_new = name not in catalog.virtual_hosts
    catalog.add_virtual_host(name, metadata)
    if is_new and creator in catalog.users.by_name:
        catalog.put_permission(creator, name, Permission(".*", ".*", ".*"))


def _put_permission(catalog: Catalog, user: str, vhost: str, *patterns: str) -> None:
    catalog.put_permission(user, _existing_vhost(catalog, vhost), Permission(*patterns))


def _put_topic_permission(catalog: Catalog, user: str, vhost: str, exchange: str, *patterns: str) -> None:
    catalog.put_topic_permission(user, _existing_vhost(catalog, vhost), exchange, TopicPermission(*patterns))


def _put_policy(catalog: Catalog, vhost: str, *fields: Any) -> None:
    catalog.put_policy(Policy(_existing_vhost(catalog, vhost), *fields))


def _put_parameter(catalog: Catalog, component: str, vhost: str, name: str, value: Any) -> None:
    catalog.put_parameter(component, _existing_vhost(catalog, vhost), name, value)


def _set_vhost_limit(catalog: Catalog, vhost: str, name: str, value: int | None) -> None:
    limits = _with_limit(dict(catalog.virtual_hosts[vhost].limits), name, value)
    catalog.put_parameter(VHOST_LIMITS, vhost, LIMITS_NAME, limits)


def _set_user_limit(catalog: Catalog, user_name: str, name: str, value: int | None) -> None:
    user = catalog.users.by_name[user_name]
    limits = _with_limit(user.limits, name, value)
    catalog.put_user(user.name, None, user.tags, user.password_hash, user.hashing, limits)


def _with_limit(limits: dict[str, int], name: str, value: int | None) -> dict[str, int]:
    """Return a copy of the limits in which one is set, or removed if `value` is None."""
    changed = dict(limits)
    if value is None:
        changed.pop(name, None)
    else:
        changed[name] = value
    return changed


def _existing_vhost(catalog: Catalog, vhost: str) -> str:
    """Return the name of a virtual host.  Raises KeyError if it does not exist."""
    return catalog.virtual_hosts[vhost].name


def _put_user(catalog: Catalog, name: str, *fields: Any) -> None:
    catalog.put_user(name, None, *fields)


def _delete_users(catalog: Catalog, names: list[str]) -> None:
    for name in names:
        if name in catalog.users.by_name:
            catalog.delete_user(name)


def _items(entries: Entries) -> list[Item]:
    """Return the entries of an import as items.  Raises UnknownEntry."""
    items = [Item(*entry) for entry in entries]
    if unknown := {item.section for item in items} - APPLY.keys():
        raise UnknownEntry(f"an import of '{min(unknown)}'")
    return items


def _import(catalog: Catalog, entries: Entries) -> list[str]:
    return import_items(catalog, _items(entries))


def _import_batch(catalog: Catalog, entries: Entries) -> list[str]:
    with catalog.batching_policies():
        return _import(catalog, entries)


CHANGES: dict[str, Callable[..., Any]] = {
    "put_vhost": _put_vhost,
    "delete_vhost": Catalog.delete_virtual_host,
    "put_user": _put_user,
    "delete_users": _delete_users,
    "put_permission": _put_permission,
    "delete_permission": Catalog.delete_permission,
    "put_topic_permission": _put_topic_permission,
    "delete_topic_permissions": Catalog.delete_topic_permissions,
    "put_policy": _put_policy,
    "delete_policy": Catalog.delete_policy,
    "put_parameter": _put_parameter,
    "delete_parameter": Catalog.delete_parameter,
    "put_global_parameter": Catalog.put_global_parameter,
    "delete_global_parameter": Catalog.delete_global_parameter,
    "set_vhost_limit": _set_vhost_limit,
    "set_user_limit": _set_user_limit,
    "import": _import,  # in the logs of releases up to 0.16.0.  Its policies take effect one by one
    "import_batch": _import_batch,  # they take effect together, at its end
}
"""Each change by its name in the log.  The function takes the catalog, and then the arguments of the change."""


# -- proposing ------------------------------------------------------------------------------------------------------------


def encode_change(name: str, *arguments: Any) -> bytes:
    """Return a change as the log holds it.  Raises PreconditionFailed if it cannot be stored."""
    check_storable("change", (name,), {"arguments": list(arguments)})
    data = encode_table({"change": [name, *arguments]})
    if len(data) > CHANGE_BYTES_MAX:
        raise PreconditionFailed(f"a cluster takes changes of up to {CHANGE_BYTES_MAX} bytes, and this has {len(data)}")
    return data


def hashed(catalog: Catalog, name: str, password: str | None, password_hash: str, hashing: str) -> User:
    """Return a user outside of the catalog, with the hash of `password` if one is given.  Raises BadUser."""
    if password is not None and not hashing:
        hashing = catalog.settings.password_hashing_module
    return Users(catalog.random).put(name, password, (), password_hash, hashing)


def pieces_of(catalog: Catalog, items: list[Item]) -> list[Entries]:
    """Check a whole document, and return it as the arguments of several imports.  Raises BadDefinitions.

    The policies of a virtual host take effect together, so a piece grows until it has all of them.
    """
    entries = _entries_of(catalog, checked(catalog, items))
    # The virtual host of each policy, by its index among the entries.
    vhost_at = {
        index: value["vhost"]
        for index, (section, _, value) in enumerate(entries)
        if section == "policies" or value.get("component") == OPERATOR_POLICY
    }
    last_policy_of = {vhost: index for index, vhost in vhost_at.items()}

    pieces: list[Entries] = []
    end = 0  # the index at which the present piece ends
    for index, entry in enumerate(entries):
        if index == end:
            pieces.append([])
            end += IMPORT_PIECE
        if index in vhost_at:
            end = max(end, last_policy_of[vhost_at[index]] + 1)
        pieces[-1].append(entry)
    return pieces


def _entries_of(catalog: Catalog, items: list[Item]) -> Entries:
    """Return the entries of a document, with hashes in place of passwords.  Raises BadDefinitions."""
    check_policy_patterns(items)
    entries = []
    for section, where, value in items:
        if section == "users":
            try:
                user = hashed(
                    catalog, value["name"], value["password"], value["password_hash"], value["hashing_algorithm"]
                )
            except ValueError as error:
                raise BadDefinitions(f"{where}: {error}") from None
            value = {**value, "password": None, "password_hash": user.password_hash, "hashing_algorithm": user.hashing}
        entries.append([section, where, value])
    return entries


def first_changes(catalog: Catalog, document: DefinitionFiles | None, name: str = "join_batch") -> bytes:
    """Return the change that a node proposes when it joins.  `name` is a row of JOINS.  Raises BadDefinitions.

    It holds `document`, which are the files of `load_definitions`.  Without that setting it holds the default virtual
    host and user, which are created only in a cluster without definitions.
    """
    settings = catalog.settings
    has_own_definitions = settings.load_definitions or document
    defaults = [] if has_own_definitions else items_of(_defaults(settings))
    items = items_of_files(document) if document else []
    for item in defaults + items:
        check_item(item, VERSIONS[settings.rabbitmq_version])
    files = [_entries_of(catalog, items), document.digest] if document else None
    try:
        return encode_change(name, settings.cluster_name, _entries_of(catalog, defaults), files)
    except PreconditionFailed as error:
        raise BadDefinitions(error.explanation) from None


def _defaults(settings: RabbitSettings) -> dict[str, Any]:
    """Return the default virtual host and user as a document of definitions."""
    user = settings.default_user
    vhost = settings.default_vhost
    tags = settings.default_user_tags
    rights = {right: getattr(settings, f"default_permissions_{right}") for right in Permission._fields}
    return {
        "vhosts": [{"name": vhost}],
        "users": [{"name": user, "password": settings.default_pass, "tags": [tag for tag in tags if tags[tag]]}],
        "permissions": [{"user": user, "vhost": vhost, **rights}],
    }


# -- applying -------------------------------------------------------------------------------------------------------------


def apply_change(catalog: Catalog, data: bytes, is_new: bool = False) -> Any:
    """Apply a change of the log, and return its result.  `is_new` is true for the very first join of the cluster.

    A join and an import return one line for each entry that was left out.  Raises UnknownEntry, and what the catalog raises.
    """
    name, *arguments = cast("list[Any]", decode_table(data)["change"])
    if name == "join":  # only in the logs of version 0.3.0, which could apply a part of the files
        return _join(catalog, is_new, *arguments)
    function = CHANGES.get(name) or JOINS.get(name)
    if function is None:
        raise UnknownEntry(f"the change '{name}'")
    return function(catalog, *arguments)


def name_of(change: bytes) -> str:
    """Return the name of an encoded change."""
    name, *_ = cast("list[Any]", decode_table(change)["change"])
    return str(name)


def _join_atomically(catalog: Catalog, cluster_name: str, defaults: Entries, files: list[Any] | None) -> list[str]:
    """Apply all of a join's definitions or none.  The files are first tried on a copy."""
    is_new = not (catalog.virtual_hosts or catalog.users.by_name)
    if files is not None:
        _join(_copy_of(catalog), is_new, cluster_name, defaults, files)
    return _join(catalog, is_new, cluster_name, defaults, files)


def _join_batch(catalog: Catalog, cluster_name: str, defaults: Entries, files: list[Any] | None) -> list[str]:
    with catalog.batching_policies():
        return _join_atomically(catalog, cluster_name, defaults, files)


JOINS: dict[str, Callable[..., Any]] = {
    "join_whole": _join_atomically,
    "join_batch": _join_batch,
    "join_again": _join_atomically,
}
"""The changes that a join may hold.  The first two differ as "import" and "import_batch" do, and only releases up to 0.16.0
write the first.  The third marks the join of a process that has only paused, and so still has its transient queues."""


class Trial(Catalog):
    """A catalog for the dry run of an import.  It refuses what cannot be stored, and stores nothing."""

    def new_virtual_host(self, name: str, metadata: Mapping[str, Any] | None = None) -> VirtualHost:
        """Return a host without reading `fast_paths`, which is not among the settings of a join.  It routes nothing."""
        return VirtualHost(self, name, metadata)

    def _policies_changed(self, vhost: str) -> None:
        """Do nothing, since applying a policy cannot fail."""

    def remember(self, kind: str, key: tuple[str, ...], value: Mapping[str, Any]) -> None:
        check_storable(kind, key, value)


def _copy_of(catalog: Catalog) -> Catalog:
    """Return a catalog with all that can make an import fail.  Policies, bindings and messages cannot."""
    first_settings = cast(RabbitSettings, SimpleNamespace(loopback_users={}))  # all that the constructor reads
    trial = Trial(first_settings, clock=catalog.clock, random=catalog.random, store=NoLog())
    trial.settings = catalog.settings
    trial.version = catalog.version
    trial.queue_count = catalog.queue_count
    trial.parameters = dict(catalog.parameters)
    trial.global_parameters = dict(catalog.global_parameters)
    trial.users.by_name = deepcopy(catalog.users.by_name)

    for name, host in catalog.virtual_hosts.items():
        twin = trial.new_virtual_host(name, host.metadata)
        trial.virtual_hosts[name] = twin
        for exchange in host.routing.exchanges.values():
            if exchange.name not in PREDECLARED:
                twin.routing.add_exchange(copy(exchange))
        for queue in host.queues.values():
            twin.queues[queue.name] = Queue(twin, queue.name, durable=queue.durable, owner=queue.owner)
            twin.routing.add_queue(twin.queues[queue.name])
    return trial


def _join(catalog: Catalog, is_new: bool, cluster_name: str, defaults: Entries, files: list[Any] | None) -> list[str]:
    """Apply the definitions of a join: its files if it has any, or else the defaults in a new cluster.

    files  the entries of `load_definitions` and the digest of its files, or None
    """
    if cluster_name and "cluster_name" not in catalog.global_parameters:  # all nodes then show the same name
        catalog.put_global_parameter("cluster_name", cluster_name)
    if files is not None:
        entries, digest = files
        return import_files(catalog, _items(entries), digest)
    return _import(catalog, defaults) if is_new else []
