"""The first rebalance of an empty group waits for more members, so that one rebalance serves them all.

It waits for `group.initial.rebalance.delay.ms`.  If a member has joined meanwhile, it waits again, up to the group's
rebalance timeout.

Source: KIP-134.
"""

from collections.abc import Callable

from minikafka.groups.group import Group
from minikafka.groups.registry import GroupRegistry


def wait_for_more_members(registry: GroupRegistry, group: Group, then: Callable[[Group], None]) -> None:
    """Call `then` when a whole delay has passed without a new member, or the rebalance timeout is used up."""
    delay_ms = registry.settings.initial_rebalance_delay_ms
    _wait(registry, group, then, delay_ms, spare_ms=max(group.rebalance_timeout_ms - delay_ms, 0))


def _wait(registry: GroupRegistry, group: Group, then: Callable[[Group], None], delay_ms: int, spare_ms: int) -> None:
    """Wait for one delay.  `spare_ms` is the time that is left for further ones."""

    def delay_ended() -> None:
        if group.new_member_added and spare_ms:
            next_delay_ms = min(registry.settings.initial_rebalance_delay_ms, spare_ms)
            _wait(registry, group, then, next_delay_ms, max(spare_ms - delay_ms, 0))
        else:
            then(group)

    group.new_member_added = False  # joining.py sets it
    registry.timers.set(("join", group.group_id), registry.now.now_ms + delay_ms, delay_ended)
