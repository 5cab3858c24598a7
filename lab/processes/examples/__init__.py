"""The processes of the applications in examples/.  Each file beside this one declares one application as EXAMPLE.

    a browser ──▶ NAME-lb ──▶ the nodes of each service ──▶ Redis, Kafka ...

A service is told all that it needs by environment variables: PORT, NODE (its name), DATA_DIR, and the addresses in
NEEDS.  It answers `GET /health` when it is ready.
"""

import pkgutil
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from importlib import import_module
from importlib.util import find_spec
from os import pathsep
from pathlib import Path
from typing import NamedTuple

from durable.real_disk import PRIVATE_FOLDER
from lab.processes._whole_files import read_whole, write_whole
from lab.processes.child import our_program, python_path
from lab.processes.lb import http_status
from lab.processes.peer import PeerMissing, how_to_get
from serving.installing import install_command

SOURCES = Path(*import_module("mini_infra.examples").__path__)


class Need(NamedTuple):
    """How a service learns where one of the lab's servers is."""

    variable: str
    address: str  # of one node, with its {port}; commas stand between those of a cluster

    def value(self, ports: Sequence[int]) -> str:
        return ",".join(self.address.format(port=port) for port in ports)


NEEDS = {
    "redis": Need("REDIS_URL", "redis://127.0.0.1:{port}"),
    "kv": Need("KV_URLS", "http://127.0.0.1:{port}"),
    "kafka": Need("KAFKA_SERVERS", "127.0.0.1:{port}"),
    "rabbit-cluster": Need("AMQP_URLS", "amqp://guest:guest@127.0.0.1:{port}/"),
}


@dataclass(frozen=True)
class Service:
    """One program of an application.  lb.toml finds its nodes in the file NAME.txt."""

    name: str
    module: str  # it runs as `python -m EXAMPLE.MODULE`
    port: int  # of its first node, if that is free
    nodes: int = 1

    def names(self) -> list[str]:
        """Return the names of its processes."""
        return [self.name] if self.nodes == 1 else [f"{self.name}-{number}" for number in range(1, self.nodes + 1)]


@dataclass(frozen=True)
class Example:
    """One application.  Its source and its lb.toml are in the folder of its name."""

    name: str
    doc: str
    port: int  # of its balancer, if that is free
    needs: tuple[str, ...]  # servers in NEEDS
    libraries: tuple[str, ...]  # the modules that it imports from the extra `examples`
    services: tuple[Service, ...]

    @property
    def balancer(self) -> str:
        """The name of the balancer's process."""
        return f"{self.name}-lb"

    def require_libraries(self) -> None:
        """Raise PeerMissing if a library is not installed."""
        if missing := [name for name in self.libraries if find_spec(name) is None]:
            advice = how_to_get(f"example NAME={self.name}", install_command(*missing))
            raise PeerMissing(f"{self.name} needs {', '.join(missing)}; {advice}")

    def service_command(
        self, service: Service, node: str, port: int, data: Path, addresses: Mapping[str, str], sources: Path = SOURCES
    ) -> list[str]:
        """Return the command of one node.  `addresses` has a value for each of `needs`, and `data` is the lab's folder."""
        (folder := data / f"{self.name}-data").mkdir(PRIVATE_FOLDER, parents=True, exist_ok=True)
        variables = {NEEDS[server].variable: addresses[server] for server in self.needs}
        variables |= {"PORT": str(port), "NODE": node, "DATA_DIR": str(folder)}
        variables["PYTHONPATH"] = pathsep.join([str(sources), python_path()])
        return ["env", *map("=".join, variables.items()), *our_program(f"{self.name}.{service.module}")]

    def balancer_command(self, port: int, admin: int, folder: Path, ports: Mapping[str, Sequence[int]]) -> list[str]:
        """Write the balancer's files into `folder`, and return its command.  `ports` has those of each service."""
        content = read_whole(SOURCES / self.name / "lb.toml")
        write_whole(folder / "lb.toml", re.sub(r"(?m)^listen = \d+", f"listen = {port}", content, count=1))
        for service in self.services:
            lines = [f"127.0.0.1:{each}\n" for each in ports[service.name]]
            write_whole(folder / f"{service.name}.txt", "".join(lines))
        return our_program("cli.main", "lb", "start", str(folder / "lb.toml"), "--admin-port", str(admin))


def service_answers(port: int) -> bool:
    """Return whether the service on `port` is ready."""
    return http_status(port, "/health") == 200


def all_examples() -> dict[str, Example]:
    """Return the applications by their names."""
    return {each.name: import_module(f"{__name__}.{each.name}").EXAMPLE for each in pkgutil.iter_modules(__path__)}
