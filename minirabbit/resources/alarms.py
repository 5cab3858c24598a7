"""Alarms: when memory or disk runs low, publishers must wait.

RabbitMQ compares the memory of its process with a share of the machine's.  CPython does not give memory back to the system
when objects are freed: a process that held a backlog looks as large after the backlog was consumed, and an alarm would never
end.  So the broker adds up the bytes that it holds by its own count, in `Broker.memory_bytes`.

    used  <  paging ratio * limit  <=  messages wait in the log rather than in memory  <  limit  <=  alarm: publishers wait
"""

from collections.abc import Iterator

MEMORY = "memory"
DISK = "disk"
BACKLOG = "room for quorum queues"
"""The resource that is low when the backlog, all that quorum queues hold in memory, has reached its limit."""


class Alarms:
    """The resources that run low.  The object is truthy while any alarm is on.

    memory_limit     bytes at which the memory alarm begins; 0 holds back every publisher, as `rabbitmqctl
                     set_vm_memory_high_watermark 0` does
    paging_ratio     the share of that limit at which messages are kept out of memory
    disk_limit       free bytes on the disk below which the disk alarm begins
    memory_is_short  whether the paging ratio is reached
    local            the resources that are low on this node
    elsewhere        in a cluster, those that are low on other nodes or in the whole; they count from the next `look`
    """

    def __init__(self, memory_limit: int, paging_ratio: float, disk_limit: int) -> None:
        self.memory_limit = memory_limit
        self.paging_ratio = paging_ratio
        self.disk_limit = disk_limit
        self.memory_used = 0
        self.disk_free: int | None = None
        self.memory_is_short = False
        self.local: tuple[str, ...] = ()
        self.elsewhere: set[str] = set()
        self._low: tuple[str, ...] = ()

    def __bool__(self) -> bool:
        return bool(self._low)

    def __iter__(self) -> Iterator[str]:
        return iter(self._low)

    def __contains__(self, resource: object) -> bool:
        return resource in self._low

    @property
    def paging_limit(self) -> float:
        """The bytes at which messages are kept out of memory."""
        return self.memory_limit * self.paging_ratio

    def check_paging(self, memory_used: int) -> None:
        """Decide whether memory is short.  This neither begins nor ends an alarm."""
        self.memory_is_short = memory_used >= self.paging_limit

    def look(self, memory_used: int, disk_free: int | None) -> bool:
        """Compare what is used with the limits; returns whether the alarms changed.  `disk_free` is None without a disk."""
        self.memory_used = memory_used
        self.disk_free = disk_free
        self.check_paging(memory_used)
        low = []
        if memory_used >= self.memory_limit:
            low.append(MEMORY)
        if disk_free is not None and disk_free < self.disk_limit:
            low.append(DISK)
        self.local = tuple(low)

        before = self._low
        only_elsewhere = sorted(self.elsewhere.difference(low))
        self._low = (*low, *only_elsewhere)
        return before != self._low
