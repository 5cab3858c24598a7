"""HyperLogLog, which counts any number of different elements in 12 KiB, with a standard error of 0.81%.

Hash every element.  Hashes that end in many zeros are rare, so the longest run of zeros shows roughly how many hashes
there were.  For more precision, 14 bits of the hash choose one of 16384 registers, and each register keeps the longest
run among its own elements.  The estimate from all registers has an error of 1.04/√16384.  Adding an element twice
changes nothing, and the union of two sets is the greater of each pair of registers.

The value is an ordinary string, so GET, SET and snapshots work on it; its bytes are those of Redis:

    0      4          5        8                    16
    +------+----------+--------+--------------------+-----------------------------------
    | HYLL | encoding | unused | count u64          | registers
    +------+----------+--------+--------------------+-----------------------------------
             0 dense             little-endian; the    dense: 6 bits each, lowest bits first
             1 sparse            highest bit: stale    sparse: runs, below

    00nnnnnn            ZERO   n+1 registers are 0               (1..64)
    01nnnnnn nnnnnnnn   XZERO  n+1 registers are 0               (1..16384)
    1vvvvvnn            VAL    n+1 registers (1..4) are v+1      (1..32)

So there are two kinds of run.  A variable `run` is a register's value: the length of a run of zeros in a hash.  The runs of
the sparse encoding are neighbouring registers with the same value (run-length encoding).

A sparse value is changed in place exactly as in Redis, including the joining of neighbouring runs.  So two servers that
get the same elements in the same order hold the same bytes.  The value becomes dense when it grows past
`hll-sparse-max-bytes`, or a register past 32.

Sources: Flajolet 2007, "HyperLogLog"; Ertl 2017, "New cardinality estimation algorithms for HyperLogLog sketches"
(arXiv:1702.01284), for the estimate; Appleby, MurmurHash64A; Redis 7.2 `hyperloglog.c` for the format.
"""

import math
import re
from struct import Struct

from miniredis.errors import RedisError
from miniredis.values.strings import String

INDEX_BITS = 14  # these bits of a hash choose the register
REGISTERS = 1 << INDEX_BITS
REGISTER_BITS = 6
REGISTER_MASK = (1 << REGISTER_BITS) - 1
RUN_MAX = 64 - INDEX_BITS + 1  # the longest run of zeros, including the 1 that ends it
ALPHA_INFINITY = 0.721347520444481703680  # 1 / (2 ln 2)

MAGIC = b"HYLL"
HEADER = 16  # bytes
ENCODING_BYTE = 4
COUNT_BYTES = slice(8, 16)
STALE_BYTE = 15
DENSE = 0
SPARSE = 1
DENSE_SIZE = HEADER + REGISTERS * REGISTER_BITS // 8
STALE = 0x80

VAL_MARK = 0b1000_0000
XZERO_MARK = 0b0100_0000
ZERO_MAX = 64
VALUE_RUN_MAX = 4
VALUE_MAX = 32
MERGE_REACH = 5  # after a change, this many runs are checked for neighbours to join
JUMP_SHARE = 0.8  # a search for a run jumps over this much of the estimated way
JUMP_MIN = 24  # bytes; a shorter way is walked

NEW = MAGIC + bytes((SPARSE, 0, 0, 0)) + bytes(8) + b"\x7f\xff"
"""An empty HyperLogLog: one XZERO run of 16384."""


class Corrupted(RedisError):
    text = "INVALIDOBJ Corrupted HLL object detected"


def is_hyperloglog(value: String) -> bool:
    """Return whether the header and size are those of a HyperLogLog.  The runs are checked when they are read."""
    if len(value) < HEADER or value[:ENCODING_BYTE] != MAGIC:
        return False
    if value[ENCODING_BYTE] == DENSE:
        return len(value) == DENSE_SIZE
    return value[ENCODING_BYTE] == SPARSE


# -- elements ---------------------------------------------------------------------------------------------------------

_MASK = (1 << 64) - 1  # C's products overflow at 64 bits
_FACTOR = 0xC6A4A7935BD1E995
_WORD = Struct("<Q")


def murmur_hash(data: bytes, seed: int = 0xADC83B19) -> int:
    """Return the MurmurHash64A of `data`.  It is fast and uniform, but an attacker can find collisions."""
    digest = seed ^ (len(data) * _FACTOR & _MASK)
    tail = len(data) & ~7  # where the whole words of eight bytes end
    for (word,) in _WORD.iter_unpack(data[:tail]):
        word = word * _FACTOR & _MASK
        word = (word ^ (word >> 47)) * _FACTOR & _MASK
        digest = (digest ^ word) * _FACTOR & _MASK
    if tail != len(data):
        digest = (digest ^ int.from_bytes(data[tail:], "little")) * _FACTOR & _MASK
    digest = (digest ^ (digest >> 47)) * _FACTOR & _MASK
    return digest ^ (digest >> 47)


def place(element: bytes) -> tuple[int, int]:
    """Return the register of `element`, and the length of its run of zeros including the 1 that ends it."""
    digest = murmur_hash(element)
    register = digest & (REGISTERS - 1)
    stop_bit = 1 << (RUN_MAX - 1)  # ends the run even if all other bits are zero
    rest = (digest >> INDEX_BITS) | stop_bit
    lowest_set_bit = rest & -rest
    return register, lowest_set_bit.bit_length()


def add(data: bytearray, element: bytes, sparse_max: int) -> bool:
    """Add `element` to `data`, and return whether a register changed.  Raises Corrupted."""
    register, run = place(element)
    if data[ENCODING_BYTE] == DENSE:
        return set_dense(data, register, run)
    return set_sparse(data, register, run, sparse_max, walk_towards(data, register))


# -- the count --------------------------------------------------------------------------------------------------------


def cached_count(data: String) -> int | None:
    """Return the count in the header, or None if it is stale."""
    if data[STALE_BYTE] & STALE:
        return None
    return int.from_bytes(data[COUNT_BYTES], "little")


def cache_count(data: bytearray, count: int) -> None:
    data[COUNT_BYTES] = count.to_bytes(8, "little", signed=True)


def mark_stale(data: bytearray) -> None:
    data[STALE_BYTE] |= STALE


def estimate(registers: bytes) -> int:
    """Estimate the number of different elements from the registers.

    The estimate is proportional to the harmonic mean of 2**run over all registers, so `z` adds up their 2**-run.  The
    registers at the two limits, 0 and RUN_MAX, get Ertl's corrections instead.
    """
    histogram = _histogram(registers)
    total = float(REGISTERS)
    z = total * _tau((total - histogram[RUN_MAX]) / total)
    for run in range(RUN_MAX - 1, 0, -1):
        z = (z + histogram[run]) * 0.5
    z += total * _sigma(histogram[0] / total)

    raw = ALPHA_INFINITY * total * total / z if z else math.inf
    if raw >= 2**63:  # only forged registers get here; this is what Redis's `llroundl` gives on x86
        return -(2**63)
    return math.ceil(raw) if raw % 1 >= 0.5 else math.floor(raw)  # `round` would take a half to the even number


def _histogram(registers: bytes) -> list[int]:
    """Count the registers that hold each run length.  Each step deletes one length, so the rest shrinks quickly."""
    counts = [0] * 64
    for run in range(64):
        rest = registers.translate(None, bytes((run,)))
        counts[run] = len(registers) - len(rest)
        registers = rest
        if not registers:
            break
    return counts


def _tau(x: float) -> float:
    """Return the correction for registers at RUN_MAX, by adding up a series.  `x` is the share of the other registers."""
    if x in (0.0, 1.0):
        return 0.0
    y = 1.0
    z = 1 - x
    before = -1.0
    while z != before:
        x = math.sqrt(x)
        before = z
        y *= 0.5
        z -= math.pow(1 - x, 2) * y
    return z / 3


def _sigma(x: float) -> float:
    """Return the correction for registers at 0, by adding up a series.  `x` is their share of all registers."""
    if x == 1.0:
        return math.inf
    y = 1.0
    z = x
    before = -1.0
    while z != before:
        x *= x
        before = z
        z += x * y
        y += y
    return z


_HIGH_BITS = int.from_bytes(b"\x80" * REGISTERS, "little")


def union(registers: bytes, others: bytes) -> bytes:
    """Return the greater of each pair of registers.

    All pairs are compared by one subtraction of two numbers of 16384 bytes.  Registers are below 128, so the highest
    bit of each byte is free to hold the outcome.  That bit is then spread over its byte, as a mask that selects one
    register or the other.  This is 60 times as fast as max().
    """
    one = int.from_bytes(registers, "little")
    other = int.from_bytes(others, "little")
    not_less = ((one | _HIGH_BITS) - other) & _HIGH_BITS
    select = (not_less << 1) - (not_less >> 7)  # each byte 0x80 becomes 0xFF
    greater = other ^ ((one ^ other) & select)  # `one` where the mask is set, and otherwise `other`
    return greater.to_bytes(REGISTERS, "little")


# -- dense ------------------------------------------------------------------------------------------------------------


def set_dense(data: bytearray, register: int, run: int) -> bool:
    """Raise a register to `run`.  Return False if it is at least that high already."""
    first_bit = register * REGISTER_BITS
    at = HEADER + first_bit // 8
    shift = first_bit % 8
    both = data[at : at + 2]  # a register may span two bytes; the last register has only one
    word = int.from_bytes(both, "little")
    old_run = (word >> shift) & REGISTER_MASK
    if old_run >= run:
        return False
    word &= ~(REGISTER_MASK << shift)
    word |= run << shift
    data[at : at + 2] = word.to_bytes(len(both), "little")
    return True


# Four registers (0 to 3) fill three bytes: 11000000 22221111 33333322, with bit 7 of each byte on the left.
# These translation tables pick a part of every byte, so all registers are converted at once.
_LOW6 = bytes(byte & 0x3F for byte in range(256))
_HIGH2 = bytes(byte >> 6 for byte in range(256))
_LOW4_UP2 = bytes((byte & 0x0F) << 2 for byte in range(256))
_HIGH4 = bytes(byte >> 4 for byte in range(256))
_LOW2_UP4 = bytes((byte & 0x03) << 4 for byte in range(256))
_HIGH6 = bytes(byte >> 2 for byte in range(256))
_UP6 = bytes((byte & 0x03) << 6 for byte in range(256))
_UP4 = bytes((byte & 0x0F) << 4 for byte in range(256))
_UP2 = bytes((byte & 0x3F) << 2 for byte in range(256))


def _bitwise_or(one: bytes, other: bytes) -> bytes:
    return (int.from_bytes(one, "little") | int.from_bytes(other, "little")).to_bytes(len(one), "little")


def unpack(packed: bytes) -> bytes:
    """Unpack registers of 6 bits into one byte each."""
    first = packed[0::3]
    second = packed[1::3]
    third = packed[2::3]
    registers = bytearray(len(packed) // 3 * 4)
    registers[0::4] = first.translate(_LOW6)
    registers[1::4] = _bitwise_or(first.translate(_HIGH2), second.translate(_LOW4_UP2))
    registers[2::4] = _bitwise_or(second.translate(_HIGH4), third.translate(_LOW2_UP4))
    registers[3::4] = third.translate(_HIGH6)
    return bytes(registers)


def pack(registers: bytes) -> bytes:
    """Pack registers of one byte into 6 bits each."""
    first, second, third, fourth = (registers[start::4] for start in range(4))
    packed = bytearray(len(registers) // 4 * 3)
    packed[0::3] = _bitwise_or(first, second.translate(_UP6))
    packed[1::3] = _bitwise_or(second.translate(_HIGH6), third.translate(_UP4))
    packed[2::3] = _bitwise_or(third.translate(_HIGH4), fourth.translate(_UP2))
    return bytes(packed)


# -- sparse -----------------------------------------------------------------------------------------------------------


def read_run(data: String, at: int) -> tuple[int, int, int]:
    """Return the run at `at` as (registers, value, size in bytes).  Raises Corrupted if its second byte is missing."""
    first = data[at]
    if first & VAL_MARK:
        count = (first & 0b11) + 1
        value = ((first >> 2) & 0b11111) + 1
        return count, value, 1
    if first & XZERO_MARK:
        if at + 1 == len(data):
            raise Corrupted
        high_bits = (first - XZERO_MARK) << 8
        count = (high_bits | data[at + 1]) + 1
        return count, 0, 2
    return first + 1, 0, 1


def zeros(count: int) -> bytes:
    """Encode a run of `count` registers that are 0."""
    n = count - 1
    if count <= ZERO_MAX:
        return bytes((n,))
    return bytes((XZERO_MARK | (n >> 8), n & 0xFF))


def values(value: int, count: int) -> bytes:
    """Encode a run of `count` registers that hold `value`."""
    value_bits = (value - 1) << 2
    count_bits = count - 1
    return bytes((VAL_MARK | value_bits | count_bits,))


def registers_of(data: String) -> bytes:
    """Return all registers of a dense or sparse value, one byte each.  Raises Corrupted."""
    if data[ENCODING_BYTE] == DENSE:
        return unpack(bytes(data[HEADER:]))
    registers = bytearray(REGISTERS)
    merge(registers, data)
    return bytes(registers)


def merge(registers: bytearray, data: String) -> None:
    """Raise each of `registers` to at least that of the dense or sparse value `data`.  Raises Corrupted."""
    if data[ENCODING_BYTE] == DENSE:
        registers[:] = union(bytes(registers), registers_of(data))
        return
    if len(data) > HEADER + 2 * REGISTERS:
        raise Corrupted

    register = 0
    runs = iter(data[HEADER:])
    try:
        for byte in runs:
            if byte < XZERO_MARK:  # ZERO
                register += byte + 1
            elif byte < VAL_MARK:  # XZERO
                high_bits = (byte - XZERO_MARK) << 8
                register += high_bits + next(runs) + 1
            else:  # VAL
                for value in _ONE_BYTE_REGISTERS[byte]:
                    if value > registers[register]:
                        registers[register] = value
                    register += 1
    except IndexError, StopIteration:  # too many registers, or half of an XZERO run
        raise Corrupted from None
    if register != REGISTERS:
        raise Corrupted


def make_dense(data: bytearray) -> bool:
    """Convert a sparse value to dense.  Return False if it was dense already.  Raises Corrupted."""
    if data[ENCODING_BYTE] == DENSE:
        return False
    data[HEADER:] = pack(registers_of(data))
    data[ENCODING_BYTE] = DENSE
    return True


def _decode_one_byte(byte: int) -> bytes:
    count, value, size = read_run(bytes((byte, 0)), 0)
    return bytes((value,)) * count if size == 1 else b""


_ONE_BYTE_REGISTERS = [_decode_one_byte(byte) for byte in range(256)]
"""For each byte, the registers of the run that it encodes, or none if the run takes two bytes."""
_ONE_BYTE_RUN = bytes(map(len, _ONE_BYTE_REGISTERS))
"""For each byte, the number of these registers."""
_XZERO = re.compile(rb"([\x40-\x7f].)", re.DOTALL)
"""Splits runs into stretches of one-byte runs, and the runs of two bytes between them."""


def _measure(runs: bytes | bytearray) -> tuple[int, int]:
    """Return how many registers the whole runs in `runs` cover, and their bytes.  No loop in Python reads them."""
    parts = _XZERO.split(runs)
    one_byte_runs = b"".join(parts[::2])
    covered = sum(one_byte_runs.translate(_ONE_BYTE_RUN))

    # An XZERO run holds its length less one in 14 bits: six in its first byte, after the mark, and eight in its second.
    xzero_runs = b"".join(parts[1::2])
    xzero_count = len(xzero_runs) // 2
    high_sum = sum(xzero_runs[::2]) - XZERO_MARK * xzero_count
    low_sum = sum(xzero_runs[1::2])
    covered += 256 * high_sum + low_sum + xzero_count

    size = len(runs)
    if one_byte_runs and not _ONE_BYTE_RUN[one_byte_runs[-1]]:  # the last byte is only half of an XZERO run
        size -= 1
    return covered, size


class SparseWalk:
    """The position where the last search ended.  With it, setting registers in ascending order takes only one pass."""

    __slots__ = ("at", "first")

    def __init__(self) -> None:
        self.at = HEADER
        self.first = 0  # the register that the run at `at` begins with


def walk_towards(data: bytearray, register: int) -> SparseWalk:
    """Return a position shortly before the run of `register`.  A walk from the start would take most of PFADD's time.

    The elements are spread evenly over the registers, so the run's place can be estimated.  Each jump goes most of that way.
    """
    walk = SparseWalk()
    while True:
        share = (register - walk.first) / (REGISTERS - walk.first)
        jump = int((len(data) - walk.at) * share * JUMP_SHARE)
        if jump < JUMP_MIN:
            return walk
        covered, size = _measure(data[walk.at : walk.at + jump])
        if walk.first + covered + ZERO_MAX > register:  # `set_sparse` needs the run before that of the register too
            return walk
        walk.at += size
        walk.first += covered


def set_sparse(data: bytearray, register: int, run: int, sparse_max: int, walk: SparseWalk) -> bool:
    """Raise a register to `run`, and return whether it was lower.  May make `data` dense.  Raises Corrupted."""
    if run > VALUE_MAX:
        return _set_by_promotion(data, register, run)

    # Find the run that covers the register, and the run before it.
    at = walk.at
    first = walk.first
    previous_at = None
    data_size = len(data)
    count = value = size = 0
    while at < data_size:
        count = _ONE_BYTE_RUN[data[at]]
        if count:
            size = 1
        else:
            count, _, size = read_run(data, at)
        if register < first + count:
            _, value, _ = read_run(data, at)
            break
        previous_at = at
        previous_first = first
        at += size
        first += count
    else:
        raise Corrupted

    if previous_at is None and at != HEADER:  # the previous run was joined to this one, so search again from the start
        walk.at = HEADER
        walk.first = 0
        return set_sparse(data, register, run, sparse_max, walk)
    if previous_at is not None:
        walk.at = previous_at
        walk.first = previous_first

    if value >= run:
        return False

    # Split the run into up to three: the registers on the left, the changed one, and those on the right.
    left = register - first
    right = first + count - 1 - register
    replacement = values(run, 1)
    if left:
        replacement = _encode_run(value, left) + replacement
    if right:
        replacement += _encode_run(value, right)

    grown = len(replacement) - size
    if grown > 0 and data_size + grown > sparse_max:
        return _set_by_promotion(data, register, run)
    data[at : at + size] = replacement
    _join_values(data, HEADER if previous_at is None else previous_at)
    mark_stale(data)
    return True


def _encode_run(value: int, count: int) -> bytes:
    return values(value, count) if value else zeros(count)


def _set_by_promotion(data: bytearray, register: int, run: int) -> bool:
    """Raise a register for which the sparse encoding has no room."""
    make_dense(data)
    return set_dense(data, register, run)


def _join_values(data: bytearray, at: int) -> None:
    """Join neighbouring runs of the same value if their total length fits into one run."""
    for _ in range(MERGE_REACH):
        pair = bytes(data[at : at + 2])
        if len(pair) < 2:
            return
        if pair in _JOINED:
            data[at : at + 2] = _JOINED[pair]
        else:
            at += 1 if _ONE_BYTE_RUN[pair[0]] else 2


_JOINED = {
    values(value, left) + values(value, total - left): values(value, total)
    for value in range(1, VALUE_MAX + 1)
    for total in range(2, VALUE_RUN_MAX + 1)
    for left in range(1, total)
}
"""For two runs that can be joined, the run that replaces them."""


def raise_registers(data: bytearray, registers: bytes, sparse_max: int) -> None:
    """Raise every register of `data` to at least the one in `registers`.  Raises Corrupted."""
    if data[ENCODING_BYTE] == DENSE:
        current = unpack(bytes(data[HEADER:]))
        data[HEADER:] = pack(union(current, registers))
        return
    if data[HEADER:] == NEW[HEADER:] and _fill_empty(data, registers, sparse_max):
        return
    walk = SparseWalk()
    for register in _higher(registers, registers_of(data)):
        run = registers[register]
        if data[ENCODING_BYTE] == DENSE:  # an earlier register may have converted the value
            set_dense(data, register, run)
        else:
            set_sparse(data, register, run, sparse_max, walk)


def _fill_empty(data: bytearray, registers: bytes, sparse_max: int) -> bool:
    """Give an empty sparse value the bytes that it would get if `registers` were set one by one.  This is a fast path.

    Returns False, and changes nothing, if only those single steps can tell whether the value stays sparse.
    """
    nonzero = registers.translate(None, b"\0")
    if not nonzero or max(nonzero) > VALUE_MAX:
        return False

    *gaps, last_gap = map(len, registers.translate(_IS_NONZERO).split(b"\1"))
    runs = bytearray()
    for gap, value in zip(gaps, nonzero, strict=True):
        if gap:
            runs += zeros(gap)
        runs += values(value, 1)
        if not gap and len(runs) > 1:
            _join_values(runs, len(runs) - 2)
    if last_gap:
        runs += zeros(last_gap)

    size = HEADER + len(runs)
    if size <= sparse_max < size + PASSING_BYTES:
        return False
    data[HEADER:] = runs
    mark_stale(data)
    if size > sparse_max:
        make_dense(data)
    return True


_IS_NONZERO = bytes(byte > 0 for byte in range(256))
PASSING_BYTES = 3  # between two steps, a value may also have a run that is not joined yet, and an XZERO run at its end


def _higher(registers: bytes, others: bytes) -> list[int]:
    """Return the numbers of the registers that are higher in `registers` than in `others`."""
    differences = int.from_bytes(union(registers, others)) ^ int.from_bytes(others)
    return [found.start() for found in re.finditer(rb"[^\0]", differences.to_bytes(REGISTERS))]


def described(data: String) -> str:
    """Describe the runs of a sparse value, such as `Z:100 v:3,1 z:20`."""
    words = []
    at = HEADER
    while at < len(data):
        count, value, size = read_run(data, at)
        if value:
            words.append(f"v:{value},{count}")
        elif size == 1:
            words.append(f"z:{count}")
        else:
            words.append(f"Z:{count}")
        at += size
    return " ".join(words)
