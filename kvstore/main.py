"""The program: from a command line to a running node, and to an exit code.  The real disk and clock are chosen here."""

import os
from collections.abc import Sequence
from random import Random

from durable.real_disk import RealDisk
from serving.clock import SystemClock
from serving.encodings import decode_utf8
from serving.garbage import collect_seldom
from serving.logs import LEVELS
from serving.program import Process, Program
from serving.program import main as run
from serving.reserved_files import reserve

from .options import OPTIONS, read_file
from .server import Server
from .typed_settings import KvSettings

USAGE = """Usage: mini kv start [kv.toml] [--option value ...]

  mini kv start --name n1 --http 8098 --resp 7001 --peer 7101
  mini kv start --name n2 --http 8099 --resp 7002 --peer 7102 --join 7101

One node of a key-value store after Amazon's Dynamo.  `mini kv cluster` starts
five.  Every option can also be set in the file (n_val = 3) or in the
environment (MINI_KV_N_VAL=3)."""
SWITCHES = ("--allow-mult", "--accept-data-loss")
RESERVED_FILES = 64
"""The descriptors that no client gets.  They are for new data files, and for the links to the other nodes."""


def build(process: Process[KvSettings]) -> Server:
    """Return the node of this process."""
    reserve.keep(RESERVED_FILES)
    return Server(process.settings, RealDisk(), SystemClock(), Random(), process.request_stop, place_of)


def place_of(folder: str) -> str:
    """Return the path and the inode of a folder.  A copy differs in at least one of them.  Raises OSError."""
    return f"{os.path.realpath(folder)} {os.stat(folder).st_ino}"


def normalised(argv: Sequence[str]) -> list[str]:
    """Return `argv` as `serving` reads it: the file first, no `--name=value`, and a value after each switch."""
    words: list[str] = []
    for word in argv:
        if word.startswith("--"):
            words += word.split("=", 1)
        else:
            words.append(word)

    # A file at the end moves to the front, unless it is the value of an option.
    if len(words) > 1 and words[-1].endswith(".toml"):
        previous = words[-2]
        is_value = previous.startswith("--") and previous not in SWITCHES
        if not is_value:
            words.insert(0, words.pop())

    # This goes backwards, so that an inserted word does not move those that are still to be looked at.
    for index in reversed(range(len(words))):
        has_value = index + 1 < len(words) and not words[index + 1].startswith("--")
        if words[index] in SWITCHES and not has_value:
            words.insert(index + 1, "true")
    return words


def main(argv: Sequence[str]) -> int:
    """Run a node as `argv` says, and return its exit code."""
    collect_seldom()
    return run(PROGRAM, normalised(argv))


PROGRAM = Program(
    name="kvstore",
    version="mini kvstore",
    usage=USAGE,
    table=OPTIONS,
    read_file=read_file,
    decode=decode_utf8,
    environment="MINI_KV_",
    build=build,
    log_level=lambda settings: LEVELS[settings.loglevel],
)
