"""Merges the compose files of a project into one description of each service.

    parse ── fill in the variables ── bring each key into one form ── `extends` ── the next file on top

A mistake inside a service is kept in its description, because it matters only if we run that service.

Source: the Compose specification, "Merge and override"; compose-go, `cli/options.go`.
"""

import os
import shlex
from collections.abc import Callable, Iterable, Mapping
from copy import deepcopy
from functools import cache
from pathlib import Path
from posixpath import join, normpath
from typing import Any

from lab.up.compose.variables import ComposeError, dot_env, interpolate
from lab.up.compose.yaml_file import Place, YamlFile

Description = dict[str, Any]
ERRORS, UNSET = "x-mini-errors", "x-mini-unset"
"""The keys of a description that hold its mistakes, and the variables that had no value."""


def read_services(files: Iterable[Path], variables: Mapping[str, str]) -> dict[str, Description]:
    """Return the services of `files` by name.  Paths are relative to the first file.  Raises ComposeError."""
    try:
        return dict(_Reader(variables, set()).project(list(files))["services"])
    except RecursionError:
        raise ComposeError("`extends`, `include` or a variable's default is nested too deeply") from None


def merged(base: Description, override: Description, replaced: Iterable[Place] = ()) -> Description:
    """Return `override` on top of `base`.  Mappings are merged, lists are joined, and any other value is replaced."""
    result = deepcopy(base) if replaced else dict(base)
    for *parents, last in replaced:
        inner = result
        for key in parents:
            inner = inner[key] if isinstance(inner.get(key), dict) else {}
        inner.pop(last, None)
    for key, value in override.items():
        if isinstance(value, dict) and isinstance(result.get(key), dict):
            value = merged(result[key], value)
        elif isinstance(value, list) and isinstance(result.get(key), list):
            value = result[key] + [each for each in value if each not in result[key]]
        result[key] = value
    return result


class _Reader:
    def __init__(self, variables: Mapping[str, str], included: set[Path]) -> None:
        self.variables, self.included, self.parse = variables, included, cache(YamlFile)

    def project(self, files: list[Path]) -> Description:
        """Return the `services` of some files, including those of the files that they include."""
        project: Description = {"services": {}, "configs": {}, "secrets": {}}
        folder = files[0].parent
        for path in files:
            file = self.parse(path)
            try:
                for entry in self.filled(file.content.get("include") or []):
                    paths = [_path(folder, each) for each in _list(entry["path"] if isinstance(entry, dict) else entry)]
                    if paths[0] not in self.included:
                        self.included.add(paths[0])
                        reader = _Reader(dot_env(paths[0].parent, self.variables), self.included)
                        project = merged(project, reader.project(paths))
                layer = {kind: self.sources(file.content.get(kind) or {}, folder) for kind in ("configs", "secrets")}
                layer["services"] = {
                    name: self.service(file, name, folder) for name in file.content.get("services") or {}
                }
            except (AttributeError, LookupError, TypeError):
                raise ComposeError(f"{path}: is no compose file: `services` must be a mapping of services") from None
            project = merged(project, layer, file.replaced)
        for service in project["services"].values():  # a config or a secret is one more mounted file
            for kind in ("configs", "secrets"):
                mounts = {target: project[kind].get(name) for target, name in service.pop(kind, {}).items()}
                service["volumes"] = service.get("volumes", {}) | mounts
        return project

    def sources(self, entries: Description, folder: Path) -> Description:
        """Return the path or the text of each config or secret.  It is None if only Docker has it."""
        found = {}
        for name, entry in self.filled(entries).items():
            text = entry.get("content", self.variables.get(entry.get("environment")))
            found[name] = _path(folder, entry["file"]) if "file" in entry else text
        return found

    def service(self, file: YamlFile, name: str, folder: Path) -> Description:
        """Return one service of a file, on top of the one that it extends."""
        own: Description = {ERRORS: [], UNSET: []}
        for key, value in (file.content["services"][name] or {}).items():
            try:
                if value is not None and not key.startswith("x-"):
                    value = self.filled(value, own[UNSET].append)
                    own[key] = FORMS[key](value, folder) if key in FORMS else value
            except ComposeError as error:
                own[ERRORS].append(f"{key}: {error}")
            except (AttributeError, LookupError, TypeError, ValueError):
                own[ERRORS].append(f"{key}: cannot read {str(value)[:80]}")
        if "extends" not in own:
            return own
        other, path = own.pop("extends")
        base = self.parse(path) if path else file
        if other not in base.content["services"]:
            raise ComposeError(f"{name}: extends {other}, which is no service of {base.path}")
        replaced = [place[2:] for place in file.replaced if place[:2] == ("services", name) and place[2:]]
        return merged(self.service(base, other, path.parent if path else folder), own, replaced)

    def filled(self, value: Any, on_unset: Callable[[str], None] = lambda name: None) -> Any:
        """Return `value` with the variables filled into all its texts."""
        if isinstance(value, dict):
            return {key: self.filled(each, on_unset) for key, each in value.items()}
        if isinstance(value, list):
            return [self.filled(each, on_unset) for each in value]
        return value and interpolate(value, self.variables, on_unset)


# The keys that have a short and a long form


def _list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def _text(value: Any, _: Path | None = None) -> str:
    if not isinstance(value, str):
        raise TypeError
    return value


def _path(folder: Path, text: str) -> Path:
    return Path(normpath(folder / os.path.expanduser(text)))


def _words(value: Any, _: Path) -> tuple[str, ...]:
    """Return a command as a tuple, which a later file replaces and does not extend."""
    return tuple(map(_text, value) if isinstance(value, list) else shlex.split(_text(value)))


def _environment(value: Any, _: Path) -> dict[str, str | None]:
    """Return variables by name.  One without a value takes it from outside."""
    if isinstance(value, dict):
        return {name: each and _text(each) for name, each in value.items()}
    return {name: text if equals else None for name, equals, text in (each.partition("=") for each in _list(value))}


def _env_files(value: Any, folder: Path) -> list[tuple[Path, bool]]:
    """Return each file, and whether it must exist."""
    entries = [each if isinstance(each, dict) else {"path": each} for each in _list(value)]
    return [(_path(folder, each["path"]), each.get("required") != "false") for each in entries]


def _ports(value: Any, _: Path) -> list[tuple[int, int]]:
    """Return pairs of a container's TCP port and the published one, which is 0 if Docker would choose it."""

    def numbers(text: str | None) -> range:
        first, _, last = (text or "0").partition("-")
        if not 0 <= int(first) <= int(last or first) <= 65535:
            raise ValueError
        return range(int(first), int(last or first) + 1)

    pairs: list[tuple[int, int]] = []
    for entry in _list(value):
        if isinstance(entry, dict):
            published, target, protocol = entry.get("published"), entry["target"], entry.get("protocol")
        else:
            addresses, _slash, protocol = entry.partition("/")
            published, target = ["", *addresses.split(":")][-2:]
        inside, outside = numbers(target), numbers(published)
        if (protocol or "tcp").lower() == "tcp":
            chosen = [0] * len(inside) if not outside[0] else outside[:1] if len(inside) == 1 else outside
            pairs += zip(inside, chosen, strict=True)
    return pairs


def _volumes(value: Any, folder: Path) -> dict[str, Path | None]:
    """Return the path on this machine for each path in the container.  It is None for a volume that Docker keeps."""
    mounts = {}
    for entry in _list(value):
        if isinstance(entry, dict):
            source, target, is_bound = entry.get("source", ""), entry["target"], entry.get("type") == "bind"
        else:
            source, target = entry.split(":")[:2] if ":" in entry else ("", entry)
            is_bound = source.startswith((".", "/", "~"))
        mounts[normpath(target)] = _path(folder, source) if is_bound else None
    return mounts


def _granted(usual_folder: str) -> Callable[[Any, Path], dict[str, str]]:
    """Return the reader of `configs` or `secrets`, which gives the name of one for each path in the container."""

    def read(value: Any, _: Path) -> dict[str, str]:
        entries = [each if isinstance(each, dict) else {"source": each} for each in _list(value)]
        return {join(usual_folder, each.get("target") or each["source"]): _text(each["source"]) for each in entries}

    return read


def _addresses(value: Any, _: Path) -> list[str]:
    """Return the aliases and the fixed addresses that a service has in its networks."""
    networks = [each for each in value.values() if each] if isinstance(value, dict) else []
    keys = ("aliases", "ipv4_address", "ipv6_address")
    return [_text(name) for each in networks for key in keys for name in _list(each.get(key, []))]


def _dockerfile(value: Any, folder: Path) -> Path:
    entry = value if isinstance(value, dict) else {"context": value}
    return _path(_path(folder, entry.get("context", ".")), entry.get("dockerfile", "Dockerfile"))


def _extends(value: Any, folder: Path) -> tuple[str, Path | None]:
    entry = value if isinstance(value, dict) else {"service": value}
    return _text(entry["service"]), _path(folder, entry["file"]) if "file" in entry else None


FORMS: dict[str, Callable[[Any, Path], Any]] = {
    **dict.fromkeys(("image", "hostname", "container_name", "network_mode", "working_dir"), _text),
    **dict.fromkeys(("profiles", "links"), lambda value, _: list(map(_text, _list(value)))),
    "command": _words,
    "entrypoint": _words,
    "environment": _environment,
    "env_file": _env_files,
    "ports": _ports,
    "volumes": _volumes,
    "configs": _granted("/"),
    "secrets": _granted("/run/secrets"),
    "networks": _addresses,
    "build": _dockerfile,
    "extends": _extends,
}
"""For each key that we read, the function that brings it into one form.  It gets the value and the project's folder."""
