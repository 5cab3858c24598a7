"""How a test types commands of `mini`, and waits for a lab as a user does.

mini = Terminal()                                    in this process, and in its current folder
mini = Terminal(f"kafka {{}} --address {address}")   each line takes the place of the braces
mini = Terminal(folder=tmp_path)                     each command is a process of its own, in that folder
"""

import json
import shlex
import subprocess
from typing import NamedTuple

from click.testing import CliRunner

from cli.main import main
from tooling.processes.child import environment, our_program

DEADLINE_S = 180


class Ended(NamedTuple):
    """A command after its end."""

    exit_code: int
    stdout: str
    stderr: str

    @property
    def output(self):
        return self.stdout + self.stderr


class Terminal:
    def __init__(self, pattern="{}", *, folder=None, program=(), variables=None):
        """`program` are the words that start `mini` as a process.  `variables` are added to the environment."""
        self.pattern = pattern
        self.folder = folder
        self._program = program or our_program("cli.main")
        self._variables = variables or {}

    def run(self, line, given=""):
        """Type a command with this input, and return it after its end, whether it fails or not."""
        words = shlex.split(self.pattern.replace("{}", line))
        if self.folder is None:
            result = CliRunner().invoke(main, words, given, self._variables, catch_exceptions=False)
            return Ended(result.exit_code, result.stdout, result.stderr)
        process = subprocess.run(
            [*self._program, *words],
            input=given,
            cwd=self.folder,
            env=environment() | self._variables,
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
        )
        return Ended(process.returncode, process.stdout, process.stderr)

    def __call__(self, line, given=""):
        """Return the output of a command that must succeed."""
        ended = self.run(line, given)
        assert ended.exit_code == 0, ended
        return ended.stdout

    def refusal(self, line, exit_code=None):
        """Return the message of a command that must fail, and with this exit code if one is given."""
        ended = self.run(line)
        assert ended.exit_code != 0, ended
        assert exit_code in (None, ended.exit_code), ended
        return ended.stderr

    def json(self, line):
        return json.loads(self(f"{line} --json"))

    def rows(self, line="ps"):
        """Return the nodes that a command of the lab prints, by name."""
        return {row["name"]: row for row in self.json(line)}

    def events(self, names=""):
        return [json.loads(line) for line in self(f"events --json {names}").splitlines()]

    def wait(self, names=""):
        """Wait until these nodes, or all, accept clients, and return them by name.  The lab may still be starting."""
        return self.rows(f"wait --timeout {DEADLINE_S - 60} {names}")
