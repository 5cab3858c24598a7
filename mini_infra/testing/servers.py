"""The six servers for tests: the settings that each gets unless the test gives others, and the URL that follows from them."""

import sys
from pathlib import Path
from typing import Any
from urllib.parse import quote

from mini_infra import PARTS
from mini_infra.fast_settings import FAST_SETTINGS
from mini_infra.our_packages import our_module
from mini_infra.testing.clock import ServerWithClock
from mini_infra.testing.kafka_security import Security, controllers_secret
from mini_infra.testing.server import Server, ServerError, Settings


def _quoted(part: object) -> str:
    """Return a user, a password or a virtual host as it is written in a URL."""
    return quote(str(part), safe="")


class Redis(ServerWithClock):
    """miniredis with an append-only file, so that acknowledged writes survive `kill` and `restart`."""

    package = "miniredis"
    engine = "redis-server"
    url_format = "redis://{}/0"
    booleans = ("no", "yes")

    @property
    def url(self) -> str:
        """The URL for clients.  It logs in as the default user, or as the first other user if that one is off."""
        users = {"default": ["on", *([f">{password}"] if (password := self.settings.get("requirepass")) else [])]}
        lines = self.settings.get("user", [])
        if not isinstance(lines, list | tuple):
            lines = [lines]
        for line in lines:
            name, _, rules = str(line).partition(" ")
            users[name] = rules.split()
        name = next((name for name, words in users.items() if "on" in words), "default")
        password = next((_quoted(word[1:]) for word in users[name] if word.startswith(">")), "")
        if name != "default":
            login = f"{_quoted(name)}:{password or 'any'}@"
        elif password:
            login = f":{password}@"
        else:
            login = ""
        url = self.url_format.format(login + self.address)
        return url.replace("redis", "rediss", 1) if self._port_setting() == "tls-port" else url

    def _port_setting(self) -> str:
        return "tls-port" if str(self.settings.get("port")) == "0" and "tls-port" in self.settings else "port"

    def _given_address(self) -> str:
        host = str(self.settings.get("bind", "")).partition(" ")[0].removeprefix("-")
        return f"{host}:{self.settings.get(self._port_setting(), '')}"

    def _moved_to(self, port: int) -> Settings:
        return {"bind": self.host, self._port_setting(): port}

    def _arguments(self) -> list[str]:
        if self.settings.get("daemonize") not in (True, "yes"):
            return super()._arguments()
        print(f"{self.name}: stays in the foreground despite `daemonize yes`", file=sys.stderr)
        return [*super()._arguments(), *(["--daemonize", "no"] if self.real else [])]  # or it would leave its launcher

    def _defaults(self) -> Settings:
        return {
            "bind": self.host,
            "port": self._port("clients"),
            "dir": self.folder,
            "save": "",
            "appendonly": "yes",
            **FAST_SETTINGS["redis"],
            # By default, `stop` would wait ten seconds for a frozen replica.  redis-server 6 lacks this setting.
            **({} if self.real else {"shutdown-timeout": 3}),
        }


class Kafka(Server):
    """A minikafka cluster of one node.  Its `url` is the value for `bootstrap.servers`.

    The settings `security.protocol` and `sasl.mechanism` turn on TLS and authentication: see kafka_security.py.
    """

    package = "minikafka"
    engine = "Apache Kafka"
    url_format = "{}"

    @property
    def client_settings(self) -> dict[str, str]:
        """The address, the credentials and the certificates, by librdkafka's names."""
        return {"bootstrap.servers": self.url, **Security.of(self.settings).of_librdkafka()}

    @property
    def command_config(self) -> Path:
        """A file with the credentials and the certificates, for Java's clients and for `mini kafka ... --command-config`."""
        path = self.folder.with_name("client.properties")
        path.write_text("".join(f"{name}={value}\n" for name, value in Security.of(self.settings).of_java().items()))
        return path

    def reset(self) -> None:
        """Start a new cluster on new ports.  On the old ones, forgotten clients would create their topics again."""
        if not self._is_in_cluster:
            self._release_ports()
        super().reset()

    def _listeners(self) -> tuple[list[str], list[str]]:
        """Return the broker's listeners and the controller's, each as `NAME://host:port`.  Clients get the first."""
        names = str(self.settings.get("controller.listener.names", "CONTROLLER")).replace(" ", "").split(",")
        listeners = str(self.settings.get("listeners") or self._usual_listeners()).replace(" ", "").split(",")
        controllers = [each for each in listeners if each.partition(":")[0] in names]
        return [each for each in listeners if each not in controllers] or [""], controllers

    def _usual_listeners(self) -> str:
        name = Security.of(self.settings).protocol
        return f"{name}://{self.host}:{self._port('clients')},CONTROLLER://{self.host}:{self._port('controller')}"

    def _given_address(self) -> str:
        return self._listeners()[0][0].partition("://")[2]

    def _moved_to(self, port: int) -> Settings:
        """Move the first listener, and advertise the relay, because a client goes wherever the metadata sends it."""
        (first, *others), controllers = self._listeners()
        name = first.partition(":")[0]
        return {
            "listeners": ",".join([f"{name}://{self.host}:{port}", *others, *controllers]),
            "advertised.listeners": ",".join([f"{name}://{self.address}", *others]),
        }

    def _defaults(self) -> Settings:
        data_setting = "log.dir" if "," in str(self.folder) else "log.dirs"  # the second is a list
        return {
            "listeners": self._usual_listeners(),
            data_setting: self.folder,
            "group.initial.rebalance.delay.ms": 0,  # Kafka's default makes each new group wait 3 seconds
            "offsets.topic.num.partitions": 1,
            "transaction.state.log.num.partitions": 1,
            **FAST_SETTINGS["kafka"],
            **Security.of(self.settings).of_node(),
            **controllers_secret(self.settings),
        }

    def _arguments(self) -> list[str]:
        """Return the command line, without the two settings that are the fixture's own."""
        words = super()._arguments()
        pairs = zip(words[::2], words[1::2], strict=True)
        return [word for pair in pairs if pair[0] not in ("--security.protocol", "--sasl.mechanism") for word in pair]


class Rabbit(ServerWithClock):
    """minirabbit with its management API.  The user is guest, unless the settings name another."""

    package = "minirabbit"
    engine = "RabbitMQ"
    url_format = "amqp://guest:guest@{}/%2F"  # without settings

    @property
    def url(self) -> str:
        """The URL for clients, with the user and the virtual host that the server creates at its first start."""
        return f"amqp://{self._login()}@{self.address}/{_quoted(self.settings.get('default_vhost', '/'))}"

    @property
    def management_url(self) -> str:
        """The URL of the management site.  The API is below `/api`."""
        port = self.settings.get("management.tcp.port", self.settings.get("management-port", ""))
        address = self._resolved(f"{self.settings.get('management.tcp.ip', '')}:{port}", "management")
        return f"http://{self._login()}@{address}"

    def _login(self) -> str:
        return ":".join(_quoted(self.settings.get(name, "guest")) for name in ("default_user", "default_pass"))

    def _given_address(self) -> str:
        return str(self.settings.get("port", self.settings.get("listeners.tcp.default", "")))

    def _moved_to(self, port: int) -> Settings:
        return {"port": port}

    def _defaults(self) -> Settings:
        return {
            "listeners.tcp.default": f"{self.host}:{self._port('clients')}",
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
        return f"redis://{self._resolved(self.settings.get('resp', ''), 'resp')}"

    def _given_address(self) -> str:
        return str(self.settings.get("http", ""))

    def _moved_to(self, port: int) -> Settings:
        return {"http": port}

    def _defaults(self) -> Settings:
        return {
            "http": self._port("clients"),
            "resp": self._port("resp"),
            "peer": self._port("peer"),
            "dir": self.folder,
            **FAST_SETTINGS["kv"],
        }


class RateLimiter(ServerWithClock):
    """The limiter service, which counts in memory.  `rules` is the text of a rules.toml; the default is the example."""

    package = "ratelimit"
    preloaded = ("ratelimit.server",)

    def __init__(self, settings: Settings | None = None, *, rules: str | None = None, **options: bool) -> None:
        super().__init__(settings, **options)
        self.rules = rules

    def _given_address(self) -> str:
        return f"{self.settings.get('bind', '')}:{self.settings.get('port', '')}"

    def _moved_to(self, port: int) -> Settings:
        return {"bind": self.host, "port": port}

    def _defaults(self) -> Settings:
        return {"port": self._port("clients")}

    def _arguments(self) -> list[str]:
        path = self.folder / "rules.toml"
        example = PARTS / "ratelimit" / "example.toml"
        path.write_bytes(example.read_bytes() if self.rules is None else self.rules.encode())
        return [str(path), *super()._arguments()]


class LoadBalancer(Server):
    """The load balancer.  It needs the setting `backend`, which is a list of host:port, or else the setting `config`.

    That is the path of an lb.toml which listens on `{lb.port}`.  The setting `ports` fills in its other references: with
    {"redis": 6400}, `{redis.port}` is 6400.
    """

    package = "lb"

    def _arguments(self) -> list[str]:
        if "config" not in self.settings:
            return super()._arguments()
        settings: dict[str, Any] = {"drain-seconds": 0, **self._defaults(), **self.settings}
        file = Path(settings.pop("config")).absolute()
        ports = {f"{{{name}.port}}": port for name, port in settings.pop("ports", {}).items()}
        ports["{lb.port}"] = self._own_port()
        del settings["listen"]

        syntax = our_module("serving.references")
        written = syntax.references_in(syntax.without_comments(file.read_text(errors="replace")))
        if "{lb.port}" not in written:
            raise ServerError(f'{file} must listen on the port of the test: write listen = "{{lb.port}}"')
        missing = [reference for reference in written if reference not in ports]
        if missing:
            raise ServerError(
                f"{file} has {', '.join(missing)}; give each port by its name, as in ports={{'redis': 6400}}"
            )
        references = [f"{reference}={port}" for reference, port in ports.items()]
        return [str(file), *self._words({"reference": references, **settings})]

    def _given_address(self) -> str:
        return str(self.settings.get("listen", ""))

    def _moved_to(self, port: int) -> Settings:
        return {"listen": f"{self.host}:{port}"}

    def _defaults(self) -> Settings:
        return {"listen": f"{self.host}:{self._port('clients')}", "admin-port": 0}
