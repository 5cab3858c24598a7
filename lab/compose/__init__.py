"""Reads a project's compose files, and returns the mini.toml that starts the same brokers.  See docs/compose.md.

    locating.py, yaml_file.py, variables.py, files.py   the files, as Compose reads them
    selecting.py                                        which services a run is about
    images.py, commands.py, mounts.py                   what each container would start, and which files it would see
    redis.py, kafka.py, rabbit.py                       its settings, for our server; service.py has what these three share
    network.py                                          the service behind an address
    redis_cluster.py                                    which of them form a Redis Cluster
    translating.py                                      all brokers together
    application.py, addresses.py                        the variables of a service that uses them

No command of a file is run, and nothing is written into the project.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import tomli_w

from lab.compose import selecting
from lab.compose.application import Application
from lab.compose.files import ERRORS, read_services, unset_variables
from lab.compose.locating import locate
from lab.compose.network import Network
from lab.compose.selecting import Services
from lab.compose.translating import Translator, has_broker_image
from lab.compose.variables import ComposeError

__all__ = ["Application", "ComposeError", "Translation", "read_compose", "services_called"]


class Translation(NamedTuple):
    """The mini.toml for a compose file."""

    file: Path  # the first compose file
    document: dict[str, Any]  # what tomllib would return; it has all servers that can start
    notes: list[str]  # what the user must know, a line each
    toml: str
    names: Sequence[str]  # the servers to start, if not all
    application: Application | None
    clients: Sequence[str]  # the services that have the address of one of our servers in a variable


def read_compose(
    folder: Path,
    files: Sequence[Path] = (),
    profiles: Sequence[str] = (),
    without: Sequence[str] = (),
    *,
    names: Sequence[str] = (),
    as_service: str | None = None,
    env_files: Sequence[str] = (),
    scratch: Path | None = None,
    with_advice: bool = True,
) -> Translation | None:
    """Translate `files`, or else the compose files of `folder`.  Return None if there are none.  Raises ComposeError.

    The other arguments are those of `mini run`.  `scratch` is a folder for files whose text stands in the compose file.
    `with_advice` lets the error for a service that cannot start suggest `--without`.
    """
    paths, variables = locate(folder.absolute(), files, env_files, os.environ)
    if not paths:
        return None
    services = read_services(paths, variables)
    if not services:
        raise ComposeError(
            f"{paths[0]}: has no `services:`; if it is in the format of version 1, put all under that key"
        )

    # Select.  A service that is asked for enables its profiles.
    needed = selecting.needed_for(names, services)
    if as_service:
        needed |= _needed_by(as_service, services)
    profiles = list(profiles or variables.get("COMPOSE_PROFILES", "").replace(",", " ").split())
    for name in services.keys() & {*names, as_service}:
        profiles += services[name].get("profiles", ())
    enabled = selecting.enabled_by(profiles, services) - selecting.matching(without, services)

    # Translate all, since `mini start` may ask for any.  Judge only those that are needed.
    translator = Translator(services, scratch)
    document = translator.document([name for name in services if name in enabled and name != as_service], needed)
    if not names and not needed & translator.brokers():
        needed = enabled
    translator.judge(needed, with_advice)
    servers = [name for name in names if name not in services]
    servers += [table for name in services if name in needed for table in translator.tables.get(name, ())]
    if not document or not servers:
        raise ComposeError("\n".join([*translator.notes, *_why_nothing_starts(paths[0], names, services, enabled)]))

    application = None
    notes = translator.notes
    if as_service:
        application = Application(as_service, translator.network)
        remarks = [*unset_variables(services[as_service]), *application.notes]
        notes += [f"{as_service}: {remark}" for remark in dict.fromkeys(remarks)]
    clients = [] if as_service else list(_clients(translator))
    return Translation(paths[0], document, notes, tomli_w.dumps(document), servers, application, clients)


def services_called(names: Sequence[str], folder: Path, env_files: Sequence[str] = ()) -> dict[str, bool]:
    """Return those `names` that are services of the compose files of `folder`, each with whether it is a broker.

    Raises ComposeError.
    """
    paths, variables = locate(folder.absolute(), (), env_files, os.environ)
    services = read_services(paths, variables) if paths else {}
    return {name: has_broker_image(services[name]) for name in names if name in services}


def _needed_by(name: str, services: Services) -> set[str]:
    """Return the services on which the service of `--as` depends, and those that its variables name."""
    if name not in services:
        raise ComposeError(f"--as {name}: no such service; there are {', '.join(services)}")
    for error in services[name][ERRORS]:
        if error.startswith(("environment:", "env_file:", "extends:")):
            raise ComposeError(f"{name}: {error}")
    named = Application(name, Network(services, {})).uses
    return named | selecting.with_dependencies([name], services)


def _clients(translator: Translator) -> Iterator[str]:
    """Yield the services whose variables name one of our servers.  Those that the project builds come first."""
    services = translator.descriptions
    for name in sorted(translator.for_docker, key=lambda name: "build" not in services[name]):
        with suppress(ComposeError, OSError):
            if Application(name, translator.network).uses & translator.tables.keys():
                yield name


def _why_nothing_starts(file: Path, names: Sequence[str], services: Services, enabled: set[str]) -> Iterator[str]:
    """Yield the lines of the error for a run without any server."""
    scope = f" for {', '.join(names)}" if names else ""
    yield f"{file}: has no Redis, Kafka or RabbitMQ that mini can start{scope}"
    for name, service in services.items():
        if name not in enabled and service.get("profiles") and selecting.kind_of(service):
            yield f"{name} is in a profile: name the service, or add --profile {service['profiles'][0]}"
