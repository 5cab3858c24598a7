"""Runs one node of a server, and records it:  python -m ...node RUN_FOLDER NODE MODULE WORDS..."""

import asyncio
import os
import runpy
import sys
from collections.abc import Coroutine
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from pathlib import Path

import uvloop

from serving.config import Table

from .calls import untraced
from .effects import Sockets, watch_disk, watch_log, wrap
from .folder import BUILT_IN, Folder
from .settings import load_settings
from .steps import Recorder, RecordingLoop


def main(run_folder: str, node: str, module: str, *words: str) -> None:
    """Install the recorder, and run `module` as `python -m` does."""
    folder = Folder(Path(run_folder))
    recorder = Recorder(folder, node)

    def run(_original: object, program: Coroutine[None, None, object]) -> object:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            return runner.run(program)

    wrap(uvloop, "new_event_loop", lambda _original: RecordingLoop(recorder))
    wrap(uvloop, "run", run)
    wrap(Table, "load", partial(load_settings, recorder))
    wrap(sys.modules["importlib._bootstrap"], "_find_and_load", untraced)  # a late import is no part of a request
    Sockets(recorder).watch_all(folder)
    watch_disk(recorder)
    watch_log(recorder, "event")
    os.register_at_fork(after_in_child=lambda: sys.settrace(None))  # Redis forks to write a snapshot
    sys.argv = [module, *words]
    is_built_in_bucket = folder.has(BUILT_IN) and node == "ratelimit" and "memory" in words
    with _plain_limiters(recorder) if is_built_in_bucket else nullcontext():
        runpy.run_module(module, run_name="__main__", alter_sys=True)


def _plain_limiters(recorder: Recorder) -> AbstractContextManager[None]:
    """Let the limiter run the book's rules.  A user's own trace does not, because their headers can differ."""
    from ...exercises.ratelimit.plain_path import plain_path  # only now, because no other server needs it

    recorder.note("changed setting", "token_bucket = plain.take_token, so that the rule of the book runs")
    return plain_path()


if __name__ == "__main__":
    main(*sys.argv[1:])
