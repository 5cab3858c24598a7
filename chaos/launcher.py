"""Runs a real server with a planted bug, for `mini chaos SERVER --bug NAME`.

    python -m chaos.launcher kafka ack-before-replication cli.main kafka start ...

The bug is applied in memory (planted.py), and then the usual program runs.  So the servers have no switch for a bug.
"""

import runpy
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from chaos.planted import bugs_of
from tooling.processes.child import LAUNCHER


@contextmanager
def planting(server: str, bug: str) -> Iterator[None]:
    """Let each `mini` process that is set up in this block have the bug, also after a restart."""
    token = LAUNCHER.set((__name__, server, bug))
    try:
        yield
    finally:
        LAUNCHER.reset(token)


def launch(server: str, bug: str, module: str, *arguments: str) -> None:
    """Apply the bug, and run `module` as `python -m` does."""
    sys.argv = [module, *arguments]
    with ExitStack() as stack:
        for change in bugs_of(server)[bug].changes:
            stack.enter_context(change.applied())
        runpy.run_module(module, run_name="__main__")


if __name__ == "__main__":
    launch(*sys.argv[1:])
