"""Redis with automatic failover, for tests: a master, its replicas, and three sentinels."""

import json
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from mini_infra.our_packages import our_module
from mini_infra.testing.clock import ClusterWithClock
from mini_infra.testing.cluster import DEADLINE_S, Dial
from mini_infra.testing.server import Settings
from mini_infra.testing.servers import Redis


class Node(Redis):
    """A node that saves its role in a configuration file, and so finds its place again after a restart."""

    file_name = "redis.conf"

    def _arguments(self) -> list[str]:
        file = str(self.folder / self.file_name)
        return [*(["--file"] if self.real else []), file, *super()._arguments()]  # real.py reads names and values


class Sentinel(Node):
    """A sentinel.  It listens and logs in as a Redis does, and stores no data."""

    package = "miniredis.sentinel"
    file_name = "sentinel.conf"

    def _defaults(self) -> Settings:
        return {"bind": self.host, "port": self._port("clients"), "dir": self.folder}


class ReplicatedRedis[AnyRedis: Redis](ClusterWithClock[AnyRedis]):
    """What Redis with sentinels and Redis Cluster have in common: a password, and replicas."""

    @property
    def _password(self) -> str:
        return str(self.settings.get("requirepass", ""))

    def status(self, **options: object) -> Any:
        return super().status(**{"password": self._password, **options})

    def _rows(self) -> dict[AnyRedis, dict[str, Any]]:
        """Return the status of each node that answers."""
        by_address = {node.address: node for node in self.nodes}
        with suppress(ConnectionError):
            return {by_address[row["address"]]: row for row in self.status()["nodes"]}
        return {}

    def _move_clock(self, jump_ms: int) -> None:
        """Only a master removes expired keys.  So wait until the replicas that it reaches have its removals."""
        super()._move_clock(jump_ms)
        sides = self._owner._ask_network("sides")
        read = our_module("tooling.status.redis_ha").read
        side_of = {node.address: sides.get(node.name) for node in self._timed_nodes() if node._ask("is_awake")}

        def rows() -> list[dict[str, Any]]:
            with suppress(ConnectionError):
                return list(read(list(side_of), password=self._password)["nodes"])
            return []

        offsets = {row["address"]: row["offset"] for row in rows() if row["role"] == "master"}

        def lags(row: dict[str, Any]) -> bool:
            is_reached = row.get("connected") and side_of.get(row["master"]) == side_of[row["address"]]
            return bool(is_reached and row["offset"] < offsets.get(row["master"], 0))

        self._until(lambda: not any(map(lags, rows())), "a replica still has expired keys")


class RedisWithSentinels(ReplicatedRedis[Node]):
    """`size` Redis servers named ha-1, ha-2 and so on, and sentinel-1 to sentinel-3.  ha-1 is the first master.

    The servers get all `settings`.  The sentinels get only `requirepass`.
    """

    kind = Node
    name = "redis-ha"
    usual_size = 3
    master_name = "mymaster"

    def __init__(self, size: int | None = None, settings: Settings | None = None, **options: bool) -> None:
        super().__init__(size, settings, **options)
        self._sentinels_launcher = Sentinel(real=self.real)._launcher

    @property
    def sentinels(self) -> list[tuple[str, int]]:
        """The host and port of each sentinel, as redis-py's `Sentinel` takes them."""
        return [(node.host, node.port) for node in self.nodes if isinstance(node, Sentinel)]

    def leader_of(self, *, timeout_s: float = DEADLINE_S) -> Node:
        """Return the master that most sentinels name.  Raises ServerError if there is none after `timeout_s`.

        If the master is dead, paused or isolated from most sentinels, wait until a replica is promoted.
        """

        def master() -> Node | None:
            sides = self._owner._ask_network("sides")
            rows = self._rows()
            for node, row in rows.items():
                its_side = [rows[other] for other in rows if sides.get(other.name) == sides.get(node.name)]
                votes = sum(each["role"] == "sentinel" and each["master"] == node.address for each in its_side)
                if row["role"] == "master" and 2 * votes > len(self.sentinels):
                    return node
            return None

        return self._until(master, "the sentinels name no master that answers", timeout_s)

    def _timed_nodes(self) -> Sequence[Node]:
        return [node for node in super()._timed_nodes() if not isinstance(node, Sentinel)]

    def _new_nodes(self, size: int) -> list[Node]:
        login = {name: value for name, value in self.settings.items() if name == "requirepass"}
        nodes = {f"ha-{n}": Node(self.settings, link=self.has_link, real=self.real) for n in range(1, size + 1)}
        nodes |= {f"sentinel-{n}": Sentinel(login, link=self.has_link, real=self.real) for n in (1, 2, 3)}
        for name, node in nodes.items():
            node._join(name, self._owner)
            if isinstance(node, Sentinel):
                node._launcher = self._sentinels_launcher
        return list(nodes.values())

    def _ports_of(self, node: Node) -> dict[str, int]:
        return {"port": node._own_port()}

    def _settings_of(self, number: int, dial: Dial) -> Settings:
        """Also write the node's file.  What a failover changes must be there, because an argument would win over it."""
        node = self.nodes[number - 1]
        redis_ha = our_module("tooling.processes.redis_ha")
        ports = [each.port for each in self.nodes if not isinstance(each, Sentinel)]
        password = json.dumps(self._password, ensure_ascii=False)
        if isinstance(node, Sentinel):
            lines = [*redis_ha.sentinel_lines(ports), f"sentinel announce-port {node.port}"]
            lines += [f"sentinel auth-pass {self.master_name} {password}"] if "requirepass" in self.settings else []
        else:
            lines = [
                *redis_ha.server_lines(ports, node.port),
                f"replica-announce-port {node.port}",
                f"masterauth {password}",
            ]
        (node.folder / node.file_name).write_text("\n".join([*lines, ""]))
        others = [(n, other) for n, other in enumerate(self.nodes, 1) if other is not node and not self.real]
        return {"dial": [f"{other.address}={other.host}:{dial(n, 'port')}" for n, other in others]}

    def _is_formed(self) -> bool:
        """A failover needs replicas that have their first copy, and sentinels that have found each other."""
        rows = self._rows().values()
        formed = [row.get("connected", True) and row.get("sentinels", 3) == 3 for row in rows]
        return formed == [True] * len(self.nodes)
