"""Dynamic settings of brokers: those that clients may change while the brokers run.

The table of server.properties (options.py) says which settings exist and which may change.  Some are the defaults for
settings of topics (`FOLLOWED`).  These are checked by their rows in topic_options.py, with Kafka's error texts.  Unknown
names are kept, because a plugin of some broker may know them.

    IncrementalAlterConfigs broker "" log.retention.ms=x    INVALID_REQUEST   Invalid value x for configuration ...
    IncrementalAlterConfigs broker "" node.id=7             INVALID_REQUEST   Cannot update these configs dynamically: ...
    IncrementalAlterConfigs broker "1" num.io.threads=100   INVALID_REQUEST   ... not be greater than double the current ...

A change is checked twice.  The broker that gets the request knows its file and the current values (`check_change`).
The controller, which records the change, knows only the table (`BrokerOptions`).

Source: KIP-226; Kafka `DynamicBrokerConfig`, `DynamicThreadPool`, `LogCleaner.validateReconfiguration`.
"""

import re
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from minikafka.controller.image import ResourceType
from minikafka.settings.addresses import PLAINTEXT, PROTOCOL_MAP, listeners_of
from minikafka.settings.java_values import Type, trimmed
from minikafka.settings.kinds import type_of
from minikafka.settings.listener_settings import overridden
from minikafka.settings.security_options import NO_LIMIT
from minikafka.settings.setting_rules import check_rules
from minikafka.settings.topic_options import FOLLOWED
from minikafka.settings.typed_settings import KafkaSettings
from minikafka.wire.errors import ErrorCode, KafkaError
from serving.config import Option, SettingError, Table

if TYPE_CHECKING:
    from minikafka.settings.effective import Effective

OF_A_LISTENER = re.compile(r"listener\.name\.[^.]*\.(.*)")
"""A setting for a single listener: the name of the listener, then the name of the setting that it overrides."""

OF_EACH_BROKER = re.compile(r"(ssl|sasl)\..*|principal\.builder\.class|listeners|listener\.security\.protocol\.map")
"""The settings that differ from broker to broker, and cannot be set for all of them."""

ONLY_AT_THE_START = "minikafka reads the settings of TLS and logins only at the start: change the file, and restart"

THREADS = (
    "num.io.threads",
    "num.network.threads",
    "num.replica.fetchers",
    "num.recovery.threads.per.data.dir",
    "background.threads",
    "log.cleaner.threads",
)


def invalid(reason: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REQUEST, reason)


def base_option(table: Table, name: str) -> Option | None:
    """Return the row of a setting.  The name may have a listener's prefix: `listener.name.internal.max.connections`."""
    match = OF_A_LISTENER.fullmatch(name)
    return table.find(match[1] if match else name)


def refuse_if_lacking(table: Table, name: str, text: str) -> None:
    """Raise ValueError if a setting asks for a protection that this broker lacks, or lacks for a single listener."""
    option = base_option(table, name)
    if option is None:
        return
    if option.name == "max.connections" and name != option.name:
        raise ValueError(NO_LIMIT)
    option.refuse_if_lacking(option.parse([trimmed(text)]))


class BrokerOptions:
    """The controller's checks before it records a broker's setting (`controller.state.Options`)."""

    def __init__(self, table: Table) -> None:
        self.table = table

    def validate(self, values: Mapping[str, str]) -> None:
        """Raise INVALID_REQUEST if one of `values` is invalid, or cannot change while the broker runs."""
        fixed = [name for name in values if self._is_fixed(name)]
        if fixed:
            raise invalid(f"Cannot update these configs dynamically: Set({', '.join(fixed)})")
        for name, text in values.items():
            self._check(name, text)

    def _is_fixed(self, name: str) -> bool:
        option = self.table.find(name)
        return option is not None and not option.mutable

    def _check(self, name: str, text: str) -> None:
        """Raise KafkaError if `text` is no valid value for the setting `name`."""
        option = base_option(self.table, name)
        try:
            if name in FOLLOWED:
                FOLLOWED[name].parse(text)
            elif option is not None:
                option.parse([trimmed(text)])
                refuse_if_lacking(self.table, name, text)
        except KafkaError as error:
            raise invalid(str(error)) from None
        except ValueError as error:
            reported_name = option.name if option is not None else name
            raise invalid(f"Invalid value {text} for configuration {reported_name}: {error}") from None

    def is_list(self, name: str) -> bool:
        if name in FOLLOWED:
            return FOLLOWED[name].type is Type.LIST
        option = self.table.find(name)
        return option is not None and type_of(option.kind) is Type.LIST

    def default(self, name: str) -> str | None:
        if name in FOLLOWED:
            return FOLLOWED[name].default
        option = self.table.find(name)
        return None if option is None or option.default is None else option.kind.text(option.default)


def check_change(effective: Effective, broker: str, after: Mapping[str, str]) -> None:
    """Raise INVALID_REQUEST unless this broker can run with the dynamic settings `after`.

    broker   this broker's id, or "" if the settings are for all brokers
    """
    table = effective.settings.table
    BrokerOptions(table).validate(after)
    if secured := [name for name in after if name.startswith("ssl.")]:
        raise invalid(
            "These security configs can be dynamically updated only per-listener using the listener prefix: "
            f"Set({', '.join(secured)})"
        )
    per_broker = [] if broker else list(settings_of_each(table, after))
    if per_broker:
        raise invalid(
            f"Cannot update these configs at default cluster level, broker id must be specified: Set({', '.join(per_broker)})"
        )
    proposed = effective.settings_with(broker, after)
    try:
        check_rules(proposed)
        check_protections_stay(effective, broker, after, proposed)
    except SettingError as error:
        raise invalid(f"{error.name}: {error.reason}") from None
    for name in THREADS:
        check_threads(name, effective.broker_value(name), getattr(proposed, table.named[name].attribute))


def check_protections_stay(effective: Effective, broker: str, after: Mapping[str, str], then: KafkaSettings) -> None:
    """Raise SettingError if a change asks for other TLS or SASL settings than the listeners have had since the start.

    after   the dynamic settings after the change, as text
    then    all settings of this broker as they would be with these
    """
    listeners = listeners_of(effective.settings)
    if PROTOCOL_MAP in after:
        then.where = {**then.where, PROTOCOL_MAP: ""}  # mark the map as set, so that no default is added to it
        if listeners_of(then) != listeners:
            raise SettingError(PROTOCOL_MAP, value="", where="", reason=ONLY_AT_THE_START)
    if any(listener.protocol != PLAINTEXT for listener in listeners):
        before = effective.image.configs.get((ResourceType.BROKER, broker), {})
        for name, value in after.items():
            if value != before.get(name) and (overridden(name) or name.startswith("sasl.")):
                raise SettingError(name, value="", where="", reason=ONLY_AT_THE_START)


def settings_of_each(table: Table, names: Iterable[str]) -> Iterable[str]:
    """Select those of `names` that each broker sets for itself."""
    for name in names:
        option = base_option(table, name)
        if option is not None and OF_EACH_BROKER.fullmatch(option.name):
            yield name


def check_threads(name: str, now: int, then: int) -> None:
    """Raise INVALID_REQUEST if a thread count is more than halved or doubled, so that a typo cannot stop a broker."""
    refused = f"Dynamic thread count update validation failed for {name}={then}, value should "
    if then < now // 2:
        raise invalid(f"{refused}be at least half the current value {now}")
    if then > now * 2:
        raise invalid(f"{refused}not be greater than double the current value {now}")
