"""Decides what becomes of each service, and translates ours into the tables of a mini.toml."""

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from importlib import import_module
from types import ModuleType
from typing import Any

from lab.up.compose.files import ERRORS, UNSET, Description
from lab.up.compose.images import image_named, is_broker, plain_name
from lab.up.compose.service import Network, Service
from lab.up.compose.variables import ComposeError, read_text
from serving.config import SettingError


class Translator:
    """Translates the services of one project.  `variables` are those outside the containers."""

    def __init__(self, descriptions: Mapping[str, Description], variables: Mapping[str, str]) -> None:
        self.descriptions, self.variables = descriptions, variables
        self.notes: list[str] = []
        self._services: dict[str, Service] = {}
        self._for_docker: list[str] = []
        self._refused: dict[str, str] = {}  # the reason, by service

    def document(self, chosen: list[str]) -> dict[str, Any]:
        """Return a table for each of the `chosen` services that is ours.  Raises ComposeError with all reasons."""
        for name in chosen:
            with self._refusing(name):
                self._read(name, self.descriptions[name])
        document, network = dict[str, Any](), Network(self.descriptions, self._services)
        owners: dict[int, str] = {}
        for name, service in self._services.items():
            with self._refusing(name):
                ports = service.ports()
                if service.kind == "redis-cluster":
                    tables = _module_of(service).tables_of(service)
                    for other in sorted(tables.keys() & self.descriptions.keys()):
                        raise ComposeError(f"one of its nodes would be called {other}, as a service is")
                    document |= tables
                else:
                    document[name] = {"kind": service.kind, **ports, **_module_of(service).table_of(service, network)}
                for port in filter(None, ports.values()):
                    if owners.setdefault(port, name) != name:
                        raise ComposeError(f"{owners[port]} publishes port {port} too")
                self._note(service)

        if self._refused:
            lines = [f"{name}: {reason}" for name, reason in self._refused.items()]
            options = " ".join(f"--without {name}" for name in self._refused)
            raise ComposeError("\n".join([*lines, f"To run without {'them' if lines[1:] else 'it'}, add: {options}"]))
        if any("bus_port" in service.listens for service in self._services.values()):
            from lab.up.compose.redis_cluster import join  # only now, as `_module_of` does

            self.notes += join(document, {name: self.descriptions[name] for name in chosen}, network)
        if self._for_docker:
            self.notes.append(f"Not started, left to Docker: {', '.join(self._for_docker)}")
        return document

    def _read(self, name: str, description: Description) -> None:
        """Read a service if it is ours, or else note what becomes of it."""
        image = _base_image(description) if "build" in description else description.get("image", "")
        ports = {inside for inside, _ in description.get("ports", ())}
        row = None if "build" in description else image_named(image)
        if errors := [error for error in description[ERRORS] if row or error.startswith("image:")]:
            raise ComposeError("; ".join(errors))
        if row:
            service = Service.of(name, row, description, self.variables)
            if service.is_client():
                self.notes.append(f"{name}: is not started, because no command of the file is run")
            else:
                _module_of(service).read(service)
                self._services[name] = service
        elif plain_name(image).endswith("zookeeper"):
            self.notes.append(f"{name}: is dropped, because our Kafka needs no ZooKeeper")
        elif is_broker(image, ports):
            what = "an image that is built from a Dockerfile" if "build" in description else f"the image {image}"
            raise ComposeError(f"mini cannot stand in for {what}")
        else:
            self._for_docker.append(name)

    def _note(self, service: Service) -> None:
        """Tell the user what differs from the container."""
        notes = [*service.notes, *self._unset(service.name)]
        if ignored := [*service.ignored, *(f"the volume {target}" for target in service.mounts.unused)]:
            notes.append(f"without effect here: {', '.join(dict.fromkeys(ignored))}")
        self.notes += [f"{service.name}: {note}" for note in notes]

    def _unset(self, name: str) -> list[str]:
        return [f"the variable {each} is not set" for each in dict.fromkeys(self.descriptions[name][UNSET])]

    @contextmanager
    def _refusing(self, name: str) -> Iterator[None]:
        """Keep the error of one service, so that the user learns of all at once."""
        try:
            yield
        except (ComposeError, SettingError, OSError) as error:
            self._refused[name] = "; ".join([str(error), *self._unset(name)])


def _module_of(service: Service) -> ModuleType:
    """Return the module with `read` and `table_of` for a service.  Each imports its server, which takes time."""
    module = {"sentinel": "redis", "redis-cluster": "redis_cluster"}.get(service.kind, service.kind)
    return import_module(f"lab.up.compose.{module}")


def _base_image(description: Description) -> str:
    """Return the image with which the last stage of a service's Dockerfile begins, or "" if that is not known."""
    with suppress(ComposeError, IndexError):
        return str(re.findall(r"(?im)^FROM\s+(?:--\S+\s+)*(\S+)", read_text(description["build"]))[-1])
    return ""
