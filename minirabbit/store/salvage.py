"""Repairs a corrupt folder, so that the server starts with what is left in it.  Only `accept-data-loss` asks for this.

    1  copy both stores into a subfolder, `damaged-1`      nothing is ever deleted from that copy
    2  write the journal again, without corrupt records
    3  write corrupt segments again, without corrupt batches; delete those from another server
    4  take out the messages that may belong to another queue, and dead letters whose shared body is lost
    5  remove the stamps                                   the start gives both stores a new identity

The two stores are the journal of definitions and the message log.  Their *stamps* are empty files that say that they belong
together (stamps.py).  These go last, so a crash in between does not hide that the stores did not fit.  With the new identity,
a copy from before the salvage cannot be mixed in unnoticed.

For step 4, both stores know the *owner* of each queue number: a hash of that queue's name.

Reading continues after a corrupt record or batch only where its header says that it ends.  To search for the next one would
be dangerous: the body of a message can look like a batch.
"""

import logging
from array import array
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import count
from posixpath import join

from crc32c import crc32c

from durable import journal
from durable.disk import Disk
from durable.real_disk import make_private
from durable.replace_file import replace_file
from minirabbit.store.batch import FILE_HEADER, HEADER, SHARED, SPAN, batch_at, header_at, whole_batches
from minirabbit.store.contents import Contents, read_table
from minirabbit.store.definitions import IDENTITY, Definitions, owner_of
from minirabbit.store.segment import GUARD, SUFFIX
from minirabbit.store.segment_markers import Expected
from minirabbit.store.segment_scan import Examined
from minirabbit.store.stamps import Stamps

logger = logging.getLogger("minirabbit")


def salvage(disk: Disk, path: str, stamps: Stamps) -> None:
    """Keep a copy of the data folder at `path`, and then change the folder so that a start accepts it.  Raises OSError."""
    definitions = stamps.definitions
    messages = stamps.messages
    copy = _back_up(disk, path, [definitions.folder, messages.folder])
    logger.warning(
        "The folder as it was is kept in %s.  Queues and messages may be missing.  Acknowledged messages, deleted users "
        "and old passwords may be back",
        copy,
    )
    owners = _salvage_definitions(disk, definitions.folder)
    # A queue's number can be given out again.  If the log has missed declarations, a number alone proves nothing.
    numbers_hold = stamps.agree and messages.positions.definitions >= definitions.positions.definitions
    _salvage_messages(disk, messages.folder, owners, numbers_hold, messages.identity)
    stamps.remove()


def _files(disk: Disk, folder: str, suffix: str) -> list[str]:
    return [join(folder, name) for name in disk.listdir(folder) if name.endswith(suffix) and name != GUARD]


def _back_up(disk: Disk, path: str, folders: list[str]) -> str:
    """Copy the files of these folders into a new subfolder of `path`, and return its path.  Raises OSError."""
    candidates = (f"{path}/damaged-{number}" for number in count(1))
    copy = next(candidate for candidate in candidates if not disk.exists(candidate))
    disk.mkdir(copy)

    copied = []
    try:
        for folder in filter(disk.exists, folders):
            target = copy + folder.removeprefix(path)
            disk.mkdir(target)
            for name in disk.listdir(folder):
                if name.endswith((journal.SUFFIX, SUFFIX)) or not disk.size(join(folder, name)):  # data, or a stamp
                    replace_file(disk, join(target, name), disk.read(join(folder, name)))
                    copied.append(join(target, name))
    except OSError as error:
        for file in copied:  # half a copy would only fill the disk
            with suppress(OSError):
                disk.unlink(file)
        reason = f"{error.strerror} for the copy of the folder that accept-data-loss keeps"
        raise OSError(error.errno, reason, copy) from error
    return copy


# -- the definitions ------------------------------------------------------------------------------------------------------


def _salvage_definitions(disk: Disk, folder: str) -> dict[int, int]:
    """Put all whole records into one segment.  Return the owner of each queue number that is declared there."""
    disk.mkdir(folder)
    make_private(disk, folder)
    paths = _files(disk, folder, journal.SUFFIX)
    if not paths:
        paths = [join(folder, f"{0:020}{journal.SUFFIX}")]  # the first segment of a new journal
    records: list[bytes] = []
    for path in filter(disk.exists, paths):
        records += _valid_records(disk.read(path))
    *earlier, last = paths
    replace_file(disk, last, b"".join([journal.MAGIC, *records]))
    for path in earlier:
        disk.unlink(path)
    disk.fsync_dir(folder)

    with closing(Definitions(disk, folder)) as definitions:
        # If the record of a queue's deletion is lost, the queue is back, and a later queue may have its number.
        for kind, key, value in list(definitions.everything()):
            if kind == "queue":
                number = int(str(value["number"]))
                if definitions.owners[number] != owner_of(key):
                    definitions.drop(kind, key)
        definitions.drop(IDENTITY, ())
        definitions.flush()
        definitions.sync_now()
        return definitions.owners


def _valid_records(content: bytes) -> Iterator[bytes]:
    """Yield the records of a journal's segment that match their checksums, each with its header."""
    offset = len(journal.MAGIC)
    while offset + journal.HEADER.size <= len(content):
        payload_size, *_ = journal.HEADER.unpack_from(content, offset)
        end = offset + journal.HEADER.size + payload_size
        record = content[offset:end]
        payload = record[journal.HEADER.size :]
        if journal.encode_record(payload) == record:
            yield record
        offset = end


# -- the messages ---------------------------------------------------------------------------------------------------------


def _salvage_messages(disk: Disk, folder: str, owners: dict[int, int], numbers_hold: bool, identity: int) -> None:
    """Give each segment a table of contents that lists only messages that can be read, and whose queue is certain.

    owners        queue number -> owner, as the definitions say
    numbers_hold  if the log names no owner for a queue number, the definitions are right about it
    identity      of the folder of the log, or 0 if it has none
    """
    disk.mkdir(folder)
    expected = Expected(disk, folder)
    for serial in sorted(expected.serials()):
        expected.discard(serial)
    disk.fsync_dir(folder)

    # Finish all segments, and collect what they say about owners and shared bodies.
    confirmed = set(owners) if numbers_hold else set()  # queue numbers that mean the same in both stores
    refuted: set[int] = set()  # queue numbers that the log has used for another queue
    shared: set[int] = set()  # messages whose bodies dead letters share
    for path in _files(disk, folder, SUFFIX):
        contents = _finish(disk, path, identity)
        shared.update(contents.bodies[1::2])  # pairs: a dead letter, and the message that has its body
        for queue, owner in contents.owners.items():
            if owners.get(queue) == owner:
                confirmed.add(queue)
            else:
                refuted.add(queue)

    # A body is always written before the dead letters that share it, so one pass in order finds the lost ones.
    for path in _files(disk, folder, SUFFIX):
        content = disk.read(path)
        if shared:
            shared.difference_update(_messages_with_body(content))
        _remove_messages(disk, path, content, confirmed - refuted, lost_bodies=shared)
    if not _files(disk, folder, SUFFIX):
        replace_file(disk, join(folder, f"{1:010}{SUFFIX}"), FILE_HEADER)  # an empty log, which is not a missing one


def _finish(disk: Disk, path: str, identity: int) -> Contents:
    """Make a segment consist of its whole batches and a table of contents, and return that.

    A segment is deleted if it has no batch, or if it comes from another server.
    """
    content = disk.read(path)
    examined = Examined(path, content)
    if identity and examined.contents.identity not in (0, identity):
        disk.unlink(path)
        return Contents(0)
    if examined.finished:
        return examined.contents

    whole = FILE_HEADER + b"".join(_valid_batches(content))
    examined = Examined(path, whole)
    contents = examined.contents
    if not examined.last_batch:
        disk.unlink(path)
        return contents
    if table := read_table(content):  # it may repeat the notes of a corrupt batch
        _, listed, _ = table
        for queue, numbers in listed.settled.items():
            contents.add_settled(queue, numbers)
        contents.emptied |= listed.emptied
        contents.owners |= listed.owners
        contents.replaced = listed.replaced
    replace_file(disk, path, whole + contents.table(examined.last_batch, examined.last_batch, crc32c(whole)))
    return contents


def _valid_batches(content: bytes) -> Iterator[bytes]:
    """Yield the batches of a segment that match their checksums, without its table of contents."""
    offset = len(FILE_HEADER)
    buffer = memoryview(content)
    while offset + HEADER.size <= len(content):
        end = offset + max(HEADER.size, header_at(content, offset).size)
        batch = batch_at(buffer, offset)
        if batch is not None:
            is_table = batch.notes_size and content[batch.notes_offset] == SPAN  # the first note of a table
            if not is_table:
                yield content[offset:end]
        offset = end


def _messages_with_body(content: bytes) -> Iterator[int]:
    """Yield the numbers of the messages whose bodies are in this segment."""
    buffer = memoryview(content)
    for batch in whole_batches(buffer, len(FILE_HEADER)):
        for number, *_, flags in batch.read_rows(buffer):
            if not flags & SHARED:
                yield number


def _remove_messages(disk: Disk, path: str, content: bytes, certain: set[int], lost_bodies: set[int]) -> None:
    """Change a segment's table of contents: only the `certain` queues hold messages, and none that has lost its body."""
    table = read_table(content)
    assert table is not None
    batch, contents, checksum = table
    bodies = zip(contents.bodies[::2], contents.bodies[1::2], strict=True)
    unreadable = {letter for letter, body in bodies if body in lost_bodies}

    contents.identity = 0  # the folder gets a new one
    contents.kept = {(queue, priority): kept for (queue, priority), kept in contents.kept.items() if queue in certain}
    contents.owners = {queue: owner for queue, owner in contents.owners.items() if queue in certain}
    for (queue, _), values in contents.kept.items():
        if numbers := sorted(unreadable.intersection(values[::2])):
            contents.add_settled(queue, array("Q", numbers))

    changed = content[: batch.offset] + contents.table(batch.number, batch.durable, checksum)
    if changed != content:
        replace_file(disk, path, changed)
