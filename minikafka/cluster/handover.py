"""Graceful shutdown: what a broker waits for, so that the next leaders have all that it has acknowledged.

    as a leader     it refuses acks=1, and waits until each replica that may be elected has the earlier records
    then            the controller moves its leaderships (the controlled shutdown)
    as a follower   it copies the rest of each partition for which it may still be elected, because its leader may stop too

Each wait is bounded, and the log names the peer that it gives up on.  Records with acks=all need no wait, and neither do
offsets and transactions: they are acknowledged only when they are committed.
"""

import asyncio
import logging
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from minikafka.broker import Broker
    from minikafka.replication.partition import Partition

logger = logging.getLogger("minikafka")

# The timeouts of the three steps.
FOLLOWERS_S = 4.0
CONTROLLED_SHUTDOWN_S = 10.0
LEADERS_S = 2.0

LOOK_S = 0.02  # how often a wait checks its condition


async def hand_over(broker: Broker) -> None:
    """Take the three steps of the handover."""
    broker.begin_handover()
    if lagging := await wait_for(lambda: lagging_followers(broker), FOLLOWERS_S):
        text = "Stopping although %s lacks records that were sent with acks=1 or 0: they are lost if it is elected"
        for follower in lagging:
            logger.warning(text, named(broker, follower))

    await move_leaderships(broker)

    for link in broker.fetchers.links.values():
        link.finish()
    for leader in await wait_for(lambda: leaders_ahead(broker), LEADERS_S):
        logger.info("Stopping although %s may have more records to copy", named(broker, leader))


async def move_leaderships(broker: Broker) -> None:
    """Ask for a controlled shutdown, and wait for it as long as a controller answers."""
    lifecycle = broker.lifecycle
    channel = broker.lifecycle.channel
    lifecycle.wants_shut_down = True
    channel.on_no_majority = lifecycle.standing.changed.set  # the controllers may be stopping, too
    silence_s = broker.settings.broker_session_timeout_ms / 1000
    await lifecycle.until(lambda state: state.may_stop or channel.has_no_majority(), CONTROLLED_SHUTDOWN_S, silence_s)
    if not lifecycle.standing.may_stop:
        logger.warning("No controller of %s has moved our leaderships in time: stopping anyway", channel.voters_named())


async def wait_for(missing: Callable[[], Collection[int]], seconds: float) -> list[int]:
    """Wait until `missing()` names no broker, and return those that it still names after `seconds`."""
    for _ in range(round(seconds / LOOK_S)):  # looks are counted, so that our own pause does not use up the time
        if not missing():
            return []
        await asyncio.sleep(LOOK_S)
    return sorted(missing())


def lagging_followers(broker: Broker) -> set[int]:
    """Return the brokers that may be elected for a partition although they lack one of its acknowledged records."""
    lagging = set()
    for partition in broker.partitions.values():
        if partition.log.high_watermark >= partition.acknowledged_end or partition.log.offline is not None:
            continue
        for replica, follower in partition.followers.items():
            if follower.log_end_offset < partition.acknowledged_end and may_be_elected(broker, partition, replica):
                lagging.add(replica)
    return lagging


def leaders_ahead(broker: Broker) -> set[int]:
    """Return the connected leaders that may have more records of a partition for which this broker may be elected."""
    return {
        leader
        for leader, link in broker.fetchers.links.items()
        if link.expects_records
        and any(may_be_elected(broker, each.partition, broker.me) for each in link.fetcher.partitions.values())
    }


def may_be_elected(broker: Broker, partition: Partition, replica: int) -> bool:
    """Return whether `replica` is in sync, is about to be, or is an eligible leader replica."""
    registration = broker.image.partition(partition.topic_id, partition.index)
    # The leader learns of a smaller in-sync set before the image shows who has become eligible by it.
    is_eligible = registration is not None and replica in (*registration.isr, *registration.elr)
    return partition.waits_for(replica, broker.now_ms()) or is_eligible


def named(broker: Broker, peer: int) -> str:
    """Return the id and the address of another broker, for the log."""
    address = broker.address_of(peer)
    if address is None:
        return f"broker {peer}"
    host, port = address
    return f"broker {peer} at {host}:{port}"
