"""What a topic may be called, and how the log names partitions.

Directories and metrics are named after a topic.  So only some characters are allowed, and the length is limited.

Source: Kafka `org.apache.kafka.common.internals.Topic`.
"""

import re

from minikafka.wire.errors import ErrorCode, KafkaError

NAME_LENGTH_MAX = 249  # a directory is named after the topic, with the partition's number and a suffix behind
LEGAL_NAME = re.compile(r"[a-zA-Z0-9._-]+")


def check_name(name: str) -> None:
    """Raise INVALID_TOPIC_EXCEPTION if `name` is not a legal topic name."""

    def refused(reason: str) -> KafkaError:
        return KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, f"Topic name is invalid: {reason}")

    if not name:
        raise refused("the empty string is not allowed")
    if name in (".", ".."):
        raise refused(f"'{name}' is not allowed")
    if len(name) > NAME_LENGTH_MAX:
        raise refused(f"the length of '{name}' is longer than the max allowed length {NAME_LENGTH_MAX}")
    if not LEGAL_NAME.fullmatch(name):
        raise refused(f"'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'")


def folded(name: str) -> str:
    """Return a name without the differences that metrics or a disk may ignore: "." or "_", and the case."""
    return name.replace(".", "_").lower()


def some_of(partitions: list[str]) -> str:
    """Return up to three partitions and the number of the others, for a line of the log.  Internal ones are only counted."""
    named = sorted(name for name in partitions if not name.startswith("__"))[:3]
    others = len(partitions) - len(named)
    listed = ", ".join(named)
    if not others:
        return listed
    noun = "partition" if others == 1 else "partitions"
    if not named:
        return f"{others} internal {noun}"
    return f"{listed} and {others} more {noun}"
