"""Rules between several settings.  A row names the settings, says when they agree, and what to do if they do not.

    log.retention.hours=0                       refused: every record would be deleted at once
    node.id=1, broker.id=2                      refused: two names of one number
    group.min.session.timeout.ms above its max  accepted, as by Apache Kafka

The rules are checked at the start, where the error names the offending line.  They are also checked when clients change
settings (minikafka/handlers/configs.py).  Addresses have rules of their own (addresses.py).

Source: Kafka `KafkaConfig.validateValues`, and the constructors of `GroupCoordinatorConfig` and `ShareGroupConfig`.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from minikafka.settings.refusals import AT_ONCE, Collector
from minikafka.settings.typed_settings import KafkaSettings
from serving.config import SettingError

MEBIBYTE = 2**20


@dataclass(frozen=True, slots=True)
class Rule:
    """One rule.

    names     the settings concerned; the error names the first of them that was set
    agree     returns whether the settings obey the rule
    reason    what is wrong and what to do
    """

    names: tuple[str, ...]
    agree: Callable[[KafkaSettings], bool]
    reason: str


def retention_ms(settings: KafkaSettings) -> int:
    """Return how long records are kept, from the first of the three settings that is set.  Negative means forever."""
    if settings.log_retention_ms is not None:
        return settings.log_retention_ms
    if settings.log_retention_minutes is not None:
        return settings.log_retention_minutes * 60_000
    return settings.log_retention_hours * 3_600_000


def bytes_for_each_cleaner(settings: KafkaSettings) -> int:
    threads = settings.log_cleaner_threads
    return settings.log_cleaner_dedupe_buffer_size // threads if threads else 0


RULES = [
    Rule(
        ("broker.id", "node.id"),
        lambda settings: settings.broker_id == settings.node_id,
        "broker.id is the older name of node.id, and they differ: keep one of them",
    ),
    Rule(
        ("log.retention.ms", "log.retention.minutes", "log.retention.hours"),
        lambda settings: retention_ms(settings) != 0,
        "would delete every record at once: set at least 1, or -1 to keep records forever",
    ),
    Rule(
        ("log.roll.ms",),
        lambda settings: settings.log_roll_ms is None or settings.log_roll_ms >= 1,
        "must be at least 1",
    ),
    Rule(
        ("log.roll.jitter.ms",),
        lambda settings: settings.log_roll_jitter_ms is None or settings.log_roll_jitter_ms >= 0,
        "must be at least 0",
    ),
    Rule(
        ("log.dirs", "log.dir"),
        lambda settings: bool(settings.log_dirs or ("log.dirs" not in settings.where and settings.log_dir)),
        "names no folder for the data: name one, or leave the setting out",
    ),
    Rule(
        ("log.dirs",),
        lambda settings: len({folder.rstrip("/") for folder in settings.log_dirs}) == len(settings.log_dirs),
        "names one folder twice",
    ),
    Rule(
        ("log.cleaner.threads", "log.cleaner.dedupe.buffer.size"),
        lambda settings: bytes_for_each_cleaner(settings) > MEBIBYTE,
        "each of log.cleaner.threads needs more than 1 MiB of log.cleaner.dedupe.buffer.size",
    ),
    Rule(
        ("replica.fetch.wait.max.ms", "replica.socket.timeout.ms"),
        lambda settings: settings.replica_fetch_wait_max_ms <= settings.replica_socket_timeout_ms,
        "replica.fetch.wait.max.ms must not exceed replica.socket.timeout.ms, or each idle fetch would time out",
    ),
    Rule(
        ("replica.fetch.wait.max.ms", "replica.lag.time.max.ms"),
        lambda settings: settings.replica_fetch_wait_max_ms <= settings.replica_lag_time_max_ms,
        "replica.fetch.wait.max.ms must not exceed replica.lag.time.max.ms, or idle followers would leave the in-sync set",
    ),
    Rule(
        ("queued.max.request.bytes", "socket.request.max.bytes"),
        lambda settings: not 0 < settings.queued_max_request_bytes < settings.socket_request_max_bytes,
        "queued.max.request.bytes must be at least socket.request.max.bytes, or the largest request is never read",
    ),
    Rule(
        ("connections.max.idle.ms", "connection.failed.authentication.delay.ms"),
        lambda settings: (
            not 0 <= settings.connections_max_idle_ms <= settings.connection_failed_authentication_delay_ms
        ),
        "connections.max.idle.ms must exceed connection.failed.authentication.delay.ms; -1 never closes idle connections",
    ),
]


def ordered(lower: str, upper: str) -> Rule:
    """Return the rule that `lower` must not exceed `upper`."""
    return Rule(
        (lower, upper),
        lambda settings: value(settings, lower) <= value(settings, upper),
        f"{lower} must not exceed {upper}",
    )


def value(settings: KafkaSettings, name: str) -> Any:
    return getattr(settings, settings.table.named[name].attribute)


def of_groups(kind: str) -> Iterable[Rule]:
    """Yield the rules for the sessions and heartbeats of one kind of group: consumer, share or streams."""
    for what in ("session.timeout.ms", "heartbeat.interval.ms"):
        yield ordered(f"group.{kind}.min.{what}", f"group.{kind}.{what}")
        yield ordered(f"group.{kind}.{what}", f"group.{kind}.max.{what}")
    heartbeat = f"group.{kind}.heartbeat.interval.ms"
    session = f"group.{kind}.session.timeout.ms"
    yield Rule(
        (heartbeat, session),
        lambda settings: value(settings, heartbeat) < value(settings, session),
        f"{heartbeat} must be less than {session}, or every member would be taken for dead",
    )


RULES += [rule for kind in ("consumer", "share", "streams") for rule in of_groups(kind)]
RULES += [
    ordered("group.share.min.record.lock.duration.ms", "group.share.record.lock.duration.ms"),
    ordered("group.share.record.lock.duration.ms", "group.share.max.record.lock.duration.ms"),
    ordered("group.streams.num.standby.replicas", "group.streams.max.standby.replicas"),
]


def check_rules(settings: KafkaSettings, refusals: Collector = AT_ONCE) -> None:
    """Raise SettingError for a rule that `settings` break."""
    for rule in RULES:
        if not rule.agree(settings):
            with refusals:
                raise complaint(settings, rule.names, rule.reason)


def complaint(settings: KafkaSettings, names: tuple[str, ...], reason: str) -> SettingError:
    """Return the error for the first of `names` that was set, with its value and its line."""
    name = next((name for name in names if name in settings.where), names[0])
    return SettingError(name, settings.text(name), settings.where.get(name, ""), reason)
