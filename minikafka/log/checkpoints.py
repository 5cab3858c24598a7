"""The small text files of a log directory: what a broker knows about its logs before it opens one.

    recovery-point-offset-checkpoint     up to where each log is durable
    replication-offset-checkpoint        high watermarks
    log-start-offset-checkpoint          where each log begins, which may be inside a segment
    cleaner-offset-checkpoint            up to where each log is compacted
    delete-horizon-checkpoint            not an offset: when its tombstones and markers expire (Kafka has no such file)

A checkpoint holds its version (0), the number of entries, and one line "topic partition offset" for each entry.

    meta.properties         node.id, cluster.id, directory.id: the owner of this log directory
    .kafka_cleanshutdown    {"version":0,"brokerEpoch":1684}: the last stop was clean; removed at the start
    <topic>-<n>/partition.metadata       version: 0, topic_id: <base64>

These files are replaced atomically and durably (durable/replace_file.py): a crash leaves the old file or the new one.
Only partition.metadata is synced later, with the first records of its log, because a thousand may be created at once.

Source: Kafka's `CheckpointFile.java`, `OffsetCheckpointFile.java`, `MetaProperties.java`, `CleanShutdownFileHandler.java`.
"""

import json
import re
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Mapping
from contextlib import suppress
from posixpath import join

from durable.disk import Disk
from durable.replace_file import replace_file

RECOVERY_POINT = "recovery-point-offset-checkpoint"
HIGH_WATERMARK = "replication-offset-checkpoint"
LOG_START = "log-start-offset-checkpoint"
CLEANER = "cleaner-offset-checkpoint"
DELETE_HORIZON = "delete-horizon-checkpoint"
META_PROPERTIES = "meta.properties"
CLEAN_SHUTDOWN = ".kafka_cleanshutdown"

# The id is 16 bytes in URL-safe base64.  Its 22nd character holds only two bits, so it is one of four letters.
PARTITION_METADATA = re.compile(rb"version: 0\ntopic_id: ([\w-]{21}[AQgw])\n?")

Offsets = dict[tuple[str, int], int]


class BadCheckpoint(ValueError):
    """A checkpoint is corrupt or has another version."""


def offsets_text(offsets: Mapping[tuple[str, int], int]) -> bytes:
    """Return the content of a checkpoint with these offsets."""
    lines = [f"{topic} {partition} {offset}\n" for (topic, partition), offset in offsets.items()]
    return f"0\n{len(lines)}\n{''.join(lines)}".encode()


def read_offsets(disk: Disk, path: str) -> Offsets:
    """Return the offsets in a checkpoint, or no offsets if the file is missing.  Raises OSError, BadCheckpoint."""
    try:
        content = disk.read(path)
    except FileNotFoundError:
        return {}
    if not content:
        return {}  # Kafka leaves the checkpoint of its cleaner empty
    offsets: Offsets = {}
    try:
        version, count, *lines = content.decode().splitlines()
        for line in lines:
            topic, partition, offset = line.split(" ")
            offsets[topic, int(partition)] = int(offset)
        if version != "0" or len(lines) != int(count):
            raise ValueError(f"version {version}, {len(lines)} of {count} entries")
    except ValueError as error:
        raise BadCheckpoint(f"{path}: {error}") from None
    return offsets


# -- the owner of the log directory -----------------------------------------------------------------------------------


def write_meta_properties(disk: Disk, folder: str, properties: Mapping[str, str]) -> None:
    """Replace meta.properties.

    Kafka writes `version` (1), `cluster.id`, `node.id` and `directory.id`, with the uuids in URL-safe base64.
    """
    lines = [f"{key}={value}\n" for key, value in properties.items()]
    replace_file(disk, join(folder, META_PROPERTIES), f"#\n{''.join(lines)}".encode())


def read_meta_properties(disk: Disk, folder: str) -> dict[str, str] | None:
    """Return the entries of meta.properties, or None if the log directory has not been formatted."""
    try:
        content = disk.read(join(folder, META_PROPERTIES)).decode()
    except FileNotFoundError:
        return None
    lines = [line.strip() for line in content.splitlines()]
    pairs = [line.partition("=") for line in lines if line and not line.startswith(("#", "!"))]
    return {key.strip(): value.strip() for key, _, value in pairs}


# -- the marker of a clean stop ---------------------------------------------------------------------------------------


def mark_clean_shutdown(disk: Disk, folder: str, broker_epoch: int) -> None:
    """Write the marker of a clean stop.  This is the last thing that a broker writes."""
    content = json.dumps({"version": 0, "brokerEpoch": broker_epoch}, separators=(",", ":"))
    replace_file(disk, join(folder, CLEAN_SHUTDOWN), content.encode())


def take_clean_shutdown(disk: Disk, folder: str) -> int | None:
    """Remove the marker of a clean stop durably, and return what `read_clean_shutdown` returned before."""
    broker_epoch = read_clean_shutdown(disk, folder)
    if broker_epoch is not None:
        disk.unlink(join(folder, CLEAN_SHUTDOWN))
        disk.fsync_dir(folder)
    return broker_epoch


def read_clean_shutdown(disk: Disk, folder: str) -> int | None:
    """Return the broker epoch in the marker of a clean stop: None if there is no marker, and -1 if it holds no epoch."""
    try:
        content = disk.read(join(folder, CLEAN_SHUTDOWN))
    except FileNotFoundError:
        return None
    with suppress(ValueError, KeyError, TypeError):
        return int(json.loads(content)["brokerEpoch"])
    return -1


# -- a partition's directory ------------------------------------------------------------------------------------------


def write_partition_metadata(disk: Disk, path: str, topic_id: bytes) -> None:
    """Write the 16-byte `topic_id` to partition.metadata without a sync: recovery rewrites a torn file."""
    text = urlsafe_b64encode(topic_id).rstrip(b"=").decode()
    aside = path + ".new"
    file = disk.open(aside, "w")
    try:
        file.append(f"version: 0\ntopic_id: {text}\n".encode())
    finally:
        file.close()
    disk.rename(aside, path)


def read_partition_metadata(disk: Disk, path: str) -> bytes:
    """Return the topic id.  Raises FileNotFoundError, and ValueError for a corrupt file.

    The newline at the end is optional, because Kafka leaves it out.
    """
    content = disk.read(path)
    found = PARTITION_METADATA.fullmatch(content)
    if not found:
        raise ValueError(f"{path}: {content!r}")
    return urlsafe_b64decode(found[1] + b"==")


def made_by_kafka(disk: Disk, path: str) -> bool:
    """Return whether Apache Kafka wrote this partition.metadata and its log.  Kafka leaves out the last newline."""
    if not disk.exists(path):
        return False
    content = disk.read(path)
    return PARTITION_METADATA.fullmatch(content) is not None and not content.endswith(b"\n")
