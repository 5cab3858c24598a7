"""One service that we stand in for.

A service is translated in two steps.  First its module reads its settings, and notes on which ports it listens.  When
the ports of all are known, each address in the settings becomes a reference of mini.toml, such as `{master.port}`.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import Any

from lab.compose import commands
from lab.compose.files import FORMS, Description, command_of, environment_of
from lab.compose.images import Image
from lab.compose.mounts import Mounts
from lab.compose.variables import ComposeError
from serving.config import Given, Table

LOOPBACK = "127.0.0.1"
ONLY_FOR_DOCKER = {
    *("restart", "healthcheck", "labels", "logging", "expose", "platform", "pull_policy", "tty", "init"),
    *("stdin_open", "user", "ulimits", "sysctls", "security_opt", "cap_add", "cap_drop", "privileged", "read_only"),
    *("tmpfs", "stop_signal", "stop_grace_period", "extra_hosts", "attach"),
}
"""The keys that change nothing that a client sees."""
PROTECTS = re.compile(r"pass|user|auth|acl|ssl|tls|sasl|scram|jaas|ldap|secur|--override", re.IGNORECASE)
YES = ("yes", "true", "1")


def published_ports(description: Description, port: int) -> list[int]:
    """Return the ports of this machine that lead to a port of a service's container."""
    if description.get("network_mode") == "host":
        return [port]
    pairs = dict.fromkeys(description.get("ports", ()))
    return [outside for inside, outside in pairs if inside == port and outside]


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
    # Further ports, each with the key of one that is like it.
    also_listens: dict[int, str] = field(default_factory=dict)
    nodes: dict[int, str] = field(default_factory=dict)  # if the container has several servers, their names by port
    ignored: list[str] = field(default_factory=list)  # what has no effect here
    notes: list[str] = field(default_factory=list)
    script_files: list[str] = field(default_factory=list)  # the properties files of its script, if they are read

    @classmethod
    def of(cls, name: str, image: Image, description: Description, scratch: Path | None) -> Service:
        """Return the service of a description.  Mounts explains `scratch`.  Raises ComposeError."""
        environment = {**image.defaults, **environment_of(description)}
        mounts = Mounts(description["volumes"], description.get("working_dir", "/data"), scratch)
        words = commands.words_of(command_of(description), environment, mounts)
        service = cls(name, image, description, environment, image.kind, words, mounts)
        if image.kind == "kafka":
            service.script_files = commands.properties_files_of(words, mounts)
        service.ignored += [key for key in description if key not in {*FORMS, *ONLY_FOR_DOCKER} and key[:2] != "x-"]
        if description.get("network_mode", "host") not in ("host", "bridge"):
            service.ignored.append("network_mode")
        return service

    def published(self, port: int) -> int:
        """Return the port of this machine for a port of the container, or 0 if the file names none."""
        return next(iter(published_ports(self.description, port)), 0)

    def reference(self, key: str) -> str:
        """Return the text that stands for one of this service's ports in mini.toml."""
        return f"{{{self.name}.{key}}}"

    def reference_at(self, port: int) -> str | None:
        """Return the reference for a port of the container, or None if nothing listens there."""
        if self.nodes:
            return f"{{{self.nodes[port]}.port}}" if port in self.nodes else None
        key = self._keys_by_port().get(port)
        return self.reference(key) if key else None

    def _keys_by_port(self) -> dict[int, str]:
        return self.also_listens | {port: key for key, port in self.listens.items()}

    def bitnami_variables(self) -> dict[str, str]:
        """Return the variables that are not empty.  In Bitnami's images, X_PASSWORD_FILE names the file with X_PASSWORD."""
        found = {name: value for name, value in self.environment.items() if value}
        for name in [name for name in found if name.endswith("PASSWORD_FILE")]:
            found[name.removesuffix("_FILE")] = self.mounts.text(found.pop(name)).rstrip("\n")
        return found

    def is_client(self) -> bool:
        """Return whether the service runs no server, but only a client or nothing.  A client may be in a mounted script."""
        if commands.arguments_of(self.words) is not None:
            return False
        return commands.is_client([commands.script_of(self.words, self.mounts)])

    def arguments(self) -> list[str]:
        """Return the arguments of the server.  Raises ComposeError if a script starts it in a way that may matter.

        Redis takes its settings from its arguments, so it cannot do without its script.  Kafka and RabbitMQ take them
        from variables, and their scripts mostly prepare the container.  Of Kafka's script, only its properties file counts.
        """
        if (arguments := commands.arguments_of(self.words)) is not None:
            return arguments
        # kafka.py judges a properties file by its settings, because an open broker's file has words such as "security" too.
        properties_files = commands.properties_files_of(self.words, self.mounts)
        script = commands.script_of(self.words, self.mounts, without=properties_files)
        if self.kind in ("redis", "sentinel") or not commands.SERVERS.search(script):
            raise ComposeError("its command is a script, and no command of the file is run")
        if protection := PROTECTS.search(script):
            raise ComposeError(
                f"its command is a script that may protect the server ({protection[0]!r}), and is not run"
            )
        if len(self.script_files) > 1:
            raise ComposeError("its script starts several servers")
        self.notes.append("its command is not run; the server starts from its variables and files")
        return self.script_files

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
        served = set(ports.values())
        for more in self.more_ports().values():
            served.update(more)
        unused = [port for port in published if port and port not in served]
        if len(unused) > 3:
            self.ignored.append(f"{len(unused)} ports from {min(unused)} to {max(unused)}")
        else:
            self.ignored += [f"port {port}" for port in unused]
        return ports

    def more_ports(self) -> dict[str, list[int]]:
        """Return the published ports that lead to a listener besides its first one, by the listener's key."""
        found: dict[str, list[int]] = {}
        for inside, key in self._keys_by_port().items():
            for outside in published_ports(self.description, inside):
                if outside != self.published(self.listens[key]):
                    found.setdefault(key, []).append(outside)
        return found
