"""The traffic of a RabbitMQ cluster.  It is that of a single node, with quorum queues and a lane for each node.

The dead letters stay in a classic queue.  No order is published to it, so the loss of its home node stops nobody.
"""

from lab.traffic.client import Row
from lab.traffic.rabbit import Rabbit


class RabbitCluster(Rabbit):
    """A client of one node."""

    QUORUM_QUEUES = ("archive", "packing", "express")
    SETTINGS = ()
    _node: Row | None = None

    def lanes(self) -> int:
        return len(self.nodes())

    def node(self) -> Row:
        """Return the node that was chosen at the first call: the lane's own, or the next one if that is away or isolated."""
        if self._node is None:
            nodes = self.nodes()
            in_turn = nodes[self.lane :] + nodes
            self._node = min(in_turn, key=lambda node: (node["state"] != "running", node["cut"]))
        return self._node
