"""Keys as the store knows them, and the partition of each.

    bucket type  00  bucket  00  name        the name may hold any bytes

A key's hash is its position on the ring of consistent hashing.  The ring is cut into 1,024 equal partitions, whose borders
never move.  Source: Dynamo §6.2.
"""

from xxhash import xxh64_intdigest

from .errors import BadRequest, TooLarge

POSITION_BITS = 64
RING_SIZE = 1 << POSITION_BITS
"""How many positions the ring has."""
PARTITION_BITS = 10
PARTITIONS = 1 << PARTITION_BITS
PARTITION_SHIFT = POSITION_BITS - PARTITION_BITS
"""The first bits of a position are its partition: `position >> PARTITION_SHIFT`."""
SEPARATOR = 0
"""The byte that follows the bucket type and the bucket."""
DEFAULT_TYPE = b"default"
KEY_BYTES_MAX = 4096
"""The most bytes of type, bucket and name together.  Every key is kept in memory."""

position_of = xxh64_intdigest
"""Returns a key's position on the ring.  It is `hashring.position_of` without the cost of a call in Python."""


def prefix_of(*names: bytes) -> bytes:
    """Return how all keys of a bucket type, or of a type and a bucket, begin.  Raises BadRequest."""
    if any(not name or b"\0" in name for name in names):
        raise BadRequest("the name of a bucket or bucket type must not be empty or hold a zero byte")
    return b"\0".join(names) + b"\0"


def key_of(bucket_prefix: bytes, name: bytes) -> bytes:
    """Return the key of `name` in a bucket.  Raises TooLarge."""
    key = bucket_prefix + name
    if len(key) > KEY_BYTES_MAX:
        raise TooLarge(f"bucket and key together may have at most {KEY_BYTES_MAX} bytes")
    return key


def type_prefix_of(key: bytes) -> bytes:
    """Return the beginning of `key` that names its bucket type."""
    type_end = key.index(SEPARATOR)
    return key[: type_end + 1]


def bucket_prefix_of(key: bytes) -> bytes:
    """Return the beginning of `key` that names its type and bucket."""
    type_end = key.index(SEPARATOR)
    bucket_end = key.index(SEPARATOR, type_end + 1)
    return key[: bucket_end + 1]


def partition_of(key: bytes) -> int:
    """Return the number of the partition that `key` lies in."""
    return position_of(key) >> PARTITION_SHIFT
