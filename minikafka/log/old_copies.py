"""Tells an old copy of a log from a log that was moved by hand.

Both turn up in one log directory, while the metadata names another that is missing.  A moved log has all its records.
An *old copy* is on a disk that was away while the broker copied the partition to another one.  If it led, the other
replicas would drop the newer records.

So each log has the file `directory-ids`, with the log directories under which the metadata may know this very copy.  A
moved log takes the file along, so it has the id that the metadata names.  An old copy has never had that id.

The file is synced only when a log has moved.  A log without it is trusted, as are those of Apache Kafka and of earlier
releases.
"""

import re
from collections.abc import Collection
from contextlib import closing, suppress
from posixpath import join

from durable.disk import Disk
from durable.replace_file import replace_file
from minikafka.controller.image import LOST_DIRECTORY, MISSING_DIRECTORY, UNASSIGNED_DIRECTORY
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.types import uuid_text

DIRECTORY_IDS = "directory-ids"
HEX_ID = re.compile(rb"[0-9a-f]{32}")
NO_DIRECTORY = (b"", UNASSIGNED_DIRECTORY, LOST_DIRECTORY, MISSING_DIRECTORY)


def refuse_old_copy(disk: Disk, folder: str, named: bytes, online: Collection[bytes]) -> None:
    """Raise KAFKA_STORAGE_ERROR if the log in `folder` was replaced by a copy in a log directory that is missing now.

    named    the id of the log directory that the metadata names for this replica
    online   the ids of the log directories that this broker can use
    """
    if named in NO_DIRECTORY or named in online:
        return
    known = _read(disk, folder)
    if known and named not in known:
        raise KafkaError(
            ErrorCode.KAFKA_STORAGE_ERROR,
            f"{folder} is an old copy, and the newer one is in the log directory with id {uuid_text(named)}: is a disk "
            "missing?  If that is lost for good, start the other replicas, and run `mini kafka elect --unclean`",
        )


def note_directory(disk: Disk, folder: str, own: bytes, named: bytes, may_lead: bool) -> None:
    """Write down that the log in `folder` is in the log directory `own`.

    The broker may stop before the metadata names `own`.  So the id `named` is written too if the log has it already, or
    if the log was just accepted as the one that `may_lead`.
    """
    known = _read(disk, folder)
    ids = {own}
    if named in known or (may_lead and named not in NO_DIRECTORY):
        ids.add(named)
    if ids == known:
        return

    path = join(folder, DIRECTORY_IDS)
    content = "".join(f"{each.hex()}\n" for each in sorted(ids)).encode()
    # A full disk must not keep the log from being read.  A failed disk is noticed at the next append.
    with suppress(OSError):
        if known and own not in known:
            # The metadata will soon name `own`.  If a power failure brought the old ids back, this would be an old copy.
            replace_file(disk, path, content)
        else:
            with closing(disk.open(path, "w")) as file:
                file.append(content)


def _read(disk: Disk, folder: str) -> set[bytes]:
    """Return the ids in the file of a log, or none if it cannot be read."""
    try:
        content = disk.read(join(folder, DIRECTORY_IDS))
    except OSError:
        return set()
    return {bytes.fromhex(each.decode()) for each in HEX_ID.findall(content)}
