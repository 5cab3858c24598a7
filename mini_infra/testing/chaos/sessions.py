"""Ends the Kafka session of a consumer whose process has died, so that its group does not wait for the session timeout.

The request is the one with which a consumer leaves by itself, so Apache Kafka takes it too.
"""

from contextlib import closing, suppress

from mini_infra.testing.chaos.protocols.frames import Member
from minikafka.client.connection import connect
from minikafka.security.protection import client_dialler
from minikafka.wire.errors import KafkaError
from minikafka.wire.messages.groups import ConsumerGroupHeartbeatRequest, LeaveGroupRequest
from serving.config import Given

LEAVING_EPOCH = -1
TIMEOUT_S = 5.0


async def end_session(member: Member, ports: list[int], properties: dict[str, str]) -> None:
    """Tell each broker, of which only the group's coordinator acts.  `properties` say how a Java client would log in."""
    group_id = member.group_id
    member_id = member.member_id
    request: object = ConsumerGroupHeartbeatRequest(group_id=group_id, member_id=member_id, member_epoch=LEAVING_EPOCH)
    if member.is_classic:
        members = [LeaveGroupRequest.Member(member_id=member_id, group_instance_id=None)]
        request = LeaveGroupRequest(group_id=group_id, member_id=member_id, members=members)
    dialler = client_dialler([Given(name, [value], "") for name, value in properties.items()])
    for port in ports:
        with suppress(OSError, KafkaError):
            broker = await connect("127.0.0.1", port, "mini-chaos", lambda _: None, TIMEOUT_S, dialler)
            with closing(broker):
                await broker.ask(request, TIMEOUT_S)
