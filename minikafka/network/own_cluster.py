"""How a broker notices a controller of another cluster, which has got the address of a dead voter.

Its metadata lacks our topics.  A broker that applied it would count them as deleted, and remove their records.
Two checks prevent that, and each covers what the other cannot:

    the controller   refuses an Envelope that names another cluster.  So it carries out no admin call of our clients
    the broker       drops a response that shows another cluster.  That also works with a controller of an earlier release,
                     which ignores the name in the Envelope

An Envelope has no field for the cluster id.  So the client id of the request inside carries it, which is otherwise unused.
"""

import logging
from collections.abc import Callable
from typing import Any

from minikafka.wire.errors import ErrorCode
from minikafka.wire.frame import request_header
from minikafka.wire.messages.controller import BrokerRegistrationResponse, EnvelopeRequest
from minikafka.wire.messages.metadata_log import MetadataFetchResponse

logger = logging.getLogger("minikafka")

CLIENT_ID_PREFIX = "broker of cluster "


def names_another_cluster(envelope: EnvelopeRequest, cluster_id: str) -> bool:
    """Return whether a controller of the cluster `cluster_id` must refuse `envelope`.  Raises WireError."""
    client_id = request_header(envelope.request_data, position=0).client_id or ""
    if not client_id.startswith(CLIENT_ID_PREFIX):  # the broker is still starting, or is of an earlier release
        return False
    return _differ(client_id.removeprefix(CLIENT_ID_PREFIX), cluster_id)


def _differ(cluster_id: str, other_id: str) -> bool:
    """Return whether both cluster ids are known, and differ."""
    return bool(cluster_id and other_id) and cluster_id != other_id


class OwnCluster:
    """The cluster that a broker has joined.  All the broker's channels to the controllers share this object.

    id          the cluster id, or "" until the broker has joined
    hang_ups    for each channel, the function that aborts its connection to a voter
    """

    def __init__(self) -> None:
        self.id = ""
        self.hang_ups: list[Callable[[int], None]] = []
        self._logged: set[int] = set()

    def client_id(self) -> str | None:
        """Return the client id that names this cluster in an Envelope."""
        return CLIENT_ID_PREFIX + self.id if self.id else None

    def is_from_other_cluster(self, response: Any) -> bool:
        """Return whether the response inside an Envelope shows that its sender belongs to another cluster."""
        if isinstance(response, MetadataFetchResponse):
            return _differ(response.cluster_id, self.id)
        if isinstance(response, BrokerRegistrationResponse):
            return bool(self.id) and response.error_code == ErrorCode.INCONSISTENT_CLUSTER_ID
        return False

    def disconnect_from(self, voter: int, address: tuple[str, int]) -> None:
        """Abort all connections that were meant for `voter`, and log that once.  The next dial looks its name up again."""
        for hang_up in self.hang_ups:
            hang_up(voter)
        if voter not in self._logged:
            self._logged.add(voter)
            logger.warning("At %s:%d, a controller of another cluster answers in place of node %d", *address, voter)
