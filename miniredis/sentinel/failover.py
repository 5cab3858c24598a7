"""A failover, as the sentinel that leads it carries it out.

A *group* is one master with its replicas and its sentinels.  A failover begins when the master is *objectively down*: a
quorum of sentinels suspects it.  Each attempt has a new *epoch*, in which a sentinel votes only once (election.py).

Each tick runs the present step once.  The steps have Redis's names:

    wait_start        collect votes
    select_slave      choose the best replica (selection.py), and send it REPLICAOF NO ONE
    wait_promotion    when its INFO says "master", record it as the master: from here on, `group.master` is the new one
    reconf_slaves     tell the other replicas to follow it, `parallel-syncs` at a time

The other sentinels learn of the new master from the leader's *hello*, a message that each sends regularly (watching.py).

The leader may die at any step.  Before its hello is out, another sentinel tries again in a later epoch.  Afterwards every
sentinel corrects the servers that have the wrong role (after_failover.py).  That also demotes the old master when it returns.

`publish_event` tells subscribed clients of each step, under Redis's names for the events.  `log_event` writes to the log.

All times are milliseconds.  Source: Redis 7.2 `sentinel.c`, sentinelFailoverStateMachine.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from miniredis.sentinel import after_failover, election, reconfiguration, replicaof, rules, selection
from miniredis.sentinel.group import MASTER, Failover, Group, Instance

if TYPE_CHECKING:
    from miniredis.sentinel.sentinel import Sentinel


def advance(sentinel: Sentinel, group: Group) -> None:
    """Begin a failover if the master is objectively down, or go on with the one that is under way."""
    if group.failover is not None:
        step = STEPS[group.failover.step]
        step(sentinel, group, group.failover)
    elif group.objectively_down_since is not None:
        since_last_attempt = sentinel.now - group.last_attempt_at
        if since_last_attempt >= 2 * group.settings.failover_timeout:  # so an earlier attempt has had time to end
            begin(sentinel, group)


def begin(sentinel: Sentinel, group: Group, forced: bool = False) -> None:
    """Become a candidate in a new epoch.  A failover that is `forced`, by SENTINEL FAILOVER, needs no votes."""
    election.enter_epoch(sentinel, sentinel.current_epoch + 1)
    group.failover = Failover(epoch=sentinel.current_epoch, step="wait_start", step_since=sentinel.now, forced=forced)
    # The next attempt waits for a random extra time, so that a split vote does not repeat itself.
    group.last_attempt_at = sentinel.now + sentinel.random.randrange(election.DESYNC_MS)
    sentinel.publish_event("+try-failover", group, group.master)
    election.ask_others(sentinel, group, at_once=True)  # for their votes


# -- the four steps ---------------------------------------------------------------------------------------------------


def _wait_for_votes(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    """Count the votes.  This sentinel leads if it has a majority and the quorum, and gives up after a timeout."""
    election.vote(sentinel, group, failover.epoch, _front_runner(sentinel, group, failover.epoch))

    votes = election.count_votes(group, failover.epoch)[sentinel.id]
    voters = len(group.sentinels) + 1  # the others and this one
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
        return  # some replica has yet to report in INFO how much data it has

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
    info_is_fresh = chosen.info_at >= failover.step_since  # it has come since REPLICAOF was sent
    if chosen.role == MASTER and info_is_fresh:
        sentinel.publish_event("+promoted-slave", group, chosen)
        sentinel.log_event(
            "promoted", f"has promoted {chosen.address} to master of {group.name}, at offset {chosen.offset}"
        )
        _enter_step(sentinel, group, failover, "reconf_slaves", group.master)
        after_failover.switch_master(sentinel, group, chosen.address, failover.epoch)  # sets `group.master`, durably
    elif sentinel.now - failover.step_since > group.settings.failover_timeout:
        _give_up(sentinel, group, "slave-timeout", f"{chosen.address} has not become a master")
    elif is_still_wanted and replicaof.must_resend(group, chosen, sentinel.now, sentinel.periods):
        replicaof.promote(group, chosen, sentinel.now)  # the earlier command was lost or refused


def _reconfigure_replicas(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    """Tell the other replicas to follow the new master, a few at a time, and then end the failover.

    A replica is *pending* until it is sent REPLICAOF, then *syncing*, and *done* when it is linked to the new master.
    """
    reconfiguration.forget_lost_requests(sentinel, group, failover)  # these replicas are pending again
    syncing_count = reconfiguration.update_progress(sentinel, group, failover)
    pending = reconfiguration.pending_replicas(group, failover)

    # A replica may serve nothing while it loads its master's snapshot, so they take turns.  At the timeout, all go.
    timed_out = sentinel.now - failover.step_since > group.settings.failover_timeout
    free_slots = len(pending) if timed_out else max(0, group.settings.parallel_syncs - syncing_count)
    for replica in reconfiguration.next_in_line(pending)[:free_slots]:
        failover.reconf_sent_at[replica] = sentinel.now
        reconfiguration.make_replica(sentinel, group, replica, "+slave-reconf-sent")

    all_are_done = not syncing_count and not pending
    new_master_is_down = group.master.is_down  # then the group needs the next failover
    if all_are_done or timed_out or new_master_is_down:
        if timed_out:
            sentinel.publish_event("+failover-end-for-timeout", group, group.master)
        sentinel.publish_event("+failover-end", group, group.master)
        group.failover = None


STEPS = {
    "wait_start": _wait_for_votes,
    "select_slave": _select_and_promote,
    "wait_promotion": _wait_for_promotion,
    "reconf_slaves": _reconfigure_replicas,
}


def _enter_step(sentinel: Sentinel, group: Group, failover: Failover, step: str, about: Instance) -> None:
    """Move the failover to its next step, and announce that in an event that names the server `about`."""
    failover.step = step
    failover.step_since = sentinel.now
    sentinel.publish_event(f"+failover-state-{step.replace('_', '-')}", group, about)


def _give_up(sentinel: Sentinel, group: Group, event: str, reason: str) -> None:
    group.failover = None
    sentinel.publish_event(f"-failover-abort-{event}", group, group.master)
    sentinel.log_event("gave-up", f"gives up its failover: {reason}")
