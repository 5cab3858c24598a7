"""One service that we stand in for, and the addresses at which services reach each other.

A service is translated in two steps.  First its module reads its settings, and notes on which ports it listens.  When
the ports of all are known, each address in the settings becomes a reference of mini.toml, such as `{master.port}`.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import count
from typing import Any

import psutil

from lab.up.compose import commands
from lab.up.compose.files import FORMS, Description
from lab.up.compose.images import Image
from lab.up.compose.mounts import Mounts
from lab.up.compose.variables import ComposeError, read_env_file
from serving.config import Given, Table

LOOPBACK = "127.0.0.1"
ONLY_FOR_DOCKER = {
    *("restart", "healthcheck", "depends_on", "labels", "logging", "expose", "platform", "pull_policy", "tty", "init"),
    *("stdin_open", "user", "ulimits", "sysctls", "security_opt", "cap_add", "cap_drop", "privileged", "read_only"),
    *("tmpfs", "stop_signal", "stop_grace_period", "extra_hosts", "attach"),
}
"""The keys that change nothing that a client sees."""
PROTECTS = re.compile(r"pass|user|auth|acl|ssl|tls|sasl|scram|jaas|ldap|secur|--override", re.IGNORECASE)
YES = ("yes", "true", "1")


@dataclass
class Service:
    """What a container would start with, and what we make of it."""

    name: str
    image: Image
    description: Description
    environment: dict[str, str]
    kind: str
    words: list[str]  # its command
    mounts: Mounts
    settings: list[Given] = field(default_factory=list)
    listens: dict[str, int] = field(default_factory=dict)  # the container's ports, by their keys in mini.toml
    ignored: list[str] = field(default_factory=list)  # what has no effect here
    notes: list[str] = field(default_factory=list)

    @classmethod
    def of(cls, name: str, image: Image, description: Description, variables: Mapping[str, str]) -> "Service":
        """Return the service of a description.  `variables` are those outside the container.  Raises ComposeError."""
        environment = dict(image.defaults)
        for path, is_required in description.get("env_file", ()):
            environment |= read_env_file(path, variables) if is_required or path.exists() else {}
        for variable, value in description.get("environment", {}).items():
            if value is not None or variable in variables:
                environment[variable] = variables[variable] if value is None else value
        words = commands.words_of([*description.get("entrypoint", ()), *description.get("command", ())], environment)
        mounts = Mounts(description["volumes"], description.get("working_dir", "/data"))
        service = cls(name, image, description, environment, image.kind, words, mounts)
        service.ignored += [key for key in description if key not in {*FORMS, *ONLY_FOR_DOCKER} and key[:2] != "x-"]
        if description.get("network_mode", "host") not in ("host", "bridge"):
            service.ignored.append("network_mode")
        return service

    def published(self, port: int) -> int:
        """Return the port of this machine for a port of the container, or 0 if the file names none."""
        if self.description.get("network_mode") == "host":
            return port
        return next((outside for inside, outside in self.description.get("ports", ()) if inside == port and outside), 0)

    def reference(self, key: str) -> str:
        """Return the text that stands for one of this service's ports in mini.toml."""
        return f"{{{self.name}.{key}}}"

    def bitnami_variables(self) -> dict[str, str]:
        """Return the variables that are not empty.  In Bitnami's images, X_PASSWORD_FILE names the file with X_PASSWORD."""
        found = {name: value for name, value in self.environment.items() if value}
        for name in [name for name in found if name.endswith("PASSWORD_FILE")]:
            found[name.removesuffix("_FILE")] = self.mounts.text(found.pop(name)).rstrip("\n")
        return found

    def is_client(self) -> bool:
        """Return whether the service only runs a client.  For Redis, that may be in a mounted script."""
        is_script = self.kind == "redis" and commands.arguments_of(self.words) is None
        return commands.is_client([commands.script_of(self.words, self.mounts)] if is_script else self.words)

    def arguments(self) -> list[str]:
        """Return the arguments of the server.  Raises ComposeError if a script starts it in a way that may matter.

        Redis takes its settings from its arguments, so it cannot do without its script.  Kafka and RabbitMQ take them
        from variables, and their scripts mostly prepare the container.
        """
        if (arguments := commands.arguments_of(self.words)) is not None:
            return arguments
        script = commands.script_of(self.words, self.mounts)
        if self.kind in ("redis", "sentinel") or not commands.SERVERS.search(script):
            raise ComposeError("its command is a script, and no command of the file is run")
        if protection := PROTECTS.search(script):
            raise ComposeError(
                f"its command is a script that may protect the server ({protection[0]!r}), and is not run"
            )
        self.notes.append("its command is not run; the server starts from its variables and files")
        return []

    def check(self, table: Table, settings: Iterable[Given]) -> None:
        """Raise SettingError if our server would refuse `settings`, and note those that it would ignore."""
        numbers = count(1024)
        ports: dict[str, str] = {}

        def with_ports(word: str) -> str:
            return re.sub(r"\{[\w.-]+port\}", lambda found: ports.setdefault(found[0], str(next(numbers))), word)

        loaded = table.load([each._replace(words=list(map(with_ports, each.words))) for each in settings])
        self.ignored += loaded.without_effect

    def ports(self) -> dict[str, Any]:
        """Return the keys of mini.toml for the ports.  Note the published ports on which nothing will listen."""
        ports = {key: self.published(port) for key, port in self.listens.items()}
        published = dict.fromkeys(outside for _, outside in self.description.get("ports", ()))
        unused = [port for port in published if port and port not in ports.values()]
        many = [f"{len(unused)} ports from {min(unused)} to {max(unused)}"] if len(unused) > 3 else []
        self.ignored += many or [f"port {port}" for port in unused]
        return ports


class Network:
    """Finds the service behind an address.  `descriptions` has all services of the file, and `services` has ours."""

    def __init__(self, descriptions: Mapping[str, Description], services: Mapping[str, Service]) -> None:
        self.services = services
        self.names: dict[str, str] = {}
        for name, each in descriptions.items():
            hosts = [each.get("hostname"), each.get("container_name"), *each.get("networks", ())]
            self.names |= {host.lower(): name for host in hosts if host}
            self.names |= {link.rpartition(":")[2].lower(): link.partition(":")[0] for link in each.get("links", ())}
        self.names |= {name.lower(): name for name in descriptions}
        self.this_machine = {"localhost", "host.docker.internal", "0.0.0.0", LOOPBACK, "::1"}
        self.this_machine |= {each.address for addresses in psutil.net_if_addrs().values() for each in addresses}

    def reference(self, asking: Service, host: str, port: str) -> str:
        """Return the reference to the port that `asking` reaches at an address.  Raises ComposeError."""
        host, name = host.lower().strip("[]"), self.names.get(host.lower())
        if name is None and host not in self.this_machine:
            raise ComposeError(f"its peer {host}:{port} is no service of the file")
        if name is not None and name not in self.services:
            raise ComposeError(f"its peer {host}:{port} is the service {name}, which is not started")
        inside = self.services[name] if name else asking
        for key, own in inside.listens.items():
            if str(own) == port and (name or asking.kind == "kafka"):  # a controller names itself as localhost
                return inside.reference(key)
        for service in () if name else self.services.values():
            for key, own in service.listens.items():
                if own and str(service.published(own) or None) == port:
                    return service.reference(key)
        raise ComposeError(f"its peer {host}:{port} is no port of a service that is started")
