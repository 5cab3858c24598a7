"""Reads the user's own part of mini.toml: the *command nodes*, and the balancer's `config`.

    [web]                                           [lb]
    kind = "command"                                config = "lb.toml"
    command = "uvicorn app:app --port {port}"
    nodes = 2

Both may refer to the port of any process, as in `{web-1.port}`.  They start after the servers (starting.py), and
launching.py then fills the ports in.
"""

import re
import shlex
import tomllib
from collections.abc import Collection, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

from lab.logins import Login
from lab.servers import NODES_MAX, PORT_MAX, Program, Server, server_of
from mini_infra.servers import Row
from ratelimit.config.toml_reading import KeyPath, Reading, anything, meant, number, one_or_more, text
from serving.encodings import read_text
from serving.references import LOCAL_PORT, filled_in, reference_to, references_in, stand_ins, without_comments
from tooling.processes.lb import accepts

KIND = "command"
OWN_PORT = "{port}"
SHELL_SYNTAX = re.compile(r"&&?|\|\|?|;|\d?>>?|<|2>&1")
"""The words that only a shell understands."""


def _words(value: Any) -> tuple[str, ...]:
    """Return the words of a command, which is a list or a text."""
    words: tuple[str, ...] = one_or_more(text)(value)
    if isinstance(value, str):
        words = tuple(shlex.split(value))
        unquoted = set(words) & set(value.split())
        if operators := sorted(filter(SHELL_SYNTAX.fullmatch, unquoted)):
            raise ValueError(f'no shell runs it, so `{operators[0]}` has no meaning; write ["sh", "-c", "..."]')
    if not words or not words[0]:
        raise ValueError("expected a program and its arguments")
    if any("\0" in word for word in words):
        raise ValueError("a word cannot hold the character NUL")
    if re.match(r"\w+=", words[0]):
        raise ValueError("no shell runs it; to set a variable, begin with `env`")
    return words


def read_command(reading: Reading, name: str, table: Mapping[str, Any]) -> Server:
    """Return the server of a table with `kind = "command"`.  It listens if its table has `{port}` or `port`."""
    keys = {"kind": anything, "command": _words, "nodes": number(1, NODES_MAX), "port": number(0, PORT_MAX)}
    found = reading.section((name,), table, keys)
    if "command" not in table:
        reading.error((name,), 'needs a `command`, such as "python worker.py"')
    words = found.get("command", ())
    listens = "port" in found or any(OWN_PORT in word for word in words)
    numbers = range(1, found.get("nodes", 0) + 1)
    row = Row(
        name,
        "a command of mini.toml",
        fixture=None,
        port=found.get("port", 0),
        connect="curl localhost:{port}" if listens else f"mini logs {name}",
        nodes=found.get("nodes", 1),
        node_names=tuple(f"{name}-{each}" for each in numbers),
        ports_each=1 if listens else 0,
    )
    return replace(
        server_of(row, command=list, answers=accepts),  # launching.py makes the command
        written_ports=frozenset(found.keys() & {"port"}),
        role=KIND,
        program=Program(words, Path(reading.name).absolute().parent),
    )


def with_config(reading: Reading, balancer: Server, file: Path) -> Server:
    """Return the balancer with the project's own lb.toml, and without the demo backends.  Notes that file's mistakes."""
    from lb.config.configuration import ConfigError  # only now: most projects do not need the balancer's modules
    from lb.main import check

    place = (balancer.name, "config")
    try:
        configuration = check(file, balancer.options)
    except ConfigError as error:
        reading.error(place, str(error))
        return balancer

    content = read_text(str(file))
    ports = stand_ins(content)
    listeners = [each.settings for each in configuration.listeners if each.settings.mode != "udp"]
    if ports.get(reference_to("lb")) not in [each.listen.port for each in listeners]:
        advice = 'write listen = "{lb.port}" in an HTTP or TCP listener; a fixed port belongs in [lb] of mini.toml'
        reading.error(place, f"{file.name} does not listen on the port that the lab chooses; {advice}")

    of_process = tomllib.loads(filled_in(content, ports)).get("server", {})
    password = balancer.login.password or of_process.get("admin_password", of_process.get("admin-password"))
    return replace(balancer, config=file, beside=(), login=Login("admin", str(password)) if password else Login())


def with_needs(reading: Reading, server: Server, servers: Mapping[str, Server], chosen: Collection[str]) -> Server:
    """Return a server with all that must start beside it.  Notes its references to ports that do not exist.

    A command node needs the `chosen` servers, because it gets their variables.  It also needs all that it refers to,
    and so does a balancer with a `config`.
    """
    if server.program:
        needed = [name for name in chosen if not servers[name].is_application]
        place = (server.name, "command")
        content = " ".join(server.program.words)
    elif server.config:
        needed = []
        place = (server.name, "config")
        content = without_comments(read_text(str(server.config)))
    else:
        return server

    owners = {
        reference_to(node, port_name): each.name
        for each in servers.values()
        for node in each.names()
        for port_name in each.first_ports()
    }
    for reference in references_in(content):
        if reference in owners:
            needed.append(owners[reference])
        else:
            reading.error(place, f"{reference} is no port of a process in this lab{meant(reference, owners)}")
    _refuse_fixed_ports(reading, place, content, [servers[name] for name in chosen])
    return replace(server, beside=tuple(name for name in dict.fromkeys(needed) if name != server.name))


def _refuse_fixed_ports(reading: Reading, place: KeyPath, content: str, servers: Collection[Server]) -> None:
    """Note each address that has the usual port of one of `servers`.  In a second lab, it would lead to the first one."""
    references = {
        first + step * (server.row.ports_each if port_name == "port" else 1): reference_to(node, port_name)
        for server in servers
        for port_name, first in server.first_ports().items()
        for step, node in enumerate(server.names())
        if first
    }
    for port in sorted(references.keys() & set(map(int, LOCAL_PORT.findall(content)))):
        reading.error(place, f"port {port} may belong to another lab; write {references[port]} in its place")
