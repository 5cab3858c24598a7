"""The main() of every server: from a command line to an exit code.

    arguments -> file, environment, arguments -> settings -> log -> loop -> server.start() -> ready
      -> a signal, or request_stop() -> server.stop() -> exit code

    0   stopped as asked
    1   a mistake in the configuration, a crash, or a stop that was forced
    2   a port is taken: the same command may work a moment later

SIGTERM and SIGINT begin a graceful shutdown.  The server accepts no new clients, gives the others `drain-seconds` to
read their replies, and saves its data.  A second signal ends the process at once, except for a second SIGTERM in a lab
(signals.py says why).  SIGHUP calls the server's `reload`, if it has one.

When a client would be served, the server logs its ready line and creates `ready-file`.  That file appears atomically, holds
{"name", "pid", "addresses"} as JSON, and is removed at exit.  A node that needs peers waits for them, and adds
"serving": true.

Only this file and main() know uvloop, signals, the environment and the machine's files.  A server gets what it needs as
arguments, so the simulator can run it with other arguments.
"""

import asyncio
import glob
import json
import logging
import os
import signal
import socket
import sys
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any, Protocol, runtime_checkable

from serving import connection_log
from serving.background import Background, FailureLog
from serving.config import Given, SettingError, Settings, Table
from serving.encodings import decode_bytes
from serving.listener import AddressInUse, ListenError, shown
from serving.logs import LEVELS, Syslog, start_logging
from serving.process_title import hide_secret_arguments
from serving.readers import Arguments, Include, read_arguments, read_environment
from serving.signals import SUPERVISED_VARIABLE, Handlers, handling_signals

OK = 0
FAILED = 1
PORT_TAKEN = 2
CANCEL_START_S = 2.0


class Server(Protocol):
    """What a program runs."""

    def addresses(self) -> Sequence[tuple[str, int] | str]:
        """Return the addresses that clients connect to.  Call this after `start`."""

    async def start(self) -> None:
        """Start, and return when clients can connect.  Raises ListenError, StartError; may be cancelled."""

    async def stop(self) -> None:
        """Stop cleanly.  Raises StopRefused to stay up.  May be called before `start` has returned."""


@runtime_checkable
class Reloadable(Protocol):
    """A server that does something on SIGHUP."""

    def reload(self) -> None: ...


@runtime_checkable
class NeedsPeers(Protocol):
    """A node whose `start` returns before it can serve, because that takes other nodes."""

    async def until_serving(self) -> None:
        """Return when a client would be served.  Until then, the log says what the node waits for."""


before_waiting_for_peers: list[Callable[[], None]] = []
"""Called when a server of this process has started, and needs only its peers.  The fixtures learn of that moment so."""


async def start_serving(server: Server) -> None:
    """Start `server`, and return when a client would be served."""
    await server.start()
    if isinstance(server, NeedsPeers):
        for callback in before_waiting_for_peers:
            callback()
        await server.until_serving()


class StartError(Exception):
    """The server cannot start, for a reason a user can fix: a corrupt file, a folder that is not there."""


class StopRefused(Exception):
    """The server will not stop now (a save failed); it goes on."""


@dataclass
class Process[SettingsType: Settings = Any]:
    """What a server knows about the process that it runs in.

    config_file    absolute path of the file that was read, or ""
    stop_on        called with the name of a signal that asks the server to end.  It returns False if the server is to stop
                   as usual, and True if the server has decided by itself how or whether it ends
    """

    settings: SettingsType
    config_file: str = ""
    stop_on: Callable[[str], bool] = lambda name: False
    background: Background = field(init=False)
    exit_code: int | None = None
    own_files: list[str] = field(default_factory=list)  # paths that are removed when the process ends
    _stop: asyncio.Event = field(default_factory=asyncio.Event)
    _force: asyncio.Event = field(default_factory=asyncio.Event)
    _is_signalled: bool = field(default=False, init=False)  # whether SIGTERM or SIGINT has asked for this stop

    def __post_init__(self) -> None:
        self.background = Background(on_vital_failure=lambda error: self.request_stop(FAILED))

    def request_stop(self, exit_code: int = OK) -> None:
        """Stop as on SIGTERM, and end with `exit_code`.  If several codes are requested, the highest counts."""
        self.exit_code = max(exit_code, self.exit_code or OK)
        self._stop.set()


@dataclass(frozen=True)
class Program[SettingsType: Settings = Any]:
    """One server as a program.

    name            "miniredis": names the log's lines and the ready file
    version         what --version prints
    read_file       parses the configuration file: (text, file name, include) -> its settings
    decode          turns that file's bytes into text; raises ValueError with the reason: see encodings.py
    environment     prefix of its variables: "MINI_REDIS_"
    build           creates the server, inside the running loop; may raise StartError
    log_level       returns a level of `logging`;  log_file: returns a path, or "" for standard output
    syslog          how the log goes to the system's own log as well, or None
    pid_file        a path, or "": a file that holds the process id from when clients can connect until the end
    notifies        whether systemd is told when clients can connect, which it waits for with Type=notify
    detach          is called before the start, and returns whether it has honoured the setting `daemonize`
    config_files    returns the files to read, given the path in the arguments (or None) and the environment
    complete        returns the settings of those files as the real server's own environment variables change them
    """

    name: str
    version: str
    usage: str
    table: Table[SettingsType]
    read_file: Callable[[str, str, Include], Iterable[Given]]
    environment: str
    build: Callable[[Process[SettingsType]], Server]
    decode: Callable[[bytes], str] = decode_bytes
    log_level: Callable[[SettingsType], int] = lambda settings: LEVELS["notice"]
    log_file: Callable[[SettingsType], str] = lambda settings: ""
    syslog: Callable[[SettingsType], Syslog | None] = lambda settings: None
    pid_file: Callable[[SettingsType], str] = lambda settings: ""
    notifies: Callable[[SettingsType], bool] = lambda settings: False
    config_files: Callable[[str | None, Mapping[str, str]], list[str]] = lambda path, _: [path] if path else []
    complete: Callable[[Iterable[Given], Mapping[str, str]], Iterable[Given]] = lambda given, _: given
    detach: Callable[[SettingsType], bool] = lambda settings: False


def main(program: Program, arguments: Sequence[str], environment: Mapping[str, str] | None = None) -> int:
    """Run `program` until it ends, and return the exit code.  `arguments` does not include the program's name."""
    if arguments and arguments[0] in ("-h", "--help"):
        print(f"{program.usage}\n\n{program.table.help_text()}")
        return OK
    if arguments and arguments[0] in ("-v", "--version"):
        print(program.version)
        return OK
    try:
        given = read_arguments(arguments)
        hide_secret_arguments(given.given, program.table.is_secret)
        settings = load(program, given, os.environ if environment is None else environment)
        syslog = program.syslog(settings)
        start_logging(program.log_level(settings), settings.log_format, program.log_file(settings), syslog)
        if connection_log.VARIABLE in os.environ:
            connection_log.start(os.environ[connection_log.VARIABLE])
    except (SettingError, OSError) as error:
        print(f"{program.name}: {error}", file=sys.stderr)
        return FAILED
    honoured = ["daemonize"] if program.detach(settings) else []
    if ignored := [name for name in settings.without_effect if name not in honoured]:
        logging.getLogger(program.name).info("Without effect here: %s", ", ".join(ignored))
    import uvloop  # only here, so that everything else can be imported where it is not installed

    config_file = os.path.abspath(given.config_file) if given.config_file else ""
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        return runner.run(serve(program, settings, config_file))


def load[SettingsType: Settings = Any](
    program: Program[SettingsType], arguments: Arguments, environment: Mapping[str, str]
) -> SettingsType:
    """Load settings from the file, standard input, environment and arguments, in order.  Raises SettingError, OSError."""
    sources: list[Iterable[Given]] = []
    include = partial(include_files, decode=program.decode)
    for path in program.config_files(arguments.config_file, environment):
        try:
            text = _read(path, program.decode)
        except OSError as error:
            raise SettingError(path, "", "configuration file", str(error.strerror)) from None
        sources.append(program.read_file(text, os.path.basename(path), include))
    if arguments.standard_input:
        text = _decoded(sys.stdin.buffer.read(), "standard input", program.decode)
        sources.append(program.read_file(text, "standard input", include))
    from_files = program.complete(chain(*sources), environment)
    variables = read_environment(environment, program.environment, program.table)
    return program.table.load(from_files, variables, arguments.given)


def include_files(pattern: str, decode: Callable[[bytes], str] = decode_bytes) -> list[tuple[str, str]]:
    """Return name and text of the files that match `pattern`, in order.  A path without wildcards must exist."""
    paths = sorted(glob.glob(pattern)) if glob.has_magic(pattern) else [pattern]
    return [(path, _read(path, decode)) for path in paths]


def _read(path: str, decode: Callable[[bytes], str]) -> str:
    """Return the text of the settings file `path`.  Raises OSError, or SettingError for an unsupported encoding."""
    return _decoded(Path(path).read_bytes(), path, decode)


def _decoded(data: bytes, name: str, decode: Callable[[bytes], str]) -> str:
    """Decode `data` and turn all line endings into line feeds.  Raises SettingError, which names the source."""
    try:
        return decode(data).replace("\r\n", "\n").replace("\r", "\n")
    except ValueError as error:
        raise SettingError("", "", name, str(error)) from None


async def serve(program: Program, settings: Settings, config_file: str = "") -> int:
    """Start, run and stop the server in the running loop; returns the exit code."""
    log = logging.getLogger(program.name)
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(FailureLog(log))
    process = Process(settings, config_file)
    try:
        server = program.build(process)
    except StartError as error:
        log.error("%s", error)
        return FAILED
    with handling_signals(_signal_handlers(process, server, log)):
        return await _start_and_run(program, process, server, log)


async def _start_and_run(program: Program, process: Process, server: Server, log: logging.Logger) -> int:
    loop = asyncio.get_running_loop()

    # Starting can take long, so a request to stop cancels it.
    starting = loop.create_task(start_serving(server), name="start")
    stop_asked = loop.create_task(process._stop.wait(), name="stop asked")
    _bound_start_after_signal(starting, process, log)
    try:
        await asyncio.wait([starting, stop_asked], return_when=asyncio.FIRST_COMPLETED)
        if not starting.done():
            log.info("Stopped while starting")
            starting.cancel()
            await asyncio.wait([starting])
        elif (code := _failed_start(starting, log)) is not None:
            await process.background.stop()
            return code
        else:
            _announce_ready(program, process, server, log)
        return await _run_until_stopped(process, server, stop_asked, log)
    finally:
        stop_asked.cancel()
        _remove_own_files(process)


def _remove_own_files(process: Process) -> None:
    for path in process.own_files:
        Path(path).unlink(missing_ok=True)


def _bound_start_after_signal(starting: asyncio.Task[None], process: Process, log: logging.Logger) -> None:
    """End the process if `starting` still runs CANCEL_START_S after SIGTERM or SIGINT.

    Loading a folder can block the loop, and with it the loop's signal handlers.  To the folder, this end is a kill.
    """

    def end_if_starting() -> None:
        if not starting.done():
            log.info("Stopped while starting, before the data was loaded")
            _remove_own_files(process)
            os._exit(OK)

    def on_signal(handler_of_loop: Any, *arguments: Any) -> None:
        handler_of_loop(*arguments)
        if not starting.done():
            timer = threading.Timer(CANCEL_START_S, end_if_starting)
            timer.daemon = True
            timer.start()

    for number in signal.SIGTERM, signal.SIGINT:  # `handling_signals` restores the former handlers
        signal.signal(number, partial(on_signal, signal.getsignal(number)))


def _failed_start(starting: asyncio.Task[None], log: logging.Logger) -> int | None:
    error = starting.exception()
    if error is None:
        return None
    if isinstance(error, (ListenError, StartError)):
        if isinstance(error, AddressInUse):
            log.error("%s.  If `mini up` runs, use its server (see `mini ps`), or choose another port", error)
            return PORT_TAKEN
        log.error("%s", error)
        return FAILED
    if isinstance(error, MemoryError):
        log.error("Out of memory while loading the data: give this process more memory, and start it again")
        return FAILED
    log.critical("Crashed while starting", exc_info=error)
    return FAILED


def _announce_ready(program: Program, process: Process, server: Server, log: logging.Logger) -> None:
    if pid_file := program.pid_file(process.settings):
        try:
            Path(pid_file).write_text(f"{os.getpid()}\n")
            process.own_files.append(os.path.abspath(pid_file))
        except OSError as error:
            log.warning("Cannot write the pid file %s: %s", pid_file, error.strerror)
    if process.settings.ready_file and not _write_ready_file(program, process, server, log):
        return
    log.info("Ready to accept connections on %s", ", ".join(map(shown, server.addresses())) or "nothing")
    if program.notifies(process.settings):
        tell_systemd("READY=1", log)


def _write_ready_file(program: Program, process: Process, server: Server, log: logging.Logger) -> bool:
    """Create the ready file.  If that fails, stop the server and return False."""
    ready_file = process.settings.ready_file
    content = {"name": program.name, "pid": os.getpid(), "addresses": list(server.addresses())}
    if isinstance(server, NeedsPeers):
        content["serving"] = True
    aside = Path(f"{ready_file}.{os.getpid()}")
    try:
        aside.write_text(json.dumps(content) + "\n")
        aside.replace(ready_file)
    except OSError as error:
        with suppress(OSError):
            aside.unlink()
        log.error("Cannot write the ready file %s: %s", ready_file, error.strerror)
        process.request_stop(FAILED)
        return False
    process.own_files.append(os.path.abspath(ready_file))
    return True


def tell_systemd(state: str, log: logging.Logger) -> None:
    """Send `state` to the socket that systemd names in NOTIFY_SOCKET, if it does.  Source: sd_notify(3)."""
    path = os.environ.get("NOTIFY_SOCKET", "")
    if not path:
        return
    if path.startswith("@"):  # the name of an abstract socket, whose address begins with a zero byte
        path = "\0" + path[1:]
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.sendto(state.encode(), path)
    except OSError as error:
        log.warning("Cannot tell systemd %s: %s", state, error.strerror)


async def _run_until_stopped(
    process: Process, server: Server, stop_asked: asyncio.Task[Any], log: logging.Logger
) -> int:
    forced = asyncio.create_task(process._force.wait(), name="force asked")
    try:
        while True:
            await stop_asked
            stopping = asyncio.create_task(server.stop(), name="stop")
            await asyncio.wait([stopping, forced], return_when=asyncio.FIRST_COMPLETED)
            if not stopping.done():
                log.warning("Asked twice: ending at once")
                stopping.cancel()
                return FAILED
            error = stopping.exception()
            if not isinstance(error, StopRefused):
                break
            # The server refused to stop.  Wait for the next request.
            log.warning("Not stopping: %s", error)
            process.exit_code = None
            process._is_signalled = False
            process._stop.clear()
            stop_asked = asyncio.create_task(process._stop.wait(), name="stop asked")
    finally:
        forced.cancel()
    await process.background.stop()
    if error is not None:
        log.critical("Crashed while stopping", exc_info=error)
        return FAILED
    log.info("Stopped")
    return process.exit_code or OK


def _signal_handlers(process: Process, server: Server, log: logging.Logger) -> Handlers:
    def asked_to_stop(name: str) -> None:
        log.info("Received %s", name)
        if process._is_signalled:
            if name == "SIGTERM" and SUPERVISED_VARIABLE in os.environ:
                return
            process._force.set()
        elif process._stop.is_set():  # the server is already stopping by itself, for example after SHUTDOWN
            process._is_signalled = True
            return
        if not process.stop_on(name):
            process.request_stop()
        process._is_signalled = process._stop.is_set()  # a signal that `stop_on` has refused does not count

    nothing_to_reload = partial(log.info, "Received SIGHUP: nothing to reload")
    return {
        signal.SIGTERM: partial(asked_to_stop, "SIGTERM"),
        signal.SIGINT: partial(asked_to_stop, "SIGINT"),
        signal.SIGHUP: server.reload if isinstance(server, Reloadable) else nothing_to_reload,
    }
