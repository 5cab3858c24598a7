"""Runs one node of a server, and records it:  python -m ...node RUN_FOLDER NODE MODULE WORDS..."""

import asyncio
import os
import runpy
import sys
from collections.abc import Coroutine
from functools import partial
from pathlib import Path

import uvloop

from serving.config import Table

from .calls import untraced
from .effects import Sockets, watch_disk, watch_log, wrap
from .folder import Folder
from .settings import load_settings
from .steps import Recorder, RecordingLoop


def main(run_folder: str, node: str, module: str, *words: str) -> None:
    """Install the recorder, and run `module` as `python -m` does."""
    recorder = Recorder(Folder(Path(run_folder)), node)

    def run(_original: object, program: Coroutine[None, None, object]) -> object:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            return runner.run(program)

    wrap(uvloop, "new_event_loop", lambda _original: RecordingLoop(recorder))
    wrap(uvloop, "run", run)
    wrap(Table, "load", partial(load_settings, recorder))
    wrap(sys.modules["importlib._bootstrap"], "_find_and_load", untraced)  # a late import is no part of a request
    Sockets(recorder).watch_all()
    watch_disk(recorder)
    watch_log(recorder, "event")
    os.register_at_fork(after_in_child=lambda: sys.settrace(None))  # Redis forks to write a snapshot
    sys.argv = [module, *words]
    runpy.run_module(module, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
