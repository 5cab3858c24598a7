"""DescribeConfigs and AlterConfigs: the settings of a topic, a broker or a group, and where each value comes from.

Every broker can answer for topics and groups.  For a broker's own settings the client must ask that broker, because no
other knows its file.  A change of these settings also goes to that broker, which checks it and forwards it to the
controller.

A setting is *dynamic* if a client has set it, so that it is in the cluster's metadata.  The *synonyms* of a setting are the
values that its sources give it, in order of precedence: see settings/effective.py.

Source: Kafka `ConfigHelper.describeConfigs`, `ConfigAdminManager`; KIP-226, KIP-569.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any

from minikafka.controller.configs import Change, Operation, check_values, value_after
from minikafka.controller.image import ResourceType
from minikafka.handlers.admin import forward
from minikafka.settings.broker_options import BrokerOptions, base_option, check_change
from minikafka.settings.effective import Synonym
from minikafka.settings.group_options import GROUP_OPTIONS, check_limits
from minikafka.settings.java_values import Type
from minikafka.settings.kinds import type_of
from minikafka.settings.topic_options import TOPIC_OPTIONS, Source
from minikafka.topic_names import check_name
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.configs import (
    AlterConfigsRequest,
    AlterConfigsResponse,
    DescribeConfigsRequest,
    DescribeConfigsResponse,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.network.client_connection import RequestContext

Result = DescribeConfigsResponse.Resource
Config = DescribeConfigsResponse.Resource.Config
Resource = DescribeConfigsRequest.Resource


def describe_configs(
    broker: Broker,
    request: DescribeConfigsRequest,
    context: RequestContext,
    reply: Callable[[DescribeConfigsResponse], None],
) -> None:
    """Answer with the settings of each resource: all of them, or only those that the request names."""
    results = []
    for requested in request.resources:
        result = Result(
            resource_type=requested.resource_type, resource_name=requested.resource_name, error_message="", configs=[]
        )
        try:
            result.configs = list(configs_of(broker, requested, request))
        except KafkaError as error:
            result.error_code = error.code
            result.error_message = str(error)
        results.append(result)
    reply(DescribeConfigsResponse(results=results))


def configs_of(broker: Broker, requested: Resource, request: DescribeConfigsRequest) -> Iterable[Config]:
    """Return the settings of one resource.  Raises KafkaError if the resource is unknown or invalid."""
    if requested.resource_type == ResourceType.TOPIC:
        check_name(requested.resource_name)
        if requested.resource_name not in broker.image.topic_ids:
            raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        return topic_configs(broker, requested, request)
    if requested.resource_type == ResourceType.GROUP:
        if not requested.resource_name:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "Group name must not be empty")
        return group_configs(broker, requested, request)
    if requested.resource_type == ResourceType.BROKER:
        check_names_this_broker(broker.me, requested.resource_name, " or empty string")
        return broker_configs(broker, requested, request)
    raise KafkaError(ErrorCode.INVALID_REQUEST, f"Unsupported resource type: {requested.resource_type}")


def check_names_this_broker(me: int, name: str, or_else: str = "") -> None:
    """Raise INVALID_REQUEST unless `name` is this broker's id, or is empty, which means all brokers."""
    if name and not name.removeprefix("-").isdecimal():
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"Broker id must be an integer, but it is: {name}")
    if name not in ("", str(me)):
        raise KafkaError(
            ErrorCode.INVALID_REQUEST, f"Unexpected broker id, expected {me}{or_else}, but received {name}"
        )


def requested_names(requested: Resource, names: Iterable[str]) -> Iterable[str]:
    """Return the `names` that the request asks for.  A request without names asks for all."""
    return (name for name in names if not requested.configuration_keys or name in requested.configuration_keys)


def topic_configs(broker: Broker, requested: Resource, request: DescribeConfigsRequest) -> Iterable[Config]:
    """Yield the settings of a topic."""
    effective = broker.effective()
    for name in requested_names(requested, TOPIC_OPTIONS.options):
        option = TOPIC_OPTIONS.options[name]
        value = option.normal(effective.of_topic(requested.resource_name, option).value)
        synonyms = effective.synonyms_of_topic(requested.resource_name, option)
        yield describe_setting(request, name, value, synonyms, option.type, option.doc)


def group_configs(broker: Broker, requested: Resource, request: DescribeConfigsRequest) -> Iterable[Config]:
    """Yield the settings of a group.  The group need not exist."""
    effective = broker.effective()
    for name in requested_names(requested, GROUP_OPTIONS.options):
        option = GROUP_OPTIONS.options[name]
        in_effect = effective.of_group(requested.resource_name, option)
        yield describe_setting(request, name, in_effect.value, [in_effect], option.type, option.doc)


def broker_configs(broker: Broker, requested: Resource, request: DescribeConfigsRequest) -> Iterable[Config]:
    """Yield all settings of this broker.  For the empty name, yield only those that were set for all brokers."""
    effective = broker.effective()
    table = broker.settings.table
    dynamic = effective.set_while_running(requested.resource_name)
    names = dict.fromkeys(dynamic)
    if requested.resource_name:  # add the settings that Kafka lists, so none that only minikafka has
        names |= dict.fromkeys(option.name for option in table.options if not option.ours and not option.hidden)

    for name in requested_names(requested, names):
        option = base_option(table, name)
        if option is None or (option.secret and name in dynamic):
            yield describe_without_value(request, name, dynamic[name])
            continue
        synonyms = effective.synonyms_of_broker(name)
        if not requested.resource_name:
            synonyms = [each for each in synonyms if each.source is Source.ALL_BROKERS]
        if requested.resource_name and name == option.name:  # the two differ if `name` has a listener's prefix
            value = effective.of_broker(name)
        else:
            value = synonyms[0].value
        yield describe_setting(
            request, name, value, synonyms, type_of(option.kind), option.doc, read_only=not option.mutable
        )


def describe_without_value(request: DescribeConfigsRequest, name: str, source: Source) -> Config:
    """Describe a dynamic setting without its value, because it is a secret, or is unknown and could be one."""
    synonym = Config.Synonym(name=name, value=None, source=source)
    return Config(
        name=name,
        value=None,
        read_only=True,
        config_source=source,
        is_sensitive=True,
        synonyms=[synonym] if request.include_synonyms else [],
    )


def describe_setting(
    request: DescribeConfigsRequest,
    name: str,
    value: str | None,
    synonyms: Sequence[Synonym],
    kind: Type,
    doc: str,
    *,
    read_only: bool = False,
) -> Config:
    """Describe one setting in the detail that the client asked for.  Passwords are left out."""
    is_secret = kind is Type.PASSWORD
    listed = synonyms if request.include_synonyms else ()
    return Config(
        name=name,
        value=None if is_secret else value,
        read_only=read_only,
        config_source=synonyms[0].source if synonyms else Source.DEFAULT,
        is_sensitive=is_secret,
        synonyms=[
            Config.Synonym(name=each.name, value=None if is_secret else each.value, source=each.source)
            for each in listed
        ],
        config_type=kind,
        documentation=doc if request.include_documentation else None,
    )


def alter_configs(
    broker: Broker,
    request: AlterConfigsRequest,
    context: RequestContext,
    reply: Callable[[AlterConfigsResponse], None],
) -> None:
    """Replace all dynamic settings of each resource."""
    check_and_forward(broker, request, AlterConfigsResponse, context, reply)


def incremental_alter_configs(
    broker: Broker,
    request: IncrementalAlterConfigsRequest,
    context: RequestContext,
    reply: Callable[[IncrementalAlterConfigsResponse], None],
) -> None:
    """Change single settings of each resource, and keep the others."""
    check_and_forward(broker, request, IncrementalAlterConfigsResponse, context, reply)


def check_and_forward(
    broker: Broker, request: Any, response_class: Any, context: RequestContext, reply: Callable[[Any], None]
) -> None:
    """Refuse changes that are meant for another broker or are invalid on this one.  Forward the rest to the controller."""
    refused = []
    accepted = []
    for resource in request.resources:
        try:
            check_resource(broker, resource)
            accepted.append(resource)
        except KafkaError as error:
            refused.append(
                response_class.Resource(
                    error_code=error.code,
                    error_message=str(error),
                    resource_type=resource.resource_type,
                    resource_name=resource.resource_name,
                )
            )
    if refused and not accepted:
        reply(response_class(responses=refused))
        return

    def reply_with_refused(response: Any) -> None:
        response.responses += refused
        reply(response)

    request.resources = accepted
    forward(broker, request, context, reply_with_refused)


def check_resource(broker: Broker, resource: Any) -> None:
    """Raise KafkaError if this broker refuses the change of a broker or a group.  The controller checks a topic's."""
    if resource.resource_type == ResourceType.BROKER:
        check_names_this_broker(broker.me, resource.resource_name)
        check_change(broker.effective(), resource.resource_name, settings_after_change(broker, resource))
    elif resource.resource_type == ResourceType.GROUP:
        check_limits(broker.settings, settings_after_change(broker, resource))


def settings_after_change(broker: Broker, resource: Any) -> dict[str, str]:
    """Return the dynamic settings of a broker or a group after the change in `resource`.  Raises KafkaError."""
    incremental = isinstance(resource, IncrementalAlterConfigsRequest.Resource)
    changes = [
        Change(each.name, each.config_operation if incremental else Operation.SET, each.value)
        for each in resource.configs
    ]
    check_values(changes)

    kind = ResourceType(resource.resource_type)
    options = GROUP_OPTIONS if kind is ResourceType.GROUP else BrokerOptions(broker.settings.table)
    values: dict[str, str] = {}
    if incremental:  # the settings that the request does not name stay
        values.update(broker.image.configs.get((kind, resource.resource_name), {}))
    for change in changes:
        old_value = values.pop(change.name, None)
        new_value = value_after(options, kind, old_value, change)
        if new_value is not None:
            values[change.name] = new_value
    return values
