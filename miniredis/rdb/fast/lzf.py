"""LZF by liblzf, the C library that Redis uses.  It is some fifty times faster than ../lzf.py, and gives the same bytes.

The package python-neo-lzf brings it as the module `lzf`.  That package does not exist for every Python, and other packages
have a module of the same name.  So the module is tried once, and ../lzf.py does the work unless the results are equal.
"""

from importlib import import_module
from typing import Protocol

from miniredis.rdb import lzf as plain

SIZE_MAX = 2**31 - 1  # bytes; liblzf counts in 32 bits
TRIALS = (
    b"abcdefgh" + b"x" * 13,  # this text saves just enough
    b"abcdefgh" + b"x" * 12,  # and this one does not
    b",".join(b'{"id":%d}' % number**2 for number in range(40)),
)


class Liblzf(Protocol):
    """The compiled module.  Both functions take only `bytes`, and return None if the result does not fit."""

    def compress(self, data: bytes, max_length: int, /) -> bytes | None: ...
    def decompress(self, data: bytes, max_length: int, /) -> bytes | None: ...


def find_library() -> Liblzf | None:
    """Return the module `lzf`, if it is installed and agrees with the plain path on the TRIALS."""
    try:
        library: Liblzf = import_module("lzf")
        return library if all(_agrees(library, text) for text in TRIALS) else None
    except Exception:  # a module of another package can fail in any way
        return None


def _agrees(library: Liblzf, text: bytes) -> bool:
    packed = plain.compress(text)
    if _compress_with(library, text) != packed:
        return False
    return packed is None or library.decompress(packed, len(text)) == text


def _compress_with(library: Liblzf, data: bytes) -> bytes | None:
    return library.compress(data, len(data) - plain.MARGIN - 1)  # the module adds one to this limit


LIBRARY = find_library()


def compress(data: bytes | bytearray) -> bytes | None:
    """Return `data` compressed, or None if that would save less than four bytes."""
    size = len(data)
    if LIBRARY is None or not plain.MARGIN + 1 < size <= SIZE_MAX:
        return plain.compress(data)
    if size >= plain.SAMPLED_FROM and plain.looks_random(data):
        return None
    return _compress_with(LIBRARY, bytes(data))


def decompress(data: bytes, size: int) -> bytes:
    """Decompress `data`.  Raises Corrupt unless the result has exactly `size` bytes."""
    # The library allocates `size` bytes at once, so an impossible size must not reach it.
    if LIBRARY is not None and size <= min(len(data) * plain.EXPANSION_MAX, SIZE_MAX):
        try:
            text = LIBRARY.decompress(data, size)
        except ValueError, MemoryError:
            text = None
        if text is not None and len(text) == size:  # truncated data gives a shorter text, and no error
            return text
    return plain.decompress(data, size)
