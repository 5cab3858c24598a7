"""The names of the partition directories inside a log directory, and what they mean.

    orders-0                        the log of partition 0 of topic "orders"
    orders-0.<32 hex>-delete        the log of a deleted topic: its files are removed a little later
    orders-0.<32 hex>-stray         not known to the cluster: set aside, and kept for the operator
    orders-0.<32 hex>-future        a copy that Apache Kafka was making in another log directory: left alone
    __cluster_metadata-0            the metadata log of an Apache Kafka: left alone

A subdirectory with any other name is not ours, and is left alone too.  So is one without a file of a log: file_names.py.

Source: Kafka `UnifiedLog.parseTopicPartitionName`, `logDeleteDirName`, `logStrayDirName`.
"""

import re
from posixpath import join, split

DELETED = "-delete"
STRAY = "-stray"
NAME_BYTES_MAX = 255
KAFKAS_METADATA_TOPIC = "__cluster_metadata"

PARTITION = re.compile(r"(?P<topic>.+)-(?P<index>[0-9]+)")
ON_ITS_WAY_OUT = re.compile(r".+\.[0-9a-f]{32}-delete")


def partition_of(name: str) -> tuple[str, int] | None:
    """Return the topic and the partition for a directory name, or None if the directory has no log to open."""
    found = PARTITION.fullmatch(name)
    if found is None or found["topic"] == KAFKAS_METADATA_TOPIC:
        return None
    return found["topic"], int(found["index"])


def is_deleted(name: str) -> bool:
    """Return whether a directory with this name holds a deleted log that waits to be removed."""
    return ON_ITS_WAY_OUT.fullmatch(name) is not None


def renamed(folder: str, uuid: bytes, suffix: str) -> str:
    """Return the path that the directory of a partition gets when its log is deleted or set aside.

    suffix   DELETED or STRAY

    A file name has at most 255 bytes, so the end of a long topic's name is cut off, as in Kafka.
    """
    parent, name = split(folder)
    topic, _, index = name.rpartition("-")
    end = f"-{index}.{uuid.hex()}{suffix}"
    return join(parent, topic[: NAME_BYTES_MAX - len(end)] + end)
