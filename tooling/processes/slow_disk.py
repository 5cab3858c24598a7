"""A slow disk for child processes, ours and the real servers: slow_disk.c is preloaded, and delays each fsync.

    with slow_disk(delay_ms=4, stall_file=stall), mini_redis("--appendonly", "yes") as peer:
        stall.touch()       # no fsync of the server returns
        stall.unlink()      # they go on

This is a delay, and not a real device.  Reads and writes stay fast, the delay does not grow with the data, and the
delays of concurrent fsyncs overlap.  It needs Linux and a C compiler.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tooling.compiler import compiled

SOURCE = Path(__file__).with_suffix(".c")


def slow_disk_variables(delay_ms: float = 0, stall_file: Path | None = None) -> dict[str, str]:
    """Return the environment variables that give a program a slow disk.  Raises PeerMissing or ChildError.

    delay_ms     is added to each fsync and fdatasync
    stall_file   while this file exists, those calls wait
    """
    libraries = [str(compiled(SOURCE, shared=True)), os.environ.get("LD_PRELOAD")]
    return {
        "LD_PRELOAD": ":".join(filter(None, libraries)),
        "MINI_FSYNC_DELAY_US": str(round(1000 * delay_ms)),
        "MINI_FSYNC_STALL_FILE": str(stall_file.absolute()) if stall_file else "",
    }


@contextmanager
def slow_disk(delay_ms: float = 0, stall_file: Path | None = None) -> Iterator[None]:
    """Give a slow disk to each `Child` that is created in the block.  The arguments are those of `slow_disk_variables`.

    Such a child keeps its slow disk after the block, and also if it is restarted.  This process is not slowed down,
    and neither are the children of a fork server that runs already.
    """
    variables = slow_disk_variables(delay_ms, stall_file)
    before = {name: os.environ[name] for name in variables if name in os.environ}
    os.environ.update(variables)
    try:
        yield
    finally:
        for name in variables:
            del os.environ[name]
        os.environ.update(before)
