"""How a producer chooses the partition of a record.

    explicit partition       as it says
    a key                    murmur2(key) & 0x7fffffff, modulo the number of partitions
    no key                   one partition until its batch is full, then the next (KIP-480, "sticky")

Every client must use the same hash, so that all records of a key are in one partition, in order.  Adding partitions
breaks this, because keys then move.  A record without a key may go anywhere, so it goes where it fills a batch.
Changing the partition after every record would send many small batches instead of a few large ones.

The Java client also weighs partitions by the length of their queues (KIP-794).  This client does not.

Source: Austin Appleby's MurmurHash2, with Kafka's seed (`Utils.murmur2`); KIP-480.
"""

from collections.abc import Sequence
from random import Random

SEED = 0x9747B28C
MULTIPLIER = 0x5BD1E995
MASK = 0xFFFFFFFF  # Python's integers do not overflow, so each product is cut to 32 bits


def murmur2(data: bytes) -> int:
    """Return the hash that Kafka's clients use for keys, as an unsigned 32-bit number."""
    length = len(data)
    tail_start = length - length % 4
    state = SEED ^ length

    # Mix in the words of four bytes, and then the one to three bytes that are left.
    for start in range(0, tail_start, 4):
        word = int.from_bytes(data[start : start + 4], "little")
        word = (word * MULTIPLIER) & MASK
        word ^= word >> 24
        word = (word * MULTIPLIER) & MASK
        state = (state * MULTIPLIER) & MASK
        state ^= word
    if tail_start < length:
        state ^= int.from_bytes(data[tail_start:], "little")
        state = (state * MULTIPLIER) & MASK

    # Mix once more, so that the last bytes affect all bits.
    state ^= state >> 13
    state = (state * MULTIPLIER) & MASK
    return state ^ (state >> 15)


def partition_of_key(key: bytes, partitions: int) -> int:
    """Return the partition of `key` in a topic with that many partitions."""
    return (murmur2(key) & 0x7FFFFFFF) % partitions  # the mask clears the bit that is the sign in Java


class Partitioner:
    """The partitioner of one producer.  `random` picks each topic's first partition, so that not all begin at 0."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._sticky_index: dict[str, int] = {}  # by topic: which available partition gets the records without a key

    def choose(self, topic: str, key: bytes | None, partitions: int, available: Sequence[int]) -> int:
        """Return the partition for a record that names none.

        partitions  how many the topic has; keys use all of them, even without a leader, because a key must not move
        available   the partitions that have a leader now; records without a key go to these
        """
        if key is not None:
            return partition_of_key(key, partitions)
        choices = available or range(partitions)
        if topic not in self._sticky_index:
            self._sticky_index[topic] = self._random.randrange(partitions)
        return choices[self._sticky_index[topic] % len(choices)]

    def batch_is_full(self, topic: str) -> None:
        """Move on to the next partition for records without a key."""
        if topic in self._sticky_index:
            self._sticky_index[topic] += 1
