"""The program `mini redis sentinel`.  Only this file chooses the real clock, random generator, disk and resolver."""

import logging
import os
import socket
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from random import Random
from typing import Any, cast

from durable.real_disk import RealDisk
from durable.system import full_fsync
from miniredis import main as redis
from miniredis.sentinel.options import OPTIONS
from miniredis.sentinel.server import Server
from miniredis.sentinel.typed_settings import SentinelSettings
from serving.clock import SystemClock, uptime_s
from serving.config import Given, SettingError
from serving.logs import LEVELS
from serving.program import Process, Program, StartError
from serving.program import main as run
from serving.readers import Include, read_redis_conf
from serving.resolver import is_temporary

USAGE = """Usage: mini redis sentinel sentinel.conf [--directive value ...]

A Redis Sentinel.  It rewrites its file whenever it learns something, so each
sentinel needs a file of its own.  These lines are enough, in the file or as
arguments (--sentinel monitor ...):

  port 26379
  sentinel monitor mymaster 127.0.0.1 6379 2
  sentinel down-after-milliseconds mymaster 5000"""


class UptimeClock(SystemClock):
    """A clock that counts the machine's sleep.  So a sentinel that wakes up enters TILT, and does not act on old facts."""

    def monotonic_us(self) -> int:
        return int(uptime_s() * 1_000_000)


def _overwrite(path: str, content: bytes) -> None:
    """Write over a file in place, durably.  Raises OSError.

    The file first grows by empty lines, so that a full disk leaves its content whole.  Then one write changes all of it.
    """
    with open(path, "r+b") as file:
        size = file.seek(0, os.SEEK_END)
        file.write(b"\n" * (len(content) - size))
        file.seek(0)
        file.write(content.ljust(size, b"\n"))
        file.flush()
        full_fsync(file.fileno())
        file.truncate(len(content))


def read_file(text: str, file: str, include: Include) -> Iterator[Given]:
    """Yield the settings of a sentinel.conf.  Raises SettingError if two masters have the same name."""
    names = set()
    for given in read_redis_conf(text, file, include):
        match given.words:
            case [directive, name, *_] if given.name == "sentinel" and directive.lower() == "monitor":
                if name in names:
                    raise SettingError("sentinel monitor", name, given.where, "Duplicate master name.")
                names.add(name)
        yield given


def resolve(host: str) -> str | None:
    """Return the IP address of a host name, None if it has none, or "" after a temporary failure.

    This blocks, so resolver.py calls it in a thread.
    """
    try:
        answers = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
        *_, address = min(answers)  # an answer begins with its family, so IPv4 comes first
        ip, *_ = address
        return str(ip)
    except (OSError, ValueError) as error:
        return "" if is_temporary(error) else None


def build(process: Process[SentinelSettings]) -> Server:
    """Create the sentinel of this process.  Raises StartError."""
    settings = process.settings
    if not process.config_file:
        raise StartError(
            "a sentinel keeps its state in its file, which may be empty: mini redis sentinel sentinel.conf"
        )
    path = os.path.realpath(process.config_file)
    try:
        os.chdir(settings.dir)
    except OSError as error:
        raise StartError(f"cannot enter the folder {settings.dir!r}: {error.strerror}") from None
    server = Server(
        settings,
        path,
        clock=UptimeClock(),
        random=Random(),
        disk=RealDisk(),
        resolve=resolve,
        background=process.background,
        request_stop=process.request_stop,
        overwrite=_overwrite,
    )
    server.sentinel.own_settings.on_change(lambda own: logging.getLogger().setLevel(LEVELS[own.loglevel]), "loglevel")
    return server


def main(arguments: Sequence[str], detach: Callable[[Any], bool] = redis.stay_in_foreground) -> int:
    """Run a sentinel as `arguments` say, until it ends."""
    return run(replace(PROGRAM, detach=detach), arguments)


PROGRAM = replace(
    cast("Program[SentinelSettings]", redis.PROGRAM),  # it reads only rows that both tables have: the log, the pid file
    name="sentinel",
    usage=USAGE,
    table=OPTIONS,
    read_file=read_file,
    environment="MINI_SENTINEL_",
    build=build,
)
