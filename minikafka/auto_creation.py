"""Topics that a broker has created because a client asked about them.

    the client asks for                 the client is told            the broker has the controller create
    ---------------------------------   ---------------------------   ------------------------------------
    the metadata of an unknown topic    UNKNOWN_TOPIC_OR_PARTITION    that topic
    the coordinator of the first group  COORDINATOR_NOT_AVAILABLE     __consumer_offsets
    that of the first transactional id  COORDINATOR_NOT_AVAILABLE     __transaction_state

The client repeats its question until the topic exists.  The new topic has as many partitions and replicas as this broker's
settings say (num.partitions, default.replication.factor).  The controller may have been started with other settings.

Source: Kafka `AutoTopicCreationManager`.
"""

import logging
from collections.abc import Iterable
from typing import TYPE_CHECKING

from minikafka.controller.features import has_transactions
from minikafka.controller.single_replicas import warn_of_single_replicas
from minikafka.handlers.internal_topics import GROUP_OFFSETS, TRANSACTIONS, is_internal
from minikafka.network.controller_channel import ControllerUnavailable
from minikafka.settings.addresses import voters_of
from minikafka.wire.errors import ErrorCode
from minikafka.wire.messages.topics import CreateTopicsRequest, CreateTopicsResponse

if TYPE_CHECKING:
    from minikafka.broker import Broker

logger = logging.getLogger("minikafka.broker")

Topic = CreateTopicsRequest.Topic


class AutoCreation:
    """Asks the controller to create topics on behalf of `broker`."""

    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        self._under_way: dict[str, None] = {}
        self._logged: set[str] = set()

    def create_soon(self, names: Iterable[str]) -> None:
        """Start to create the topics `names`, except those that are being created already.

        An internal topic is only created if this cluster writes to it.
        """
        internal_in_use = (GROUP_OFFSETS, TRANSACTIONS) if has_transactions(self.broker.image) else (GROUP_OFFSETS,)
        to_create = [
            name
            for name in dict.fromkeys(names)
            if name not in self._under_way and (name in internal_in_use or not is_internal(name))
        ]
        if to_create:
            self._under_way.update(dict.fromkeys(to_create))
            self.broker.background.start(self._create(to_create), "topics made by asking for them")

    async def _create(self, names: list[str]) -> None:
        timeout_ms = self.broker.settings.request_timeout_ms
        request = CreateTopicsRequest(timeout_ms=timeout_ms, topics=[self._topic_to_create(name) for name in names])
        try:
            response = await self.broker.admin.call(request, timeout_ms / 1000)
            for result in response.topics:
                if result.error_code not in (ErrorCode.NONE, ErrorCode.TOPIC_ALREADY_EXISTS):
                    self._log_refusal(result)
            created = [each.name for each in response.topics if not each.error_code and not is_internal(each.name)]
            warn_of_single_replicas(created, len(self.broker.image.brokers), self.broker.settings.where)
        except ControllerUnavailable as error:
            logger.warning("Topics %s cannot be created: %s", ", ".join(names), error)
        finally:
            for name in names:
                self._under_way.pop(name, None)

    def _log_refusal(self, result: CreateTopicsResponse.Topic) -> None:
        """Log why a topic was not created.  If an internal topic waits for brokers, name the remedy."""
        if not is_internal(result.name) or result.error_code != ErrorCode.INVALID_REPLICATION_FACTOR:
            logger.warning("Topic %s cannot be created: %s", result.name, result.error_message)
            return
        text = (
            f"Topic {result.name} waits for more brokers: {result.error_message}  "
            "Start them, or restart this broker with a lower offsets.topic.replication.factor and "
            "transaction.state.log.replication.factor"
        )
        if text not in self._logged:  # each waiting client asks several times a second
            self._logged.add(text)
            logger.warning("%s", text)

    def _topic_to_create(self, name: str) -> Topic:
        """Return a topic's part of the CreateTopics request.  The internal topics have settings of their own."""
        settings = self.broker.settings
        partitions = settings.num_partitions
        replicas = settings.default_replication_factor
        configs = {}
        if name == GROUP_OFFSETS:
            partitions = settings.offsets_topic_num_partitions
            replicas = self.offsets_replication_factor()
            configs = {
                "cleanup.policy": "compact",
                "segment.bytes": str(settings.offsets_topic_segment_bytes),
                "compression.type": "producer",
            }
        elif name == TRANSACTIONS:
            partitions = settings.transaction_state_log_num_partitions
            replicas = self._replication_factor("transaction.state.log.replication.factor")
            configs = {
                "cleanup.policy": "compact",
                "segment.bytes": str(settings.transaction_state_log_segment_bytes),
                "compression.type": "uncompressed",
                "min.insync.replicas": str(settings.transaction_state_log_min_isr),
                "unclean.leader.election.enable": "false",
            }
        return Topic(
            name=name,
            num_partitions=partitions,
            replication_factor=replicas,
            configs=[Topic.Config(name=key, value=value) for key, value in configs.items()],
        )

    def offsets_replication_factor(self) -> int:
        """Return how many replicas __consumer_offsets gets."""
        return self._replication_factor("offsets.topic.replication.factor")

    def _replication_factor(self, setting: str) -> int:
        """Return the value of `setting`, or 1 if nobody has set it and this node is the whole cluster.

        In any other cluster, more brokers may be about to start.  The topic would keep its single replica for good.
        """
        settings = self.broker.settings
        is_only_controller = list(voters_of(settings)) == [self.broker.me]
        is_only_broker = len(self.broker.image.brokers) == 1
        alone = is_only_controller and is_only_broker and settings.default_replication_factor == 1
        if alone and setting not in settings.where:
            return 1
        return int(getattr(settings, setting.replace(".", "_")))
