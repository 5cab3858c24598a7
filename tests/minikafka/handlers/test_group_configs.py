"""A group's settings are checked as they would be after a change, and a group that has some is listed."""

from minikafka.controller.image import ResourceType
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.configs import IncrementalAlterConfigsRequest as Alter
from minikafka.wire.messages.configs import ListConfigResourcesRequest
from tests.minikafka.simulated_nodes import in_world

SESSION, HEARTBEAT = "consumer.session.timeout.ms", "consumer.heartbeat.interval.ms"
ACCEPTED, REFUSED = (ErrorCode.NONE, None), (ErrorCode.INVALID_CONFIG, f"{SESSION} must be greater than {HEARTBEAT}")
STEPS = [
    ({SESSION: "2000", HEARTBEAT: "3000"}, REFUSED),
    ({SESSION: "2000"}, REFUSED),  # the default interval is 5000
    ({HEARTBEAT: "1999"}, ACCEPTED),
    ({SESSION: "2000"}, ACCEPTED),
    ({HEARTBEAT: "2000"}, REFUSED),
    ({HEARTBEAT: None}, REFUSED),
    ({SESSION: None, HEARTBEAT: None}, ACCEPTED),
]


def test_no_change_leaves_a_heartbeat_interval_that_is_as_long_as_the_session():
    async def story(nodes):
        client, answers = await nodes.connect(), []
        for values, _ in STEPS:
            configs = [
                Alter.Resource.Config(name=name, config_operation=value is None, value=value)
                for name, value in values.items()
            ]
            group = Alter.Resource(resource_type=ResourceType.GROUP, resource_name="g", configs=configs)
            (answer,) = (await client.ask(Alter(resources=[group]), 1)).responses
            answers.append((values, (answer.error_code, answer.error_message)))
        return answers

    assert in_world(story, group_consumer_min_session_timeout_ms=1, group_consumer_min_heartbeat_interval_ms=1) == STEPS


def test_a_group_with_settings_is_listed():
    async def story(nodes):
        client = await nodes.connect()
        config = Alter.Resource.Config(name=SESSION, config_operation=0, value="50000")
        group = Alter.Resource(resource_type=ResourceType.GROUP, resource_name="g", configs=[config])
        await client.ask(Alter(resources=[group]), 1)

        listed = await client.ask(ListConfigResourcesRequest(resource_types=[ResourceType.GROUP]), 1)
        return [resource.resource_name for resource in listed.config_resources]

    assert in_world(story) == ["g"]
