"""The program: from a command line to a running balancer, and to an exit code."""

import logging
import os
import sys
import tomllib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from ratelimit.service.options import read_file
from serving.config import SettingError
from serving.encodings import decode_utf8
from serving.garbage import collect_seldom
from serving.logs import LEVELS
from serving.program import FAILED, Process, Program, StartError, load
from serving.program import main as run
from serving.readers import read_arguments
from serving.references import REFERENCE, filled_in, stand_ins

from .config.configuration import ConfigError, Configuration
from .config.reading import configuration_of, read_configuration
from .config.typed_settings import LbSettings
from .machine import clients_possible, files_in, real_machine, text_of
from .options import OPTIONS, WITHOUT_A_FILE, document_of
from .server import Server

logger = logging.getLogger("lb")

USAGE = """Usage: mini lb start lb.toml [--option value ...]
       mini lb start --listen 8080 --backend 127.0.0.1:8001 [--backend ...]

A load balancer for HTTP, TCP and UDP.  `mini lb example` prints a file to start
from, and `mini lb settings` lists its keys.  SIGHUP or `mini lb reload` reads
the file again.

Weights need a file: backends = [{ address = "127.0.0.1:8001", weight = 3 }]

With --reference '{web-1.port}=8001', the file may say {web-1.port} for 8001.
`mini up` passes the ports of its lab that way.

The options below can also be set in the file's table [server] or in the
environment (MINI_LB_ADMIN_PORT=9000)."""

NEEDS_A_STORE = (
    'idempotency needs a store for its keys.  Write store = "redis://HOST:PORT" in [server].  '
    'With store = "memory", a restart forgets the keys, and a retry is then executed again'
)
IMPLIED = {"store": "memory"}
"""A reload may add this to [server], since it changes nothing."""


def check(path: Path, options: Sequence[str] = ()) -> Configuration:
    """Read a file as a start with these options would, and start nothing.  Raises ConfigError."""
    text = text_of(path)
    ports = stand_ins(text)
    configuration = read_configuration(filled_in(text, ports), files_in(path.parent), path.name)
    try:
        settings = load(_program_with(ports), read_arguments(options)._replace(config_file=str(path)), os.environ)
    except SettingError as error:
        raise ConfigError(str(error)) from None
    if "store" not in settings.where:
        _refuse_idempotency(configuration, path)
    return configuration


def _refuse_idempotency(configuration: Configuration, path: Path) -> None:
    """Raise ConfigError if a listener or a route has `idempotency`.  Call this if the user has named no store."""
    for listener in configuration.listeners:
        handlings = (listener.settings, *listener.settings.routes)
        if any(handling.idempotency for handling in handlings):
            raise ConfigError(f"{path.name}: {NEEDS_A_STORE}")


def _loader(process: Process[LbSettings], ports: Mapping[str, int]) -> Callable[[], Configuration]:
    """Return the function that reads the configuration, at the start and at each reload.  Raises StartError."""
    settings = process.settings
    path = Path(process.config_file)
    if not process.config_file:
        if not settings.backend:
            raise StartError("Name a file or backends: mini lb start lb.toml, or mini lb start --backend HOST:PORT")
        return lambda: configuration_of(document_of(settings), files_in(path), "the command line")

    for option in WITHOUT_A_FILE:
        if option.name in settings.where:  # the user has set it
            raise StartError(
                f"--{option.name} is for a start without a file; with one, it belongs in listeners or pools"
            )
    at_start = tomllib.loads(filled_in(text_of(path), ports)).get("server", {})

    def load_file() -> Configuration:
        text = filled_in(text_of(path), ports)
        configuration = read_configuration(text, files_in(path.parent), path.name)
        server = tomllib.loads(text).get("server", {})
        if server not in (at_start, IMPLIED | at_start):  # a new password must not seem to be in force
            raise ConfigError(f"{path.name}: [server] has changed, and that needs a restart")
        if "store" not in settings.where and "store" not in server:
            _refuse_idempotency(configuration, path)
        return configuration

    return load_file


def build(process: Process[LbSettings], ports: Mapping[str, int] | None = None) -> Server:
    """Return the balancer of this process.  `ports` has the port for each reference in its file.  Raises StartError."""
    settings = process.settings
    loader = _loader(process, ports or {})
    possible = clients_possible()
    if possible < settings.max_connections:
        logger.info("The limit of open files allows %d clients at once", possible)
        settings.max_connections = possible

    try:
        machine = real_machine(Path(process.config_file).parent, settings.access_log)
    except OSError as error:
        raise StartError(f"Cannot write the access log {settings.access_log}: {error.strerror}") from None
    collect_seldom(shorter=4)  # tunes Python's garbage collector
    server = Server(settings, loader, machine, process.background)
    if settings.admin_port:
        from .admin.site import AdminSite  # aiohttp takes longer to import than all the rest

        server.admin = AdminSite(server, process.config_file)
    return server


def main(argv: Sequence[str]) -> int:
    """Run the balancer as `argv` says, and return its exit code.  `--name=value` is read as `--name value`."""
    words = []
    for word in argv:
        if word.startswith("--"):
            words += word.split("=", 1)
        else:
            words.append(word)

    # The references are no settings, because the file with the settings cannot be read without them.
    ports = {}
    while "--reference" in words[:-1]:
        position = words.index("--reference")
        reference, _, port = words[position + 1].partition("=")
        if not REFERENCE.fullmatch(reference) or not port.isdecimal():
            print(f"lb: --reference {words[position + 1]}: expected {{NAME.port}}=PORT", file=sys.stderr)
            return FAILED
        ports[reference] = int(port)
        del words[position : position + 2]
    return run(_program_with(ports), words)


def _program_with(ports: Mapping[str, int]) -> Program[LbSettings]:
    """Return the program that reads these ports in place of the references in its file."""
    return replace(PROGRAM, decode=lambda data: filled_in(decode_utf8(data), ports), build=partial(build, ports=ports))


PROGRAM = Program(
    name="lb",
    version="mini lb",
    usage=USAGE,
    table=OPTIONS,
    read_file=read_file,
    decode=decode_utf8,
    environment="MINI_LB_",
    build=build,
    log_level=lambda settings: LEVELS[settings.loglevel],
)
