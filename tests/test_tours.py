"""Every tour, typed word by word beside one running `mini up`.

Each block of shell commands in a tour has one of these comments above it:

    <!-- run: up -->            every `$ ` line goes to a shell, and must print what follows it up to the next `$ `
    <!-- not run: REASON -->

In the output that a tour shows, `...` stands for any text, and blanks and line ends are not compared.  In a command,
`--context ...` stands for the context that was printed last.  The lab's ports are put in place of the default ones, so
other programs may have those.  A command that only looks is repeated until it prints what is shown.  The lines of
`mini events` may come in any order, because the nodes run at the same time.
"""

import os
import re
import shutil
import subprocess
import sys
import time

import pytest

from lab.up import control
from mini_infra.servers import FIXTURES, TABLE
from tests.test_readmes import FENCE, PAGES, ROOT, name_of

PACKAGES = ("miniredis", "minikafka", "minirabbit", "kvstore", "lb", "ratelimit", "lab")
TOURS = [ROOT / "README.md", *(ROOT / package / "README.md" for package in PACKAGES)]
SHELL_LINE = re.compile(r"^ *(\$|\S*bin/\w+|mini|make|sudo|pip|curl|kcat|redis-cli|python3?) \S", re.M)
LOOKS = re.compile(r"\S*mini (ps|events|\w+ (status|members|inspect|keys|get))\b[^;&|]*")
ADDRESS = re.compile(r"(?:localhost|127\.0\.0\.1)[: ]?(\d*)|(?:-p|--port|--node|--address) (\d+)")
LAB_NAMED = re.compile(r"^Using \S+ of the lab in .*\n", re.M)
DEADLINE_S = 60


class Reader:
    """A reader's terminal in a folder where the lab runs.  At first, `mini` is there only as `.venv/bin/mini`."""

    needs_lab = True

    def __init__(self, folder):
        self.folder, self.ports, self.context = folder, {}, ""
        # No variable may lead a command to another server.
        kept = {name: value for name, value in os.environ.items() if not re.match("MINI_|AMQP_|RABBITMQ_|REDIS", name)}
        own = {"PYTHONPATH": str(ROOT), "PATH": f"{folder}/programs:{os.environ['PATH']}"}
        self.environment = {**kept, **own, "MINI_RATELIMIT_STORE_TIMEOUT_MS": "5000"}  # the machine may be busy
        self.program(".venv/bin/mini", f'exec "{sys.executable}" -m cli.main "$@"')
        self.put_mini_on_the_path(False)

    def put_mini_on_the_path(self, is_installed):
        missing = "echo 'mini: command not found'; exit 127"
        self.program("programs/mini", f'exec "{self.folder}/.venv/bin/mini" "$@"' if is_installed else missing)

    def program(self, path, line):
        (file := self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"#!/bin/sh\n{line}\n")
        file.chmod(0o755)

    def start_lab(self):
        """Start all servers on ports that the kernel chooses, and learn which default port each of them replaces."""
        said = self.shell(
            " ".join([".venv/bin/mini up -d", *(f"--port {row.name}=0" for row in TABLE if row.by_default)])
        )
        assert control.is_held(self.folder / "data"), said
        nodes = control.ask(self.folder / "data", "ps")["servers"]
        for row in TABLE:
            for index, node in enumerate(node for node in nodes if node["server"] == row.name):
                self.ports[row.port + index * row.ports_each] = node["port"]
                self.ports |= {first + index: node["other_ports"][name] for name, first in row.further}
        # These two print as they do on a terminal.  A later -p wins over the first.
        self.program("programs/redis-cli", f'exec {shutil.which("redis-cli")} -p {self.ports[6379]} --no-raw "$@"')
        self.program("programs/curl", f'exec {shutil.which("curl")} --silent --show-error --noproxy "*" "$@"')

    def shell(self, line):
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "stdin": subprocess.DEVNULL, "text": True}
        return subprocess.run(line, shell=True, cwd=self.folder, env=self.environment, timeout=120, **output).stdout

    def with_own_ports(self, text):
        text = text.replace("localhost", "127.0.0.1")
        return re.sub(r"\b\d{4,5}\b", lambda number: str(self.ports.get(int(number[0]), number[0])), text)

    def follow(self, command, shown):
        """Type a command, and check that it prints what is shown."""
        line = self.with_own_ports(command).replace("--context ...", f"--context {self.context}")
        for found in ADDRESS.finditer(line):
            assert int(found[1] or found[2] or 0) in self.ports.values(), (
                f"`{command}` names a port that is not the lab's"
            )
        wanted = [f"...{event}..." for event in shown.splitlines()] if "mini events" in command else [shown]
        patterns = [pattern_of(self.with_own_ports(text)) for text in wanted]
        deadline = time.monotonic() + (DEADLINE_S if LOOKS.fullmatch(command) else 0)
        while True:
            if self.needs_lab:
                assert control.is_held(self.folder / "data"), "without the lab, `mini` would use the default ports"
            printed = LAB_NAMED.sub("", self.shell(line))
            if all(re.fullmatch(pattern, "".join(printed.split())) for pattern in patterns):
                break
            assert time.monotonic() < deadline, f"$ {command}\nprinted:\n{printed}\nbut the tour shows:\n{shown}"
        self.context = [self.context, *re.findall(r"--context (\S+)", printed)][-1]


def pattern_of(shown):
    """Return the regular expression for output that a tour shows.  It matches text without blanks and line ends."""
    return ".*".join(re.escape("".join(part.split())) for part in re.split(r"(?:\.\.\.\s*)+", shown))


@pytest.fixture(scope="module")
def reader(tmp_path_factory):
    reader = Reader(tmp_path_factory.mktemp("clone"))
    try:
        reader.start_lab()
        yield reader
    finally:
        reader.shell(".venv/bin/mini down")


def steps_of(session):
    """Yield each command of a console block with its comment and its output."""
    before, *steps = re.split(r"^\$ ", session, flags=re.M)
    assert steps and not before, "a session begins with `$ `"
    for step in steps:
        line, _, shown = step.replace("\\\n", "").partition("\n")
        command, _, comment = line.partition("  # ")
        yield command.strip(), comment, shown


def sessions_of(page):
    return [fence["body"] for fence in FENCE.finditer(page.read_text()) if fence["mark"] == "run: up"]


@pytest.mark.parametrize("page", [*TOURS[1:], ROOT / "docs/breaking.md"], ids=name_of)
def test_a_tour_needs_no_clone(page):
    assert not re.search(r"`make up`|\.venv/bin/mini", page.read_text())


def test_each_server_has_a_tour_that_is_run():
    assert len(PACKAGES) == len(FIXTURES) + 1  # one is the lab
    assert all(map(sessions_of, TOURS))


@pytest.mark.parametrize("page", TOURS, ids=name_of)
def test_each_block_of_commands_is_run_or_says_why_not(page):
    unmarked = [
        fence["body"].splitlines()[0]
        for fence in FENCE.finditer(page.read_text())
        if fence["language"] in ("console", "sh", "bash", "shell")
        or (not fence["language"] and SHELL_LINE.search(fence["body"]))
        if not re.fullmatch(r"run: up|not run: .{10,}", fence["mark"] or "")
    ]
    assert unmarked == []


@pytest.mark.slow
@pytest.mark.parametrize("page", list(filter(sessions_of, PAGES)), ids=name_of)
def test_a_tour_goes_as_shown(page, reader):
    reader.put_mini_on_the_path(page != ROOT / "README.md")  # only that page begins with a fresh clone
    for session in sessions_of(page):
        for command, _, shown in steps_of(session):
            reader.follow(command, shown)
    nodes = control.ask(reader.folder / "data", "ps")["servers"]
    assert [node["name"] for node in nodes if node["state"] != "running" or node["cut"]] == []
