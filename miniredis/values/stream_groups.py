"""Consumer groups: which entries of a stream were delivered to whom, and which are not acknowledged yet.

    entries     1-0   2-0   3-0   4-0   5-0   6-0
                                   ^ last_id: the next XREADGROUP gets 5-0
    pending           2-0         4-0
                      alice       bob

A delivered entry is *pending* until XACK.  If its consumer dies, another consumer can claim it.  So every entry is
processed at least once.  Kafka's groups keep only one offset for each partition; a group here tracks each entry, so any
number of consumers can share one stream and acknowledge in any order.

Source: Redis 7.2 `t_stream.c`.
"""

from dataclasses import dataclass, field

from sortedcontainers import SortedList

from miniredis.values.stream_ids import StreamId
from serving.shrinking import CHECKED_LENGTHS, shrink

UNKNOWN = -1
"""The value of `Group.entries_read` if it cannot be computed, and of `Consumer.active_ms` before the first delivery."""

# These are estimates of memory.
GROUP_BYTES = 800
CONSUMER_BYTES = 600
PENDING_BYTES = 150  # a pending entry takes less if it shares its Delivery

UNSORTED_MAX = 512


@dataclass(slots=True, eq=False)
class Consumer:
    """One member of a group.  It is a name and not a connection, so it outlives its client."""

    name: bytes
    seen_ms: int  # when it last asked for entries
    active_ms: int = UNKNOWN  # when it last got one
    sorted_ids: SortedList = field(default_factory=SortedList)  # may lag behind; read it through `Group.ids_of`


@dataclass(slots=True)
class Delivery:
    """What is known about a pending entry: who has it, since when, and how often it was delivered.

    Entries that were delivered together share one object, so it must be replaced and never changed.
    """

    consumer: Consumer
    at_ms: int
    count: int


@dataclass(slots=True, eq=False)
class Group:
    """One consumer group of one stream.

    Most entries are acknowledged soon after their delivery.  So new pending ids wait unsorted, and are sorted only when a
    command needs their order or when there are many.
    """

    name: bytes
    last_id: StreamId
    entries_read: int = UNKNOWN  # how many entries the stream has ever had up to `last_id`
    consumers: dict[bytes, Consumer] = field(default_factory=dict)
    pending: dict[StreamId, Delivery] = field(default_factory=dict)
    _unsorted: dict[StreamId, None] = field(default_factory=dict)
    _sorted: SortedList = field(default_factory=SortedList)
    _by_time: SortedList | None = None  # None until `time_index` is used
    counted_size: int = 0  # its part of the sum that `Stream.measure_groups` keeps
    _name_bytes: int = 0  # the total length of the consumers' names

    @property
    def pending_ids(self) -> SortedList:
        """All pending ids in ascending order.  The caller must not change this list."""
        self._sort()
        return self._sorted

    def ids_of(self, consumer: Consumer) -> SortedList:
        """Return the pending ids of one consumer in ascending order.  The caller must not change this list."""
        self._sort()
        return consumer.sorted_ids

    @property
    def time_index(self) -> SortedList:
        """The pairs (time of delivery, id) of the pending entries, the oldest first.

        Only XREADGROUP CLAIM needs them, so other groups never pay for this list.  It removes the pairs of deleted entries.
        """
        if self._by_time is None:
            self._by_time = SortedList((delivery.at_ms, entry_id) for entry_id, delivery in self.pending.items())
        return self._by_time

    def drop_time_index(self) -> None:
        """Forget `time_index`, so that its next use builds it again."""
        self._by_time = None

    def _sort(self) -> None:
        for entry_id in sorted(self._unsorted):
            self._sorted.add(entry_id)
            self.pending[entry_id].consumer.sorted_ids.add(entry_id)
        self._unsorted.clear()

    def deliver(self, entry_id: StreamId, delivery: Delivery) -> None:
        """Make an entry pending.  If it is pending already, its former consumer loses it."""
        if entry_id in self.pending:
            self.acknowledge(entry_id)
        self.pending[entry_id] = delivery
        if self._by_time is not None:
            self._by_time.add((delivery.at_ms, entry_id))
        self._unsorted[entry_id] = None
        if len(self._unsorted) > UNSORTED_MAX:
            self._sort()

    def deliver_again(self, entry_id: StreamId, delivery: Delivery) -> None:
        """Replace the time and the count of a pending entry that stays with its consumer."""
        if self._by_time is not None:
            self._by_time.discard((self.pending[entry_id].at_ms, entry_id))
            self._by_time.add((delivery.at_ms, entry_id))
        self.pending[entry_id] = delivery

    def acknowledge(self, entry_id: StreamId) -> bool:
        """Forget the delivery of an entry.  Returns whether the entry was pending."""
        delivery = self.pending.pop(entry_id, None)
        if delivery is None:
            return False
        if self._by_time is not None:
            self._by_time.discard((delivery.at_ms, entry_id))
        if len(self.pending) in CHECKED_LENGTHS:
            self._shrink(delivery.consumer)
        try:
            del self._unsorted[entry_id]
        except KeyError:
            self._sorted.remove(entry_id)
            delivery.consumer.sorted_ids.remove(entry_id)
        return True

    def _shrink(self, consumer: Consumer) -> None:
        """Give the memory of acknowledged entries back, if most are gone."""
        shrink(self._unsorted)
        if shrink(self.pending):
            self.drop_time_index()
            # A list keeps its capacity too, if its items are deleted one by one.
            for sorted_ids in self._sorted, consumer.sorted_ids:
                ids = list(sorted_ids)
                sorted_ids.clear()
                sorted_ids.update(ids)

    def add_consumer(self, consumer: Consumer) -> None:
        """Add a consumer whose name is new."""
        self.consumers[consumer.name] = consumer
        self._name_bytes += len(consumer.name)

    def remove_consumer(self, name: bytes) -> int:
        """Remove a consumer that exists, and forget its pending entries.  Returns how many it had."""
        self._name_bytes -= len(name)
        consumer = self.consumers.pop(name)
        shrink(self.consumers)
        ids = list(self.ids_of(consumer))
        for entry_id in ids:
            self.acknowledge(entry_id)
        return len(ids)

    def sorted_consumers(self) -> list[Consumer]:
        """Return the consumers in the order of their names, as replies and snapshots list them."""
        return [self.consumers[name] for name in sorted(self.consumers)]

    @property
    def size(self) -> int:
        """The bytes of memory that the group takes, roughly."""
        names = len(self.name) + self._name_bytes
        return GROUP_BYTES + names + len(self.consumers) * CONSUMER_BYTES + len(self.pending) * PENDING_BYTES

    def copy(self) -> Group:
        """Return an equal group that shares nothing with this one."""
        consumers = {
            name: Consumer(name, original.seen_ms, original.active_ms) for name, original in self.consumers.items()
        }
        copy = Group(self.name, self.last_id, self.entries_read, consumers, _name_bytes=self._name_bytes)
        for entry_id, delivery in self.pending.items():
            copy.deliver(entry_id, Delivery(consumers[delivery.consumer.name], delivery.at_ms, delivery.count))
        return copy
