"""The program: argv in, an exit code out.  Only this file chooses the real clock, random generator, disk and fork."""

from __future__ import annotations

import gc
import logging
import os
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from random import Random

from durable.real_disk import RealDisk
from miniredis import REDIS_VERSION
from miniredis.persistence.fork_snapshotter import ForkSnapshotter
from miniredis.process.file_claims import claim_files, is_claimed
from miniredis.process.host import ShutdownOptions
from miniredis.process.jumps import Follower
from miniredis.process.machine import (
    Machine,
    allow_clients,
    change_folder,
    enter_folder,
    refuse_too_many_clients,
    wish_of,
)
from miniredis.server import Server
from miniredis.settings.listening import follow
from miniredis.settings.options import OPTIONS
from miniredis.settings.typed_settings import RedisSettings
from serving.advancing import jumps, with_jumps
from serving.clock import SystemClock
from serving.garbage import MIDDLE_LOOKS, YOUNG_LOOKS, YOUNG_OBJECTS
from serving.logs import LEVELS, Syslog
from serving.program import Process, Program, StartError
from serving.program import main as run
from serving.readers import read_arguments, read_environment, read_redis_conf

logger = logging.getLogger("miniredis")

GARBAGE_THRESHOLDS = (YOUNG_OBJECTS // 10, YOUNG_LOOKS, MIDDLE_LOOKS * 10)
"""Python's garbage collector runs after fewer new objects than in the other servers, so that its pauses stay short.

Here one object may be a bucket of keyspace/buckets.py, in which the collector must visit a dozen keys.
"""

USAGE = """Usage: mini redis start [redis.conf] [--directive value ...]

A Redis master or replica.  Every directive of redis.conf can be set in a file,
in the environment (MINI_REDIS_PORT=6380) or here; the last one wins.  Without
any, it listens on port 6379 and keeps its data in memory, with snapshots at the
default save points; --appendonly yes keeps every write.  Other users of this
machine can see the arguments of a program: write a password into a file.

"""


def build(process: Process[RedisSettings], arguments: Sequence[str] = ()) -> Server:
    """Create the server of this process, which was started with `arguments`.  Raises StartError."""
    settings = process.settings
    start_folder = ""
    with suppress(FileNotFoundError):  # a process may be started in a folder that was removed
        start_folder = os.getcwd()
    overrides = [*read_environment(os.environ, PROGRAM.environment, OPTIONS), *read_arguments(arguments).given]

    # Check that the server can run here.
    try:
        enter_folder(settings)
    except OSError as error:
        raise StartError(f"cannot enter the folder {settings.dir!r}: {error.strerror}") from None
    has_tcp = settings.bind and (settings.port or settings.tls_port)
    if not has_tcp and not settings.unixsocket:
        raise StartError("there is no address to listen on: set port and bind, or unixsocket")
    if taken := claim_files(settings):
        raise StartError(f"another miniredis writes {taken} in {settings.dir}: give this one its own --dir")
    allow_clients(settings)

    server = Server(
        settings,
        clock=with_jumps(SystemClock()),
        random=Random(),
        disk=RealDisk(),
        snapshotter=ForkSnapshotter(),
        background=process.background,
    )
    server.request_stop = process.request_stop
    server.use_host(Machine(settings, process.config_file, server.shut_down, start_folder, overrides))
    if not settings.save:  # then `claim_files` has not claimed `dbfilename`, and another server may be saving to it
        server.persistence.snapshot_is_foreign = lambda: is_claimed(settings.dir, settings.dbfilename)
    follow_settings(process, server)

    if jumps:  # a test moves the clock of this process
        clock_jumps = jumps[0]
        follower = Follower(server.engine, server.after_background_work, clock_jumps)
        clock_jumps.follow(follower.catch_up)
    if settings.admin_port:
        from miniredis.monitoring.metrics import admin_of  # aiohttp, which takes a while to import

        server.admin = admin_of(server)
    return server


def follow_settings(process: Process[RedisSettings], server: Server) -> None:
    """Make the process do what its settings say, now and whenever CONFIG SET changes them.

    These settings say where it listens, in which folder it works, what it logs, how many clients it accepts and how a
    signal ends it.
    """
    settings = process.settings
    follow(server.listener, settings)
    settings.on_change(change_folder, "dir")
    settings.on_change(refuse_too_many_clients, "maxclients")
    settings.on_change(lambda changed: logging.getLogger().setLevel(LEVELS[changed.loglevel]), "loglevel")

    def stop_on(signal_name: str) -> bool:
        """Shut down as the settings say for this signal.  Return False if they leave it to the usual stop."""
        modes = settings.shutdown_on_sigint if signal_name == "SIGINT" else settings.shutdown_on_sigterm
        options = wish_of(modes)
        if process.exit_code is not None and server.engine.shutdown.is_waiting:
            options = ShutdownOptions(now=True)  # this second signal ends the process, and the data is not saved yet
        if options is not None and not server.shut_down(options):
            logger.warning(
                "Not stopping: the data could not be saved, and shutdown-on-%s does not say force", signal_name.lower()
            )
        return options is not None

    process.stop_on = stop_on


def log_file(settings: RedisSettings) -> str:
    """Return the path of the log, or "".  A relative path begins in `dir`, as in Redis.

    Settings for 0.3.0 may say `dir data` and `logfile data/x.log`.  So the path begins in the current folder if only that
    has the log's folder.
    """
    if not settings.logfile:
        return ""
    folder = os.path.dirname(settings.logfile)
    if os.path.isdir(folder) and not os.path.isdir(os.path.join(settings.dir, folder)):
        return settings.logfile
    return os.path.join(settings.dir, settings.logfile)


def stay_in_foreground(settings: RedisSettings) -> bool:
    """Return False: do not detach.  If `daemonize` asks for it, say so on stderr, since the log may go to a file."""
    if settings.daemonize:
        advice = "the `redis-server` of `mini run --redis-server` honours it"
        print(f"miniredis: stays in the foreground despite `daemonize yes`; {advice}", file=sys.stderr, flush=True)
    return False


def main(arguments: Sequence[str], detach: Callable[[RedisSettings], bool] = stay_in_foreground) -> int:
    """Run a server as `arguments` say, until it ends."""
    gc.set_threshold(*GARBAGE_THRESHOLDS)
    return run(replace(PROGRAM, build=partial(build, arguments=arguments), detach=detach), arguments)


PROGRAM = Program(
    name="miniredis",
    version=f"miniredis, a Redis {REDIS_VERSION}",
    usage=USAGE.strip(),
    table=OPTIONS,
    read_file=read_redis_conf,
    environment="MINI_REDIS_",
    build=build,
    log_level=lambda settings: LEVELS[settings.loglevel],
    log_file=log_file,
    syslog=lambda settings: (
        Syslog(settings.syslog_ident, settings.syslog_facility) if settings.syslog_enabled else None
    ),
    pid_file=lambda settings: settings.pidfile,
    notifies=lambda settings: settings.supervised in ("systemd", "auto"),
)
