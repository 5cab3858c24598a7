"""Finds the brokers of a run to which no client has connected.  Tests that never reach their broker may pass all the same.

Each server notes the connections that it accepts (serving/connection_log.py), in a file that outlives its restarts.  The
supervisor knows its own connections, and those between nodes too, because they pass its relays.  Any other is a client's.
"""

from collections.abc import Iterator, Sequence
from pathlib import Path

from lab.members import Lab, Member
from mini_infra.servers import TABLE
from serving.connection_log import CONNECTIONS_MAX
from tooling.plurals import listed
from tooling.processes import own_connections

USUAL_PORTS = {row.name: row.port for row in TABLE if row.fixture} | {"sentinel": 26379}
WATCHED_ROLES = ("redis", "shard", "kafka", "rabbit")
BETWEEN_NODES = ("controller", "bus", "cluster")
"""The names of the ports to which no client connects."""


class ClientWatch:
    """Watches the brokers that a lab has now.  The connections of their start are forgotten."""

    def __init__(self, lab: Lab, log: Path) -> None:
        self._lab = lab
        self._log = log
        # A Redis that only serves the limiter needs no client of the command.
        behind_others = {name for server in lab.servers.values() if not server.peers for name in server.beside}
        self._members = [member for member in lab.members.values() if member.server.name not in behind_others]
        log.write_text("")

    def notices(self) -> Iterator[str]:
        """Yield a text for each server or cluster without a client."""
        accepted = [tuple(map(int, line.split())) for line in self._log.read_text().splitlines()]
        seen = set()
        for member in self._members:
            if member.server.role_of(member.name) in WATCHED_ROLES and member.links not in seen:
                seen.add(member.links)
                cluster = self._lab.cluster_of(member)
                if not any(_may_have_had_client(node, accepted) for node in cluster):
                    names = listed([node.name for node in cluster])
                    yield f"No client has connected to {names} at {listed([node.address for node in cluster])}."


def _may_have_had_client(node: Member, accepted: Sequence[tuple[int, ...]]) -> bool:
    """Return whether a client has connected to a node, or whether that is not known."""
    if node.server.role_of(node.name) == "controller":
        return False
    ports = {node.port, *(port for name, port in node.further.items() if name not in BETWEEN_NODES)}
    connections = [each for each in accepted if each[0] in ports]
    is_unknown = len(connections) > CONNECTIONS_MAX // 2  # the node may have stopped to note them
    return is_unknown or bool(set(connections) - set(own_connections.opened))
