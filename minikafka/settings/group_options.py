"""Every setting a group may have, in a table like topic_options.py's.  Rows and errors are those of Apache Kafka 4.1.1.

A group chooses its session timeout and heartbeat interval within limits that the brokers set (`check_limits`).
"""

import re
from collections.abc import Mapping
from typing import Any

from minikafka.settings.java_values import Type
from minikafka.settings.topic_options import OptionTable, at_least, invalid, one_of, row
from minikafka.settings.typed_settings import KafkaSettings
from minikafka.wire.errors import ErrorCode, KafkaError

AUTO_RESET = re.compile(r"latest|earliest|by_duration:P.+")


def auto_offset_reset(name: str, value: Any) -> None:
    if not AUTO_RESET.fullmatch(value):
        raise invalid(name, value, "the value should be latest, earliest or by_duration:PnDTnHnMn.nS")


# fmt: off
GROUP_OPTIONS = OptionTable("group", [
    row("consumer.heartbeat.interval.ms", Type.INT, 5_000, at_least(1), "group.consumer.heartbeat.interval.ms",
        "How often members of a consumer group (KIP-848) should send a heartbeat."),
    row("consumer.session.timeout.ms", Type.INT, 45_000, at_least(1), "group.consumer.session.timeout.ms",
        "How long a member of a consumer group (KIP-848) may be silent."),
    row("share.auto.offset.reset", Type.STRING, "latest", auto_offset_reset, "",
        "Where a share group begins."),
    row("share.heartbeat.interval.ms", Type.INT, 5_000, at_least(1), "group.share.heartbeat.interval.ms",
        "How often members of a share group should send a heartbeat."),
    row("share.isolation.level", Type.STRING, "read_uncommitted", one_of("read_committed", "read_uncommitted"), "",
        "Whether a share group sees records of open transactions."),
    row("share.record.lock.duration.ms", Type.INT, 30_000, at_least(1_000), "group.share.record.lock.duration.ms",
        "How long a record of a share group stays locked for the member that fetched it."),
    row("share.session.timeout.ms", Type.INT, 45_000, at_least(1), "group.share.session.timeout.ms",
        "How long a member of a share group may be silent."),
    row("streams.heartbeat.interval.ms", Type.INT, 5_000, at_least(1), "group.streams.heartbeat.interval.ms",
        "How often members of a streams group should send a heartbeat."),
    row("streams.num.standby.replicas", Type.INT, 0, at_least(0), "group.streams.num.standby.replicas",
        "Spare copies of a streams task's state."),
    row("streams.session.timeout.ms", Type.INT, 45_000, at_least(1), "group.streams.session.timeout.ms",
        "How long a member of a streams group may be silent."),
])
# fmt: on

LIMITED = {
    f"{kind}.{what}": (f"group.{kind}.min.{what}", f"group.{kind}.max.{what}")
    for kind in ("consumer", "share", "streams")
    for what in ("session.timeout.ms", "heartbeat.interval.ms")
} | {
    "share.record.lock.duration.ms": (
        "group.share.min.record.lock.duration.ms",
        "group.share.max.record.lock.duration.ms",
    ),
    "streams.num.standby.replicas": ("", "group.streams.max.standby.replicas"),
}
"""For each limited setting of a group: the brokers' settings that give its minimum and its maximum."""


def check_limits(settings: KafkaSettings, values: Mapping[str, str]) -> None:
    """Raise INVALID_CONFIG if a group's `values` break the limits in a broker's `settings`, or do not fit together."""
    for name, (least, most) in LIMITED.items():
        if name not in values:
            continue
        value = GROUP_OPTIONS.parse(name, values[name])
        limits = settings.table.named
        if least and value < getattr(settings, limits[least].attribute):
            raise KafkaError(ErrorCode.INVALID_CONFIG, f"{name} must be greater than or equal to {least}")
        if value > getattr(settings, limits[most].attribute):
            raise KafkaError(ErrorCode.INVALID_CONFIG, f"{name} must be less than or equal to {most}")

    def effective(name: str) -> Any:
        return GROUP_OPTIONS.parse(name, values.get(name, settings.text(f"group.{name}")))

    for kind in ("consumer", "share", "streams"):
        session = f"{kind}.session.timeout.ms"
        heartbeat = f"{kind}.heartbeat.interval.ms"
        if effective(session) <= effective(heartbeat):
            raise KafkaError(ErrorCode.INVALID_CONFIG, f"{session} must be greater than {heartbeat}")
