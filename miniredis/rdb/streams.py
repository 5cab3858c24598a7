"""A stream in an RDB file or in the payload of DUMP.

    blocks      their number; for each its first id (16 bytes) and a listpack
    stream      length, last id      from type 19 on: first id, greatest deleted id, entries added
    groups      their number; for each its name and last id      from type 19 on: entries read
      pending     their number; for each its id, time of delivery and number of deliveries
      consumers   their number; for each its name, seen time, (from type 21 on: active time,) and pending ids
      released    in type 27: the number of the pending entries that XNACK has taken from their consumers, and their ids
    producers   from type 26 on: two settings, the number of idempotent producers, their entries, and two counters

Redis 5 and 6 write type 15, 7.0 writes 19, 7.2 writes 21, 8.6 writes 26, and 8.8 writes 27.  This server has neither
released entries nor producers, so it refuses a stream that uses them.

The elements of a block's listpack are:

    header      live entries | deleted entries | n | name 1 ... name n | 0
    an entry    flags | ms | sequence | value 1 ... value n | count               if it has the names of the header
                flags | ms | sequence | m | name 1 | value 1 ... | count          otherwise

`ms` and `sequence` are differences to the block's first id.  `count` is the number of the entry's other elements, by which
Redis walks backwards.  Deleted entries are skipped when a file is read, and never written.

Source: Redis 7.2 `rdb.c`, rdbSaveObject and rdbLoadObject; `t_stream.c`, streamAppendItem.  Types 26 and 27: real files.
"""

from collections.abc import Generator, Iterator
from functools import partial
from itertools import chain, islice

from miniredis.numbers import INT64_MAX, parse_integer
from miniredis.rdb import format as rdb
from miniredis.rdb import listpack
from miniredis.rdb.corruption import Corrupt
from miniredis.rdb.fast import streams as fast_streams
from miniredis.rdb.format import RdbRefused
from miniredis.rdb.source import Source
from miniredis.rdb.strings import length, string
from miniredis.values.stream_blocks import Block, distance, encode_entry, fields_of
from miniredis.values.stream_groups import UNKNOWN, Consumer, Delivery, Group
from miniredis.values.stream_ids import PART_MAX, StreamId, format_id, make_id, split_id
from miniredis.values.streams import Stream

# The flags of an entry.
DELETED = 1
SAME_NAMES = 2

ID_BYTES = 16
STEP = 256  # pending entries that are read between two pauses
IDMP_DEFAULTS = (100, 100)  # for how many seconds Redis 8 remembers the ids of a producer, and how many

# -- writing ----------------------------------------------------------------------------------------------------------


def write_stream(stream: Stream, kind: int, compress: bool, fast_paths: bool) -> Iterator[bytes]:
    """Yield the bytes of `stream` as a value of the type `kind`, which is STREAM_2 or STREAM_3."""
    text = partial(string, compress=compress, fast_paths=fast_paths)
    blocks = [block for block in stream.blocks if block.length]
    yield length(len(blocks))
    for block in blocks:
        packed = fast_streams.listpack_of(block) if fast_paths else None
        if packed is None:
            packed = _listpack_of(block)
        yield text(block.first_id.to_bytes(ID_BYTES)) + text(packed)

    yield _numbers(
        stream.length,
        *split_id(stream.last_id),
        *split_id(stream.first_id),
        *split_id(stream.max_deleted_id),
        stream.entries_added,
        len(stream.groups),
    )

    for group in stream.sorted_groups():
        yield text(group.name)
        # XSETID can lower `entries_added` below what a group has read.  Since 8.10, Redis refuses a file that says so.
        entries_read = min(group.entries_read, stream.entries_added)
        yield _numbers(*split_id(group.last_id), entries_read, len(group.pending))
        for entry_id in group.pending_ids:
            delivery = group.pending[entry_id]
            yield entry_id.to_bytes(ID_BYTES) + _time(delivery.at_ms) + length(delivery.count)

        yield length(len(group.consumers))
        for consumer in group.sorted_consumers():
            yield text(consumer.name) + _time(consumer.seen_ms)
            if kind == rdb.STREAM_3:
                yield _time(consumer.active_ms)
            yield length(len(group.ids_of(consumer)))
            yield from (entry_id.to_bytes(ID_BYTES) for entry_id in group.ids_of(consumer))


def _listpack_of(block: Block) -> bytes:
    """Return the listpack of a block, as the top of this file draws it."""
    number = listpack.encode_integer
    text = listpack.encode_entry
    names = list(block.names)
    deleted = 0
    elements = [number(block.length), number(deleted), number(len(names)), *map(text, names), number(0)]

    ids, entries = block.read()
    for entry_id, entry in zip(ids, entries, strict=True):
        fields = fields_of(entry)  # names and values alternate
        entry_names = fields[::2]
        ms, sequence = distance(entry_id, block.first_id)
        if entry_names == names:
            parts = [number(SAME_NAMES), number(ms), number(sequence)]
            parts += map(text, fields[1::2])
        else:
            parts = [number(0), number(ms), number(sequence), number(len(entry_names))]
            parts += map(text, fields)
        elements += parts
        elements.append(number(len(parts)))
    return listpack.join(elements)


def _numbers(*numbers: int) -> bytes:
    """Encode numbers as lengths.  A length has no sign, so -1 is written as the largest one."""
    return b"".join(length(number & PART_MAX) for number in numbers)


def _time(ms: int) -> bytes:
    return ms.to_bytes(8, "little", signed=True)


# -- reading ----------------------------------------------------------------------------------------------------------


def read_stream(kind: int, source: Source, repairs: list[str] | None) -> Generator[None, None, Stream]:
    """Read a stream of the type `kind`, with a pause after each block.  Raises Corrupt or RdbError.

    Redis has written files that state a wrong length.  If `repairs` is given, the entries count, and a note is added to it.
    """
    stream = Stream()
    newest_id = 0
    for _ in range(source.length()):
        id_bytes = source.string()
        data = source.string()
        block = fast_streams.read_block(id_bytes, data, newest_id) if source.fast_paths else None
        if block is None:
            block = _read_block(id_bytes, data, newest_id)
        if block.length:
            stream.append_block(block)
            newest_id = block.last_id
        yield

    # The stream's own numbers follow the blocks.
    stated_length = source.length()
    stream.last_id = _read_id(source)
    if stated_length != stream.length:
        if repairs is None:
            raise Corrupt("a stream whose length is not the number of its entries", 0)
        repairs.append(f"the stream states a length of {stated_length}, and is loaded with its {stream.length} entries")
    _require(stream.last_id >= newest_id, "with an entry after its last id")
    stream.find_first_id()
    stream.entries_added = stream.length
    if kind != rdb.STREAM:
        _read_id(source)  # the first id, which the entries have told already
        stream.max_deleted_id = _read_id(source)
        stream.entries_added = source.length()

    # Then come the consumer groups.
    for _ in range(source.length()):
        group = Group(source.string(), _read_id(source))
        _require(group.name not in stream.groups, "with the same group twice")
        entries_read = stream.entries_up_to(group.last_id) if kind == rdb.STREAM else source.length()
        group.entries_read = entries_read if entries_read <= INT64_MAX else UNKNOWN  # see `_numbers`
        yield from _read_members(kind, source, group)
        stream.groups[group.name] = group

    if kind >= rdb.STREAM_4:
        _skip_producers(source)
    return stream


def _skip_producers(source: Source) -> None:
    """Read the part about idempotent producers.  Raises RdbRefused if the stream uses them."""
    seconds = source.length()
    ids_max = source.length()
    producers = source.length()
    if producers or (seconds, ids_max) != IDMP_DEFAULTS:
        raise _refused("idempotent producers or their settings (XADD IDMP, XCFGSET)", source)
    # The two counters are only statistics.
    source.length()
    source.length()


def _read_block(id_bytes: bytes, data: bytes, previous_id: StreamId) -> Block:
    """Return the block in the listpack `data`.  Its ids must be greater than `previous_id`.  Raises Corrupt."""
    _require(len(id_bytes) == ID_BYTES, "with a block whose first id does not have 16 bytes")
    elements = iter(listpack.decode(data))

    def number() -> int:
        value = parse_integer(next(elements, b""))
        if value is None:
            raise Corrupt("a stream with a block in which a number is missing", 0)
        return value

    def texts(count: int) -> tuple[bytes, ...]:
        """Take `count` elements.  If fewer are left, the next call of `number` raises Corrupt."""
        _require(0 <= count <= len(data), "with an impossible number of fields")
        return tuple(islice(elements, count))

    # Read the header.
    live = number()
    deleted = number()
    names = texts(number())
    block = Block(int.from_bytes(id_bytes), names)
    end_of_header = number()
    _require(end_of_header == 0 and deleted >= 0, "with a block whose header is corrupt")
    _require(block.first_id > previous_id or not live, "whose blocks are not in order")

    # Read the entries.  The parts of an id wrap around at 64 bits.
    first_ms, first_sequence = split_id(block.first_id)
    for _ in range(live + deleted):
        flags = number()
        ms = (first_ms + number()) & PART_MAX
        sequence = (first_sequence + number()) & PART_MAX
        entry_id = make_id(ms, sequence)
        if flags & SAME_NAMES:
            values = texts(len(names))
            fields = tuple(chain.from_iterable(zip(names, values, strict=False)))
            count = 3 + len(values)  # with the flags and the two parts of the id
        else:
            fields = texts(2 * number())
            count = 4 + len(fields)  # also with the number of fields
        _require(number() == count, "with an entry that misstates its length")

        if not flags & DELETED:
            _require(entry_id > previous_id and entry_id >= block.first_id, "whose entries are not in order")
            block.append(entry_id, encode_entry(format_id(entry_id), fields), fields)
            previous_id = entry_id

    _require(block.length == live and next(elements, None) is None, "with a block that misstates its number of entries")
    block.added = live + deleted
    block.listpack_bytes = len(data)
    return block


def _read_members(kind: int, source: Source, group: Group) -> Iterator[None]:
    """Read the pending entries and the consumers of `group`.  Each pending entry must belong to exactly one consumer."""
    unowned: dict[bytes, tuple[int, int]] = {}
    for index in range(source.length()):
        id_bytes = source.take(ID_BYTES)
        _require(id_bytes not in unowned, "with the same pending entry twice")
        delivered_ms = _read_time(source)
        deliveries = source.length()
        unowned[id_bytes] = (delivered_ms, deliveries)
        if index % STEP == 0:
            yield

    # Each consumer names the pending entries that it owns.
    for _ in range(source.length()):
        consumer = Consumer(source.string(), _read_time(source))
        consumer.active_ms = _read_time(source) if kind >= rdb.STREAM_3 else consumer.seen_ms
        _require(consumer.name not in group.consumers, "with the same consumer twice")
        group.add_consumer(consumer)
        for index in range(source.length()):
            id_bytes = source.take(ID_BYTES)
            _require(id_bytes in unowned, "with a consumer whose entry is not pending in its group")
            delivered_ms, deliveries = unowned.pop(id_bytes)
            group.deliver(int.from_bytes(id_bytes), Delivery(consumer, delivered_ms, deliveries))
            if index % STEP == 0:
                yield
        yield

    if kind == rdb.STREAM_5 and source.length():
        raise _refused("released entries (XNACK)", source)
    _require(not unowned, "with a pending entry that has no consumer")


def _refused(what: str, source: Source) -> RdbRefused:
    return RdbRefused(f"a stream of Redis 8 with {what}, which is not supported", source.position)


def _read_id(source: Source) -> StreamId:
    return make_id(source.length(), source.length())


def _read_time(source: Source) -> int:
    return int.from_bytes(source.take(8), "little", signed=True)


def _require(condition: bool, reason: str) -> None:
    if not condition:
        raise Corrupt(f"a stream {reason}", 0)
