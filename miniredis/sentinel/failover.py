"""A failover, as the sentinel that leads it carries it out.  Each step is a function, and STEPS names them.

    wait_start        collect votes
    select_slave      choose the best replica, and send it REPLICAOF NO ONE
    wait_promotion    when its INFO says "master", it is the master of this epoch, and hellos spread the news
    reconf_slaves     tell the other replicas to follow it, `parallel-syncs` at a time

The leader may die at any step.  Before the news is out, another sentinel tries again in a later epoch.  Afterwards every
sentinel corrects the servers that have the wrong role (`correct_role`).  That also demotes the old master when it returns.

A *group* is one master with its replicas and its sentinels.  The master is *objectively down* if a quorum of sentinels
suspects it.  `publish_event` sends an event to the subscribed clients, and `tell` writes a line to the sentinel's log.

An *epoch* numbers the attempts (election.py).  A *hello* is the message in which a sentinel tells the others who the
master is (watching.py).  Setting `info_at` or `hello_sent_at` to NEVER makes the next INFO or hello due at once.

Source: Redis 7.2 `sentinel.c`, sentinelFailoverStateMachine, sentinelSelectSlave.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from miniredis.sentinel import data_safety, election, rules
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


def _wait_for_votes(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    """Count the votes.  This sentinel leads the failover if it has enough, and gives up after a timeout."""
    # A candidate gives its own vote to whoever leads, which makes a split vote less likely.
    leading = election.count_votes(group, failover.epoch).most_common(1)
    candidate = sentinel.id
    if leading:
        candidate, _ = leading[0]
    election.vote(sentinel, group, failover.epoch, candidate)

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


def _promote(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    """Choose the best replica, and tell it to become the master.  Give up if none is fit."""
    replicas = group.replicas.values()
    info = group.command("INFO")  # its name on these servers, which may have renamed it
    # A connection is *free for* a command if no such request on it still waits for its reply.
    awaits_info = any(replica.is_reachable and not replica.commands.is_free_for(info) for replica in replicas)
    waited = sentinel.now - failover.step_since
    if awaits_info and waited < sentinel.periods.ping_period:
        return  # newer offsets are on their way

    failover.chosen = best_replica(sentinel, group)
    if failover.chosen is None:
        # A replica that is only reconnecting may be fit in a moment.
        one_reconnects = any(not replica.is_down and not _has_reported(replica) for replica in replicas)
        is_worth_waiting = one_reconnects and group.master.is_down and waited <= group.settings.failover_timeout
        if not is_worth_waiting:
            _give_up(sentinel, group, "no-good-slave", "no replica is fit to be the master")
        return

    sentinel.publish_event("+selected-slave", group, failover.chosen)
    sentinel.publish_event("+failover-state-send-slaveof-noone", group, failover.chosen)
    _set_master(sentinel, group, failover.chosen, "NO", "ONE")
    _enter_step(sentinel, group, failover, "wait_promotion", failover.chosen)


def _has_reported(server: Instance) -> bool:
    """Return whether a server is connected, and has answered INFO on this connection."""
    return server.commands.is_open and server.info_at != NEVER


def best_replica(sentinel: Sentinel, group: Group) -> Instance | None:
    """Return the replica with the lowest priority number, and among equals the one that has received the most."""
    now = sentinel.now
    periods = sentinel.periods

    # While the master is down, replicas are asked for INFO each second, so their answers must be fresher.
    info_age_max = 5 * periods.ping_period if group.master.is_down else 3 * periods.info_period

    # If the master has restarted empty, a replica that has copied it must not win.
    candidates = candidates_with_lost_data(sentinel, group) or _candidates(sentinel, group)
    fit = [
        replica
        for replica in candidates
        if now - replica.alive_at <= 5 * periods.ping_period and now - replica.info_at <= info_age_max
    ]
    return min(fit, key=lambda each: rules.promotion_rank(each.priority, each.offset, each.run_id), default=None)


def _candidates(sentinel: Sentinel, group: Group) -> list[Instance]:
    """Return the replicas that may be promoted, by their last INFO."""
    now = sentinel.now
    down_since = group.master.down_since

    # A replica that has lost its master long before we did has old data.
    data_age_max = 10 * group.settings.down_after_milliseconds
    if down_since is not None:
        data_age_max += now - down_since

    return [
        replica
        for replica in group.replicas.values()
        if replica.priority != 0  # 0 means that it must never be promoted
        and replica.is_reachable
        and data_safety.data_age_ms(group, replica, now) <= data_age_max
        and not data_safety.has_restarted_empty(group, replica)
    ]


def candidates_with_lost_data(sentinel: Sentinel, group: Group) -> list[Instance]:
    """Return the replicas that may be promoted, and that keep data which the master has lost."""
    return [
        replica for replica in _candidates(sentinel, group) if data_safety.has_data_that_master_lost(group, replica)
    ]


def _wait_for_promotion(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    """Switch to the chosen replica once its INFO says that it is a master.  Give up after the timeout."""
    chosen = failover.chosen
    assert chosen is not None
    if chosen.role == MASTER and chosen.info_at >= failover.step_since:
        sentinel.publish_event("+promoted-slave", group, chosen)
        sentinel.log_event(
            "promoted", f"has promoted {chosen.address} to master of {group.name}, at offset {chosen.offset}"
        )
        _enter_step(sentinel, group, failover, "reconf_slaves", group.master)
        switch_master(sentinel, group, chosen.address, failover.epoch)
    elif sentinel.now - failover.step_since > group.settings.failover_timeout:
        _give_up(sentinel, group, "slave-timeout", f"{chosen.address} has not become a master")
    elif (group.master.is_down or failover.forced) and _must_resend_replicaof(sentinel, group, chosen):
        _set_master(sentinel, group, chosen, "NO", "ONE")


def _reconfigure_replicas(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    """Tell the other replicas to follow the new master, a few at a time, and then end the failover.

    A replica is first *untold*.  Once it was sent REPLICAOF, it is in `reconf_sent_at`, and is *syncing* until it is in `done`.
    """
    _forget_lost_requests(sentinel, group, failover)
    syncing_count = _note_progress(sentinel, group, failover)

    # An untold replica that is not connected is waited for, until it is down.
    untold = [
        replica
        for replica in group.replicas.values()
        if not _is_the_master(group, replica)
        and not replica.is_down
        and not data_safety.has_data_that_master_lost(group, replica)
        and replica not in failover.reconf_sent_at
    ]

    # A replica may serve nothing while it loads its master's snapshot, so they take turns until the timeout.
    late = sentinel.now - failover.step_since > group.settings.failover_timeout
    room = len(untold) if late else max(0, group.settings.parallel_syncs - syncing_count)
    _tell_next_replicas(sentinel, group, failover, untold, room)

    all_are_done = not syncing_count and not untold
    if all_are_done or late or group.master.is_down:
        if late:
            sentinel.publish_event("+failover-end-for-timeout", group, group.master)
        sentinel.publish_event("+failover-end", group, group.master)
        group.failover = None


def _forget_lost_requests(sentinel: Sentinel, group: Group, failover: Failover) -> None:
    """Count a syncing replica as untold again if it has restarted or was loading, so that it gets another REPLICAOF."""
    syncing = [each for each in failover.reconf_sent_at if each not in failover.done]
    for replica in syncing:
        if not replica.commands.is_open or _must_resend_replicaof(sentinel, group, replica):
            del failover.reconf_sent_at[replica]


def _note_progress(sentinel: Sentinel, group: Group, failover: Failover) -> int:
    """Mark the replicas that are linked to the new master as done, and return how many are still syncing."""
    syncing_count = 0
    for replica, sent_at in failover.reconf_sent_at.items():
        if replica in failover.done or replica.is_down:
            continue
        follows = group.has_master_at(replica.follows)
        if follows and replica.link_is_up:
            failover.done.add(replica)
            sentinel.publish_event("+slave-reconf-done", group, replica)
        elif not follows and sentinel.now - sent_at > sentinel.periods.slave_reconf_timeout:
            failover.done.add(replica)  # one that does not react must not hold up the others
            sentinel.publish_event("-slave-reconf-sent-timeout", group, replica)
        else:
            syncing_count += 1
    return syncing_count


def _tell_next_replicas(
    sentinel: Sentinel, group: Group, failover: Failover, untold: list[Instance], room: int
) -> None:
    """Send REPLICAOF to at most `room` of the `untold` replicas."""
    reachable = [replica for replica in untold if replica.is_reachable]
    reachable.sort(key=lambda replica: replica.unconfirmed_since or NEVER)  # second attempts come after first ones
    for replica in reachable[:room]:
        failover.reconf_sent_at[replica] = sentinel.now
        _make_replica(sentinel, group, replica, "+slave-reconf-sent")


STEPS = {
    "wait_start": _wait_for_votes,
    "select_slave": _promote,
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


def switch_master(sentinel: Sentinel, group: Group, address: Address, epoch: int) -> None:
    """Believe from now on that the master is at `address`.  The old master should be a replica."""
    old = group.master
    now = sentinel.now
    group.config_epoch = epoch
    if address != old.address:
        new = group.replicas.pop(address, None) or Instance(MASTER, address, now)
        group.master = new
        group.replicas[old.address] = old

        # `kind` is what a server should be, and `role` is what it says that it is.  The old master keeps its role,
        # until `correct_role` has demoted it.
        new.kind = MASTER
        new.role = MASTER
        old.kind = REPLICA
        old.replaced_at = now

        group.objectively_down_since = None
        group.last_attempt_at = NEVER
        for instance in group.instances:  # what was said about the old master is outdated
            instance.role_since = now
            instance.follows_since = now
            instance.info_at = NEVER
            instance.hello_sent_at = NEVER
            instance.says_down = False

    sentinel.save()
    if address != old.address:
        sentinel.publish(
            "+switch-master", f"{group.name} {old.address.host} {old.address.port} {address.host} {address.port}"
        )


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
        grace_ms = 4 * sentinel.periods.publish_period
    else:
        event = "+fix-slave-config"
        wrong_since = replica.follows_since
        grace_ms = group.settings.failover_timeout

    master_has_reported = now - master.info_at < 2 * sentinel.periods.info_period
    master_is_well = master.role == MASTER and not master.is_down and master_has_reported
    waited = now - max(wrong_since, replica.was_down_at) > grace_ms
    is_wrong = not group.has_master_at(replica.follows) and not _is_the_master(group, replica)
    if is_wrong and group.failover is None and master_is_well and waited:
        replica.role_since = now
        replica.follows_since = now
        _make_replica(sentinel, group, replica, event)


def _is_the_master(group: Group, replica: Instance) -> bool:
    """Return whether `replica` is only a second address of the master, which must not be told to follow itself."""
    has_same_run_id = replica.run_id != "" and replica.run_id == group.master.run_id
    has_same_ip_and_port = replica.address.has_ip_of(group.master.address)
    return has_same_run_id or has_same_ip_and_port


def _make_replica(sentinel: Sentinel, group: Group, replica: Instance, event: str) -> None:
    """Tell a server to follow the group's master, and announce that as `event`."""
    master = group.master.address
    _set_master(sentinel, group, replica, master.host, str(master.port))
    sentinel.publish_event(event, group, replica)
    if replica.role == MASTER:
        sentinel.log_event(
            "demoted", f"demotes {replica.address} to a replica of {master}; writes that only it has are lost"
        )
    else:
        sentinel.log_event("reconfigured", f"tells the replica {replica.address} to follow {master}")


def _set_master(sentinel: Sentinel, group: Group, server: Instance, host: str, port: str) -> None:
    """Send REPLICAOF under its old name, which every version knows.  The next INFO shows whether it has worked.

    The server also saves its new role, and closes the connections of its clients, so that they ask a sentinel again.
    """

    def take_result(reply: object) -> None:
        """Note that the server has accepted the commands, so that they are not sent again."""
        if not isinstance(reply, Exception):
            server.unconfirmed_since = None

    requests = (
        "MULTI",
        f"SLAVEOF {host} {port}",
        "CONFIG REWRITE",
        "CLIENT KILL TYPE normal",
        "CLIENT KILL TYPE pubsub",
    )
    for name, *arguments in map(str.split, requests):
        server.commands.send(group.command(name), *arguments)
    server.commands.send(group.command("EXEC"), then=take_result)
    server.info_at = NEVER
    server.unconfirmed_since = sentinel.now


def _must_resend_replicaof(sentinel: Sentinel, group: Group, server: Instance) -> bool:
    """Return whether it is time to repeat a REPLICAOF that was lost with its connection, or refused with LOADING."""
    since = server.unconfirmed_since
    is_due = since is not None and sentinel.now - since >= sentinel.periods.ping_period
    return is_due and server.commands.is_free_for(group.command("EXEC"))
