"""Every guide, followed from an empty folder.  Its reader has only the wheel and the page, so the page is the source.

    <!-- file: NAME -->       the block is written to that file
    <!-- edit: NAME -->       a `diff` block is applied to that file; a line that begins with `@@` separates two places
    <!-- run: guide -->       a console block, read as in test_tours.py; `mini`, `python` and `pytest` are on the PATH
    <!-- run: beside kafka -->  the same, beside the real `kafka` or `rabbit`: see clients/test_migration_guide.py
    <!-- not run: REASON -->

A block without a mark must be output.  Each command has a shell of its own, and some commands are special:

    $ mini up -d kafka                          starts a lab on ports that the kernel chooses; `mini down` must follow
    $ COMMAND  # ... again ...                  is repeated until it prints what is shown
    $ COMMAND --port 8001  # leave it running   runs in the background, in place of an earlier command with that port

In a file, `localhost:6379` becomes the lab's address.  If the lab has no such port, it becomes one that refuses connections.
"""

import os
import re
import socket
import subprocess
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from lab import control
from tests.manual.test_readmes import FENCE, PAGES, ROOT, name_of
from tests.manual.test_tours import DEADLINE_S, SHELL_LINE, Learner, pattern_of, steps_of
from tests.waiting import until
from tooling.processes.redis import redis_server

GUIDES = sorted(ROOT.glob("docs/guides/*.md"))
FOLLOWED = [page for page in PAGES if page in GUIDES or "<!-- run: guide -->" in page.read_text()]
"""A reference page may use these marks too."""


class GuideReader(Learner):
    needs_lab = False

    def __init__(self, folder):
        super().__init__(folder)
        self.environment = {name: value for name, value in self.environment.items() if not name.startswith("PYTEST_")}
        self.environment["PATH"] = f"{folder}/programs:{Path(sys.executable).parent}:{os.environ['PATH']}"
        self.files, self.servers = {}, {}
        self.peers = ExitStack()
        self.refusing = socket.socket()
        self.refusing.bind(("127.0.0.1", 0))

    def write(self, name, text):
        self.files[name] = text
        for port in re.findall(r"(?:localhost|127\.0\.0\.1):(\d{4,5})", text):
            self.ports.setdefault(int(port), self.refusing.getsockname()[1])
        (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / name).write_text(self.with_own_ports(text))

    def type(self, command, comment, shown):
        if "leave it running" in comment:
            return self.serve(command, shown)
        if command.startswith(("mini up ", "mini down")):
            self.needs_lab = command.startswith("mini up ")
        super().type(command, comment, shown)

    def serve(self, command, shown):
        """Start a server on port 0, and learn from its output which port it got."""
        port = int(re.search(r"--port (\d+)", command)[1])
        if command.startswith("redis-server "):  # it cannot listen on port 0
            directives = command.replace(f"--port {port}", "").split()[1:]
            self.ports[port] = self.peers.enter_context(redis_server(*directives)).port
            return
        self.stop(port)
        line, log = command.replace(f"--port {port}", "--port 0"), self.folder / f"programs/{port}.log"
        with log.open("w") as file:
            self.servers[port] = subprocess.Popen(
                f"exec env {self.with_own_ports(line)}",
                shell=True,
                cwd=self.folder,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
            )
        address = re.compile(r"http://127\.0\.0\.1:(\d+)\s")
        until(lambda: address.search(log.read_text()) or self.servers[port].poll() is not None, DEADLINE_S)
        printed = log.read_text()
        assert address.search(printed), printed
        self.ports[port] = int(address.search(printed)[1])
        assert re.fullmatch(pattern_of(self.with_own_ports(shown)), "".join(printed.split())), printed

    def stop(self, port):
        if server := self.servers.pop(port, None):
            server.kill()
            server.wait()

    def close(self):
        self.peers.close()
        for port in list(self.servers):
            self.stop(port)
        if control.is_held(self.folder / "data"):
            self.shell("mini down")
        self.refusing.close()


def edited(text, diff):
    """Return the text with a diff applied.  The old lines of each place must occur exactly once."""
    for place in filter(None, re.split(r"^@@.*\n", diff, flags=re.M)):
        old, new = ("".join(f"\n{line[1:]}" for line in place.splitlines() if line[:1] != sign) + "\n" for sign in "+-")
        assert f"\n{text}".count(old) == 1, f"these lines are not in the file exactly once:{old}"
        text = f"\n{text}".replace(old, new)[1:]
    return text


def test_a_diff_changes_whole_lines_in_one_place():
    assert edited("a\n\nb\nab\nc\n", "-a\n+A\n\n b\n@@\n c\n+d\n") == "A\n\nb\nab\nc\nd\n"
    with pytest.raises(AssertionError, match="exactly once"):
        edited("a\nb\na\n", "-a\n")


@pytest.mark.parametrize("guide", GUIDES, ids=name_of)
def test_each_block_of_a_guide_has_a_mark_or_is_output(guide):
    unmarked = [
        fence["body"].splitlines()[0]
        for fence in FENCE.finditer(guide.read_text())
        if fence["language"] not in ("", "text") or SHELL_LINE.search(fence["body"])
        if not re.fullmatch(
            r"(file|edit|from): \S+|run|prints|run: (guide|beside kafka|beside rabbit)|not run: .{10,}",
            fence["mark"] or "",
        )
    ]
    assert unmarked == []


def follow(guide, reader, mark="guide"):
    """Write the files of a guide, and type the console blocks that have this mark."""
    assert f"<!-- run: {mark} -->" in guide.read_text()
    for fence in FENCE.finditer(guide.read_text()):
        match (fence["mark"] or "").split(": "):
            case "file", name:
                reader.write(name, fence["body"])
            case "edit", name:
                reader.write(name, edited(reader.files[name], fence["body"]))
            case "run", found if found == mark:
                for step in steps_of(fence["body"]):
                    reader.type(*step)
    assert not reader.needs_lab, "a guide stops its lab with `mini down`"


@pytest.mark.slow
@pytest.mark.parametrize("guide", FOLLOWED, ids=name_of)
def test_a_guide_goes_as_shown(guide, tmp_path):
    with closing(GuideReader(tmp_path)) as reader:
        follow(guide, reader)
