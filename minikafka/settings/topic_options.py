"""Every setting a topic may have: name, type, default, range, what the broker calls it.

    TOPIC_OPTIONS.validate({"retention.ms": "abc"})    INVALID_CONFIG: Invalid value abc for configuration retention.ms: ...
    TOPIC_OPTIONS.parse("cleanup.policy", "compact, delete")   ["compact", "delete"]

A topic's value is its own setting, else a broker's setting under another name (`follows`, with the factor between
their units), else the default.  All values travel as text; `parse` gives them their type.

This table is separate from the server's (serving/config.py), because clients see every detail of it: the numbers of
types, the order of synonyms, and the error texts.  Rows, ranges and error texts were compared one by one with Apache
Kafka 4.1.1.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Any

from minikafka.settings.java_values import Type, real_number, real_text, trimmed, whole_number
from minikafka.wire.errors import ErrorCode, KafkaError

LONG_MAX = 2**63 - 1


Check = Callable[[str, Any], None]
"""Called with the option's name and the parsed value; raises KafkaError."""


def invalid(name: str, value: object, reason: str) -> KafkaError:
    """Return the error for a setting that cannot have this value, in Kafka's words."""
    value = real_text(value) if isinstance(value, float) else value
    return KafkaError(ErrorCode.INVALID_CONFIG, f"Invalid value {value} for configuration {name}: {reason}")


def at_least(minimum: int) -> Check:
    return between(minimum, None)


def between(minimum: int, maximum: int | None) -> Check:
    def check(name: str, value: Any) -> None:
        if value < minimum:
            raise invalid(name, value, f"Value must be at least {minimum}")
        if maximum is not None and value > maximum:
            raise invalid(name, value, f"Value must be no more than {maximum}")

    return check


def one_of(*choices: str) -> Check:
    """Return a check that the value is one of `choices`.  For a list, each element is checked."""

    def check(name: str, value: Any) -> None:
        words = value if isinstance(value, list) else [value]
        for word in words:
            if word not in choices:
                raise invalid(name, word, "String must be one of: " + ", ".join(choices))

    return check


def gzip_level(name: str, value: Any) -> None:
    if value != -1 and not 1 <= value <= 9:
        raise invalid(name, value, "Value must be between 1 and 9 or equal to -1")


def throttled_replicas(name: str, value: Any) -> None:
    if value != ["*"] and not all(re.fullmatch(r"[0-9]+:[0-9]+", word) for word in value):
        raise invalid(
            name,
            "[" + ", ".join(value) + "]",
            f"{name} must be the literal '*' or a list of replicas in the following format: "
            "[partitionId]:[brokerId],[partitionId]:[brokerId],...",
        )


def no_tiers(name: str, value: Any) -> None:
    if value:
        raise KafkaError(
            ErrorCode.INVALID_CONFIG,
            "Tiered Storage functionality is disabled in the broker. "
            "Topic cannot be configured with remote log storage.",
        )


@dataclass(frozen=True, slots=True)
class Follows:
    """A broker's setting that a topic's setting falls back to.  The topic's value is the broker's times `factor`.

    least   smaller values are raised to this one: every negative retention means -1, no limit
    """

    name: str
    factor: int = 1
    least: int | None = None

    def converted(self, text: str) -> str:
        """Convert the broker's value to the topic's unit."""
        if self.factor == 1 and self.least is None:
            return text
        value = int(trimmed(text)) * self.factor
        return str(value if self.least is None else max(self.least, value))


@dataclass(frozen=True, slots=True)
class TopicOption:
    """One setting.  `default` is text, like all values.  `follows` is in order of precedence."""

    name: str
    type: Type
    default: str
    check: Check | None
    follows: tuple[Follows, ...]
    doc: str

    def parse(self, text: str) -> Any:
        """Parse `text` into a bool, str, int, float or list of str.  Raises INVALID_CONFIG."""
        value = self._typed(trimmed(text))
        if self.check is not None:
            self.check(self.name, value)
        return value

    def normal(self, text: str) -> str:
        """Return `text` as DescribeConfigs reports it: without blanks around it, and numbers as Java prints them."""
        value = self.parse(text)
        match value:
            case bool():
                return str(value).lower()
            case float():
                return real_text(value)
            case list():
                return ",".join(value)
            case _:
                return str(value)

    def _typed(self, text: str) -> Any:
        match self.type:
            case Type.BOOLEAN:
                if text.lower() not in ("true", "false"):
                    raise invalid(self.name, text, "Expected value to be either true or false")
                return text.lower() == "true"
            case Type.SHORT | Type.INT | Type.LONG:
                try:
                    return whole_number(text, self.type)
                except ValueError as error:
                    raise invalid(self.name, text, str(error)) from None
            case Type.DOUBLE:
                try:
                    return real_number(text)
                except ValueError as error:
                    raise invalid(self.name, text, str(error)) from None
            case Type.LIST:
                return [word.strip() for word in text.split(",")] if text else []
            case _:
                return text


class OptionTable:
    """All settings of one kind of resource, by name."""

    def __init__(
        self, kind: str, options: Iterable[TopicOption], together: Callable[[Any], None] | None = None
    ) -> None:
        """Create a table.  `kind` is "topic" or "group", for error texts.  `together` checks values against each other."""
        self.kind = kind
        self.together = together
        self.options = {option.name: option for option in options}

    def parse(self, name: str, text: str) -> Any:
        """Parse the value of the setting `name`.  Raises INVALID_CONFIG for a bad value or an unknown name."""
        option = self.options.get(name)
        if option is None:
            raise KafkaError(ErrorCode.INVALID_CONFIG, f"Unknown {self.kind} config name: {name}")
        return option.parse(text)

    def validate(self, values: Mapping[str, str]) -> None:
        """Raise INVALID_CONFIG unless a resource may have all these settings together."""
        for name in values:
            if name not in self.options:
                raise KafkaError(ErrorCode.INVALID_CONFIG, f"Unknown {self.kind} config name: {name}")
        parsed = {name: self.parse(name, text) for name, text in values.items()}
        if self.together is not None:
            self.together(parsed)

    def is_list(self, name: str) -> bool:
        return name in self.options and self.options[name].type is Type.LIST

    def default(self, name: str) -> str | None:
        return self.options[name].default if name in self.options else None


def row(
    name: str,
    type: Type,
    default: object,
    check: Check | None,
    follows: str | tuple[str | Follows, ...],
    doc: str,
) -> TopicOption:
    """Declare one row of a table.  `follows` is one broker setting, several, or "" for none."""
    names = (follows,) if isinstance(follows, str) else follows
    synonyms = tuple(Follows(synonym) if isinstance(synonym, str) else synonym for synonym in names if synonym)
    return TopicOption(name, type, str(default), check, synonyms, doc)


DAY_MS = 86_400_000
HOUR_MS = 3_600_000
MINUTE_MS = 60_000
ANY_COUNT = at_least(0)
CODECS = one_of("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer")


def lag_bounds(values: Mapping[str, Any]) -> None:
    least = values.get("min.compaction.lag.ms", 0)
    most = values.get("max.compaction.lag.ms", LONG_MAX)
    if least > most:
        raise KafkaError(
            ErrorCode.INVALID_CONFIG,
            f"conflict topic config setting min.compaction.lag.ms ({least}) > max.compaction.lag.ms ({most})",
        )


# fmt: off
TOPIC_OPTIONS = OptionTable("topic", [
    row("cleanup.policy", Type.LIST, "delete", one_of("compact", "delete"), "log.cleanup.policy",
        "What is forgotten: whole segments by age and size (delete), all but the last record of a key (compact), or both."),
    row("compression.gzip.level", Type.INT, -1, gzip_level, "compression.gzip.level",
        "Effort of gzip when the broker compresses: 1 to 9, -1 for zlib's default."),
    row("compression.lz4.level", Type.INT, 9, between(1, 17), "compression.lz4.level",
        "Effort of lz4 when the broker compresses."),
    row("compression.type", Type.STRING, "producer", CODECS, "compression.type",
        "The codec batches are stored with; producer: as they came."),
    row("compression.zstd.level", Type.INT, 3, between(-131_072, 22), "compression.zstd.level",
        "Effort of zstd when the broker compresses."),
    row("delete.retention.ms", Type.LONG, DAY_MS, ANY_COUNT, "log.cleaner.delete.retention.ms",
        "How long tombstones stay in a compacted topic, so that readers from the start see what was deleted."),
    row("file.delete.delay.ms", Type.LONG, 60_000, ANY_COUNT, "log.segment.delete.delay.ms",
        "How long the renamed file of a deleted segment stays on the disk."),
    row("flush.messages", Type.LONG, 1, at_least(1), "log.flush.interval.messages",
        "Sync the log after this many records; 1: after each batch. The default holds only if flush.ms is not set."),
    row("flush.ms", Type.LONG, LONG_MAX, ANY_COUNT, ("log.flush.interval.ms", "log.flush.scheduler.interval.ms"),
        "Sync the log if it has unsynced records and the last sync is this old."),
    row("follower.replication.throttled.replicas", Type.LIST, "", throttled_replicas, "",
        "Replicas whose copying is throttled at the follower: partition:broker pairs, or * for all."),
    row("index.interval.bytes", Type.INT, 4_096, ANY_COUNT, "log.index.interval.bytes",
        "Bytes of log between two entries of its index."),
    row("leader.replication.throttled.replicas", Type.LIST, "", throttled_replicas, "",
        "Replicas whose copying is throttled at the leader: partition:broker pairs, or * for all."),
    row("local.retention.bytes", Type.LONG, -2, at_least(-2), "log.local.retention.bytes",
        "With tiered storage: bytes kept on the broker; -2: as retention.bytes."),
    row("local.retention.ms", Type.LONG, -2, at_least(-2), "log.local.retention.ms",
        "With tiered storage: age kept on the broker; -2: as retention.ms."),
    row("max.compaction.lag.ms", Type.LONG, LONG_MAX, at_least(1), "log.cleaner.max.compaction.lag.ms",
        "The longest a record may wait for compaction."),
    row("max.message.bytes", Type.INT, 1_048_588, ANY_COUNT, "message.max.bytes",
        "The largest batch that is accepted, as it is sent: compressed, with its header."),
    row("message.timestamp.after.max.ms", Type.LONG, HOUR_MS, ANY_COUNT, "log.message.timestamp.after.max.ms",
        "How far ahead of the broker's clock a record's timestamp may be; not with LogAppendTime."),
    row("message.timestamp.before.max.ms", Type.LONG, LONG_MAX, ANY_COUNT, "log.message.timestamp.before.max.ms",
        "How far behind the broker's clock a record's timestamp may be; not with LogAppendTime."),
    row("message.timestamp.type", Type.STRING, "CreateTime", one_of("CreateTime", "LogAppendTime"),
        "log.message.timestamp.type",
        "Whose clock stamps records: the producer's, or the broker's at the append."),
    row("min.cleanable.dirty.ratio", Type.DOUBLE, 0.5, between(0, 1), "log.cleaner.min.cleanable.ratio",
        "The part of a compacted log that must be new before it is compacted again."),
    row("min.compaction.lag.ms", Type.LONG, 0, ANY_COUNT, "log.cleaner.min.compaction.lag.ms",
        "The shortest time that a record stays before compaction may remove it."),
    row("min.insync.replicas", Type.INT, 1, at_least(1), "min.insync.replicas",
        "With fewer replicas in sync than this, acks=all is refused and the high watermark does not move."),
    row("preallocate", Type.BOOLEAN, "false", None, "log.preallocate",
        "Reserve a segment's file at its full size when it is created."),
    row("remote.log.copy.disable", Type.BOOLEAN, "false", None, "",
        "With tiered storage: copy no further segments away."),
    row("remote.log.delete.on.disable", Type.BOOLEAN, "false", None, "",
        "With tiered storage: delete what was copied when it is turned off."),
    row("remote.storage.enable", Type.BOOLEAN, "false", no_tiers, "",
        "Tiered storage, which these brokers do not have."),
    row("retention.bytes", Type.LONG, -1, None, "log.retention.bytes",
        "The size of a partition beyond which its oldest segments are deleted; -1: no limit."),
    row("retention.ms", Type.LONG, 7 * DAY_MS, at_least(-1),
        (Follows("log.retention.ms", 1, -1), Follows("log.retention.minutes", MINUTE_MS, -1),
         Follows("log.retention.hours", HOUR_MS, -1)),
        "The age beyond which segments are deleted, by their largest timestamp; -1: no limit."),
    row("segment.bytes", Type.INT, 1_073_741_824, at_least(1_048_576), "log.segment.bytes",
        "The size at which a new segment is begun; retention and compaction work by whole segments."),
    row("segment.index.bytes", Type.INT, 10_485_760, at_least(4), "log.index.size.max.bytes",
        "The largest index of a segment; a full one ends the segment."),
    row("segment.jitter.ms", Type.LONG, 0, ANY_COUNT,
        ("log.roll.jitter.ms", Follows("log.roll.jitter.hours", HOUR_MS)),
        "Shortens segment.ms by a random time up to this, so that partitions do not all begin new segments at once."),
    row("segment.ms", Type.LONG, 7 * DAY_MS, at_least(1), ("log.roll.ms", Follows("log.roll.hours", HOUR_MS)),
        "The age at which a new segment is begun, even if the old one is not full."),
    row("unclean.leader.election.enable", Type.BOOLEAN, "false", None, "unclean.leader.election.enable",
        "Whether a replica that may lack acknowledged records is elected if no other can lead."),
], together=lag_bounds)
# fmt: on

WITHOUT_EFFECT = frozenset(
    name
    for name in TOPIC_OPTIONS.options
    if name == "preallocate" or name.startswith(("local.", "remote.")) or name.endswith(".level")
)
"""A topic may have these settings, but they change nothing here.  The broker's log names them."""

FOLLOWED: dict[str, TopicOption] = {
    follows.name: replace(option, name=follows.name, check=option.check if follows.least is None else None)
    for option in TOPIC_OPTIONS.options.values()
    for follows in option.follows
    if follows.factor == 1
}
"""The brokers' settings that topics follow.  Each has the type and the bounds of the topic's setting."""

TOGETHER: dict[str, tuple[str, ...]] = {
    follows.name: tuple(each.name for each in option.follows)
    for option in TOPIC_OPTIONS.options.values()
    for follows in option.follows
}
"""For each broker setting that topics follow: all settings for the same value in any unit, in order of precedence."""


def as_of_topics(name: str) -> Callable[[Any], None] | None:
    """Return a check that gives a broker's setting the bounds of the topic setting that follows it, or None."""
    row = FOLLOWED.get(name)
    if row is None or row.check is None:
        return None
    within = row.check

    def check(value: Any) -> None:
        try:
            if value is not None:
                within(name, list(value) if isinstance(value, tuple) else value)
        except KafkaError as error:
            reason = str(error)
            _, _, detail = reason.partition(f" for configuration {name}: ")
            raise ValueError(detail or reason) from None

    return check


class Source(IntEnum):
    """Where a value comes from, as DescribeConfigs numbers it."""

    TOPIC = 1
    BROKER = 2  # set for one broker while it ran
    ALL_BROKERS = 3  # set for all brokers while they ran
    FILE = 4  # the broker's own file
    DEFAULT = 5
    GROUP = 8  # 6 and 7 are for loggers and clients' metrics
