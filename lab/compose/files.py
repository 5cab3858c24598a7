"""Merges the compose files of a project into one description of each service.

    parse ── fill in the variables ── bring each key into one form ── `extends` ── the next file on top

A mistake inside a service is kept in its description, because it matters only if we run that service.

Source: the Compose specification, "Merge and override"; compose-go, `cli/options.go`.
"""

import os
import re
import shlex
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from copy import deepcopy
from functools import cache
from pathlib import Path
from posixpath import join, normpath
from typing import Any, NamedTuple

from lab.compose.variables import (
    ComposeError,
    dot_env,
    interpolate,
    read_env_file,
    read_raw_env_file,
    with_env_files,
)
from lab.compose.yaml_file import Document, KeyPath, YamlFile

Description = dict[str, Any]
ERRORS = "x-mini-errors"
UNSET = "x-mini-unset"
OUTER = "x-mini-outer"
"""The keys of a description that hold its mistakes, the variables that had no value, and those outside its container."""
_QUOTED = re.compile(
    r"""(?P<single>'[^']*') | "(?P<double>(?:\\.|[^"\\])*)" | (?P<escape>\\.)""", re.VERBOSE | re.DOTALL
)
"""The pieces of a command that are in quotes, or behind a backslash."""


class EnvFile(NamedTuple):
    """One entry of `env_file`."""

    path: Path
    is_required: bool
    is_raw: bool


def read_services(files: Iterable[Path], variables: Mapping[str, str]) -> dict[str, Description]:
    """Return the services of `files` by name.  Paths are relative to the first file.  Raises ComposeError."""
    paths = list(files)
    reader = _Reader(variables, set())
    try:
        reader.name_project(paths)
        return dict(reader.project(paths, paths[0].parent)["services"])
    except RecursionError:
        raise ComposeError("`extends`, `include` or a variable's default is nested too deeply") from None


def environment_of(service: Description, on_missing_file: Callable[[str], None] | None = None) -> dict[str, str]:
    """Return the variables in the container of a service.  Raises ComposeError.

    A missing `env_file` is an error, unless `on_missing_file` takes a note about it.
    """
    outer = service[OUTER]
    written = service.get("environment", {})
    own = {name: outer.get(name) if value is None else value for name, value in written.items()}
    known = {name: value for name, value in own.items() if value is not None} | outer
    found: dict[str, str] = {}
    for path, is_required, is_raw in service.get("env_file", ()):
        if not path.exists() and not is_required:
            continue
        if not path.exists() and on_missing_file:
            on_missing_file(f"its env_file {path} does not exist, so those variables are missing")
        elif is_raw:
            found |= read_raw_env_file(path, known)
        else:
            found = read_env_file(path, known, found)
    found = {name: value for name, value in (found | own).items() if value is not None}
    if any(not name or "=" in name or "\0" in name + value for name, value in found.items()):
        raise ComposeError("a variable has no valid name, or has a NUL character")
    return found


def command_of(service: Description) -> list[str]:
    """Return the entry point of a service, followed by its command."""
    return [*service.get("entrypoint", ()), *service.get("command", ())]


def unset_variables(service: Description) -> list[str]:
    """Return a note for each variable that a service refers to, and that has no value."""
    return [f"the variable {name} is not set" for name in dict.fromkeys(service[UNSET])]


def merged(base: Description, override: Description, replaced: Iterable[KeyPath] = ()) -> Description:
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
    """Reads the files that share their variables.  Each `include` has a reader of its own."""

    def __init__(self, variables: Mapping[str, str], included: set[Path]) -> None:
        self.variables = dict(variables)
        self.included = included
        self.parse = cache(YamlFile)

    def name_project(self, files: list[Path]) -> None:
        """Set COMPOSE_PROJECT_NAME, unless it is set, to the last `name` in the files, or else to that of their folder."""
        name = os.path.basename(os.path.abspath(files[0].parent))
        for path in files:
            for content, _ in self.parse(path).documents:
                with suppress(ComposeError, LookupError, TypeError):
                    name = self.filled(_text(content["name"])) or name
        self.variables.setdefault("COMPOSE_PROJECT_NAME", re.sub(r"[^a-z0-9_-]", "", name.lower()).lstrip("_-"))

    def project(self, files: list[Path], folder: Path) -> Description:
        """Return the `services` of some files, including those of the files that they include."""
        project: Description = {"services": {}, "configs": {}, "secrets": {}}
        documents = [(path, document) for path in files for document in self.parse(path).documents]
        if not documents:
            raise ComposeError(f"{files[0]}: is no compose file: it is empty")
        for path, document in documents:
            content = document.content
            try:
                for entry in self.filled(content.get("include") or []):
                    project = merged(project, self.include(entry, folder))
                layer = {kind: self.sources(content.get(kind) or {}, folder) for kind in ("configs", "secrets")}
                layer["services"] = {
                    name: self.service(document, name, folder) for name in content.get("services") or {}
                }
            except AttributeError, LookupError, TypeError:
                raise ComposeError(f"{path}: is no compose file: `services` must be a mapping of services") from None
            project = merged(project, layer, document.replaced)
        for service in project["services"].values():  # a config or a secret is one more mounted file
            for kind in ("configs", "secrets"):
                mounts = {target: project[kind].get(name) for target, name in service.pop(kind, {}).items()}
                service["volumes"] = service.get("volumes", {}) | mounts
        return project

    def include(self, entry: Any, folder: Path) -> Description:
        """Return the project that one entry of `include` names, or nothing if it was read before."""
        entry = entry if isinstance(entry, dict) else {"path": entry}
        files = [_path(folder, each) for each in _list(entry["path"])]
        if files[0] in self.included:
            return {}
        self.included.add(files[0])
        own_folder = _path(folder, entry.get("project_directory", str(files[0].parent)))
        if "env_file" in entry:
            variables = with_env_files([_path(folder, each) for each in _list(entry["env_file"])], self.variables)
        else:
            variables = dot_env(own_folder, self.variables)
        return _Reader(variables, self.included).project(files, own_folder)

    def sources(self, entries: Description, folder: Path) -> Description:
        """Return the path or the text of each config or secret.  It is None if only Docker has it."""
        found = {}
        for name, entry in self.filled(entries).items():
            text = entry.get("content", self.variables.get(entry.get("environment")))
            found[name] = _path(folder, entry["file"]) if "file" in entry else text
        return found

    def service(self, document: Document, name: str, folder: Path) -> Description:
        """Return one service of a document, on top of the one that it extends.  No error quotes a value."""
        own: Description = {ERRORS: [], UNSET: [], OUTER: self.variables}
        for key, value in (document.content["services"][name] or {}).items():
            try:
                if value is None and key in ("command", "entrypoint"):
                    own[key] = ()
                elif value is not None and not key.startswith("x-"):
                    value = self.filled(value, own[UNSET].append)
                    own[key] = FORMS[key](value, folder) if key in FORMS else value
            except ComposeError as error:
                own[ERRORS].append(f"{key}: {error}")
            except AttributeError, LookupError, TypeError, ValueError:
                own[ERRORS].append(f"{key}: cannot read it, since it has none of the forms that Compose allows")
        if "extends" not in own:
            return own
        other, path = own.pop("extends")
        try:
            base = self.extended(document, other, path, folder)
        except ComposeError as error:
            base = {ERRORS: [f"extends: {error}"]}
        replaced = [
            key_path[2:] for key_path in document.replaced if key_path[:2] == ("services", name) and key_path[2:]
        ]
        return merged(base, own, replaced)

    def extended(self, document: Document, name: str, path: Path | None, folder: Path) -> Description:
        """Return the service that `extends` names.  Without a `path`, it is in the same document."""
        documents = self.parse(path).documents if path else [document]
        for each in documents:
            if name in each.content["services"]:
                return self.service(each, name, path.parent if path else folder)
        raise ComposeError(f"{name} is no service of {path or 'the file'}")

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
    if isinstance(value, list):
        return tuple(map(_text, value))
    try:
        return tuple(_split_command(_text(value)))
    except ValueError:
        raise ComposeError(
            "a quote is not closed, perhaps one in a variable's value; write the words as a list"
        ) from None


def _split_command(command: str) -> list[str]:
    r"""Return the words of a command, as Compose's go-shellwords finds them.  Raises ValueError if a quote is not closed.

    Unlike a shell, that library drops each backslash in double quotes.  It also knows \n and \t, except in single quotes.
    """

    def unescaped(escape: re.Match[str]) -> str:
        return {"n": "\n", "t": "\t"}.get(escape[1], escape[1])

    def for_shlex(piece: re.Match[str]) -> str:
        if piece["single"]:
            return piece["single"]
        text = piece["escape"] or piece["double"]
        return shlex.quote(re.sub(r"(?s)\\(.)", unescaped, text))

    return shlex.split(_QUOTED.sub(for_shlex, command))


def _environment(value: Any, _: Path) -> dict[str, str | None]:
    """Return variables by name.  One without a value takes it from outside."""
    if isinstance(value, dict):
        return {name: None if each is None else _text(each) for name, each in value.items()}
    if any(isinstance(each, dict) for each in _list(value)):
        raise ComposeError("in a list, write `- NAME=value`, and not `- NAME: value`")
    return {name: text if equals else None for name, equals, text in (each.partition("=") for each in _list(value))}


def _env_files(value: Any, folder: Path) -> list[EnvFile]:
    entries = [each if isinstance(each, dict) else {"path": each} for each in _list(value)]
    return [
        EnvFile(_path(folder, each["path"]), each.get("required") != "false", each.get("format") == "raw")
        for each in entries
    ]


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
            published = entry.get("published")
            target = entry["target"]
            protocol = entry.get("protocol")
        else:
            addresses, _slash, protocol = entry.partition("/")
            published, target = ["", *addresses.split(":")][-2:]
        inside = numbers(target)
        outside = numbers(published)
        if (protocol or "tcp").lower() == "tcp":
            if not outside[0]:
                chosen = [0] * len(inside)
            elif len(inside) == 1:
                chosen = [outside[0]]
            else:
                chosen = list(outside)
            pairs += zip(inside, chosen, strict=True)
    return pairs


def _volumes(value: Any, folder: Path) -> dict[str, Path | None]:
    """Return the path on this machine for each path in the container.  It is None for a volume that Docker keeps."""
    mounts = {}
    for entry in _list(value):
        if isinstance(entry, dict):
            source = entry.get("source", "")
            target = entry["target"]
            is_bound = entry.get("type") == "bind"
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
    "depends_on": lambda value, _: list(map(_text, value)),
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
