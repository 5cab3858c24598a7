"""The RDB format: a snapshot of all databases in one file.  The reader and the writer share these constants.

    "REDIS" "0010"                       magic, version in four digits
    FA name value                        aux fields: who wrote this, when
    F5 text                              a library of functions
    FE 0                                 select database 0
    FB 3 1                               it has 3 keys, 1 of them expires: a hint for sizing tables
    FC time-ms                           the next key expires then
    00 key value                         type, key, value
    ...
    FF checksum                          end; CRC-64 of everything before, 0 when it was switched off

Lengths take one, two, five or nine bytes; the first two bits say which:

    00LLLLLL                   6 bits            10000000 + 4 bytes, big-endian
    01LLLLLL LLLLLLLL          14 bits           10000001 + 8 bytes, big-endian
    11EEEEEE                   not a length: a string encoded otherwise

A string is a length and its bytes, or one of these encodings: an integer in 8, 16 or 32 bits, little-endian, or LZF:
compressed length, length, compressed bytes.

The format only grows.  Each version reads all older ones, so a type number is never used for anything else:

    6   Redis 2.6-3.0   ziplists, millisecond expiry          9    5.0-6.2   streams, idle time and frequency
    7   3.2             quicklists, aux fields, table sizes   10   7.0       listpacks, quicklist 2, functions
    8   4.0             binary scores, modules                11   7.2       sets as listpacks
                                                              12   7.4       hashes whose fields expire
                                                              13   8.6       streams with idempotent producers
                                                              14   8.8       streams with released entries, arrays
                                                              15   8.10      hashes that share their field names
                                                              17   8.12      compressed bitmaps, members that expire

Source: Redis 7.2 `rdb.h` and `rdb.c`; version history in the commits of `rdb.h`.  Later ones: the files of the real servers.
"""

from typing import NamedTuple, Protocol

MAGIC = b"REDIS"
VALKEY_MAGIC = b"VALKEY"
VERSION_OLDEST = 1
VERSION_NEWEST = 17
VERSION_FIELD_EXPIRY = 12
"""The first version that can hold the deadline of a hash's field."""
VERSION_CHECKSUM = 5
"""From this version on a file ends in a checksum."""

# -- types -----------------------------------------------------------------------------------

STRING = 0
LIST = 1
SET = 2
ZSET_TEXT = 3  # scores as text
HASH = 4
ZSET = 5  # scores as binary doubles
MODULE_OLD = 6
MODULE = 7
HASH_ZIPMAP = 9
LIST_ZIPLIST = 10
SET_INTSET = 11
ZSET_ZIPLIST = 12
HASH_ZIPLIST = 13
LIST_QUICKLIST_ZIPLISTS = 14
STREAM = 15
HASH_LISTPACK = 16
ZSET_LISTPACK = 17
LIST_QUICKLIST = 18
STREAM_2 = 19
SET_LISTPACK = 20
STREAM_3 = 21
HASH_EXPIRING_OLD = 22  # of release candidates of 7.4
HASH_LISTPACK_EXPIRING_OLD = 23
HASH_EXPIRING = 24  # earliest deadline, count, and for each field: 1 + its ms after the earliest or 0, name, value
HASH_LISTPACK_EXPIRING = 25  # earliest deadline, and a listpack with name, value, deadline or 0; the earliest first
STREAM_4 = 26
STREAM_5 = 27
ARRAY = 28
COMPACT_HASHES = (29, 30, 31, 32)  # they share their field names, which are in a HASH_TEMPLATE
COMPRESSED_BITMAP = 33
SETS_EXPIRING = (34, 35)

REFUSED = {
    MODULE_OLD: "a module's value",
    MODULE: "a module's value",
    ARRAY: "an array of Redis 8",
    **dict.fromkeys(COMPACT_HASHES, "a compact hash of Redis 8"),
    COMPRESSED_BITMAP: "a compressed bitmap of Redis 8",
    **dict.fromkeys(SETS_EXPIRING, "a set of Redis 8 whose members expire"),
    HASH_EXPIRING_OLD: "a hash of a release candidate of Redis 7.4",
    HASH_LISTPACK_EXPIRING_OLD: "a hash of a release candidate of Redis 7.4",
}
"""Types that Redis has and this server lacks.  A file with such a value is refused, so that the value is not lost."""

# -- opcodes -----------------------------------------------------------------------------------

NO_EVICT = 241  # BLESS protects the next key from eviction
HASH_TEMPLATE = 242  # the field names that compact hashes share
KEY_METADATA = 243  # what modules keep about the next key
SLOT_SIZES = 244  # of a node of Redis Cluster: a slot, its keys, and those of them that expire
FUNCTION = 245
FUNCTION_OLD = 246  # of release candidates of 7.0
MODULE_AUX = 247  # what a module keeps beside the keys
IDLE = 248  # seconds since last use of the next key: a length
FREQUENCY = 249  # its LFU counter: a byte
AUX = 250
TABLE_SIZES = 251
EXPIRES_MS = 252
EXPIRES_SECONDS = 253
SELECT = 254
END = 255

REFUSED_OPCODES = {
    NO_EVICT: "a key that BLESS of Redis 8 protects",
    HASH_TEMPLATE: "the field names of a compact hash of Redis 8",
    KEY_METADATA: "a module's metadata of a key",
    FUNCTION_OLD: "a function of a release candidate of Redis 7.0",
    MODULE_AUX: "data that a module keeps beside the keys",
}
"""Opcodes that Redis has and this server lacks.  They are refused like the types in REFUSED."""

# -- encoded strings -----------------------------------------------------------------------------------

INT8 = 0xC0
INT16 = 0xC1
INT32 = 0xC2
LZF = 0xC3
LENGTH32 = 0x80
LENGTH64 = 0x81

# -- scores as text -----------------------------------------------------------------------------------

TEXT_NAN = 253
TEXT_PLUS_INFINITY = 254
TEXT_MINUS_INFINITY = 255

# -- modules -----------------------------------------------------------------------------------

MODULE_NAME_ALPHABET = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"


def module_name(number: int) -> str:
    """Return the name in a module's 64-bit number: nine characters of six bits, then ten bits of version."""
    shifts = range(58, 9, -6)
    return "".join(MODULE_NAME_ALPHABET[(number >> shift) & 0b111111] for shift in shifts)


class Position(NamedTuple):
    """Where a snapshot is in the stream of replication: the aux fields `repl-id`, `repl-offset` and `repl-stream-db`."""

    id: str
    offset: int
    database: int


class RdbError(Exception):
    """The file cannot be loaded: `reason`, noticed `position` bytes into it."""

    def __init__(self, reason: str, position: int) -> None:
        super().__init__(f"{reason} (at byte {position})")
        self.reason = reason
        self.position = position


class RdbRefused(RdbError):
    """The file is sound, but holds something that is not supported; loading the rest would lose it."""


class Limits(Protocol):
    """The settings that decide which encoding a collection has; all counts of elements or bytes."""

    hash_max_listpack_entries: int
    hash_max_listpack_value: int
    set_max_intset_entries: int
    set_max_listpack_entries: int
    set_max_listpack_value: int
    zset_max_listpack_entries: int
    zset_max_listpack_value: int
    list_max_listpack_size: int
