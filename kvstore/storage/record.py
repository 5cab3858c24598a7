"""The bytes of data files and hint files.  Numbers are big-endian.

    a record     | "k1" | kind u8 | key size u16 | value size u32 | digest u64 | CRC-32 u32 | key | value |
    a hint file  | CRC-32 u32 | msgpack: [size of the data file, [key, ...], [entry, ...]] |
    an entry     | kind u8 | file u32 | position u32 | record size u32 | digest u64 |

The digest is a hash of key and value.  It is their checksum, and also what the Merkle trees are made of.  The CRC covers
the header and begins with the record's position, so a record inside a user's value is not taken for a real one.

Bitcask's hint files are indexes for a quick start.  They have nothing to do with Dynamo's hinted handoff.

Source: Sheehy and Smith, "Bitcask: A Log-Structured Hash Table for Fast Key/Value Data" (2010).
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from operator import itemgetter
from struct import Struct
from zlib import crc32

import msgpack
from xxhash import xxh3_64_intdigest

MAGIC = b"k1"
FIELDS = Struct(">2sBHIQ")  # the header of a record without its CRC
HEADER = Struct(">2sBHIQI")
HEADER_BYTES = HEADER.size
_CRC = Struct(">I")

ENTRY = Struct(">BIIIQ")
"""An entry says where a record is.  The keydir and the hint files consist of entries."""
pack_entry = ENTRY.pack  # these two are looked up once, and not for each record
unpack_entry = ENTRY.unpack
ENTRY_SIZE = Struct(">9xI8x")  # reads only the record size
ENTRY_DIGEST = Struct(">13xQ")  # reads only the digest

VALUE = 1
TOMBSTONE = 2
DROPPED = 3
"""The kinds of records.  A tombstone is a copy like any other.  DROPPED says that this node holds no copy any more."""


def digest_of(key: bytes, value: bytes) -> int:
    """Return the 8-byte hash of one copy of a key."""
    seed = xxh3_64_intdigest(key)
    return xxh3_64_intdigest(value, seed)


def encode(kind: int, key: bytes, value: bytes, digest: int, position: int) -> bytes:
    """Return the record to be written at `position` of a data file."""
    fields = FIELDS.pack(MAGIC, kind, len(key), len(value), digest)
    crc = _CRC.pack(crc32(fields, position))
    return b"".join((fields, crc, key, value))


def column(one_field: Struct, entries: bytes) -> Iterator[int]:
    """Yield ENTRY_SIZE or ENTRY_DIGEST of each of the joined `entries`, without a loop in Python."""
    return map(itemgetter(0), one_field.iter_unpack(entries))


def has_digest(header: bytes, digest: int) -> bool:
    """Return whether `header` is that of a record with `digest`."""
    if len(header) != HEADER_BYTES:
        return False
    _magic, _kind, _key_size, _value_size, stored_digest, _crc = HEADER.unpack(header)
    return bool(stored_digest == digest)


@dataclass
class Index:
    """The last record of each key in one data file.

    end            the position after the last whole record
    corrupt_bytes  the bytes before `end` that belong to no whole record
    """

    entries: dict[bytes, bytes] = field(default_factory=dict)
    end: int = 0
    corrupt_bytes: int = 0


def whole_records(data: bytes) -> Iterator[tuple[bytes, int, int, int, int]]:
    """Yield the key, kind, position, size and digest of each record in a data file, except the corrupt ones."""
    position = 0
    while 0 <= position <= len(data) - HEADER.size:
        magic, kind, key_size, value_size, digest, crc = HEADER.unpack_from(data, position)
        fields = data[position : position + FIELDS.size]
        if magic != MAGIC or crc != crc32(fields, position):
            # The sizes in this header cannot be trusted, so search for the next one.  If there is none, -1 ends the loop.
            position = data.find(MAGIC, position + 1)
            continue

        key_start = position + HEADER.size
        value_start = key_start + key_size
        key = data[key_start:value_start]
        end = value_start + value_size
        if digest == digest_of(key, data[value_start:end]):
            yield key, kind, position, end - position, digest
        position = end


def scan(data: bytes, file_number: int) -> Index:
    """Return the index of a data file.  After a corrupt record, the scan goes on at the next whole one."""
    index = Index()
    for key, kind, position, size, digest in whole_records(data):
        index.entries[key] = pack_entry(kind, file_number, position, size, digest)
        index.corrupt_bytes += position - index.end  # the gap since the last whole record
        index.end = position + size
    return index


class GrowingHint:
    """The hint file of the active data file.  It is encoded bit by bit, since all at once would stall the node.

    recent    the entries that are not encoded yet.  A key may be in the file twice, and then its later entry counts
    """

    def __init__(self, recent: dict[bytes, bytes]) -> None:
        self.recent = recent
        self._keys = bytearray()
        self._entries = bytearray()
        self._count = 0

    def encode_recent(self) -> None:
        """Append the recent keys and entries to their encoded arrays, without an array's header."""
        header_bytes = len(msgpack.Packer().pack_array_header(len(self.recent)))
        self._keys += msgpack.packb(list(self.recent))[header_bytes:]
        self._entries += msgpack.packb(list(self.recent.values()))[header_bytes:]
        self._count += len(self.recent)
        self.recent = {}

    def pieces(self, data_size: int) -> list[bytes | bytearray]:
        """Return the whole hint file in pieces: a CRC-32, and the msgpack array [data_size, keys, entries]."""
        self.encode_recent()
        packer = msgpack.Packer()
        start = packer.pack_array_header(3) + packer.pack(data_size)
        array_header = packer.pack_array_header(self._count)  # there are as many entries as keys
        body = [start + array_header, self._keys, array_header, self._entries]
        checksum = 0
        for piece in body:
            checksum = crc32(piece, checksum)
        return [_CRC.pack(checksum), *body]


def size_in_hint_file(content: bytes) -> int:
    """Return the size that the data file had when its hint file was written, or 0 if the hint file is torn."""
    if not _is_whole(content):
        return 0
    data_size, _keys, _entries = msgpack.unpackb(content[_CRC.size :])
    return int(data_size)


def _is_whole(hint_file: bytes) -> bool:
    """Return whether a hint file matches its checksum."""
    checksum = hint_file[: _CRC.size]
    body = memoryview(hint_file)[_CRC.size :]
    return len(body) > 0 and _CRC.pack(crc32(body)) == checksum


def decode_hint_file(content: bytes, data_size: int) -> tuple[list[bytes], list[bytes]] | None:
    """Return the keys and the entries of a hint file, or None if it is torn or does not fit its data file."""
    if not _is_whole(content):
        return None
    size, keys, entries = msgpack.unpackb(memoryview(content)[_CRC.size :])
    return (keys, entries) if size == data_size else None
