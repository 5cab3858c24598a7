"""The security settings as one listener sees them.  Of these three names, the first that is set counts:

    listener.name.external.plain.sasl.jaas.config      for one mechanism of one listener
    listener.name.external.ssl.keystore.location       for one listener
    ssl.keystore.location                              for all

An environment variable does not show whether an underscore stands for a dot or a dash.  So these names are compared by
their words alone.

Source: KIP-103; Kafka `ListenerName`, `AbstractConfig.valuesWithPrefixOverride`.
"""

import re
from collections.abc import Iterable
from typing import Any

from minikafka.settings.refusals import AT_ONCE, Collector
from minikafka.settings.security_options import JAAS_FILE, OF_LISTENERS
from minikafka.settings.typed_settings import KafkaSettings
from serving.config import Given, Option, SettingError

PREFIX = "listener.name."


def dotted(name: str) -> str:
    """Return `name` in lower case, with one dot between its words."""
    return re.sub(r"[\W_]+", ".", name.lower())


def overridden(name: str) -> Option | None:
    """Return the security setting that `name` sets for a single listener, or None if it is no such name."""
    words = dotted(name)
    if not words.startswith(PREFIX):
        return None
    return next((option for option in OF_LISTENERS if words.endswith(f".{option.name}")), None)


class ListenerSettings:
    """The settings of the listener `name`.  A client's settings are those of a listener without a name.

    used       collects the names that were asked for, so that the log can name the other ones
    refusals   collects the errors of checks that do not depend on each other
    """

    def __init__(self, settings: KafkaSettings, name: str, used: set[str], refusals: Collector = AT_ONCE) -> None:
        self.settings = settings
        self.name = name
        self.used = used
        self.refusals = refusals

    def own(self, name: str, mechanism: str = "") -> Given | None:
        """Return the line that sets `name` for this listener alone, or None."""
        prefixes = [f"{self.name}.{mechanism}", self.name] if self.name else []
        if prefixes and name == "sasl.jaas.config" and self.settings.text(JAAS_FILE):
            prefixes.pop()  # Kafka ignores this setting without a mechanism, and reads the file
        for prefix in prefixes:
            if (key := dotted(f"{PREFIX}{prefix}.{name}")) in self.settings.of_listeners:
                self.used.add(key)
                return self.settings.of_listeners[key]
        return None

    def get(self, name: str, mechanism: str = "") -> Any:
        """Return the value of `name` for this listener.  Raises SettingError."""
        option = self.settings.table.named[name]
        if (given := self.own(name, mechanism)) is None:
            self.used.add(name)
            return getattr(self.settings, option.attribute)
        try:
            return option.parse(given.words)
        except ValueError as error:
            raise self.refusal(name, str(error), mechanism) from None

    def refusal(self, name: str, reason: str, mechanism: str = "") -> SettingError:
        """Return the error for the setting `name`.  It names the line that counts, and shows no secret."""
        general = Given(name, [self.settings.text(name)], self.settings.where.get(name, ""))
        given = self.own(name, mechanism) or general
        shown = "" if self.settings.table.named[name].secret else " ".join(given.words)
        return SettingError(given.name, shown, given.where, reason)

    def refuse_java(self, names: Iterable[str], mechanism: str = "") -> None:
        """Raise SettingError if one of these settings, which choose Java code, is set."""
        for name in names:
            if self.get(name, mechanism):
                with self.refusals:
                    raise self.refusal(name, "minikafka runs no Java classes; leave the setting out", mechanism)
