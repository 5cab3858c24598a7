"""Reading bytes, lengths and strings from an RDB file, in order.

Corrupt lengths are caught here.  If the size of the file is known, each length is checked against it first.  If it is
not known (a socket), bytes are gathered as they come and nothing is allocated in advance.
"""

from collections.abc import Callable

from miniredis.rdb import format as rdb
from miniredis.rdb import lzf
from miniredis.rdb.corruption import Corrupt
from miniredis.rdb.crc64 import crc64
from miniredis.rdb.fast import lzf as fast_lzf
from miniredis.rdb.format import RdbError

CHUNK = 256 * 1024  # bytes read at once
SHORT_MAX = 0x3F  # the longest string whose length takes one byte
SHORT_RECORD_MAX = 1 + 2 * (1 + SHORT_MAX)  # a type, and a short key and value with their lengths


class Source:
    """The bytes of a file in order, their position and checksum."""

    def __init__(self, read: Callable[[int], bytes], size: int | None = None, position: int = 0) -> None:
        """Prepare the reading.

        read      returns at most the given number of bytes, and b"" at the end
        size      the size of the whole file, if known
        position  the file position of the first byte that `read` returns
        """
        self.fast_paths = True  # whether its values are read with the folder fast/
        self._read = read
        self._size = size
        self._data = b""  # the chunk that was read last
        self._at = 0  # how much of it is taken
        self._base = position  # where it is in the file
        self._summed = 0  # bytes of self._data that `_sum` covers
        self._sum = 0

    @property
    def position(self) -> int:
        return self._base + self._at

    def checksum(self) -> int:
        """Return the CRC-64 of everything taken so far."""
        self._sum = crc64(self._data[self._summed : self._at], self._sum)
        self._summed = self._at
        return self._sum

    def take(self, count: int) -> bytes:
        """Return the next `count` bytes.  Raises RdbError if the file has fewer."""
        end = self._at + count
        if end <= len(self._data):
            taken = self._data[self._at : end]
            self._at = end
            return taken

        position = self.position
        if self._size is not None and count > self._size - position:
            raise RdbError(f"{count} bytes are announced, only {max(self._size - position, 0)} are left", position)

        pieces = [self._data[self._at :]]
        missing = end - len(self._data)
        while True:
            # Leave the present chunk, once the checksum covers all of it.
            self._at = len(self._data)
            self.checksum()
            self._base += self._at
            self._at = self._summed = 0

            self._data = self._read(max(CHUNK, min(missing, 4 * CHUNK)))
            if not self._data:
                raise RdbError("the file ends too early", self.position)
            self._at = min(missing, len(self._data))
            pieces.append(self._data[: self._at])
            missing -= self._at
            if not missing:
                return b"".join(pieces)

    def peek(self, count: int) -> bytes:
        """Return up to `count` of the next bytes without taking them.  Nothing more is read from the file."""
        return self._data[self._at : self._at + count]

    def byte(self) -> int:
        at = self._at
        if at < len(self._data):
            self._at = at + 1
            return self._data[at]
        return self.take(1)[0]

    def length(self) -> int:
        """Read a length.  Raises RdbError if something else comes next, such as an encoded string."""
        first = self.byte()
        if first < 0x40:  # 6 bits; format.py draws the forms
            return first
        if first < 0x80:  # 14 bits
            return ((first & 0x3F) << 8) | self.byte()
        if first == rdb.LENGTH32:
            return int.from_bytes(self.take(4), "big")
        if first == rdb.LENGTH64:
            return int.from_bytes(self.take(8), "big")
        raise RdbError(f"{first:#04x} is not a length", self.position - 1)

    def plain_strings(self, most_bytes: int) -> list[bytes]:
        """Read the next keys as long as they are short, hold strings and do not expire.  Return keys and values in turn.

        Most keys of a large file are of this kind.  This loop reads them several times faster than `string` would.
        """
        found: list[bytes] = []
        data = self._data
        at = self._at
        end = min(at + most_bytes, len(data) - SHORT_RECORD_MAX)  # a short record that begins before it is whole
        while at < end and data[at] == rdb.STRING:
            key_size = data[at + 1]
            if key_size > SHORT_MAX:
                break
            key_start = at + 2
            key_end = key_start + key_size
            found.append(data[key_start:key_end])

            value_size = data[key_end]
            if value_size <= SHORT_MAX:
                value_start = key_end + 1
                at = value_start + value_size
                found.append(data[value_start:at])
            else:
                self._at = key_end
                found.append(self.string())
                if self._data is not data:  # it has read on in the file
                    return found
                at = self._at
        self._at = at
        return found

    def string(self) -> bytes:
        """Read a string in any of its encodings.  Raises RdbError."""
        data = self._data
        at = self._at

        # The usual case needs no further call: a short string within the present chunk.
        if at + SHORT_MAX < len(data):
            size = data[at]
            if size <= SHORT_MAX:
                self._at = end = at + 1 + size
                return data[at + 1 : end]

        first = self.byte()
        if first < rdb.INT8:  # it begins a length, so `length` must read it again
            self._at -= 1
            return self.take(self.length())
        if first <= rdb.INT32:
            width = 1 << (first - rdb.INT8)  # 1, 2 or 4 bytes
            return b"%d" % int.from_bytes(self.take(width), "little", signed=True)

        if first != rdb.LZF:
            raise RdbError(f"a string of unknown encoding {first:#04x}", self.position - 1)
        packed_size = self.length()
        size = self.length()
        position = self.position
        decompress = fast_lzf.decompress if self.fast_paths else lzf.decompress
        try:
            return decompress(self.take(packed_size), size)
        except Corrupt as corruption:
            raise RdbError(str(corruption), position) from None
