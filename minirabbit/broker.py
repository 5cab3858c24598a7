"""The broker: what all its clients share, without a socket, a clock or a file of its own.

    Broker ─┬─ virtual_hosts   name -> VirtualHost: exchanges, bindings, queues
            ├─ users           who may log in, and what each may do
            ├─ policies        settings for many queues and exchanges by a pattern;  operator_policies: limits on top of them
            ├─ store           messages that survive;  definitions: what is declared and survives
            ├─ sessions        the clients that are connected
            └─ counts, alarms, timers

Work is grouped by turns of the event loop.  `begin_turn` reads the clock once; the sessions run what their clients sent;
`end_turn` hands one batch to the log.  Sessions with queued output are in `to_flush`; the shell (server.py) writes it.
"""

from __future__ import annotations

from base64 import urlsafe_b64encode
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from random import Random
from typing import TYPE_CHECKING, Any

from minirabbit.connections.subscription import stop_forbidden_consumers
from minirabbit.counters import Counts
from minirabbit.definitions.access import Permission, TopicPermission, User, Users, check_patterns
from minirabbit.definitions.policies import OPERATOR_POLICY, Policies, Policy, operator_policy_of
from minirabbit.definitions.stored import check_nothing_is_dropped, check_storable, restore
from minirabbit.definitions.transfer import import_definitions
from minirabbit.errors import ConnectionForced, PreconditionFailed
from minirabbit.queues.arguments import default_type_of
from minirabbit.queues.held_letters import HeldLetters
from minirabbit.queues.timers import TURN_WORK, WORK_FOR_CLIENTS, Timers
from minirabbit.resources.alarms import DISK, Alarms
from minirabbit.resources.paging import holders, memory_of_messages, page_out
from minirabbit.virtual_host import VirtualHost

if TYPE_CHECKING:
    from minirabbit.connections.channel import Channel
    from minirabbit.connections.session import Session
    from minirabbit.message import Message
    from minirabbit.queues.queue import Queue
    from minirabbit.store.contract import Store
    from minirabbit.store.definitions import Definitions
    from serving.clock import Clock


HOPS_A_TURN = 10
"""How many times a message may be dead-lettered within one turn."""


class Broker:
    """A RabbitMQ node.

    settings          the options of rabbitmq.conf, one attribute for each
    clock             read once a turn: `now_ms`
    random            chooses the names that the server makes
    store             the message log
    definitions       what is declared durable, or None if nothing survives
    to_flush          sessions with output that is not written yet
    waiting_for_disk  channels whose confirms wait until the log is durable
    dead_letters      messages on their way from the queue where they died to a dead-letter exchange
    to_forward        held dead letters (at-least-once) that have new ones among them
    """

    def __init__(
        self,
        settings: Any,
        *,
        clock: Clock,
        random: Random,
        store: Store,
        definitions: Definitions | None = None,
        alarms: Alarms | None = None,
    ) -> None:
        self.settings = settings
        self.clock = clock
        self.random = random
        self.store = store
        self.definitions = definitions
        self.now_ms = self.started_ms = clock.now_ms()
        self.virtual_hosts: dict[str, VirtualHost] = {}
        self.users = Users(random)
        self.users.loopback_only = {user for user, held in settings.loopback_users.items() if held}
        self.policies = Policies()
        self.operator_policies = Policies()  # made from the parameters of the component OPERATOR_POLICY
        self.parameters: dict[tuple[str, str, str], Any] = {}  # (component, virtual host, name) -> value
        self.global_parameters: dict[str, Any] = {}
        self.sessions: dict[Session, None] = {}  # dicts serve as sets that keep their order: a simulated run replays
        self.to_flush: dict[Session, None] = {}
        self.waiting_for_disk: dict[Channel, None] = {}
        self.dead_letters: deque[tuple[VirtualHost, Queue, Message, str]] = deque()
        self.consumer_woken_ms = 0  # when a consumer last got room for more deliveries
        self.to_forward: dict[HeldLetters, None] = {}
        self.timers = Timers()
        self.timers.work_left = TURN_WORK
        self.counts = Counts()
        if alarms is None:  # not `or`: alarms are false as long as none is on
            alarms = Alarms(memory_limit=2**62, paging_ratio=0.5, disk_limit=0)
        self.alarms = alarms
        store.on_durable = self.confirm

    # -- turns ------------------------------------------------------------------------------------------------------

    def begin_turn(self) -> None:
        """Read the clock.  The shell calls this before it hands over what clients sent, and before timers run."""
        self.now_ms = self.clock.now_ms()

    def end_turn(self) -> None:
        """Write one batch of the log for all that happened since `begin_turn`."""
        if self.dead_letters or self.to_forward:
            self.bury()
        self.store.flush()
        if self.timers.work_left <= WORK_FOR_CLIENTS:  # many messages have moved, although no client may have sent any
            self.alarms.look_at_paging(self.memory_bytes())
            self._page_out_soon()
        self.timers.work_left = TURN_WORK

    def bury(self) -> None:
        """Hand the dead letters to their exchanges.

        A queue that drops a message is in the middle of an operation, and the dead letter may enter the same queue.  So
        dead letters wait until the turn ends, or until a client looks up a queue and could notice the delay.

        If the next queue is full, the message is dead-lettered again.  A chain of hundreds of queues would block all
        clients, with a longer history at each step.  So after HOPS_A_TURN steps the rest waits for the next turn.  A
        crash between the two turns loses those messages.  RabbitMQ, too, may lose a dead letter on its way.
        Letters that are held for at-least-once are never lost in this way, because they are in the log while they wait.
        """
        letters = self.dead_letters
        for _ in range(HOPS_A_TURN):
            due, self.to_forward = self.to_forward, {}
            for held in due:
                held.forward()
            for _ in range(len(letters)):
                host, queue, message, reason = letters.popleft()
                host.publish_dead_letter(queue, message, reason)
            if not letters and not self.to_forward:
                return
        for held in self.to_forward:  # the timer makes sure that there is a next turn
            self.timers.at(self.now_ms, held, HeldLetters.forward_soon)

    def confirm(self, batch: int) -> None:
        """Confirm the waiting publishes, now that the log is durable up to this batch."""
        for channel in tuple(self.waiting_for_disk):
            channel.on_durable(batch)

    def refuse_confirms(self) -> None:
        """Nack the waiting publishes because the log cannot be written.  Otherwise they would wait for free disk space."""
        for channel in tuple(self.waiting_for_disk):
            channel.on_refused()

    # -- the start --------------------------------------------------------------------------------------------------

    def recover(self, document: Any = None, *, policies_are_new: bool = False) -> list[str]:
        """Restore the state of earlier runs.  If there is none, create the default virtual host and user.

        document          definitions, as RabbitMQ exports them, that are applied at each start.  With a document, a
                          new broker gets no default virtual host and user
        policies_are_new  the last run stored operator policies without applying them

        Returns one line for each skipped entry of the document.  Raises BadDefinitions if the document is invalid, and
        WouldDrop if a new operator policy would drop stored messages.
        """
        kept = [] if self.definitions is None else list(self.definitions.everything())
        restored = restore(self, kept)
        # Only now can the log be read: it must know which queues still exist.
        held = self.store.recover([queue.number for queue in restored])
        if policies_are_new:
            check_nothing_is_dropped(self, held)
        for queue in restored:
            queue.recover(held[queue.number])
        # Apply the document or the defaults on top of the restored state.
        left_out = []
        if document is not None:
            left_out = import_definitions(self, document)
        elif not kept:  # only at the first start: a deleted user guest must not come back
            self._begin_with_defaults()
        self.end_turn()
        return left_out

    def _begin_with_defaults(self) -> None:
        settings = self.settings
        self.add_virtual_host(settings.default_vhost)
        tags = settings.default_user_tags
        self.put_user(settings.default_user, password=settings.default_pass, tags=[tag for tag in tags if tags[tag]])
        permission = Permission(
            settings.default_permissions_configure,
            settings.default_permissions_write,
            settings.default_permissions_read,
        )
        self.put_permission(settings.default_user, settings.default_vhost, permission)

    # -- virtual hosts ----------------------------------------------------------------------------------------------

    def add_virtual_host(self, name: str, metadata: Mapping[str, Any] | None = None) -> VirtualHost:
        """Create a virtual host with RabbitMQ's predeclared exchanges, or change the metadata of the one that exists.

        metadata   `description`, `tags`, `default_queue_type`

        Raises PreconditionFailed if there are as many as `vhost_max` allows, or if the default queue type is unknown.
        """
        default_type_of(metadata or {})
        host = self.virtual_hosts.get(name)
        if host is None:
            limit = self.settings.vhost_max
            if len(self.virtual_hosts) >= limit:
                raise PreconditionFailed(f"cannot create vhost '{name}': vhost limit of {limit} is reached")
            host = VirtualHost(self, name, metadata)
            self.remember("vhost", (name,), host.metadata)
            self.virtual_hosts[name] = host
        elif metadata is not None:
            metadata = {"description": "", "tags": [], **metadata}  # as in a new one, so that the record is the same
            self.remember("vhost", (name,), metadata)
            host.metadata = dict(metadata)
        return host

    def delete_virtual_host(self, name: str) -> None:
        """Delete a virtual host with all its queues, permissions and policies; its clients are disconnected.

        Raises KeyError if there is none of that name.
        """
        host = self.virtual_hosts[name]
        for session in [session for session in self.sessions if session.vhost is host]:
            session.close(ConnectionForced.code, f"vhost '{name}' is deleted")
        host.delete_everything()
        for user in self.users.by_name.values():
            if user.permissions.pop(name, None) is not None:
                self.forget("permission", (user.name, name))
            self.delete_topic_permissions(user.name, name)
        for policy in self.policies.of(name):
            self.policies.remove(name, policy.name)
            self.forget("policy", (name, policy.name))
        for key in [key for key in self.parameters if key[1] == name]:
            self.delete_parameter(*key)
        del self.virtual_hosts[name]
        self.forget("vhost", (name,))

    # -- users, policies, parameters: changed here, so that they survive ------------------------------------------------

    def put_user(
        self,
        name: str,
        password: str | None = None,
        tags: Iterable[str] = (),
        password_hash: str = "",
        hashing: str = "",
        limits: Mapping[str, int] | None = None,
    ) -> User:
        """Create or change a user.  Without `limits` the old ones stay."""
        if password is not None and not hashing:
            hashing = self.settings.password_hashing_module
        tags = list(tags)
        given = {"password_hash": password_hash, "hashing": hashing, "tags": tags, "limits": dict(limits or {})}
        check_storable("user", (name,), given)  # the record itself needs the hash, which `Users.put` makes
        user = self.users.put(name, password, tags, password_hash, hashing)
        if limits is not None:
            user.limits.clear()
            user.limits.update(limits)
        value = {
            "password_hash": user.password_hash,
            "hashing": user.hashing,
            "tags": list(user.tags),
            "limits": dict(user.limits),
        }
        self.remember("user", (name,), value)
        return user

    def delete_user(self, name: str) -> None:
        """Delete a user with all permissions; its clients are disconnected.  Raises KeyError."""
        user = self.users.by_name[name]
        for session in [session for session in self.sessions if session.user is user]:
            session.close(ConnectionForced.code, f"user '{name}' is deleted")
        for vhost in list(user.permissions):
            self.delete_permission(name, vhost)
        self.delete_topic_permissions(name)
        self.users.remove(name)
        self.forget("user", (name,))

    def put_permission(self, user: str, vhost: str, permission: Permission) -> None:
        """Say what a user may do in a virtual host.  Raises KeyError if there is no such user, BadUser for a bad pattern."""
        check_patterns(permission)
        permissions = self.users.by_name[user].permissions
        self.remember("permission", (user, vhost), permission._asdict())
        permissions[vhost] = permission
        self._rights_changed()
        self._check_consumers_of(user)

    def delete_permission(self, user: str, vhost: str) -> None:
        """Take all rights in a virtual host from a user.  Raises KeyError if there is no such user."""
        self.users.by_name[user].permissions.pop(vhost, None)
        self.forget("permission", (user, vhost))
        self._rights_changed()
        self._check_consumers_of(user)

    def _check_consumers_of(self, name: str) -> None:
        """Stop the consumers of this user that have lost the right to read their queues."""
        user = self.users.by_name[name]
        stop_forbidden_consumers(session for session in self.sessions if session.user is user)

    def put_topic_permission(self, user: str, vhost: str, exchange: str, permission: TopicPermission) -> None:
        """Say with which routing keys a user may use a topic exchange, whether or not there is one of that name yet.

        Raises KeyError if there is no such user, BadUser for a bad pattern.
        """
        check_patterns(permission)
        permissions = self.users.by_name[user].topic_permissions
        self.remember("topic_permission", (user, vhost, exchange), permission._asdict())
        permissions[vhost, exchange] = permission
        self._rights_changed()

    def delete_topic_permissions(self, user: str, vhost: str | None = None, exchange: str | None = None) -> None:
        """Remove a user's topic permissions: for one exchange, for one virtual host, or all.  Raises KeyError."""
        permissions = self.users.by_name[user].topic_permissions
        places = [place for place in permissions if vhost in (None, place[0]) and exchange in (None, place[1])]
        for place in places:
            del permissions[place]
            self.forget("topic_permission", (user, *place))
        if places:
            self._rights_changed()

    def _rights_changed(self) -> None:
        """Invalidate the cached routes, so that channels check again whether their users may publish."""
        for host in self.virtual_hosts.values():
            host.routing.version += 1

    def put_policy(self, policy: Policy) -> None:
        """Add or replace a policy, and apply it to the queues and exchanges that exist.  Raises BadPolicy."""
        policy.check()
        value = {
            "pattern": policy.pattern,
            "definition": dict(policy.definition),
            "priority": policy.priority,
            "apply_to": policy.apply_to,
        }
        self.remember("policy", (policy.vhost, policy.name), value)
        self.policies.put(policy)
        self.virtual_hosts[policy.vhost].apply_policies()

    def delete_policy(self, vhost: str, name: str) -> bool:
        """Remove a policy; its queues and exchanges follow the next one that matches.  Return whether it existed."""
        if not self.policies.remove(vhost, name):
            return False
        self.forget("policy", (vhost, name))
        self.virtual_hosts[vhost].apply_policies()
        return True

    def put_parameter(self, component: str, vhost: str, name: str, value: Any) -> None:
        """Keep a runtime parameter.  Only `operator_policy` and `vhost-limits` have an effect.  Raises BadPolicy."""
        policy = operator_policy_of(vhost, name, value) if component == OPERATOR_POLICY else None
        self.remember("parameter", (component, vhost, name), {"value": value})
        self.parameters[component, vhost, name] = value
        if policy is not None:
            self.operator_policies.put(policy)
            self.virtual_hosts[vhost].apply_policies()

    def delete_parameter(self, component: str, vhost: str, name: str) -> None:
        """Forget a runtime parameter.  Raises KeyError."""
        del self.parameters[component, vhost, name]
        self.forget("parameter", (component, vhost, name))
        if component == OPERATOR_POLICY and self.operator_policies.remove(vhost, name):
            self.virtual_hosts[vhost].apply_policies()

    def put_global_parameter(self, name: str, value: Any) -> None:
        """Keep a parameter that belongs to no virtual host, such as the cluster's name."""
        self.remember("global_parameter", (name,), {"value": value})
        self.global_parameters[name] = value

    def delete_global_parameter(self, name: str) -> None:
        """Forget a global parameter.  Raises KeyError."""
        del self.global_parameters[name]
        self.forget("global_parameter", (name,))

    def remember(self, kind: str, key: tuple[str, ...], value: Mapping[str, Any]) -> None:
        """Store a declaration so that it survives a restart.  Do nothing if the broker keeps no files.

        Raises PreconditionFailed if the declaration cannot be stored.  So call this before changing anything in memory.
        """
        if self.definitions is not None:
            check_storable(kind, key, value)
            self.definitions.put(kind, key, dict(value))

    def forget(self, kind: str, key: tuple[str, ...]) -> None:
        """Remove a stored declaration."""
        if self.definitions is not None:
            self.definitions.drop(kind, key)

    # -- names, memory and alarms -----------------------------------------------------------------------------------

    def make_name(self, prefix: str) -> str:
        """Return a new unique name, such as `amq.gen-JzTY20BRgKO-HjmUJj0wLg`."""
        return f"{prefix}-{urlsafe_b64encode(self.random.randbytes(16)).decode().rstrip('=')}"

    @property
    def cluster_name(self) -> str:
        """What clients and the management API are told: the name that was given to the cluster, or the node's."""
        return str(self.global_parameters.get("cluster_name") or self.settings.cluster_name or self.settings.node_name)

    def all_queues(self) -> Iterator[Queue]:
        """The queues of all virtual hosts."""
        return (queue for host in self.virtual_hosts.values() for queue in host.queues.values())

    def memory_bytes(self) -> int:
        """The octets that messages hold in memory: waiting in queues, and delivered but not acknowledged."""
        return memory_of_messages(self)

    def look_at_alarms(self, memory_used: int, disk_free: int | None) -> bool:
        """Update the alarms, and unblock publishers if the last one has ended.  Return whether the alarms changed."""
        changed = self.alarms.look(memory_used, disk_free)
        self._page_out_soon()
        if changed and not self.alarms:
            for session in [session for session in self.sessions if session.blocked]:
                session.unblock()
        return changed

    def _page_out_soon(self) -> None:
        """Set a timer that pages messages out in the next turn, if memory is short."""
        if self.alarms.memory_is_short:
            self.timers.at(self.now_ms, self, Broker._page_out)

    def _page_out(self) -> None:
        """Take some waiting messages out of memory, unless the disk is full.  Go on until memory is no longer short."""
        if self.store.refusing is None and DISK not in self.alarms and page_out(holders(self)):
            self.alarms.look_at_paging(self.memory_bytes())
            self._page_out_soon()
