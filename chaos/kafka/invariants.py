"""What must be true of a Kafka cluster at every moment, read from the nodes' own memory while they run.

    one leader     at most one broker ever leads a partition in a leader epoch
    one registrar  the controllers name only one leader for a leader epoch, and epochs only rise
    in sync        every replica in the controller's ISR has every record that was ever committed, which means below the
                   highest high watermark that any leader of the partition has had, unless its topic allows unclean elections
    watermark      a leader's high watermark never falls within its epoch, and never passes the end of its log
    deleted        if the brokers sync each write, no later leader serves records whose deletion was acknowledged
    progress       a leader that is alone in sync, and has no follower to wait for, has committed its whole log

If one of these is broken, clients see the loss only sometimes, and later.  Here it is reported at once.  The checks
change no state.

Source: KIP-966 (what it means to be in the ISR), KIP-101.
"""

from collections.abc import Mapping

from chaos.violations import Severity, found_now
from minikafka.controller.image import MetadataImage, ResourceType
from minikafka.node import Node
from minikafka.replication.partition import Partition

Key = tuple[bytes, int]


class InvariantViolated(AssertionError):
    """An invariant does not hold; the text names it."""


class Invariants:
    """Checks the invariants of one cluster over a whole run."""

    def __init__(self) -> None:
        self._leaders: dict[tuple[Key, int], int] = {}  # (partition, epoch) -> the broker that acts as leader
        self._named: dict[tuple[Key, int], int] = {}  # the same, as the controllers committed it
        self._epochs: dict[Key, int] = {}
        self._watermarks: dict[tuple[Key, int, bytes], int] = {}  # partition, epoch, life of the broker
        self._committed: dict[Key, int] = {}
        self._deleted: dict[tuple[str, int], tuple[int, int]] = {}  # partition -> (leader epoch, log start)
        self._offset = -1

    def demand_deleted(self, nodes: Mapping[int, Node], topic: str, index: int, start: int) -> None:
        """Note an acknowledged DeleteRecords.  The present leader and all later ones must begin at `start` or above."""
        brokers = [node.broker for node in nodes.values() if node.broker is not None]
        registrations = [broker.registration_named(topic, index) for broker in brokers]
        epochs = [each.leader_epoch for each in registrations if each is not None]
        if epochs:
            self._deleted[topic, index] = max(epochs), start

    def look(self, nodes: Mapping[int, Node]) -> None:
        """Check all running nodes.  Raises InvariantViolated."""
        brokers = {number: node for number, node in nodes.items() if node.broker is not None}
        for number, node in brokers.items():
            assert node.broker is not None
            for key, partition in node.broker.partitions.items():
                if partition.leading:
                    self._look_at_leader(number, node, key, partition)
        image = newest_image(nodes)
        if image is not None and image.offset >= self._offset:  # after a restart a controller knows less for a while
            self._offset = image.offset
            self._look_at_image(image, brokers)

    def _look_at_leader(self, number: int, node: Node, key: Key, partition: Partition) -> None:
        epoch = partition.leader_epoch
        watermark = partition.log.high_watermark
        end = partition.log.log_end_offset

        def violated(text: str, title: str) -> InvariantViolated:
            leads = f"broker {number} leads {partition.topic}-{partition.index} in epoch {epoch}"
            found = f"{leads}; its high watermark is {watermark}, and its log ends at {end}"
            return InvariantViolated(found_now(text, Severity.WRONG, title, found))

        first = self._leaders.setdefault((key, epoch), number)
        if first != number:
            text = f"one leader: brokers {first} and {number} lead {partition} in the same epoch"
            raise violated(text, f"Brokers {first} and {number} lead a partition in the same epoch.")
        if watermark > end:
            text = f"watermark: {partition} on broker {number} ends at {end}"
            raise violated(text, "A high watermark is beyond the end of its log.")
        if waits_for_nothing(partition) and watermark < end:
            text = f"progress: {partition} on broker {number} ends at {end}"
            raise violated(text, "A leader does not commit its records, although it has no follower to wait for.")
        since_epoch, deleted_below = self._deleted.get((partition.topic, partition.index), (0, 0))
        start = partition.log.log_start_offset
        if epoch >= since_epoch and start < deleted_below:
            text = f"deleted: {partition} on broker {number} begins at {start}, and not at {deleted_below}"
            raise violated(text, f"The deleted records from offset {start} to {deleted_below - 1} are back.")
        life = (key, epoch, node.incarnation)
        if watermark < self._watermarks.get(life, 0):
            text = f"watermark: {partition} on broker {number} had {self._watermarks[life]} before"
            raise violated(text, f"A high watermark has gone back from {self._watermarks[life]}.")
        self._watermarks[life] = watermark
        self._committed[key] = max(self._committed.get(key, 0), watermark)

    def _look_at_image(self, image: MetadataImage, brokers: Mapping[int, Node]) -> None:
        for topic, index, registration in image.partitions():
            key = topic.id, index
            epoch = registration.leader_epoch
            if epoch < self._epochs.get(key, 0):
                raise InvariantViolated(
                    f"one registrar: epoch {epoch} of {topic.name}-{index} after {self._epochs[key]}"
                )
            self._epochs[key] = epoch
            named = self._named.setdefault((key, epoch), registration.leader)
            if named != registration.leader:
                raise InvariantViolated(
                    f"one registrar: {named} and {registration.leader} lead {topic.name}-{index} in epoch {epoch}"
                )
            if any(
                node.broker.partitions[key].partition_epoch > registration.partition_epoch
                for node in brokers.values()
                if node.broker is not None and key in node.broker.partitions
            ):
                continue  # a controller told a broker of a newer ISR, and died before another had applied it
            topic_settings = image.configs.get((ResourceType.TOPIC, topic.name), {})
            if topic_settings.get("unclean.leader.election.enable") == "true":
                continue
            # Every member of the ISR must hold all committed records.
            for member in registration.isr:
                node, registered = brokers.get(member), image.brokers.get(member)
                if node is None or node.lifecycle is None or node.broker is None or registered is None:
                    continue
                if node.lifecycle.epoch != registered.epoch:
                    continue  # the broker has restarted, and the ISR refers to its earlier run
                partition = node.broker.partitions.get(key)
                if partition is not None and partition.log.log_end_offset < self._committed.get(key, 0):
                    text = (
                        f"in sync: broker {member} has {topic.name}-{index} up to {partition.log.log_end_offset}, "
                        f"{self._committed[key]} is committed; the ISR is {registration.isr}, epoch {epoch}"
                    )
                    title = "An in-sync replica lacks committed records."
                    raise InvariantViolated(found_now(text, Severity.LOST, title, text.removeprefix("in sync: ")))


def waits_for_nothing(leader: Partition) -> bool:
    """Return whether a leader may commit alone: no follower is in sync or about to join, and no fsync is needed."""
    is_alone = len(leader.isr) == leader.min_isr_in_effect == 1 and leader.proposal is None
    watermark = leader.log.high_watermark
    may_join = any(each.keeps_up or each.log_end_offset >= watermark for each in leader.followers.values())
    return is_alone and not may_join and not leader.flush_counts


def newest_image(nodes: Mapping[int, Node]) -> MetadataImage | None:
    """Return the newest image that any running controller has."""
    images = [node.quorum.image for node in nodes.values() if node.quorum is not None]
    return max(images, key=lambda image: image.offset, default=None)
