"""Decides what becomes of each service, and translates ours into the tables of a mini.toml."""

import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Any

from lab.compose import commands
from lab.compose.files import ERRORS, Description, command_of, unset_variables
from lab.compose.images import image_named, is_broker, may_be_broker, plain_name
from lab.compose.network import Network
from lab.compose.service import Service
from lab.compose.variables import ComposeError, read_text
from serving.config import SettingError


class Translator:
    """Translates the brokers of one project.  Mounts explains `scratch`."""

    def __init__(self, descriptions: Mapping[str, Description], scratch: Path | None = None) -> None:
        self.descriptions = descriptions
        self.notes: list[str] = []
        self.tables: dict[str, dict[str, Any]] = {}  # by service; a whole Redis Cluster may be one service
        self.for_docker: list[str] = []
        self._scratch = scratch
        self._services: dict[str, Service] = {}
        self._refused: dict[str, str] = {}  # the reason, by service
        self._with_script_files: dict[str, Service] = {}  # also those that were refused
        self._unread_files: dict[str, str] = {}  # the note that says why, by service
        self.network = Network(descriptions, self._services)

    def document(self, chosen: list[str], preferred: Collection[str] = ()) -> dict[str, Any]:
        """Return the tables of those `chosen` services that we can start.  `judge` reports the others.

        If two services publish the same port, one that is `preferred` gets it.
        """
        self._translate(chosen, preferred)
        while self._give_up_refused_files():
            self._translate(chosen, preferred)

        document = {name: table for service in self._services for name, table in self.tables[service].items()}
        for service in self._services.values():
            self._note(service)
        if any("bus_port" in service.listens for service in self._services.values()):
            from lab.compose.redis_cluster import join  # only now, as `_module_of` does

            self.notes += join(document, {name: self.descriptions[name] for name in chosen}, self.network)
            self.tables = {name: tables for name, tables in self.tables.items() if tables.keys() <= document.keys()}
        if self.for_docker:
            self.notes.append(f"Not started, left to Docker: {', '.join(self.for_docker)}")
        return document

    def brokers(self) -> set[str]:
        """Return the services that are brokers, whether we can start them or not."""
        return {*self._services, *self._refused}

    def judge(self, needed: Collection[str], with_advice: bool = True) -> None:
        """Raise ComposeError with all reasons if one of the `needed` services was refused."""
        lines = [f"{name}: {reason}" for name, reason in self._refused.items()]
        options = [f"--without {name}" for name in self._refused if name in needed]
        if options:
            pronoun = "it" if len(options) == 1 else "them"
            if with_advice:
                lines.append(f"To run without {pronoun}, add: {' '.join(options)}")
            raise ComposeError("\n".join(lines))
        if self._refused:
            self.notes.append(f"Not asked for, and mini could not start them: {', '.join(self._refused)}")

    def _translate(self, chosen: list[str], preferred: Collection[str]) -> None:
        """Fill `tables` for the `chosen` services, and forget the results of an earlier attempt."""
        for results in (
            self.notes,
            self.tables,
            self.for_docker,
            self._services,
            self._refused,
            self._with_script_files,
        ):
            results.clear()
        for name in chosen:
            with self._refusing(name):
                self._read(name, self.descriptions[name])
        while not self._translate_all(preferred):
            self.tables.clear()  # the remaining tables may refer to a service that was refused

    def _give_up_refused_files(self) -> bool:
        """Let each refused service do without the properties file of its script.  Return whether there was one.

        The script may fill in placeholders, or start a ZooKeeper, so the file may be right although we cannot use it.
        A service whose file asks for a protection stays refused, because it would start as an open broker.
        """
        has_given_up = False
        for name, service in self._with_script_files.items():
            if name not in self._refused:
                continue
            files = " and ".join(service.script_files)
            reason = self._refused[name]
            protection = _module_of(service).protection_in_script_files(service)
            if protection is None:
                self._unread_files[name] = f"it starts without {files}, which mini cannot use: {reason}"
                has_given_up = True
            elif protection not in reason:
                self._refused[name] = f"{reason}; it cannot start without {files}, where {protection} protects it"
        return has_given_up

    def _read(self, name: str, description: Description) -> None:
        """Read a service if it is ours, or else note what becomes of it."""
        is_built = "build" in description
        image = _image_of(description)
        row = None if is_built else image_named(image)
        errors = [error for error in description[ERRORS] if row or error.startswith(("image:", "extends:"))]
        if errors:
            raise ComposeError("; ".join(errors))
        if row:
            service = Service.of(name, row, description, self._scratch)
            if name in self._unread_files:
                service.script_files = []
                service.notes.append(self._unread_files[name])
            elif service.script_files:
                self._with_script_files[name] = service
            if service.is_client():
                self.notes.append(f"{name}: is not started, because no command of the file is run")
            else:
                _module_of(service).read(service)
                self._services[name] = service
        elif plain_name(image).endswith("zookeeper"):
            self.notes.append(f"{name}: is dropped, because our Kafka needs no ZooKeeper")
        elif is_broker(image) and not commands.is_client(command_of(description)):
            what = "an image that is built from a Dockerfile" if is_built else f"the image {image}"
            raise ComposeError(f"mini cannot stand in for {what}")
        else:
            self.for_docker.append(name)
            if may_be_broker(image, {inside for inside, _ in description.get("ports", ())}):
                self.notes.append(f"{name}: may be a broker, but mini does not know its image")

    def _translate_all(self, preferred: Collection[str]) -> bool:
        """Fill `tables`, and return whether that worked for all services.  The others are taken out."""
        owners: dict[int, str] = {}
        for name in sorted(self._services, key=lambda name: name not in preferred):
            service = self._services[name]
            with self._refusing(name):
                self.tables[name] = self._tables_of(service)
                for port in filter(None, service.ports().values()):
                    if owners.setdefault(port, name) != name:
                        raise ComposeError(f"{owners[port]} publishes port {port} too")
        refused = self._services.keys() & self._refused.keys()
        for name in refused:
            del self._services[name]
        return not refused

    def _tables_of(self, service: Service) -> dict[str, Any]:
        """Return the tables of one service by their names.  Raises ComposeError and SettingError."""
        module = _module_of(service)
        if service.kind == "redis-cluster":
            tables: dict[str, Any] = module.tables_of(service)
            taken = tables.keys() & self.descriptions.keys()
            if taken:
                raise ComposeError(f"one of its nodes would be called {min(taken)}, as a service is")
            return tables
        table = {"kind": service.kind, **service.ports(), **module.table_of(service, self.network)}
        if service.more_ports():
            table["more_ports"] = service.more_ports()
        return {service.name: table}

    def _note(self, service: Service) -> None:
        """Tell the user what differs from the container."""
        notes = [*service.notes, *service.mounts.notes, *unset_variables(service.description)]
        ignored = [*service.ignored, *(f"the volume {target}" for target in service.mounts.unused)]
        if ignored:
            notes.append(f"without effect here: {', '.join(dict.fromkeys(ignored))}")
        self.notes += [f"{service.name}: {note}" for note in dict.fromkeys(notes)]

    @contextmanager
    def _refusing(self, name: str) -> Iterator[None]:
        """Keep the error of one service, so that the user learns of all at once."""
        try:
            yield
        except (ComposeError, SettingError, OSError) as error:
            reason = _without_value(error) if isinstance(error, SettingError) else str(error)
            self._refused[name] = "; ".join([reason, *unset_variables(self.descriptions[name])])


def _without_value(error: SettingError) -> str:
    """Return the place and the cause of an error.  Its value may be a password, and the message may reach a CI log."""
    # In place of a name, the error may hold a word or a line that was not parsed.
    is_a_name = error.where != "arguments" and re.fullmatch(r"[\w.-]+", error.name)
    # An argument is its own place, and may have a value attached, as in --requirepass=secret.
    where = re.sub(r"(?s)[=:].*", "=...", error.where) if error.where.startswith("--") else error.where
    return str(SettingError(error.name if is_a_name else "", "", where, error.reason))


def _module_of(service: Service) -> ModuleType:
    """Return the module with `read` and `table_of` for a service.  Each imports its server, which takes time."""
    module = {"sentinel": "redis", "redis-cluster": "redis_cluster"}.get(service.kind, service.kind)
    return import_module(f"lab.compose.{module}")


def has_broker_image(description: Description) -> bool:
    """Return whether a service is known to be a Redis, a Kafka or a RabbitMQ, whether we can stand in for it or not."""
    return is_broker(_image_of(description))


def _image_of(description: Description) -> str:
    """Return the image of a service, or the one on which it is built."""
    return _base_image(description) if "build" in description else str(description.get("image", ""))


def _base_image(description: Description) -> str:
    """Return the image with which the last stage of a service's Dockerfile begins, or "" if that is not known."""
    with suppress(ComposeError, IndexError):
        return str(re.findall(r"(?im)^FROM\s+(?:--\S+\s+)*(\S+)", read_text(description["build"]))[-1])
    return ""
