"""The next target of a group: match the patterns, look up the subscribed topics, and run the assignor.

The *target* says which member shall own which partitions.  The group epoch rises with each change of the group, and the
assignment epoch is the group epoch for which the target was computed.  So the target is outdated while the two differ.

Planning is a generator that yields estimates of the work that it has done, so it can pause after each *slice* of work.
A small group is planned inside a heartbeat.  A large group takes several slices, and the broker serves others in between.
Its members follow the old target meanwhile.  Those that join during the work are in the next plan, so a thousand members
that start together do not cause a thousand plans.

Source: Kafka `TargetAssignmentBuilder`.
"""

from collections import Counter
from collections.abc import Generator, Iterable
from hashlib import blake2b
from typing import NamedTuple

from minikafka.controller.image import MetadataImage
from minikafka.groups.consumer_protocol.assignors import ASSIGNORS, Pool
from minikafka.groups.consumer_protocol.changes import Change
from minikafka.groups.consumer_protocol.group import PATTERN, TARGET, TARGET_EPOCH, ConsumerGroup, Matches, Member
from minikafka.groups.consumer_protocol.reconciliation import Partitions
from minikafka.groups.consumer_protocol.topic_patterns import topic_pattern
from minikafka.groups.membership import logger
from minikafka.wire.errors import ErrorCode, KafkaError

SLICE = 10_000
"""The work of one slice.  A unit is about one partition, so a slice takes a few milliseconds."""
PAUSE_MS = 1
MEMBER_WORK = 20  # the units that looking at one member counts for
TOPIC_WORK = 5


class Plan(NamedTuple):
    """What planning has found for the members of group epoch `epoch`.  `targets` is None if the old ones still hold."""

    epoch: int
    topics_hash: int
    patterns: dict[str, Matches]
    targets: dict[str, Partitions] | None


def update_target(change: Change, image: MetadataImage) -> None:
    """Begin to plan if the group or the cluster's metadata has changed.  A small group has its new target afterwards."""
    group = change.group
    membership = change.membership
    # `image.offset` moves with every change of the metadata.  `plan` finds out whether the group's topics are affected.
    is_outdated = group.epoch > group.assignment_epoch or group.planned_offset != image.offset
    if is_outdated and group.planning is None:
        group.planned_offset = image.offset
        group.planning = plan(group, image, membership.settings.assignors, membership.now.wall_ms)
        run_slice(change)

    # A member takes the assignment epoch as its own, and a heartbeat with the epoch 0 means "I join".  So a group
    # whose first plan is not ready gets an assignment epoch already, with an empty target.
    if not group.assignment_epoch:
        change.put(TARGET_EPOCH, "", group.epoch)


def run_slice(change: Change) -> None:
    """Plan for one slice.  Then adopt the plan, or set a timer for the next slice."""
    group = change.group
    membership = change.membership
    work = 0
    assert group.planning is not None
    try:
        while work < SLICE:
            work += next(group.planning)
    except StopIteration as finished:
        group.planning = None
        adopt(change, finished.value)
        return

    def resume() -> None:
        if group.planning is not None and membership.groups.get(group.group_id) is group:
            later = Change(membership, group)
            run_slice(later)
            later.write(report)

    def report(error: ErrorCode) -> None:
        if error in (ErrorCode.MESSAGE_TOO_LARGE, ErrorCode.RECORD_LIST_TOO_LARGE):
            logger.error("The target of group %.100r is larger than max.message.bytes of its log", group.group_id)

    membership.timers.set(("planning", group.group_id), membership.now.now_ms + PAUSE_MS, resume)


def plan(
    group: ConsumerGroup, image: MetadataImage, assignors: tuple[str, ...], wall_ms: int
) -> Generator[int, None, Plan]:
    """Compute the target for the members that the group has now.  Yield the work that is done."""
    epoch = group.epoch
    members = dict(group.members)
    old = dict(group.targets)

    # Match new patterns, and all of them if a topic was created or deleted.
    patterns: dict[str, Matches] = {}
    for text in dict.fromkeys(each.subscribed_topic_regex for each in members.values()):
        if text:
            patterns[text] = Matches(version=image.offset, timestamp=wall_ms)
    names = list(image.topic_ids) if patterns else []
    names_hash = hash(tuple(names))
    for text, matches in patterns.items():
        known = group.patterns.get(text)
        if known and group.matched_names == names_hash:
            matches.topics = known.topics
            continue
        try:
            matches.topics = yield from topic_pattern(text).select(names)
        except KafkaError as error:  # an older release has accepted and stored this pattern
            logger.warning("The group %.100r gets no new topics for a pattern.  %s", group.group_id, error)
            matches.topics = known.topics if known else []

    # If neither the group nor its topics have changed, the target stays.
    pools = yield from pools_of(members, patterns, image)
    topics = sorted(topic for pool in pools for topic in pool.sizes.items())
    digest = blake2b(repr(topics).encode(), digest_size=8).digest()
    topics_hash = int.from_bytes(digest, signed=True)
    targets = None
    if epoch > group.assignment_epoch or topics_hash != group.topics_hash:
        assignor = ASSIGNORS[chosen_assignor(members.values(), assignors)]
        assigned = yield from assignor(pools, old)
        targets = {}
        for member_id in members:
            targets[member_id] = frozenset(assigned.get(member_id, ()))
            yield len(targets[member_id])
    group.matched_names = names_hash
    return Plan(epoch, topics_hash, patterns, targets)


def pools_of(
    members: dict[str, Member], patterns: dict[str, Matches], image: MetadataImage
) -> Generator[int, None, list[Pool]]:
    """Return the subscribed topics that exist, in pools of those with the same subscribers."""
    # Most members have the same subscription, so each distinct one is looked at only once.
    by_subscription: dict[tuple[str | None, ...], list[str]] = {}
    for member_id, member in members.items():
        subscription = (member.subscribed_topic_regex, *member.subscribed_topic_names)
        by_subscription.setdefault(subscription, []).append(member_id)
        yield MEMBER_WORK + len(member.subscribed_topic_names) // 10

    # Number the distinct subscriptions, and note for each topic which of them include it.
    subscribers = list(by_subscription.values())
    subscriptions: dict[str, list[int]] = {}  # topic -> positions in `subscribers`
    for position, member_ids in enumerate(subscribers):
        member = members[member_ids[0]]
        matched = patterns[member.subscribed_topic_regex].topics if member.subscribed_topic_regex else []
        for name in dict.fromkeys(member.subscribed_topic_names + matched):
            subscriptions.setdefault(name, []).append(position)
        yield len(member.subscribed_topic_names) + len(matched)

    def order(member_id: str) -> tuple[bool, str]:
        """Return a sort key that puts the static members first, by their instance ids."""
        instance_id = members[member_id].instance_id
        return instance_id is None, instance_id or member_id

    # Topics that are in the same subscriptions form one pool.
    pools: dict[tuple[int, ...], Pool] = {}
    for name in sorted(subscriptions):
        topic = image.topic(name)
        positions = tuple(subscriptions[name])
        if topic is None:
            continue
        if positions not in pools:
            pool_members = []
            for position in positions:
                pool_members += subscribers[position]
            pools[positions] = Pool(sorted(pool_members, key=order), sizes={})
            yield len(pools[positions].members)
        pools[positions].sizes[topic.id] = len(topic.partitions)
        yield TOPIC_WORK
    return list(pools.values())


def chosen_assignor(members: Iterable[Member], assignors: tuple[str, ...]) -> str:
    """Return the assignor that most members ask for.  If none asks, return the first of the broker's `assignors`."""
    votes = Counter(member.server_assignor for member in members)
    return max(assignors, key=lambda name: votes[name])


def adopt(change: Change, plan: Plan) -> None:
    """Make a plan the group's target.  Members may have come and gone since it was begun."""
    group = change.group
    for text in [*group.patterns, *plan.patterns]:
        old = group.patterns.get(text)
        new = plan.patterns.get(text)
        if old is None or new is None or old.topics != new.topics:
            change.put(PATTERN, text, new)
    if plan.targets is None:
        return

    group_epoch = group.epoch
    target_epoch = plan.epoch
    if plan.epoch == group.assignment_epoch:  # only the topics have changed, which raises the group epoch too
        group_epoch += 1
        target_epoch += 1
    change.set_epoch(group_epoch, plan.topics_hash)
    for member_id, target in plan.targets.items():
        if member_id in group.members:
            change.put(TARGET, member_id, target)
    change.put(TARGET_EPOCH, "", target_epoch)
