"""A failover, as the sentinel that leads it carries it out.

A *group* is one master with its replicas and its sentinels.  A failover begins when the master is *objectively down*: a
quorum of sentinels suspects it.  Each attempt has a new *epoch*, in which a sentinel votes only once (election.py).

Each tick runs the present step once.  The steps have Redis's names:

    wait_start        collect votes
    select_slave      choose the best replica (selection.py), and send it REPLICAOF NO ONE
    wait_promotion    when its INFO says "master", it is the master of this epoch
    reconf_slaves     tell the other replicas to follow it, `parallel-syncs` at a time

The other sentinels learn of the new master from the leader's *hello*, a message that each sends regularly (watching.py).

The leader may die at any step.  Before its hello is out, another sentinel tries again in a later epoch.  Afterwards every
sentinel corrects the servers that have the wrong role (`correct_role`).  That also demotes the old master when it returns.

All times are milliseconds.  Source: Redis 7.2 `sentinel.c`, sentinelFailoverStateMachine.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from miniredis.sentinel import data_safety, election, replicaof, rules, selection
from miniredis.sentinel.group import MASTER, REPLICA, Address, Failover, Group, Instance
from miniredis.sentinel.link import NEVER

if TYPE_CHECKING:
    from miniredis.sentinel.sentinel import Sentinel


def advance(sentinel: Sentinel, group: Group) -> None:
    """Begin a failover if the master is objectively down, or go on with the one that is under way."""
    if group.failover is not None:
        step = STEPS[group.failover.step]
        step(sentinel, group, group.failover)
    elif group.objectively_down_since is not None:
        since_last_attempt = sentinel.now - group.last_attempt_at
        if since_last_attempt >= 2 * group.settings.failover_timeout:
            begin(sentinel, group)


def begin(sentinel: Sentinel, group: Group, forced: bool = False) -> None:
    """Become a candidate in a new epoch."""
    election.enter_epoch(sentinel, sentinel.current_epoch + 1)
    group.failover = Failover(sentinel.current_epoch, "wait_start", sentinel.now, forced)
    # The next attempt waits for a random extra time, so that a split vote does not repeat itself.
    group.last_attempt_at = sentinel.now + sentinel.random.randrange(election.DESYNC_MS)
    sentinel.publish_event("+try-failover", group, group.master)
    election.ask_others(sentinel, group, at_once=True)


# -- the four steps ---------------------------------------------------------------------------------------------------


def _wait_for_votes(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    """Count the votes.  This sentinel leads the failover if it has enough, and gives up after a timeout."""
    election.vote(sentinel, group, failover.epoch, _front_runner(sentinel, group, failover.epoch))

    votes = election.count_votes(group, failover.epoch)[sentinel.id]
    voters = len(group.sentinels) + 1
    timeout = min(sentinel.periods.election_timeout, group.settings.failover_timeout)
    if rules.is_elected(votes, voters, group.settings.quorum) or failover.forced:
        sentinel.publish_event("+elected-leader", group, group.master)
        how = "by SENTINEL FAILOVER" if failover.forced else f"with {votes} of {voters} votes"
        sentinel.log_event("elected", f"leads the failover of epoch {failover.epoch}, {how}")
        _enter_step(sentinel, group, failover, "select_slave", group.master)
    elif sentinel.now - failover.step_since > timeout:
        _give_up(sentinel, group, "not-elected", f"it has only {votes} of {voters} votes")


def _front_runner(sentinel: Sentinel, group: Group, epoch: int) -> str:
    """Return the candidate with the most votes so far, or else this sentinel.  Voting for it avoids split votes."""
    leading = election.count_votes(group, epoch).most_common(1)
    if not leading:
        return sentinel.id
    candidate, _ = leading[0]
    return candidate


def _select_and_promote(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    """Choose the best replica, and tell it to become the master.  Give up if none is fit."""
    waited = sentinel.now - failover.step_since
    if selection.awaits_info(group) and waited < sentinel.periods.ping_period:
        return  # newer offsets are on their way

    failover.chosen = selection.best_replica(group, sentinel.now, sentinel.periods)
    if failover.chosen is None:
        may_be_fit_soon = selection.has_reconnecting_replica(group)
        is_worth_waiting = may_be_fit_soon and group.master.is_down and waited <= group.settings.failover_timeout
        if not is_worth_waiting:
            _give_up(sentinel, group, "no-good-slave", "no replica is fit to be the master")
        return

    sentinel.publish_event("+selected-slave", group, failover.chosen)
    sentinel.publish_event("+failover-state-send-slaveof-noone", group, failover.chosen)
    replicaof.promote(group, failover.chosen, sentinel.now)
    _enter_step(sentinel, group, failover, "wait_promotion", failover.chosen)


def _wait_for_promotion(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    """Switch to the chosen replica once its INFO says that it is a master.  Give up after the timeout."""
    chosen = failover.chosen
    assert chosen is not None
    is_still_wanted = group.master.is_down or failover.forced  # the old master may have come back
    if chosen.role == MASTER and chosen.info_at >= failover.step_since:
        sentinel.publish_event("+promoted-slave", group, chosen)
        sentinel.log_event(
            "promoted", f"has promoted {chosen.address} to master of {group.name}, at offset {chosen.offset}"
        )
        _enter_step(sentinel, group, failover, "reconf_slaves", group.master)
        switch_master(sentinel, group, chosen.address, failover.epoch)
    elif sentinel.now - failover.step_since > group.settings.failover_timeout:
        _give_up(sentinel, group, "slave-timeout", f"{chosen.address} has not become a master")
    elif is_still_wanted and replicaof.must_resend(group, chosen, sentinel.now, sentinel.periods):
        replicaof.promote(group, chosen, sentinel.now)


def _reconfigure_replicas(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    """Tell the other replicas to follow the new master, a few at a time, and then end the failover.

    A replica is *pending* until it is sent REPLICAOF, then *syncing*, and *done* when it is linked to the new master.
    """
    _forget_lost_requests(sentinel, group, failover)
    syncing_count = _update_progress(sentinel, group, failover)
    pending = _pending_replicas(group, failover)

    # A replica may serve nothing while it loads its master's snapshot, so they take turns until the timeout.
    timed_out = sentinel.now - failover.step_since > group.settings.failover_timeout
    free_slots = len(pending) if timed_out else max(0, group.settings.parallel_syncs - syncing_count)
    for replica in _next_in_line(pending)[:free_slots]:
        failover.reconf_sent_at[replica] = sentinel.now
        _make_replica(sentinel, group, replica, "+slave-reconf-sent")

    all_are_done = not syncing_count and not pending
    new_master_is_down = group.master.is_down  # then the group needs the next failover
    if all_are_done or timed_out or new_master_is_down:
        if timed_out:
            sentinel.publish_event("+failover-end-for-timeout", group, group.master)
        sentinel.publish_event("+failover-end", group, group.master)
        group.failover = None


def _pending_replicas(group: Group, failover: Failover) -> list[Instance]:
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
    return sorted(reachable, key=lambda replica: replica.unconfirmed_since or NEVER)


def _update_progress(sentinel: Sentinel, group: Group, failover: Failover) -> int:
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


STEPS = {
    "wait_start": _wait_for_votes,
    "select_slave": _select_and_promote,
    "wait_promotion": _wait_for_promotion,
    "reconf_slaves": _reconfigure_replicas,
}


def _enter_step(sentinel: Sentinel, group: Group, failover: Failover, step: str, about: Instance) -> None:
    """Move the failover to its next step, and announce that."""
    failover.step = step
    failover.step_since = sentinel.now
    sentinel.publish_event(f"+failover-state-{step.replace('_', '-')}", group, about)


def _give_up(sentinel: Sentinel, group: Group, event: str, reason: str) -> None:
    group.failover = None
    sentinel.publish_event(f"-failover-abort-{event}", group, group.master)
    sentinel.log_event("gave-up", f"gives up its failover: {reason}")


# -- what every sentinel does after a failover ------------------------------------------------------------------------


def switch_master(sentinel: Sentinel, group: Group, address: Address, epoch: int) -> None:
    """Record durably that the master is at `address` since `epoch`, and tell the subscribed clients if that is new."""
    old = group.master
    group.config_epoch = epoch
    if address != old.address:
        _replace_master(group, address, sentinel.now)
    sentinel.save()
    if address != old.address:
        sentinel.publish(
            "+switch-master", f"{group.name} {old.address.host} {old.address.port} {address.host} {address.port}"
        )


def _replace_master(group: Group, address: Address, now: int) -> None:
    """Make the server at `address` the group's master, and list the old master as a replica."""
    old = group.master
    new = group.replicas.pop(address, None) or Instance(MASTER, address, now)
    group.master = new
    group.replicas[old.address] = old

    # `kind` is what a server should be, and `role` is what it says that it is.  The old master keeps its role, until
    # `correct_role` has demoted it.
    new.kind = MASTER
    new.role = MASTER
    old.kind = REPLICA
    old.replaced_at = now

    # What was known about the old master is outdated.
    group.objectively_down_since = None
    group.last_attempt_at = NEVER
    for instance in group.instances:
        instance.says_down = False
        instance.role_since = now
        instance.follows_since = now
        instance.info_at = NEVER  # so the next INFO and the next hello are due at once
        instance.hello_sent_at = NEVER


def correct_role(sentinel: Sentinel, group: Group, replica: Instance) -> None:
    """Tell a server that should be a replica to follow the master, if its INFO shows that it does not.

    This sentinel may be the one that is out of date.  So it first waits long enough for the hellos of a later failover.
    """
    now = sentinel.now
    master = group.master
    if data_safety.is_of_other_deployment(group, replica) or data_safety.has_data_that_master_lost(group, replica):
        return  # a full resync would destroy data that the master has never had, or has lost

    if replica.role == MASTER:
        event = "+convert-to-slave"
        wrong_since = replica.role_since
        grace_ms = 4 * sentinel.periods.publish_period  # if another sentinel has promoted it, a hello says so by then
    else:
        event = "+fix-slave-config"
        wrong_since = replica.follows_since
        grace_ms = group.settings.failover_timeout  # another sentinel's failover may take that long to reach it

    master_has_reported = now - master.info_at < 2 * sentinel.periods.info_period
    master_is_healthy = master.role == MASTER and not master.is_down and master_has_reported
    watched_since = max(wrong_since, replica.was_down_at)  # while it seemed down, we may have missed its hellos
    grace_is_over = now - watched_since > grace_ms
    is_wrong = not group.has_master_at(replica.follows) and not group.is_alias_of_master(replica)
    if is_wrong and group.failover is None and master_is_healthy and grace_is_over:
        replica.role_since = now
        replica.follows_since = now
        _make_replica(sentinel, group, replica, event)


def _make_replica(sentinel: Sentinel, group: Group, replica: Instance, event: str) -> None:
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
