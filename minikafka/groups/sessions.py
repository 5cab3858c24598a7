"""Sessions: a member of a consumer group is removed if it is silent for its session timeout.

Each member has one timer, under the key ("member", group, member).  Every sign of life restarts it.

Next: membership.py has the subclass that rebalances the group.
"""

import logging
from abc import ABC, abstractmethod

from minikafka.groups.group import DEAD, EMPTY, PREPARING, Group, Member
from minikafka.groups.registry import GroupRegistry

logger = logging.getLogger("minikafka.groups")

NEW_MEMBER_JOIN_TIMEOUT_MS = 5 * 60_000
"""The session timeout of a new member until its first response: see `_expire_member`."""


class Sessions(GroupRegistry, ABC):
    """Watches the members of all groups of one coordinator."""

    def keep_alive(self, group: Group, member: Member, timeout_ms: int | None = None) -> None:
        """Restart a member's session timeout, after a request from it or a response to it."""
        member_id = member.member_id
        at_ms = self.now.now_ms + (member.session_timeout_ms if timeout_ms is None else timeout_ms)
        self.timers.set(("member", group.group_id, member_id), at_ms, lambda: self._expire_member(group, member_id))

    def watch_new_member(self, group: Group, member: Member) -> None:
        """Give a new member time to wait for its first generation."""
        member.is_new = True
        self.keep_alive(group, member, NEW_MEMBER_JOIN_TIMEOUT_MS)

    def begin_session(self, group: Group, member: Member) -> None:
        """Expect heartbeats from a member, because a generation has begun."""
        member.is_new = False
        self.keep_alive(group, member)

    def expect_join(self, group: Group, member_id: str, session_timeout_ms: int) -> None:
        """Remember a *pending* member: its client has got a member id, and must join with it in time.

        A client's first JoinGroup only gets that id, so that a repeated request creates no second member.
        """
        group.pending_members[member_id] = None
        at_ms = self.now.now_ms + session_timeout_ms
        self.timers.set(("member", group.group_id, member_id), at_ms, lambda: self._expire_member(group, member_id))

    def _expire_member(self, group: Group, member_id: str) -> None:
        """Remove a member whose session has timed out.

        A member that waits for a response cannot send heartbeats, so it stays, and the response restarts its session.
        The exception is a *new* member, whose first JoinGroup is still waiting.  Its timer is NEW_MEMBER_JOIN_TIMEOUT_MS,
        and after so long its client has probably given up.
        """
        if group.state is DEAD:
            return
        member = group.members.get(member_id)
        if member is None:  # the id was given out, but its client has not joined with it
            group.pending_members.pop(member_id, None)
            if group.state is PREPARING:  # the rebalance may have waited only for this client
                self.rebalance(group)
            return
        is_silent = member not in group.joins and member not in group.syncs
        if is_silent or member.is_new:
            text = "Member %.100r of group %.100r is removed, because its session has expired"
            logger.info(text, member_id, group.group_id, extra={"event": "session expired"})
            self.remove_member(group, member_id)
            self.rebalance_after_removal(group)

    def rebalance_after_removal(self, group: Group) -> None:
        """Rebalance the members that are left, unless the group is EMPTY or deleted."""
        if group.state not in (EMPTY, DEAD):
            self.rebalance(group)

    @abstractmethod
    def rebalance(self, group: Group) -> None:
        """Begin a rebalance, or go on with the one that is collecting joins."""
