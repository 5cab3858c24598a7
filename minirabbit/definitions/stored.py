"""How the stored declarations (store/definitions.py) become users, exchanges and queues again at a start."""

import logging
from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from minirabbit.definitions.access import Permission, TopicPermission
from minirabbit.definitions.hash_rows import HASH_RUN, restore_rows
from minirabbit.definitions.policies import OPERATOR_POLICY, BadPolicy, Policy, check_matchable, operator_policy_of
from minirabbit.errors import PreconditionFailed
from minirabbit.queues.rules import DROP_HEAD
from minirabbit.virtual_host import VirtualHost

if TYPE_CHECKING:
    from minirabbit.definitions.catalog import Catalog
    from minirabbit.queues.queue import Queue
    from minirabbit.store.contract import Recovered

logger = logging.getLogger("minirabbit")

Key = tuple[str, ...]
ByKind = Mapping[str, list[tuple[Key, dict[str, Any]]]]


def restore(broker: Catalog, declarations: Iterable[tuple[str, Key, dict[str, Any]]]) -> list[Queue]:
    """Create everything that the stored declarations describe.  Return the queues, which have no messages yet."""
    stored: ByKind = defaultdict(list)
    for kind, key, value in declarations:
        stored[kind].append((key, value))

    # Policies come before queues: a queue follows the policies that exist when it is restored.
    for (name,), value in stored["vhost"]:
        broker.virtual_hosts[name] = broker.new_virtual_host(name, value)
    _restore_users(broker, stored)
    _restore_policies_and_parameters(broker, stored)

    # Exchanges and queues come before the bindings that refer to them.
    for (vhost, name), value in stored["exchange"]:
        try:
            _host(broker, vhost).restore_exchange(name, value)
        except PreconditionFailed as error:  # earlier releases stored such an exchange before they refused it
            logger.warning("The exchange '%s' in vhost '%s' is removed: %s", name, vhost, error.explanation)
            broker.forget("exchange", (vhost, name))
    queues = [_host(broker, vhost).restore_queue(name, value) for (vhost, name), value in stored["queue"]]
    for (vhost, *binding), value in stored["binding"]:
        try:
            _host(broker, vhost).restore_binding(binding, value)
        except KeyError as missing:
            logger.warning("A binding in vhost '%s' is removed, because %s was never stored", vhost, missing)
            broker.forget("binding", (vhost, *binding))  # or it would come back with a new queue of that name
    restore_rows(broker, broker.virtual_hosts.values(), stored[HASH_RUN])
    return queues


class WouldDrop(Exception):
    """An operator policy that had no effect so far would drop stored messages."""


def check_nothing_is_dropped(broker: Catalog, held: Mapping[int, Recovered]) -> None:
    """Raise WouldDrop if a queue holds more than its operator policy allows.  `held` is by the number of the queue."""
    for queue in broker.all_queues():
        policy = broker.operator_policies.for_queue(queue.host.name, queue.name, queue.kind)
        messages = sum(map(len, held[queue.number].numbers.values()))
        size_bytes = held[queue.number].bytes
        if policy is not None and queue.rules.overflow == DROP_HEAD and queue.rules.exceeded_by(messages, size_bytes):
            raise WouldDrop(
                f"the operator policy '{policy.name}' had no effect in the version that wrote this folder, and would now "
                f"drop messages of queue '{queue.name}' in vhost '{policy.vhost}'.  Drain the queue with that version, or "
                "let the policy drop them with `--accept-data-loss true`"
            )


def _host(broker: Catalog, name: str) -> VirtualHost:
    """Return the virtual host of a stored declaration.  If its own record is missing, create it, so that nothing is lost."""
    if name not in broker.virtual_hosts:
        logger.warning("The vhost '%s' was never stored; it is created again, without its metadata", name)
        host = broker.new_virtual_host(name)
        broker.virtual_hosts[name] = host
        broker.remember("vhost", (name,), host.metadata)
    return broker.virtual_hosts[name]


def _restore_users(broker: Catalog, stored: ByKind) -> None:
    users = broker.users
    for (name,), value in stored["user"]:
        user = users.put(name, tags=value["tags"], password_hash=value["password_hash"], hashing=value["hashing"])
        user.limits.update(value["limits"])
    for (name, vhost), value in stored["permission"]:
        if name in users.by_name:
            users.by_name[name].permissions[vhost] = Permission(**value)
    for (name, vhost, exchange), value in stored["topic_permission"]:
        if name in users.by_name:
            users.by_name[name].topic_permissions[vhost, exchange] = TopicPermission(**value)


def _restore_policies_and_parameters(broker: Catalog, stored: ByKind) -> None:
    for (vhost, name), value in stored["policy"]:
        try:
            check_matchable(value["pattern"])
        except BadPolicy as error:  # earlier releases stored such a policy before they failed to apply it
            logger.warning("The policy '%s' in vhost '%s' is removed: %s", name, vhost, error)
            broker.forget("policy", (vhost, name))
        else:
            broker.policies.put(Policy(vhost, name, **value))
    for (component, vhost, name), value in stored["parameter"]:
        broker.parameters[component, vhost, name] = value["value"]
        if component == OPERATOR_POLICY:
            try:
                policy = operator_policy_of(vhost, name, value["value"])
                check_matchable(policy.pattern)
                broker.operator_policies.put(policy)
            except BadPolicy as error:
                logger.warning("The operator policy '%s' in vhost '%s' has no effect: %s", name, vhost, error)
    for (name,), value in stored["global_parameter"]:
        broker.global_parameters[name] = value["value"]
