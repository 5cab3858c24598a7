"""Which partition of __consumer_offsets keeps a group; its leader is the group's coordinator.

Clients never work this out (they ask FindCoordinator), but other brokers and tools do: it is Java's `String.hashCode`.

Source: Kafka `GroupCoordinatorService.partitionFor`, `Utils.abs`.
"""

from functools import lru_cache


def java_hash(text: str) -> int:
    """Return Java's `String.hashCode`: h = 31 h + unit over the UTF-16 units, as a signed 32-bit number."""
    units = text.encode("utf-16-be", "surrogatepass")
    value = 0
    for at in range(0, len(units), 2):
        unit = (units[at] << 8) | units[at + 1]
        value = (31 * value + unit) & 0xFFFFFFFF
    return value - 0x1_0000_0000 if value & 0x8000_0000 else value


@lru_cache(maxsize=256)  # every request of a group or a transaction asks this
def partition_for(group_id: str, count: int) -> int:
    """Return which of `count` partitions keeps a group.  The hash -2**31 has no positive counterpart and counts as 0."""
    value = java_hash(group_id)
    return 0 if value == -(2**31) else abs(value) % count
