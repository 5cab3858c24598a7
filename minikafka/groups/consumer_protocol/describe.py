"""ConsumerGroupDescribe: a group with the current assignment and the target of each member."""

from minikafka.controller.image import MetadataImage
from minikafka.groups.consumer_protocol.group import ConsumerGroup
from minikafka.groups.consumer_protocol.planning import chosen_assignor
from minikafka.groups.consumer_protocol.reconciliation import Partitions
from minikafka.groups.consumer_protocol.records import as_list
from minikafka.wire.messages.groups import ConsumerGroupDescribeResponse as Response

OF_THE_CONSUMER_PROTOCOL = 1  # a member_type


def described(group: ConsumerGroup, image: MetadataImage, assignors: tuple[str, ...]) -> Response.Group:
    """Describe a group.  Partitions of deleted topics are left out, because they have no name."""

    def named(partitions: Partitions) -> Response.Assignment:
        topics = [each for each in as_list(partitions, Response.TopicPartitions) if each.topic_id in image.topics]
        for topic in topics:
            topic.topic_name = image.topics[topic.topic_id].name
        return Response.Assignment(topic_partitions=topics)

    return Response.Group(
        group_id=group.group_id,
        group_state=group.state,
        group_epoch=group.epoch,
        assignment_epoch=group.assignment_epoch,
        assignor_name=chosen_assignor(group.members.values(), assignors),
        members=[
            Response.Group.Member(
                member_id=member_id,
                instance_id=member.instance_id,
                rack_id=member.rack_id,
                member_epoch=group.current[member_id].epoch,
                client_id=member.client_id,
                client_host=member.client_host,
                subscribed_topic_names=member.subscribed_topic_names,
                subscribed_topic_regex=member.subscribed_topic_regex,
                assignment=named(group.current[member_id].assigned),
                target_assignment=named(group.targets.get(member_id, frozenset())),
                member_type=OF_THE_CONSUMER_PROTOCOL,
            )
            for member_id, member in group.members.items()
        ],
    )
