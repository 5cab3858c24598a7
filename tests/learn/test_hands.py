"""The console sessions of the chapters, typed word by word.  Each chapter starts a lab of its own, on free ports.

A session is a `console` block under `<!-- run: own lab -->`.  It is read as in tests/test_tours.py, with these additions:

    $ mini up -d kafka             the first command of a chapter; its last one is `mini down`
    $ COMMAND  # ... again ...     a command with the word "again" in its comment is repeated until it prints what is shown
    $ python ...                   the Python of the tests, which has the client libraries
"""

import re
import shutil
import sys
import time

import pytest

from lab.up import control
from mini_infra.servers import TABLE
from tests.test_readmes import FENCE, ROOT
from tests.test_tours import DEADLINE_S, Reader, pattern_of

CHAPTERS = sorted(ROOT.glob("learn/[0-9]-*.md"))


class Learner(Reader):
    """A reader who has activated the virtual environment."""

    def __init__(self, folder):
        super().__init__(folder)
        self.program("programs/mini", f'exec "{sys.executable}" -m cli.main "$@"')
        self.program("programs/python", f'exec "{sys.executable}" "$@"')
        self.program("programs/curl", f'exec {shutil.which("curl")} --silent --show-error --noproxy "*" "$@"')

    def type(self, command, comment, shown):
        if command.startswith("mini up "):
            return self.start(command, shown)
        assert not re.search(r"redis-cli(?!.* -p )", command), "without a port, it could reach the reader's own Redis"
        deadline = time.monotonic() + (DEADLINE_S if "again" in comment else 0)
        while True:
            try:
                return self.follow(command, shown)
            except AssertionError:
                if time.monotonic() > deadline:
                    raise
            time.sleep(0.2)

    def start(self, command, shown):
        """Start servers on ports that the kernel chooses, and learn which default port each of them replaces."""
        printed = self.shell(" ".join([command, "--port page=0", *(f"--port {row.name}=0" for row in TABLE)]))
        assert control.is_held(self.folder / "data"), printed
        nodes = control.ask(self.folder / "data", "ps")["servers"]
        for row in TABLE:
            for index, node in enumerate(node for node in nodes if node["server"] == row.name):
                self.ports[row.port + index * row.ports_each] = node["port"]
                self.ports |= {first + index: node["other_ports"][name] for name, first in row.further}
        self.program("programs/redis-cli", f'exec {shutil.which("redis-cli")} --no-raw "$@"')
        assert re.fullmatch(pattern_of(self.with_own_ports(shown or "...")), "".join(printed.split())), printed


def steps_of(chapter):
    """Return each command of a chapter's sessions with its comment and its output."""
    sessions = [fence["body"] for fence in FENCE.finditer(chapter.read_text()) if fence["mark"] == "run: own lab"]
    steps = [step.replace("\\\n", "").partition("\n") for step in re.split(r"^\$ ", "".join(sessions), flags=re.M)[1:]]
    return [(line.partition("  # ")[0].strip(), line.partition("  # ")[2], shown) for line, _, shown in steps]


@pytest.mark.slow
@pytest.mark.parametrize("chapter", list(filter(steps_of, CHAPTERS)), ids=lambda path: path.name)
def test_the_sessions_of_a_chapter_go_as_shown(chapter, tmp_path):
    learner = Learner(tmp_path)
    try:
        for step in steps_of(chapter):
            learner.type(*step)
        assert not control.is_held(tmp_path / "data"), "the last command is `mini down`"
    finally:
        learner.shell("mini down")
