"""Starts a worker for one test file, and sends it runs.

Requests and outcomes are lines of JSON on a socket pair, so standard input and output stay free for a debugger.
"""

import json
import socket
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

import pytest

from mini_infra.testing.simulating.runs import Outcome, Run

PROGRAM = """
import sys
with open(sys.argv[2], "rb") as file:
    exec(compile(file.read(), file.name, "exec"), hashes := {"__name__": "hashes"})
hashes["install"]()
import json
order = json.loads(sys.argv[1])
sys.path[:] = order.pop("path")
from mini_infra.testing.simulating import clocks
clocks.install()
from mini_infra.testing.simulating import worker
worker.main(**order)
"""
HASHES = Path(__file__).with_name("hashes.py")
"""The worker runs this file by its path, because an import would first load its package and many others."""
OTHER_PLUGINS = {"numprocesses": "-n0", "cov_append": "--cov-append"}
"""For an option of another plugin, the worker's argument: xdist starts no processes, and pytest-cov erases no data."""


class Link:
    """A worker process.  It gets the arguments, the environment and the import path with which pytest has begun."""

    def __init__(
        self, config: pytest.Config, file: Path, folder: Path, environment: dict[str, str], path: list[str]
    ) -> None:
        self._folder = Path(tempfile.mkdtemp(dir=folder))
        is_replay = config.option.mini_replay is not None
        added = [word for option, word in OTHER_PLUGINS.items() if hasattr(config.option, option)]
        arguments = [*(str(word) for word in config.invocation_params.args if word != "--"), *added]

        # The simulated network has no proxy, and outside a replay nobody could answer a debugger.
        environment = {name: value for name, value in environment.items() if not name.lower().endswith("_proxy")}
        environment |= {"PYTHONHASHSEED": "0"} | ({} if is_replay else {"PYTHONBREAKPOINT": "0"})
        ours, theirs = socket.socketpair()
        order = {"file": str(file), "folder": str(self._folder), "channel": theirs.fileno(), "path": path}
        with ours, theirs, open(self._folder / "printed", "ab") as printed:
            self._channel = ours.makefile("rwb")
            self._process = subprocess.Popen(
                [sys.executable, "-P", "-u", "-c", PROGRAM, json.dumps({**order, "arguments": arguments}), HASHES],
                stdin=None if is_replay else subprocess.DEVNULL,
                stdout=None if is_replay else printed,
                stderr=None if is_replay else printed,
                cwd=config.invocation_params.dir,
                env=environment,
                pass_fds=[theirs.fileno()],
            )

    @property
    def is_open(self) -> bool:
        return self._process.poll() is None

    def ask(self, test: str, run: Run) -> Outcome:
        """Let the worker carry out one run of a test, and return its outcome."""
        line = b""
        file = self._folder / "printed"
        try:
            with suppress(ConnectionError):
                self._channel.write(json.dumps([test, *run]).encode() + b"\n")
                self._channel.flush()
                line = self._channel.readline()
        finally:
            if not line:  # also after Ctrl-C or a test's timeout: the next test must not get this one's outcome
                self.close()
        printed = file.read_text(errors="replace")
        file.write_bytes(b"")
        if not line:
            return Outcome("refused", f"The process that runs simulated tests has ended.\n{printed}")
        return Outcome(*json.loads(line))._replace(printed=printed)

    def close(self) -> None:
        """End the worker.  A run that is under way notices that, and ends too."""
        self._process.kill()
        self._process.wait()
        with suppress(OSError):
            self._channel.close()
