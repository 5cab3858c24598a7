"""The value in effect for a setting of a topic, a group or a broker, out of all the sources that can set it.

    topic       its own setting                           kafka-configs --entity-type topics
    broker      a dynamic setting of this very broker     --entity-type brokers --entity-name 1
    brokers     a dynamic setting for all                 --entity-default
    file        server.properties, environment, arguments
    default     the table's

The first source that has a value wins.  A topic's setting falls back to a broker's setting of another name.
Some have several fallbacks in different units: `retention.ms` has `log.retention.ms`, then minutes, then hours.

One default depends on another setting.  `flush.messages` is 1, so that an acknowledged record is durable.  But a user who
sets `flush.ms` wants to sync by time, and a sync after each record would leave that without effect.  The default is then
Kafka's, which never syncs by count.

DescribeConfigs lists these values in this order, as *synonyms*.  The methods `synonyms_of_...` build that list.
It leaves out all values before the first one with the requested name.  For a topic's `retention.ms`, that name is
`log.retention.ms`.  So if only `log.retention.hours` is set, it takes effect, but the list is empty.

Source: Kafka `LogConfig`, `ConfigHelper`, `DynamicBrokerConfig`, `KafkaConfigSchema`.
"""

from collections.abc import Mapping, Sequence
from copy import copy
from functools import cached_property
from itertools import dropwhile
from typing import Any, NamedTuple

from minikafka.controller.image import MetadataImage, ResourceType
from minikafka.settings.addresses import PROTOCOL_MAP
from minikafka.settings.java_values import trimmed
from minikafka.settings.kinds import described_text
from minikafka.settings.options import defaults, given
from minikafka.settings.security_options import OF_LISTENERS
from minikafka.settings.topic_options import TOGETHER, TOPIC_OPTIONS, WITHOUT_EFFECT, Source, TopicOption
from minikafka.settings.typed_settings import KafkaSettings

NEVER = str(2**63 - 1)


class Synonym(NamedTuple):
    """A value and the source that sets it.  `name` is the name of the setting in that source."""

    name: str
    value: str
    source: Source


Layers = Sequence[tuple[Source, Mapping[str, str]]]
"""A broker's settings by their source, in order of precedence."""


def broker_layers(image: MetadataImage, broker: int, file: Mapping[str, str]) -> Layers:
    """Return the layers of one broker, without the defaults.  `file` holds the settings of its own file."""
    return (
        (Source.BROKER, image.configs.get((ResourceType.BROKER, str(broker)), {})),
        (Source.ALL_BROKERS, image.configs.get((ResourceType.BROKER, ""), {})),
        (Source.FILE, file),
    )


def values_set(layers: Layers, *names: str) -> list[Synonym]:
    """Return all values that are set under `names`, in order of precedence."""
    found = []
    for source, values in layers:
        for name in names:
            if name in values:
                found.append(Synonym(name, values[name], source))
    return found


def value_in_effect(option: TopicOption, own: Mapping[str, str], layers: Layers) -> Synonym:
    """Return the value in effect for a topic whose own settings are `own`, converted to the unit of `option`."""
    if option.name in own:
        return Synonym(option.name, own[option.name], Source.TOPIC)
    fallbacks = {fallback.name: fallback for fallback in option.follows}
    candidates = values_set(layers, *fallbacks)
    if candidates:
        name, value, source = candidates[0]
        return Synonym(name, fallbacks[name].converted(value), source)
    if option.name == "flush.messages" and flushes_by_time(own, layers):
        return Synonym(option.name, NEVER, Source.DEFAULT)
    return Synonym(option.name, option.default, Source.DEFAULT)


def flushes_by_time(own: Mapping[str, str], layers: Layers) -> bool:
    """Return whether `flush.ms` is set for a topic whose own settings are `own`, by itself or by its broker."""
    return value_in_effect(TOPIC_OPTIONS.options["flush.ms"], own, layers).source is not Source.DEFAULT


class Effective:
    """Settings as broker `me` sees them now: its file, and the metadata's dynamic settings over it."""

    def __init__(self, image: MetadataImage, me: int, settings: KafkaSettings) -> None:
        self.image = image
        self.settings = settings
        self.layers = broker_layers(image, me, given(settings))

    def topic_value(self, topic: str, name: str) -> Any:
        """Return the parsed value in effect for a setting of a topic."""
        option = TOPIC_OPTIONS.options[name]
        return option.parse(self.of_topic(topic, option).value)

    def of_topic(self, topic: str, option: TopicOption) -> Synonym:
        """Return the value in effect for a setting of a topic, as text and with its source."""
        return value_in_effect(option, self._dynamic_settings(ResourceType.TOPIC, topic), self.layers)

    def has_flush_setting(self, topic: str) -> bool:
        """Return whether the topic or this broker says when to sync the topic's logs."""
        options = (TOPIC_OPTIONS.options[name] for name in ("flush.messages", "flush.ms"))
        return any(self.of_topic(topic, option).source is not Source.DEFAULT for option in options)

    def of_group(self, group: str, option: TopicOption) -> Synonym:
        """Return the value in effect for a group: its own setting, or else a default, which brokers may set."""
        own = self._dynamic_settings(ResourceType.GROUP, group)
        value = value_in_effect(option, own, self.layers).value
        source = Source.GROUP if option.name in own else Source.DEFAULT
        return Synonym(option.name, option.normal(value), source)

    def broker_value(self, name: str) -> Any:
        """Return the parsed value in effect for a setting of this broker."""
        option = self.settings.table.named[name]
        candidates = values_set(self.layers, name)
        if not candidates:
            return getattr(self.settings, option.attribute)
        return option.parse([trimmed(candidates[0].value)])

    def of_broker(self, name: str) -> str | None:
        """Return the value in effect for a setting of this broker as normalized text, or None for null."""
        option = self.settings.table.named[name]
        candidates = values_set(self.with_defaults, name)
        if not candidates:
            return None
        value = option.parse([trimmed(candidates[0].value)])
        return described_text(option.kind, value)

    def settings_with(self, broker: str, changed: Mapping[str, str]) -> KafkaSettings:
        """Return this broker's settings as they would be if the dynamic ones of `broker` ("" for all) were `changed`."""
        changed_source = Source.BROKER if broker else Source.ALL_BROKERS
        settings = copy(self.settings)
        for source, values in reversed(self.layers):  # the layer that wins is applied last
            if source is Source.FILE:  # the copy has these values already
                continue
            texts = changed if source is changed_source else values
            for name, text in texts.items():
                option = self.settings.table.find(name)
                if option is not None:
                    setattr(settings, option.attribute, option.parse([trimmed(text)]))
        return settings

    def synonyms_of_topic(self, topic: str, option: TopicOption) -> list[Synonym]:
        """Return the synonyms that DescribeConfigs lists for a topic's setting."""
        own = self._dynamic_settings(ResourceType.TOPIC, topic).get(option.name)
        synonyms = []
        if own is not None:
            synonyms.append(Synonym(option.name, option.normal(own), Source.TOPIC))
        if option.follows:
            synonyms += self.synonyms_of_broker(option.follows[0].name)
        if option.name == "flush.messages" and synonyms[0].source is Source.DEFAULT:
            # The topic's own flush.ms may have changed this default.
            return [synonyms[0]._replace(value=self.of_topic(topic, option).value)]
        return synonyms

    def synonyms_of_broker(self, name: str) -> list[Synonym]:
        """Return the synonyms that DescribeConfigs lists for a setting of this broker."""
        names_in_all_units = TOGETHER.get(name, (name,))
        synonyms = values_set(self.with_defaults, *names_in_all_units)
        return list(dropwhile(lambda each: each.name != name, synonyms))

    def set_while_running(self, broker: str) -> dict[str, Source]:
        """Return the source of each dynamic setting of this broker.  For "", return only those set for all brokers."""
        layers = [(source, values) for source, values in self.layers if source is not Source.FILE]
        if not broker:
            layers = [(source, values) for source, values in layers if source is Source.ALL_BROKERS]
        return {name: source for source, values in reversed(layers) for name in values}

    def without_effect(self, kind: ResourceType, name: str) -> list[str]:
        """Return the names of a resource's dynamic settings that change nothing here."""
        own = self._dynamic_settings(kind, name)
        if kind == ResourceType.GROUP:  # this broker has no share groups and no streams groups
            return [each for each in own if not each.startswith("consumer.")]
        if kind == ResourceType.TOPIC:
            return [each for each in own if each in WITHOUT_EFFECT]
        options = self.settings.table.options if kind == ResourceType.BROKER else ()
        with_effect = {option.name for option in options if option.effect and not option.ours}
        with_effect -= {PROTOCOL_MAP, *(option.name for option in OF_LISTENERS)}  # these are read only at the start
        return [each for each in own if each not in with_effect]

    @cached_property
    def with_defaults(self) -> Layers:
        """The layers, followed by the defaults."""
        values = defaults(self.settings.table)
        if flushes_by_time({}, self.layers):
            values["log.flush.interval.messages"] = NEVER
        return (*self.layers, (Source.DEFAULT, values))

    def _dynamic_settings(self, kind: ResourceType, name: str) -> Mapping[str, str]:
        return self.image.configs.get((kind, name), {})
