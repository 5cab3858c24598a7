"""LZF, the compression that Redis applies to long strings.  It prefers speed to size, and has no entropy coding.

    000LLLLL  literal...           copy the next L+1 bytes as they are (1-32)
    LLLooooo  oooooooo             copy L+2 bytes (3-8) from o+1 bytes back in the output
    111ooooo  LLLLLLLL  oooooooo   the same for L+9 bytes (9-264)

The first form is a *literal run*, and the others are *back references*.  L and o are the bits of a length and an offset.

The compressor remembers where it last saw each three bytes, in a hash table of 65,536 slots.  Hashes can collide, so it
checks that position.  It takes the match that it finds there, and does not search for a longer one.  We use the same hash
and the same order of steps as liblzf, so the output is the same byte for byte, and so are DUMP payloads.

In Python this is slow: about 3 MB/s on text.  So the server uses liblzf itself if it can (fast/lzf.py).  And before a large
value is compressed, a few samples are tried with zlib.  If zlib saves nothing (images, ciphertext), LZF would save
nothing either.

Source: liblzf 3.6 (Marc Lehmann), `lzf_c.c` and `lzf_d.c`, with the settings of Redis (HLOG 16, VERY_FAST).
"""

import zlib

from miniredis.rdb.corruption import Corrupt

BLOCK = 16 * 1024  # bytes whose slots are computed at once
LITERAL_MAX = 32  # bytes in one literal run
MATCH_MAX = 264  # bytes in one back reference
LONG_MATCH_MIN = 9  # from this length on, a back reference has its long form
UNROLLED = 16  # bytes that liblzf compares without looking at its limit
UNROLLED_END = 3 + UNROLLED  # the length of a match in which all of them are equal
WINDOW = 8192  # how far back a reference reaches
MARGIN = 4  # bytes that must be saved, or the string is stored as it is
EXPANSION_MAX = 88  # three bytes can stand for 264
SAMPLED_FROM = 64 * 1024  # bytes; a string of this size or more is sampled first
SAMPLE = 2048


def compress(data: bytes | bytearray) -> bytes | None:
    """Return `data` compressed, or None if that would save less than four bytes."""
    size = len(data)
    if size <= MARGIN or (size >= SAMPLED_FROM and looks_random(data)):
        return None

    data = bytes(data)
    seen: dict[int, int] = {}  # slot -> where in `data` its three bytes were seen last
    get = seen.get
    out = bytearray()
    limit = size - MARGIN
    last = size - 2  # from here on, fewer than three bytes are left, so no match can begin
    start = 0  # `out` encodes the data up to here
    for begin in range(0, last, BLOCK):
        for at, slot in enumerate(_slots(data[begin : begin + BLOCK + 2]), begin):
            if at < start:  # the previous match covers this position
                if at >= start - 2:  # of what a match covers, only its last two positions are remembered
                    seen[slot] = at
                continue

            # Look for an earlier occurrence of these three bytes within the window.
            reference = get(slot)
            seen[slot] = at
            # liblzf never refers to position 0, so that counts as none.
            if not reference or at - reference > WINDOW:
                continue
            if data[reference : reference + 3] != data[at : at + 3]:  # only their hashes are equal
                continue

            # There is a match.  Output the literals before it, and then the back reference.
            if start < at:
                _append_literals(out, data, start, at)
            if len(out) + 4 >= limit:
                return None
            length = _match_length(data, reference, at, min(last - at, MATCH_MAX))
            offset = at - reference - 1  # `o` in the table at the top
            offset_high = offset >> 8
            offset_low = offset & 0xFF
            if length < LONG_MATCH_MIN:
                length_bits = (length - 2) << 5
                out += bytes((length_bits | offset_high, offset_low))
            else:
                out += bytes((0b111_00000 | offset_high, length - LONG_MATCH_MIN, offset_low))
            start = at + length

    # The rest goes out as literals, if the result is still short enough.
    literals = max(last - start, 0)
    estimate = len(out) + 1 + literals + literals // LITERAL_MAX  # as in liblzf, before it writes the last bytes
    if estimate + 3 > limit:
        return None
    _append_literals(out, data, start, size)
    return bytes(out)


def _slots(data: bytes) -> list[int]:
    """Return the slot for each three neighbouring bytes.

    liblzf's hash is ((h >> 8) - 5 h) mod 2**16, where h is the three bytes a, b and c as one number.  Multiplied out,
    that is (256 a - 1279 b - 5 c) mod 2**16.

    All slots are computed at once: each byte gets a *lane* of 32 bits in one huge integer, which Python multiplies and adds
    in C.  A negative lane would borrow from the next, so 255 - b stands for -b, and 255 - c for -c.  That adds the same
    number to every hash, so the same triples share a slot as in liblzf.
    """
    complements = _lanes(data.translate(_COMPLEMENT))
    a = _lanes(data)
    minus_b = complements >> 32  # a shift by one lane puts the next byte into each lane
    minus_c = complements >> 64
    hashes = 256 * a + 1279 * minus_b + 5 * minus_c

    # The lower half of a lane is its hash mod 2**16.
    hash_bytes = hashes.to_bytes(4 * len(data) + 4, "little")
    lower_halves = memoryview(hash_bytes).cast("H")[::2]
    return lower_halves[: len(data) - 2].tolist()


def _lanes(data: bytes) -> int:
    """Return an integer in which each byte of `data` has 32 bits.  The first byte has the lowest."""
    lanes = bytearray(4 * len(data))
    lanes[::4] = data
    return int.from_bytes(lanes, "little")


_COMPLEMENT = bytes(range(255, -1, -1))  # translates each byte b to 255 - b


def _append_literals(out: bytearray, data: bytes, start: int, end: int) -> None:
    """Append `data[start:end]` to `out` as literal runs."""
    for begin in range(start, end, LITERAL_MAX):
        run = data[begin : min(begin + LITERAL_MAX, end)]
        out.append(len(run) - 1)
        out += run


def _match_length(data: bytes, reference: int, at: int, longest: int) -> int:
    """Return how many bytes are equal from `reference` and `at` on.  The first 3 are known to be equal.

    The limit is `longest`, but liblzf compares the next sixteen bytes at once whenever there is room for them.  So the
    result can exceed the limit by two bytes, here as well.
    """
    length = 3
    if longest > UNROLLED:
        # Slices compare faster than single bytes, so they first find the part in which the match ends.
        if data[reference + length : reference + UNROLLED_END] != data[at + length : at + UNROLLED_END]:
            longest = UNROLLED_END
        else:
            length = UNROLLED_END
            if data[reference + length : reference + longest] == data[at + length : at + longest]:
                return max(longest, length)

    while length < longest and data[reference + length] == data[at + length]:
        length += 1
    return length


def looks_random(data: bytes | bytearray) -> bool:
    """Return whether zlib saves less than 2% on samples from the beginning, the middle and the end."""
    middle = len(data) // 2
    sample = bytes(data[:SAMPLE] + data[middle : middle + SAMPLE] + data[-SAMPLE:])
    return len(zlib.compress(sample, 1)) > len(sample) * 0.98


def decompress(data: bytes, size: int) -> bytes:
    """Decompress `data`.  Raises Corrupt unless the result has exactly `size` bytes.

    `size` comes from the same file and cannot be trusted, so no memory is allocated in advance.
    """
    if size > len(data) * EXPANSION_MAX:
        raise Corrupt(f"{len(data)} compressed bytes cannot expand to {size}", 0)

    out = bytearray()
    at = 0
    end = len(data)
    while at < end:
        control = data[at]
        if control < LITERAL_MAX:
            # A literal run is copied from the input.
            after = at + control + 2  # the control byte, which is L, and L + 1 literals
            if after > end:
                raise Corrupt("a literal run goes past the end of the compressed string", at)
            out += data[at + 1 : after]
            at = after
        else:
            # A back reference is copied from the output.  Its long form has an extra byte of length.
            length = (control >> 5) + 2
            is_long = length == LONG_MATCH_MIN
            last = at + 2 if is_long else at + 1
            if last >= end:
                raise Corrupt("a back reference is cut off", at)
            if is_long:
                length += data[at + 1]
            offset_high = control & 0b11111
            distance = ((offset_high << 8) | data[last]) + 1
            begin = len(out) - distance
            if begin < 0:
                raise Corrupt("a back reference goes before the beginning of the string", at)
            if distance >= length:
                out += out[begin : begin + length]
            else:  # it overlaps what it produces: a pattern that repeats
                pattern = out[begin:]
                repeats = length // distance + 1
                out += (pattern * repeats)[:length]
            at = last + 1

        # Check after each step, so that corrupt input cannot fill the memory.
        if len(out) > size:
            raise Corrupt(f"the compressed string is longer than the {size} bytes announced", at)
    if len(out) != size:
        raise Corrupt(f"the compressed string has {len(out)} bytes, but should have {size}", at)
    return bytes(out)
