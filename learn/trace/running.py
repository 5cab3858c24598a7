"""Runs a command beside recorded servers, by way of `mini run`."""

import signal
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from lab.run.command import run, say
from tooling.processes.child import our_program, python_path

from .catalogue import DEPENDENCIES, FILES, BuiltIn
from .record.folder import Folder

INTERRUPTED = 128 + signal.SIGINT


class Recorded(NamedTuple):
    exit_code: int
    files: Mapping[str, bytes]  # empty if the servers did not start, or if Ctrl-C has ended a built-in trace


def record(wanted: Mapping[str, object], command: Sequence[str], is_built_in: bool = False) -> Recorded:
    """Run `command`, and return the recording.  Nothing of it is left on the disk.

    wanted        fields of `lab.run.plan.Wanted`
    is_built_in   whether the command is one of clients/, which calls `Folder.begin` itself
    """
    files: dict[str, bytes] = {}

    @contextmanager
    def recording(run_folder: Path) -> Iterator[None]:
        folder = Folder(run_folder)
        say("recording ...")
        if not is_built_in:
            folder.begin()
        yield
        with suppress(FileNotFoundError):  # the command has removed the run's folder
            files.update(folder.end())

    supervisor = "quiet_supervisor" if is_built_in else "supervisor"
    blocked = signal.pthread_sigmask(signal.SIG_BLOCK, [])
    exit_code = run({"redis_server": False, **wanted}, command, f"{__package__}.record.{supervisor}", recording)
    signal.pthread_sigmask(signal.SIG_SETMASK, blocked)  # `run` leaves Ctrl-C blocked, but we have a page to write
    return Recorded(exit_code, files)


def record_built_in(trace: BuiltIn) -> Recorded:
    """Run a built-in trace.  It ignores the user's mini.toml, and lets the kernel choose all ports."""
    tables = {**(trace.beside or DEPENDENCIES), trace.server: trace.toml}
    command = ["env", f"PYTHONPATH={python_path()}", *our_program(f"{__package__}.clients", trace.server, trace.name)]
    with tempfile.TemporaryDirectory() as folder:
        project = Path(folder, "mini.toml")
        project.write_text("".join(f"[{name}]\nport = 0\n{lines}\n" for name, lines in tables.items()))
        for name, content in FILES.items():
            Path(folder, name).write_text(content)
        recorded = record({"names": [trace.server], "files": [str(project)]}, command, is_built_in=True)
    if recorded.exit_code == INTERRUPTED:  # half of the story would not show what its introduction says
        return Recorded(INTERRUPTED, {})
    return recorded
