"""HyperLogLog: counting different elements without keeping them.  `values/hyperloglog.py` explains how it works.

PFCOUNT of one key is a read, but it changes the value, because it caches the count there.  The PFCOUNT is then logged,
so that a replay of the log produces the same bytes.

Source: Redis 7.2 `hyperloglog.c`.
"""

from random import Random
from typing import TYPE_CHECKING

from miniredis.command import ADMIN, DENYOOM, FAST, MAY_REPLICATE, READONLY, WRITE, command
from miniredis.commands.strings import changeable
from miniredis.errors import RedisError
from miniredis.values import hyperloglog
from miniredis.wire.replies import OK, Status

if TYPE_CHECKING:
    from miniredis.database import Database
    from miniredis.values.strings import String

NOT_ONE = "WRONGTYPE Key is not a valid HyperLogLog string value."


def _read(db: Database, key: bytes) -> String | None:
    """Return the HyperLogLog at `key`, or None.  Raises WrongType or RedisError if the key holds something else."""
    value = db.string(key)
    if value is not None and not hyperloglog.is_hyperloglog(value):
        raise RedisError(NOT_ONE)
    return value


def _write(db: Database, key: bytes) -> bytearray | None:
    """Return the HyperLogLog at `key` as a bytearray that can be changed in place, or None."""
    value = db.string_to_write(key)
    if value is None:
        return None
    if not hyperloglog.is_hyperloglog(value):
        raise RedisError(NOT_ONE)
    return changeable(db, key, value)


def _create(db: Database, key: bytes) -> bytearray:
    data = bytearray(hyperloglog.NEW)
    db.store(key, data)
    return data


@command("PFADD key [element [element ...]]", WRITE | DENYOOM | FAST, since="2.8.9")
def pfadd(db: Database, key: bytes, *elements: bytes) -> int:
    """Add elements to the count.  Return 1 if the estimate may have changed.  O(1) for each."""
    data = _write(db, key)
    updated = 0
    if data is None:
        data = _create(db, key)
        updated = 1
    sparse_max = db.engine.settings.hll_sparse_max_bytes
    for element in elements:
        if hyperloglog.add(data, element, sparse_max):
            updated += 1
    if updated:
        hyperloglog.mark_stale(data)
        db.changed(key, "pfadd", updated)
    return 1 if updated else 0


@command("PFCOUNT key [key ...]", READONLY | MAY_REPLICATE, since="2.8.9")
def pfcount(db: Database, *keys: bytes) -> int:
    """Estimate how many different elements were added to all the keys together.  O(1), more for many keys."""
    if len(keys) > 1:
        registers = bytearray(hyperloglog.REGISTERS)
        for key in keys:
            value = _read(db, key)
            if value is not None:
                hyperloglog.merge(registers, value)
        return hyperloglog.estimate(bytes(registers))

    (key,) = keys
    value = _read(db, key)
    if value is None:
        return 0
    data = changeable(db, key, value)
    count = hyperloglog.cached_count(data)
    if count is None:
        count = hyperloglog.estimate(hyperloglog.registers_of(data))
        hyperloglog.cache_count(data, count)
        _changed_silently(db, key)
        db.engine.propagate_instead(db.index, [b"PFCOUNT", key])
    return count


def _changed_silently(db: Database, key: bytes) -> None:
    """Note that the bytes at `key` changed.  Their meaning is the same, so no keyspace event is published."""
    db.engine.dirty += 1
    db.invalidate(key)


@command("PFMERGE destkey [sourcekey ...]", WRITE | DENYOOM, since="2.8.9")
def pfmerge(db: Database, destination: bytes, *sources: bytes) -> Status:
    """Make the destination also count the elements of the sources.  O(N) in the keys."""
    registers = bytearray(hyperloglog.REGISTERS)
    dense = False
    for key in (destination, *sources):
        value = _read(db, key)
        if value is not None:
            dense = dense or value[hyperloglog.ENCODING_BYTE] == hyperloglog.DENSE
            hyperloglog.merge(registers, value)

    data = _write(db, destination)
    if data is None:
        data = _create(db, destination)
    if dense:
        hyperloglog.make_dense(data)
    hyperloglog.raise_registers(data, bytes(registers), db.engine.settings.hll_sparse_max_bytes)
    hyperloglog.mark_stale(data)
    db.changed(destination, "pfadd")
    return OK


@command("PFDEBUG subcommand key", WRITE | DENYOOM | ADMIN, since="2.8.9")
def pfdebug(db: Database, subcommand: bytes, key: bytes) -> list[int] | Status | bytes | int:
    """Show the registers (GETREG), sparse runs (DECODE) or ENCODING of a value, or convert it (TODENSE).  O(1)."""
    data = _write(db, key)
    if data is None:
        raise RedisError("ERR The specified key does not exist")
    word = subcommand.upper()
    is_dense = data[hyperloglog.ENCODING_BYTE] == hyperloglog.DENSE
    if word == b"GETREG":
        if hyperloglog.make_dense(data):
            db.engine.dirty += 1
        return list(hyperloglog.registers_of(data))
    if word == b"DECODE":
        if is_dense:
            raise RedisError("ERR HLL encoding is not sparse")
        return hyperloglog.described(data).encode()
    if word == b"ENCODING":
        return Status("dense" if is_dense else "sparse")
    if word == b"TODENSE":
        if not hyperloglog.make_dense(data):
            return 0
        db.engine.dirty += 1
        return 1
    raise RedisError(f"ERR Unknown PFDEBUG subcommand '{subcommand.decode('latin-1')}'")


SELF_TEST_ELEMENTS = 20_000
STANDARD_ERROR = 1.04 / 128  # 128 is the root of 16384


@command("PFSELFTEST", ADMIN, since="2.8.9")
def pfselftest(db: Database) -> Status:
    """Test the packing of registers, the agreement of both encodings, and the error bound.  O(N) in the test data."""
    random = Random(db.engine.random.getrandbits(64))
    registers = bytes(random.randrange(64) for _ in range(hyperloglog.REGISTERS))
    if hyperloglog.unpack(hyperloglog.pack(registers)) != registers:
        raise RedisError("TESTFAILED registers do not come back as they were packed")

    sparse = bytearray(hyperloglog.NEW)
    dense = bytearray(hyperloglog.NEW)
    hyperloglog.make_dense(dense)
    seed = random.getrandbits(64)
    checkpoint = 1
    for number in range(1, SELF_TEST_ELEMENTS + 1):
        element = (seed ^ number).to_bytes(8, "little")
        hyperloglog.add(dense, element, 0)
        hyperloglog.add(sparse, element, db.engine.settings.hll_sparse_max_bytes)
        if number == checkpoint:
            found = hyperloglog.registers_of(dense)
            if found != hyperloglog.registers_of(sparse):
                raise RedisError("TESTFAILED dense/sparse disagree")
            error = abs(hyperloglog.estimate(found) - number)
            if error > max(2, 6 * STANDARD_ERROR * number):
                raise RedisError(f"TESTFAILED Too big error. card:{number} abserr:{error}")
            checkpoint *= 10
    return OK
