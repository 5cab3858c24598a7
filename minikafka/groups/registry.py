"""The groups of one coordinator: finding one, removing a group or a member, and writing a group to the log.

Next: membership.py has the subclass that rebalances them.
"""

from collections.abc import Callable, Mapping
from random import Random
from uuid import UUID

from minikafka.groups.consumer_protocol.group import ConsumerGroup
from minikafka.groups.group import Group, Step
from minikafka.groups.group_records import group_record
from minikafka.groups.responses import sync_failed
from minikafka.groups.settings import GroupSettings
from minikafka.groups.timers import Moment, Timers
from minikafka.groups.writes import Writes
from minikafka.wire.errors import ErrorCode, KafkaError
from minikafka.wire.messages.groups import JoinGroupResponse


class GroupRegistry:
    """All groups of one coordinator, of both protocols.

    now      the time of the request, or of the tick, that is being worked on
    timers   callbacks by key; a timer replaces an earlier one with the same key
    writes   the changes that wait until the coordinator's log has committed them
    """

    def __init__(self, settings: GroupSettings, random: Random) -> None:
        self.settings = settings
        self.random = random
        self.now = Moment(0, 0)
        self.groups: dict[str, Group | ConsumerGroup] = {}
        self.timers = Timers()
        self.writes = Writes(settings.commit_timeout_ms)

    def group(self, group_id: str, if_missing: ErrorCode) -> Group:
        """Return a classic group.  Raises KafkaError(if_missing) if there is none with this id."""
        group = self.classic(group_id)
        if group is None:
            raise KafkaError(if_missing)
        return group

    def classic(self, group_id: str) -> Group | None:
        """Return the group with this id if it uses the classic protocol, and otherwise None."""
        group = self.groups.get(group_id)
        return group if isinstance(group, Group) else None

    def of_any_protocol(self, group_id: str) -> Group | ConsumerGroup:
        """Return a group.  Raises GROUP_ID_NOT_FOUND."""
        if group_id not in self.groups:
            raise KafkaError(ErrorCode.GROUP_ID_NOT_FOUND)
        return self.groups[group_id]

    def remove_group(self, group: Group) -> None:
        """Mark a group as Dead, remove it, and cancel its timers."""
        group.enter(Step.DEAD, self.now.wall_ms)
        self.groups.pop(group.group_id, None)
        for timer in ("join", "sync"):
            self.timers.cancel((timer, group.group_id))

    def write_group(
        self, group: Group, assignments: Mapping[str, bytes], on_result: Callable[[ErrorCode], None]
    ) -> None:
        """Write the group's generation and assignments to the log, and call `on_result` with the outcome."""
        self.writes.add([group_record(group, assignments)], self.now.now_ms, on_result)

    def fresh_member_id(self, prefix: str) -> str:
        return f"{prefix}-{UUID(int=self.random.getrandbits(128), version=4)}"

    def remove_member(self, group: Group, member_id: str) -> None:
        """Remove a member and answer its waiting requests, so that a live client starts over."""
        self.timers.cancel(("member", group.group_id, member_id))
        member = group.members.get(member_id)
        if member is not None:
            group.joins.answer(member, JoinGroupResponse(error_code=ErrorCode.UNKNOWN_MEMBER_ID))
            group.syncs.answer(member, sync_failed(ErrorCode.UNKNOWN_MEMBER_ID))
        group.remove(member_id)
