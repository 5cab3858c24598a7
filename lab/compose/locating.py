"""Finds the compose files of a project, and the variables that fill them in.

The two depend on each other.  The `.env` of the current folder may name the files, and their folder may have a `.env` too.
"""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from lab.compose.variables import ComposeError, dot_env, with_env_files

FILE_NAMES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
OVERRIDE_NAMES = (
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
)
"""Compose takes the first file of each list that exists."""


class Sources(NamedTuple):
    """What Compose reads.  `files` is empty if the project has no compose file."""

    files: list[Path]
    variables: Mapping[str, str]


def locate(folder: Path, files: Sequence[Path], env_files: Sequence[str], outer: Mapping[str, str]) -> Sources:
    """Return the sources for a command that is typed in `folder`, with the environment `outer`.  Raises ComposeError."""
    paths = [folder / each for each in files]
    env_files = env_files or [each for each in outer.get("COMPOSE_ENV_FILES", "").split(",") if each]
    is_dot_env_disabled = outer.get("COMPOSE_DISABLE_ENV_FILE", "").lower() in ("1", "t", "true")
    if env_files or is_dot_env_disabled:
        variables = with_env_files([folder / each for each in env_files], outer)
        return Sources(paths or _usual_files(folder, variables), variables)
    if paths:
        return Sources(paths, dot_env(paths[0].parent, outer))

    try:
        variables = dot_env(folder, outer)
    except ComposeError:  # it may be of another dialect, which matters only if it lies beside the compose file
        variables = dict(outer)
    paths = _usual_files(folder, variables)
    return Sources(paths, dot_env(paths[0].parent, variables) if paths else variables)


def _usual_files(folder: Path, variables: Mapping[str, str]) -> list[Path]:
    """Return the files that COMPOSE_FILE names, or else the nearest compose file from `folder` upwards and its override."""
    if variables.get("COMPOSE_FILE"):
        separator = variables.get("COMPOSE_PATH_SEPARATOR") or os.pathsep
        return [folder / each for each in variables["COMPOSE_FILE"].split(separator)]
    for place in (folder, *folder.parents):
        main = [place / name for name in FILE_NAMES if (place / name).is_file()]
        overrides = [place / name for name in OVERRIDE_NAMES if (place / name).is_file()]
        if main:
            return main[:1] + overrides[:1]
    return []
