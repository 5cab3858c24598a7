"""Redis Cluster for tests: masters that share the slots, and their replicas."""

from mini_infra.our_packages import our_module
from mini_infra.testing.cluster import DEADLINE_S, Dial
from mini_infra.testing.redis_ha import ReplicatedRedis
from mini_infra.testing.server import ServerError, Settings
from mini_infra.testing.servers import Redis


class RedisCluster(ReplicatedRedis[Redis]):
    """`size` nodes named redis-1, redis-2 and so on.  The first ones are the masters, and each has `replicas`.

    By default, a master has one replica if there are at least six nodes, and otherwise none.
    """

    kind = Redis
    name = "redis-cluster"
    usual_size = 6

    def __init__(
        self, size: int | None = None, settings: Settings | None = None, *, replicas: int | None = None, **options: bool
    ) -> None:
        super().__init__(size, settings, **options)
        self.replicas = replicas

    def reset(self) -> None:
        super().reset()
        ports = [{"port": node.port, "bus": node._port("bus")} for node in self.nodes]
        try:
            our_module("tooling.processes.redis_cluster").form(ports, self.replicas, self._password)
        except OSError as error:
            raise ServerError(f"{self.name}: {error}") from None
        self.wait_until_agreed()

    def wait_until_agreed(self, *, timeout_s: float = DEADLINE_S) -> None:
        """Wait until all nodes serve, and agree on all roles and slots.  Raises ServerError after `timeout_s`."""
        addresses = [node.address for node in self._selected([])]
        try:
            our_module("tooling.processes.redis_cluster").until_agreed(addresses, self._password, timeout_s)
        except OSError as error:
            raise ServerError(f"{self.name}: {error}") from None

    def leader_of(self, key: str | bytes, *, timeout_s: float = DEADLINE_S) -> Redis:
        """Return the master that serves `key`.  Raises ServerError if there is none after `timeout_s`.

        If that master is dead, paused or isolated from most masters, wait until a replica has replaced it.
        """
        status = our_module("tooling.processes.redis_queries")
        slot = our_module("miniredis.keyspace.slots").key_slot(key.encode() if isinstance(key, str) else key)

        def master() -> Redis | None:
            sides = self._owner._ask_network("sides")
            rows = self._rows()
            for node, row in rows.items():
                its_side = [rows[other] for other in rows if sides.get(other.name) == sides.get(node.name)]
                masters = {each["id"] for each in row["view"].values() if each["slots"]}
                has_majority = 2 * len(masters & {each["id"] for each in its_side}) > len(masters)
                owners = {each["state"] == "ok" and status.owner_of(slot, each) for each in its_side}
                if has_majority and owners == {row["id"]}:
                    return node
            return None

        return self._until(master, f"no master serves slot {slot}", timeout_s)

    def _new_nodes(self, size: int) -> list[Redis]:
        if self.replicas is not None and not 0 <= self.replicas < size:
            raise ValueError(f"a master among {size} nodes has 0 to {size - 1} replicas, but not {self.replicas!r}")
        nodes = [Redis(self.settings, link=self.has_link, real=self.real) for _ in range(size)]
        for number, node in enumerate(nodes, 1):
            node._join(f"redis-{number}", self._owner)
        return nodes

    def _ports_of(self, node: Redis) -> dict[str, int]:
        return {"port": node._own_port(), "bus": node._port("bus")}

    def _settings_of(self, number: int, dial: Dial) -> Settings:
        node = self.nodes[number - 1]
        dials = []
        for other_number, other in enumerate(self.nodes, 1):
            if other is not node and not self.real:
                ports = {"port": other.port, "bus": other._port("bus")}
                dials += [
                    f"{other.host}:{port}={other.host}:{dial(other_number, name)}" for name, port in ports.items()
                ]
        return {
            **our_module("tooling.processes.redis_cluster").SETTINGS,
            "cluster-port": node._port("bus"),
            "cluster-announce-port": node.port,  # with `link`, a redirection leads to the relay
            "replica-announce-port": node.port,
            "masterauth": self._password,
            "dial": dials,
        }

    def _is_formed(self) -> bool:
        return True  # `reset` forms it, once the nodes run
