"""The test's side of imitation.py: a server in a new Python, with its own standard output, standard error and exit code."""

import pickle
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.waiting import until
from tooling.processes.child import environment, reserved_port

IMITATION = Path(__file__).with_name("imitation.py")


class Machine:
    """Runs the server of a row of the table in `folder`, with the planted bugs `changes`.

    output, errors    the files that get the server's standard output and its standard error
    """

    def __init__(self, row, folder, changes=()):
        self.row = row
        self.folder = folder
        self.output = folder / "output"
        self.errors = folder / "errors"
        self.process = None
        self._changes = changes

    @contextmanager
    def running(self, settings=(), *, syncs_folders=True, files_max=None, output=None):
        """Yield the server's fixture, which only knows its addresses.  In the end, demand a graceful shutdown."""
        ready = self.folder / "ready"
        differences = self.folder / "differences"
        differences.write_bytes(pickle.dumps((syncs_folders, files_max, self._changes)))
        variables = environment()
        del variables["PYTHONUNBUFFERED"]  # a user's standard output has a buffer

        with ExitStack() as stack:
            server = self.row.fixture(dict(settings))
            stack.callback(server.close)
            if self.row.name == "lb":
                server.settings["backend"] = f"127.0.0.1:{reserved_port(stack)}"
            server.folder = self.folder / "data"
            server.folder.mkdir(exist_ok=True)
            arguments = [differences, server.package, *server._arguments(), "--ready-file", ready]
            self.process = subprocess.Popen(
                [sys.executable, "-P", IMITATION, *arguments],
                stdin=subprocess.DEVNULL,
                stdout=output or stack.enter_context(self.output.open("w")),
                stderr=stack.enter_context(self.errors.open("w")),
                env=variables,
            )
            stack.callback(self.process.wait)
            stack.callback(self.process.kill)

            until(lambda: ready.exists() or self.process.poll() is not None)
            assert self.process.poll() is None, f"the server does not start: {self._printed()}"
            yield server
            self.process.terminate()
            code = self.process.wait(60)
            assert code == 0, f"the exit code is {code}: {self._printed()}"

    def _printed(self):
        return "".join(path.read_text()[-2000:] for path in (self.output, self.errors) if path.exists())
