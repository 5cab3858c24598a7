"""Reads a project's compose files, and returns the mini.toml that starts the same brokers.  See docs/compose.md.

    yaml_file.py, variables.py, files.py     the files, as Compose reads them
    images.py, commands.py, mounts.py        what each container would start, and which files it would see
    redis.py, kafka.py, rabbit.py            its settings, for our server; service.py has what these three share
    redis_cluster.py                         which of them form a Redis Cluster
    translating.py                           all services together

No command of a file is run, and nothing is written.
"""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, NamedTuple

from lab.up.compose.variables import ComposeError, dot_env

__all__ = ["ComposeError", "Translation", "read_compose"]

FILE_NAMES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
OVERRIDE_NAMES = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)
"""Compose takes the first file of each list that exists."""


class Translation(NamedTuple):
    """The mini.toml for a compose file."""

    file: Path  # the first compose file
    document: dict[str, Any]  # what tomllib would return
    notes: list[str]  # what the user must know, a line each
    toml: str


def read_compose(
    folder: Path, files: Sequence[Path] = (), profiles: Sequence[str] = (), without: Sequence[str] = ()
) -> Translation | None:
    """Translate `files`, or else the compose files of `folder`.  Return None if there are none.  Raises ComposeError.

    without   names or patterns of the services to leave out
    """
    folder = folder.absolute()
    if not (paths := [folder / each for each in files] or _usual_files(folder)):
        return None
    import tomli_w  # only now: most runs have no compose file

    from lab.up.compose.files import read_services
    from lab.up.compose.translating import Translator

    variables = dot_env(paths[0].parent, os.environ)
    services = read_services(paths, variables)
    chosen = _chosen(services, profiles or variables.get("COMPOSE_PROFILES", "").replace(",", " ").split(), without)
    translator = Translator(services, variables)
    if not (document := translator.document(chosen)):
        raise ComposeError("\n".join([*translator.notes, f"{paths[0]}: has no Redis, Kafka or RabbitMQ to start"]))
    return Translation(paths[0], document, translator.notes, tomli_w.dumps(document))


def _usual_files(folder: Path) -> list[Path]:
    """Return the files that COMPOSE_FILE names, or else the nearest compose file from `folder` upwards and its override."""
    with suppress(ComposeError):  # a project without a compose file may have a .env of another dialect
        if named := dot_env(folder, os.environ).get("COMPOSE_FILE"):
            return [folder / each for each in named.split(os.pathsep)]
    for place in (folder, *folder.parents):
        main, overrides = (
            [place / each for each in names if (place / each).is_file()] for names in (FILE_NAMES, OVERRIDE_NAMES)
        )
        if main:
            return main[:1] + overrides[:1]
    return []


def _chosen(services: Mapping[str, Any], profiles: Sequence[str], without: Sequence[str]) -> list[str]:
    """Return the services that Compose would start with these profiles, except those that the user leaves out."""
    for pattern in without:
        if not any(fnmatchcase(name, pattern) for name in services):
            raise ComposeError(f"--without {pattern}: no such service; there are {', '.join(services)}")
    return [
        name
        for name, service in services.items()
        if not service.get("profiles") or "*" in profiles or set(service["profiles"]) & set(profiles)
        if not any(fnmatchcase(name, pattern) for pattern in without)
    ]
