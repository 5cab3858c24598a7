"""The names of miniredis in earlier releases that no present module has."""

from pathlib import Path

import miniredis.commands  # noqa: F401  fills the command table
from miniredis.command import COMMANDS, Command
from miniredis.errors import RedisError, printed
from miniredis.monitoring.stats import CommandStats
from miniredis.wire.requests import Request

MODULE_END, MODULE_SIGNED, MODULE_UNSIGNED, MODULE_FLOAT, MODULE_DOUBLE, MODULE_STRING = range(6)
SANDBOX = Path(__file__).with_name("lua").joinpath("sandbox.lua").read_bytes()
SHEBANG_FLAGS = {b"no-writes", b"allow-oom", b"allow-stale", b"no-cluster", b"allow-cross-slot-keys"}
SIZE_OF_SIZE = 8
FUNCTION_HEAD = 12
_OF_CLUSTER = [
    COMMANDS[b"asking"],
    COMMANDS[b"readonly"],
    COMMANDS[b"readwrite"],
    *COMMANDS[b"cluster"].subcommands.values(),
]
CLUSTER_USAGES = tuple(sorted({(row.usage, row.flags, row.since) for row in _OF_CLUSTER}))


def something(value: tuple[str, ...]) -> None:
    """Raise ValueError if `shutdown-on-sigterm` or `shutdown-on-sigint` is given no mode."""
    if not value:
        raise ValueError("argument(s) must be one of the following: default, save, nosave, now, force")


def unknown_subcommand(command: Command, request: Request) -> RedisError:
    """Return the error for an unknown subcommand of `command`."""
    return RedisError(f"ERR unknown subcommand '{printed(request[1])}'. Try {command.name.upper()} HELP.")


class CommandCounters(dict[str, CommandStats]):
    """The statistics of each command by its name, created on first use."""

    def __missing__(self, name: str) -> CommandStats:
        counters = self[name] = CommandStats()
        return counters


def no_defragmentation(value: bool) -> None:
    """Raise ValueError for `yes`, as a Redis without jemalloc does.  Our own table accepts `activedefrag yes`."""
    if value:
        raise ValueError(
            "Active defragmentation cannot be enabled: it requires a Redis server compiled with a modified Jemalloc "
            "like the one shipped by default with the Redis source distribution"
        )
