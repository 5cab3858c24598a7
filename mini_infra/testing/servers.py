"""The six servers for tests, each with the settings that it gets unless the test gives others."""

from mini_infra import PARTS
from mini_infra.testing.server import Server, Settings


class Redis(Server):
    """miniredis with an append-only file, so that acknowledged writes survive `kill` and `restart`."""

    package = "miniredis"
    url_format = "redis://{}/0"

    def _defaults(self) -> Settings:
        return {"bind": self.host, "port": self.port, "dir": self.folder, "save": "", "appendonly": "yes"}


class Kafka(Server):
    """A minikafka cluster of one node.  Its `url` is the value for `bootstrap.servers`."""

    package = "minikafka"
    url_format = "{}"

    def reset(self) -> None:
        """Start a new cluster on new ports.  On the old ones, forgotten clients would create their topics again."""
        self._release_ports()
        super().reset()

    def _defaults(self) -> Settings:
        return {
            "listeners": f"PLAINTEXT://{self.address},CONTROLLER://{self.host}:{self._port('controller')}",
            "log.dirs": self.folder,
            "group.initial.rebalance.delay.ms": 0,  # Kafka's default makes each new group wait 3 seconds
            "offsets.topic.num.partitions": 1,
            "transaction.state.log.num.partitions": 1,
        }


class Rabbit(Server):
    """minirabbit with its management API, for the user guest."""

    package = "minirabbit"
    url_format = "amqp://guest:guest@{}/%2F"

    @property
    def management_url(self) -> str:
        """The URL of the management site.  The API is below `/api`."""
        return f"http://guest:guest@{self.host}:{self._port('management')}"

    def _defaults(self) -> Settings:
        return {
            "listeners.tcp.default": self.address,
            "management-port": self._port("management"),
            "prometheus.tcp.port": self._port("metrics"),
            "dir": self.folder,
        }


class KeyValueStore(Server):
    """One node of kvstore.  Its `url` serves Riak's HTTP API."""

    package = "kvstore"
    preloaded = ("kvstore.api.sites",)

    @property
    def redis_url(self) -> str:
        """The URL for Redis clients."""
        return f"redis://{self.host}:{self._port('resp')}"

    def _defaults(self) -> Settings:
        return {"http": self.port, "resp": self._port("resp"), "peer": self._port("peer"), "dir": self.folder}


class RateLimiter(Server):
    """The limiter service, which counts in memory.  `rules` is the text of a rules.toml; the default is the example."""

    package = "ratelimit"
    preloaded = ("ratelimit.server",)

    def __init__(self, settings: Settings | None = None, *, rules: str | None = None) -> None:
        super().__init__(settings)
        self.rules = rules

    def _defaults(self) -> Settings:
        return {"port": self.port}

    def _arguments(self) -> list[str]:
        path, example = self.folder / "rules.toml", PARTS / "ratelimit" / "example.toml"
        path.write_bytes(example.read_bytes() if self.rules is None else self.rules.encode())
        return [str(path), *super()._arguments()]


class LoadBalancer(Server):
    """The load balancer.  It needs the setting `backend`, which is a list of host:port."""

    package = "lb"

    def _defaults(self) -> Settings:
        return {"listen": self.address, "admin-port": 0}
