"""The broker of a member.  Sessions use it like that of a single node, but its definitions are the replica's."""

from collections.abc import Iterable, Iterator, Mapping
from itertools import chain
from typing import TYPE_CHECKING, Any

from minirabbit.broker import Broker
from minirabbit.cluster.hosts import ClusterHost
from minirabbit.definitions.access import Users
from minirabbit.definitions.policies import Policies
from minirabbit.settings.typed_settings import RabbitSettings
from minirabbit.store.definitions import check_storable
from minirabbit.versions import IMPLIED_VERSION
from minirabbit.wire.types import encode_table

if TYPE_CHECKING:
    from minirabbit.cluster.member import Member
    from minirabbit.queues.entry import Entry
    from minirabbit.queues.queue import Queue
    from minirabbit.virtual_host import VirtualHost


class ClusterBroker(Broker):
    """One node of a cluster.  Its store and its timers are those of its classic queues.

    records   the virtual hosts, users, permissions, policies and parameters, encoded for snapshots
    new_name  while an entry is applied: the name that its node has chosen for a new queue
    """

    cluster: Member

    def __init__(self, settings: RabbitSettings, **services: Any) -> None:
        super().__init__(settings, **services)
        self.definitions = None  # the Raft log stores them
        self.version = IMPLIED_VERSION  # until the log says otherwise
        self.records: dict[tuple[str, ...], bytes] = {}
        self.new_name = ""

    # -- definitions ------------------------------------------------------------------------------------------------

    def remember(self, kind: str, key: tuple[str, ...], value: Mapping[str, Any]) -> None:
        check_storable(kind, key, value)
        if kind not in ("exchange", "queue", "binding"):  # a snapshot reads these from the virtual hosts
            self.records[kind, *key] = encode_table(dict(value))

    def forget(self, kind: str, key: tuple[str, ...]) -> None:
        self.records.pop((kind, *key), None)

    def forget_definitions(self) -> None:
        """Forget all definitions, because a snapshot replaces them."""
        loopback_only = self.users.loopback_only
        self.users = Users(self.random)
        self.users.loopback_only = loopback_only
        self.virtual_hosts = {}
        self.parameters = {}
        self.global_parameters = {}
        self.queue_count = 0
        self.policies = Policies()
        self.operator_policies = Policies()

    def new_virtual_host(self, name: str, metadata: Mapping[str, Any] | None = None) -> VirtualHost:
        return ClusterHost(self.cluster, name, metadata)

    def new_queue_number(self) -> int:
        self.cluster.replica.last_queue += 1
        return self.cluster.replica.last_queue

    def make_name(self, prefix: str) -> str:
        """Return a new unique name.  A name for direct replies says on which node the client waits."""
        if prefix == "g":  # the prefix of direct_replies.py
            prefix = f"g{self.cluster.id}"
        return self.new_name or super().make_name(prefix)

    # -- messages ---------------------------------------------------------------------------------------------------

    def real_queues(self) -> Iterator[Queue]:
        return (proxy.local for proxy in self.cluster.replica.proxies.values() if proxy.local is not None)

    def _queues_in_memory(self) -> Iterator[Queue]:
        return chain(self.real_queues(), self.cluster.transit.lines.values())

    def _delivered(self) -> Iterator[Iterable[Entry]]:
        of_quorum_queues = (each.clients for each in self.cluster.replica.machine.incarnations.values())
        origins = chain(self.cluster.home.origins.values(), of_quorum_queues)
        return (channel.unacked.values() for origin in origins for channel in origin.channels.values())

    def _large_header_bytes(self) -> int:
        of_quorum_queues = self.cluster.replica.services.large_headers
        return self.large_headers.size_bytes + of_quorum_queues.size_bytes

    def memory_bytes(self) -> int:
        return super().memory_bytes() + self.cluster.replica.letters.size_bytes

    def confirm(self, batch: int) -> None:
        self.cluster.home.send_answers(batch, is_durable=True)

    def refuse_confirms(self) -> None:
        self.cluster.home.send_answers(float("inf"), is_durable=False)
