"""A project folder in which a test types commands of `mini`."""

import json
import shlex

import pytest
from click.testing import CliRunner

from cli.main import main


class Terminal:
    def run(self, line):
        """Return the result of a command, whether it fails or not."""
        return CliRunner().invoke(main, shlex.split(line), catch_exceptions=False)

    def __call__(self, line):
        """Return the output of a command that must succeed."""
        result = self.run(line)
        assert result.exit_code == 0, result.output
        return result.stdout

    def refusal(self, line):
        """Return the message of a command that must fail."""
        result = self.run(line)
        assert result.exit_code, result.output
        return result.stderr

    def rows(self, line="ps"):
        return {row["name"]: row for row in json.loads(self(f"{line} --json"))}

    def events(self, names=""):
        return [json.loads(line) for line in self(f"events --json {names}").splitlines()]


@pytest.fixture
def mini(tmp_path, monkeypatch):
    """A terminal in an empty folder.  The labs below that folder are stopped afterwards."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("MINI_DATA", raising=False)
    terminal = Terminal()
    yield terminal
    for lock in tmp_path.rglob("lab.lock"):
        terminal.run(f"down --data {lock.parent}")
