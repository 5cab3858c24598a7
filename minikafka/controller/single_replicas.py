"""The warning for new topics that get one replica in a cluster of several brokers, because nobody has named a factor.

That is Kafka's default, but the loss of one disk then takes records that `acks=all` has acknowledged.  A higher default
would be no cure: with `acks=1`, a failover loses records that a single replica keeps.  Apache Kafka does not warn.
"""

import logging
from collections.abc import Collection, Sequence

logger = logging.getLogger("minikafka")

SETTING = "default.replication.factor"


def warn_of_single_replicas(topics: Sequence[str], brokers: int, given_settings: Collection[str]) -> None:
    """Log one line for the new `topics` that have the default factor, unless that is set or there is only one broker."""
    if topics and brokers > 1 and SETTING not in given_settings:
        others = f" and {len(topics) - 1} more" if len(topics) > 1 else ""
        logger.warning(
            "One replica is the default for topic %s%s, although the cluster has %d brokers.  So one lost disk loses "
            "records.  Set %s on all nodes, and add replicas with "
            "`mini kafka rebalance TOPIC --replication-factor N --execute`",
            topics[0],
            others,
            brokers,
            SETTING,
        )
