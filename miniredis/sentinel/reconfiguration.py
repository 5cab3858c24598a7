"""The replicas in the last step of a failover (failover.py): which still need a REPLICAOF, and which are done.

A replica is *pending* until it is sent REPLICAOF, then *syncing*, and *done* when it is linked to the new master.
"""

from typing import TYPE_CHECKING, NamedTuple

from miniredis.sentinel import data_safety, replicaof
from miniredis.sentinel.group import MASTER, Failover, Group, Instance
from miniredis.sentinel.link import NEVER

if TYPE_CHECKING:
    from miniredis.sentinel.sentinel import Sentinel


class Progress(NamedTuple):
    """How far the replicas of a group are."""

    next_in_line: list[Instance]  # the pending replicas that can be reached
    syncing_count: int
    all_are_done: bool


def update_progress(sentinel: Sentinel, group: Group, failover: Failover) -> Progress:
    """Note which replicas are done and which are pending again, and return how far they all are."""
    _forget_lost_requests(sentinel, group, failover)
    syncing_count = _mark_done(sentinel, group, failover)
    pending = pending_replicas(group, failover)
    return Progress(_next_in_line(pending), syncing_count, all_are_done=not syncing_count and not pending)


def tell_to_follow(sentinel: Sentinel, group: Group, failover: Failover, replica: Instance) -> None:
    """Send REPLICAOF to a pending replica, which is then syncing."""
    failover.reconf_sent_at[replica] = sentinel.now
    make_replica(sentinel, group, replica, "+slave-reconf-sent")


def make_replica(sentinel: Sentinel, group: Group, replica: Instance, event: str) -> None:
    """Tell a server to follow the group's master, and announce that as `event`."""
    master = group.master.address
    replicaof.follow_master(group, replica, sentinel.now)
    sentinel.publish_event(event, group, replica)
    if replica.role == MASTER:
        sentinel.log_event(
            "demoted", f"demotes {replica.address} to a replica of {master}; writes that only it has are lost"
        )
    else:
        sentinel.log_event("reconfigured", f"tells the replica {replica.address} to follow {master}")


def pending_replicas(group: Group, failover: Failover) -> list[Instance]:
    """Return the replicas that still need a REPLICAOF.  One that is not connected is waited for, until it is down.

    Two get none: a second address of the master itself, and a replica with data that a full resync would destroy.
    """
    return [
        replica
        for replica in group.replicas.values()
        if replica not in failover.reconf_sent_at
        and not replica.is_down
        and not group.is_alias_of_master(replica)
        and not data_safety.has_data_that_master_lost(group, replica)
    ]


def _next_in_line(pending: list[Instance]) -> list[Instance]:
    """Return the reachable ones of the `pending` replicas.  Second attempts come after first ones."""
    reachable = [replica for replica in pending if replica.is_reachable]
    # `unconfirmed_since` is when an unanswered REPLICAOF was sent.  NEVER sorts before every time.
    return sorted(reachable, key=lambda replica: replica.unconfirmed_since or NEVER)


def _mark_done(sentinel: Sentinel, group: Group, failover: Failover) -> int:
    """Mark the replicas that are linked to the new master as done, and return how many are still syncing."""
    syncing_count = 0
    for replica, sent_at in failover.reconf_sent_at.items():
        if replica in failover.reconf_done or replica.is_down:
            continue
        follows_new_master = group.has_master_at(replica.follows)
        if follows_new_master and replica.link_is_up:
            failover.reconf_done.add(replica)
            sentinel.publish_event("+slave-reconf-done", group, replica)
        elif not follows_new_master and sentinel.now - sent_at > sentinel.periods.slave_reconf_timeout:
            failover.reconf_done.add(replica)  # one that does not react must not hold up the others
            sentinel.publish_event("-slave-reconf-sent-timeout", group, replica)
        else:
            syncing_count += 1
    return syncing_count


def _forget_lost_requests(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    """Make a syncing replica pending again if it has restarted or was loading, so that it gets another REPLICAOF."""
    syncing = [replica for replica in failover.reconf_sent_at if replica not in failover.reconf_done]
    for replica in syncing:
        is_connected = replica.commands.is_open
        if not is_connected or replicaof.must_resend(group, replica, sentinel.now, sentinel.periods):
            del failover.reconf_sent_at[replica]
