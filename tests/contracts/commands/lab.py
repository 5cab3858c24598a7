"""A real lab, and commands that are typed beside it as processes, so that they have pipes, signals and exit codes."""

import os
import shlex
import signal
import subprocess
import tempfile
from contextlib import contextmanager, suppress

from cli.reporting import MAY_TAKE_EFFECT
from lab import control
from tests.forks.server import FORKING_ALL_NODES
from tests.terminal import Terminal
from tests.waiting import until
from tooling.processes.child import environment, our_program

DEADLINE_S = 120
CTRL_C_DEADLINE_S = 20
"""One Ctrl-C ends a command within seconds.  This allows for a busy machine, and is below the clients' own timeouts."""
NOT_INHERITED = ("AMQP_URL", "RABBITMQ_API", "MINI_LB_ADMIN_PORT", "MINI_DATA", "PYTHONUNBUFFERED")


class Command:
    """A running or ended command.  `output` is a file or a descriptor in place of the one that `stdout` reads."""

    def __init__(self, line, folder, output=None):
        self._files = [tempfile.TemporaryFile(dir=folder) for _ in range(2)]  # noqa: SIM115  `close` closes them
        self.line = line
        self._texts = {}  # of the closed files, for the report of a failed row
        python, *words = our_program("cli.main", *shlex.split(line))
        if output is not None:
            # Any option of Python rules out a fork (tests/forks), which would hide a failure of the last flush.
            words.insert(0, "-q")
        self.process = subprocess.Popen(
            [python, *words],
            cwd=folder,
            env={name: value for name, value in environment().items() if name not in NOT_INHERITED} | FORKING_ALL_NODES,
            stdin=subprocess.PIPE,
            stdout=self._files[0] if output is None else output,
            stderr=self._files[1],
        )

    def __repr__(self):
        return f"<mini {self.line}: exit code {self.exit_code}, stdout {self.stdout[-600:]!r}, stderr {self.stderr[-900:]!r}>"

    def _text(self, file):
        if file.closed:
            return self._texts[file]
        return os.pread(file.fileno(), os.fstat(file.fileno()).st_size, 0).decode(errors="replace")

    @property
    def stdout(self):
        return self._text(self._files[0])

    @property
    def stderr(self):
        return self._text(self._files[1])

    @property
    def exit_code(self):
        """The exit code, or None while the command runs."""
        return self.process.poll()

    @property
    def says_unknown(self):
        return MAY_TAKE_EFFECT in self.stderr

    def type(self, text):
        self.process.stdin.write(text.encode())
        self.process.stdin.flush()

    def until(self, condition):
        """Wait until `condition()` is true.  Fail if the command ends before."""
        until(lambda: condition() or self.exit_code is not None, DEADLINE_S)
        assert condition(), self

    def until_it_explains_its_wait(self):
        self.until(lambda: "Waiting: " in self.stderr)

    def end(self, deadline_s=DEADLINE_S):
        """End the input, and wait for the exit."""
        with suppress(BrokenPipeError):
            self.process.stdin.close()
        return self.wait(deadline_s)

    def wait(self, deadline_s=DEADLINE_S):
        """Wait for the exit, while the input stays open."""
        with suppress(subprocess.TimeoutExpired):
            self.process.wait(deadline_s)
        assert self.exit_code is not None, self
        assert "Traceback" not in self.stderr and "Exception ignored" not in self.stderr, self
        return self

    def interrupt(self):
        """Press Ctrl-C once, and wait for the exit."""
        self.process.send_signal(signal.SIGINT)
        return self.wait(CTRL_C_DEADLINE_S)

    def close(self):
        self.process.kill()
        self.process.wait()
        self._texts = {file: self._text(file) for file in self._files}
        for file in (self.process.stdin, *self._files):
            with suppress(BrokenPipeError):
                file.close()


class LabTerminal(Terminal):
    """A terminal beside a lab.  Its commands can also be watched and interrupted while they run."""

    def __init__(self, folder):
        super().__init__(folder=folder)
        self._commands = []

    def start(self, line, output=None):
        """Start `mini LINE`, and return it while it runs."""
        self._commands.append(Command(line, self.folder, output))
        return self._commands[-1]

    def run(self, line, given=""):
        """Return `mini LINE` after its end, whether it fails or not."""
        command = self.start(line)
        if given:
            command.type(given)
        return command.end()

    def into_full_output(self, line):
        """Return a command that has written to a full disk, after its end."""
        with open("/dev/full", "wb") as full:
            return self.start(line, full).end()

    def into_closed_output(self, line):
        """Return a command whose reader had gone, after its end."""
        reading, writing = os.pipe()
        os.close(reading)
        with open(writing, "wb") as pipe:
            return self.start(line, pipe).end()

    def nodes(self):
        """Return the rows of `mini ps`, by name."""
        return {row["name"]: row for row in control.ask(self.folder / "data", "ps")["servers"]}

    def port(self, node, other=""):
        row = self.nodes()[node]
        return row["other_ports"][other] if other else row["port"]

    def do(self, action, names="", **details):
        """Do what `mini ACTION NAMES` does, without the time that a new process takes.  A partition is "cut"."""
        answer = control.ask(self.folder / "data", action, names, **details)
        assert answer["ok"], answer["text"]

    def recover(self):
        """End the commands of a row, and its faults."""
        self.close_commands()
        nodes = self.nodes()
        if any(row.get("cut") or row.get("slow_ms") for row in nodes.values()):
            self("heal")
        for state, verb in (("paused", "resume"), ("stopped", "start")):
            if names := [name for name, row in nodes.items() if row["state"] == state]:
                self(f"{verb} {' '.join(names)}")
        if any(row["state"] != "running" for row in nodes.values()):
            self.wait()

    def close_commands(self):
        while self._commands:
            self._commands.pop().close()


@contextmanager
def running_lab(folder, servers, project=""):
    """Run `mini up SERVERS` in `folder` on free ports, and yield it."""
    lab = LabTerminal(folder)
    if project:
        (folder / "mini.toml").write_text(project)
    ports = " ".join(f"--port {name}=0" for name in (*servers, "page"))
    try:
        lab(f"up -d {ports} {' '.join(servers)}")
        yield lab
    finally:
        lab.close_commands()
        lab.run("down")
        lab.close_commands()
