"""Runs one node of a server, and records it:  python -m ...node RUN_FOLDER NODE MODULE WORDS..."""

import asyncio
import os
import runpy
import sys
from collections.abc import Callable, Coroutine, Iterable
from functools import partial
from itertools import chain
from pathlib import Path
from typing import NamedTuple

import uvloop

from serving.config import Given, Settings, Table

from ..values import encoded
from .effects import Sockets, watch_disk, watch_log, wrap
from .folder import Folder
from .steps import Recorder, RecordingLoop

PLAIN = "so that the plain path runs"
SLOW = "because traced code is slower"


class Change(NamedTuple):
    """A setting that differs under tracing, in each server that has it."""

    name: str
    value: bool | float
    reason: str


CHANGES = (
    Change("fast-paths", False, PLAIN),
    Change("fast_paths", False, PLAIN),
    Change("mini.fast.paths", False, PLAIN),
    Change("slowlog-log-slower-than", 1_000_000, SLOW),
    Change("store-timeout-ms", 1000, SLOW),
    Change("controller.quorum.election.timeout.ms", 1500, SLOW),
    Change("broker.session.timeout.ms", 5000, SLOW),
    Change("gossip-interval", 1.0, SLOW),
)


def load_settings(
    recorder: Recorder, load: Callable[..., Settings], table: Table, *sources: Iterable[Given]
) -> Settings:
    """Load a server's settings with the CHANGES.  A limit that the user has set stays as it is."""
    given = list(chain(*sources))
    for setting in given:
        recorder.note("setting", setting.name, data=encoded(" ".join(setting.words)))  # to find its passwords
    chosen = [table.find(setting.name) for setting in given]
    for name, value, reason in CHANGES:
        option = table.find(name)
        if option and option.name == name and (reason == PLAIN or option not in chosen):
            text = option.kind.text(value)
            given.append(Given(name, [text], "mini trace"))
            recorder.note("changed setting", f"{name} = {text}, {reason}")
    return load(table, given)


def main(run_folder: str, node: str, module: str, *words: str) -> None:
    """Install the recorder, and run `module` as `python -m` does."""
    recorder = Recorder(Folder(Path(run_folder)), node)

    def run(_original: object, program: Coroutine[None, None, object]) -> object:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            return runner.run(program)

    wrap(uvloop, "new_event_loop", lambda _original: RecordingLoop(recorder))
    wrap(uvloop, "run", run)
    wrap(Table, "load", partial(load_settings, recorder))
    Sockets(recorder).watch_all()
    watch_disk(recorder)
    watch_log(recorder, "event")
    os.register_at_fork(after_in_child=lambda: sys.settrace(None))  # Redis forks to write a snapshot
    sys.argv = [module, *words]
    runpy.run_module(module, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
