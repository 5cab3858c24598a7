"""Logs what a committed decision has changed, so that `mini events` shows the steps of a failover.

    Broker 2 is fenced: clients are no longer sent to it
    Broker 3 now leads orders-1 (epoch 1) and 17 more partitions
    Broker 2 is out of sync for orders-0, orders-1, orders-2 and 50 more partitions

Only the controller that has made the decision logs it.  Partitions with the same change share one line.
"""

import logging
from collections import defaultdict

from minikafka.controller import brokers, elections, partition_changes
from minikafka.controller.image import NO_LEADER, RECOVERING, Broker, Delta, MetadataImage, PartitionRegistration
from minikafka.topic_names import some_of

logger = logging.getLogger("minikafka.controller")

DECIDED_BY = {
    "registered": brokers.register,
    "fenced": brokers.fence,
    "unfenced": brokers.unfence,
    "stopping": brokers.next_standing,
    "leader elected": elections.elect,
    "unclean election": elections.elect,
    "no leader": elections.elect,
    "out of sync": partition_changes.change,
    "in sync": partition_changes.change,
    "move began": partition_changes.change,
    "move ended": partition_changes.end_reassignment,
}
"""For each kind of event, the function that decides it.  The lab's page links to that function."""


def _event(kind: str) -> dict[str, object]:
    return {"event": kind, "decided_by": DECIDED_BY[kind]}


def log_changes(delta: Delta, image: MetadataImage) -> None:
    """Log the changes of brokers, replicas, leaders and in-sync sets.  `image` is the state after `delta`."""
    if not logger.isEnabledFor(logging.INFO):
        return
    for broker, before in delta.brokers.items():
        if broker in image.brokers:
            log_broker_change(before, image.brokers[broker])

    # Sort the partitions by what has happened to them, and by the broker that it concerns.
    elected: dict[int, list[str]] = defaultdict(list)
    left: dict[int, list[str]] = defaultdict(list)
    joined: dict[int, list[str]] = defaultdict(list)
    unclean = []
    leaderless = []
    began = []
    ended = []
    for (topic_id, index), old in delta.partitions.items():
        if old is None:
            continue
        topic = image.topics[topic_id]
        new = topic.partitions[index]
        name = f"{topic.name}-{index}"
        if new.leader != old.leader and new.leader == NO_LEADER:
            leaderless.append(name)
        elif new.leader != old.leader:
            elected[new.leader].append(f"{name} (epoch {new.leader_epoch})")
            if _may_lose_records(old, new):
                unclean.append(name)
        if new.is_reassigning and new.target != old.target:
            began.append(f"{name} (to {list(new.target)})")
        elif not new.is_reassigning and (old.is_reassigning or new.replicas != old.replicas):
            ended.append(f"{name} (on {list(new.replicas)})")
        for broker in new.replicas:
            if broker in old.isr and broker not in new.isr:
                left[broker].append(name)
            elif broker in new.isr and broker not in old.isr:
                joined[broker].append(name)

    if began:
        logger.info("A move has begun for %s", some_of(began), extra=_event("move began"))
    if ended:
        logger.info("A move has ended for %s", some_of(ended), extra=_event("move ended"))
    for broker, names in sorted(elected.items()):
        logger.info("Broker %d now leads %s", broker, some_of(names), extra=_event("leader elected"))
    if unclean:
        text = "The election was unclean for %s: committed records may be lost"
        logger.warning(text, some_of(unclean), extra=_event("unclean election"))
    if leaderless:
        logger.warning("No replica may lead %s", some_of(leaderless), extra=_event("no leader"))
    for broker, names in sorted(left.items()):
        logger.info("Broker %d is out of sync for %s", broker, some_of(names), extra=_event("out of sync"))
    for broker, names in sorted(joined.items()):
        logger.info("Broker %d is in sync again for %s", broker, some_of(names), extra=_event("in sync"))


def _may_lose_records(old: PartitionRegistration, new: PartitionRegistration) -> bool:
    """Return whether the new leader may lack committed records that another replica has, and must now drop."""
    was_safe = new.leader in old.isr or new.leader in old.elr
    return new.leader_recovery_state == RECOVERING and not was_safe and len(new.replicas) > 1


def log_broker_change(before: Broker | None, now: Broker) -> None:
    """Log the step of a broker's life cycle that leads from `before` to `now`.  brokers.py draws the cycle."""
    if before is None or before.epoch != now.epoch:
        logger.info("Broker %d has registered, with broker epoch %d", now.id, now.epoch, extra=_event("registered"))
    elif now.fenced and not before.fenced:
        logger.info("Broker %d is fenced: clients are no longer sent to it", now.id, extra=_event("fenced"))
    elif before.fenced and not now.fenced:
        logger.info("Broker %d is unfenced: it may serve clients", now.id, extra=_event("unfenced"))
    elif now.in_controlled_shutdown and not before.in_controlled_shutdown:
        logger.info("Broker %d wants to stop, and hands over its partitions", now.id, extra=_event("stopping"))
