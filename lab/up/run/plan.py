"""Which servers a run starts: those that the user names, or those of mini.toml, or else those of the compose file."""

import tomllib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from lab.up import finding
from lab.up.overview import unknown_name
from lab.up.project import Project, ProjectError, ignored_variables, project_of, read_project
from lab.up.servers import Server, meaning_of, with_dependencies


class Wanted(NamedTuple):
    """The arguments and options of `mini run`."""

    names: Sequence[str] = ()
    files: Sequence[str] = ()
    profiles: Sequence[str] = ()
    without: Sequence[str] = ()
    ports: Mapping[str, int] = {}
    redis_server: bool = False


class Plan(NamedTuple):
    servers: list[Server]
    on_offer: list[Server]  # for `mini start` inside the command
    toml: str  # the mini.toml that was read, or that stands for the compose file


def plan_of(wanted: Wanted, say: Callable[[str], None]) -> Plan:
    """Return the servers of a run, and `say` what a compose file leaves open.  Raises ProjectError."""
    project, toml, without = _project_of(wanted, say)
    for name in (*wanted.names, *without):
        if not meaning_of(name, project.servers):
            raise ProjectError(unknown_name(name, [server.name for server in project.servers]))
    left_out = {each for name in without for each in meaning_of(name, project.servers)}
    tables = project.chosen if tomllib.loads(toml) else ()
    names = wanted.names or [name for name in tables if name not in left_out]
    if not names and not wanted.redis_server:
        raise ProjectError(
            "there is no server to start; name some, as in `mini run redis -- npm test`, or write a mini.toml"
        )
    offered = [_for_a_run(server, server.name in tables) for server in project.servers]
    servers = with_dependencies(names, offered)
    for server in servers:
        if server.name in left_out:
            raise ProjectError(f"{server.name} cannot be left out, because another server needs it")
    for name in wanted.ports.keys() - {server.name for server in servers}:
        raise ProjectError(f"--port {name}: this run has {', '.join(server.name for server in servers) or 'no server'}")
    say("\n".join(ignored_variables(servers)))
    return Plan(servers, offered, toml or "".join(f"[{name}]\n" + "nodes = 1\n" * (name == "kafka") for name in names))


def _project_of(wanted: Wanted, say: Callable[[str], None]) -> tuple[Project, str, Sequence[str]]:
    """Return the project, its text, and the servers that are yet to be left out."""
    files = [Path(file).absolute() for file in wanted.files]
    file = files[0] if len(files) == 1 and files[0].suffix == ".toml" else None
    if not files and ((usual := finding.project_for_up() / finding.PROJECT_FILE).exists() or wanted.names):
        file = usual
    if file is None:
        from lab.up.compose import ComposeError, read_compose  # only now, because it imports a YAML library

        try:
            found = read_compose(Path.cwd(), files, wanted.profiles, wanted.without)
        except ComposeError as error:
            raise ProjectError(str(error)) from None
        if found:
            say("\n".join(found.notes))
            return project_of(found.document, found.file), found.toml if found.document else "", ()
        file = usual
    if wanted.profiles:
        raise ProjectError("--profile is for a compose file; name that with --file")
    project = read_project(file, for_up=False)
    return project, file.read_text(encoding="utf-8-sig") if file.exists() else "", wanted.without


def _for_a_run(server: Server, has_table: bool) -> Server:
    """Return a server as a run starts it.  Without a table, Kafka is one broker, which is ready much sooner than three."""
    if server.name == "kafka" and not has_table and not server.peers:
        server = server.resized(1)
    if server.name in ("redis-ha", "redis-cluster") and not server.peers:
        server = replace(server, options=("--bind", "127.0.0.1", "-::1", *server.options))
    return server.with_written_ports_only()
