"""Readers who type the commands of the manual's pages, and compare the output with what the page shows."""

import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from lab import control
from lab.project.examples import servers_of
from mini_infra.servers import TABLE
from tests.manual.rig import FENCE, ROOT
from tests.waiting import until
from tooling.processes.child import our_program
from tooling.processes.redis import redis_server

SHELL_LINE = re.compile(r"^ *(\$|\S*bin/\w+|mini|make|sudo|pip|curl|kcat|redis-cli|python3?) \S", re.M)
LOOKS = re.compile(r"\S*mini (ps|events|\w+ (status|members|inspect|keys|get))\b[^;&|]*|cat \S+")
ADDRESS = re.compile(r"(?:localhost|127\.0\.0\.1)[: ]?(\d*)|(?:-p|--port|--node|--address) (\d+)")
PLAIN_CALL = re.compile(r"(?P<folder>\.venv/bin/)?mini (?P<words>([\w =:,./@+-]|'[^']*'|\"[\w ]*\")+)")
DEADLINE_S = 60


class Reader:
    """A reader's terminal in a folder where the lab runs.  At first, `mini` is there only as `.venv/bin/mini`."""

    needs_lab = True

    def __init__(self, folder):
        self.folder = folder
        self.ports = {}
        self.context = ""
        # No variable may lead a command to another server.
        kept = {name: value for name, value in os.environ.items() if not re.match("MINI_|AMQP_|RABBITMQ_|REDIS", name)}
        own = {"PYTHONPATH": str(ROOT), "PATH": f"{folder}/programs:{os.environ['PATH']}"}
        self.environment = {**kept, **own, "MINI_RATELIMIT_STORE_TIMEOUT_MS": "5000"}  # the machine may be busy
        self.program(".venv/bin/mini", f'exec "{sys.executable}" -m cli.main "$@"')
        self.put_mini_on_the_path(False)

    def put_mini_on_the_path(self, is_installed):
        missing = "echo 'mini: command not found'; exit 127"
        self.program("programs/mini", f'exec "{self.folder}/.venv/bin/mini" "$@"' if is_installed else missing)
        self.has_mini = is_installed

    def program(self, path, line):
        (file := self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"#!/bin/sh\n{line}\n")
        file.chmod(0o755)

    def start_lab(self):
        """Start all servers on ports that the kernel chooses."""
        said = self.shell(
            " ".join([".venv/bin/mini up -d", *(f"--port {row.name}=0" for row in TABLE if row.by_default)])
        )
        assert control.is_held(self.folder / "data"), said
        self.learn_ports()
        # These two print as they do on a terminal.  A later -p wins over the first.
        self.program("programs/redis-cli", f'exec {shutil.which("redis-cli")} -p {self.ports[6379]} --no-raw "$@"')
        self.program("programs/curl", f'exec {shutil.which("curl")} --silent --show-error --noproxy "*" "$@"')

    def learn_ports(self):
        """Learn which default port each of the lab's ports replaces."""
        nodes = control.ask(self.folder / "data", "ps")["servers"]
        for row in TABLE:
            for index, node in enumerate(node for node in nodes if node["server"] == row.name):
                self.ports[row.port + index * row.ports_each] = node["port"]
                self.ports |= {first + index: node["other_ports"][name] for name, first in row.further}

    def shell(self, line):
        """Return what a line prints, without what a faster machine would not say.

        That is why `mini kafka` waits, and the seconds that redis-cli prints after a slow command.
        """
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "stdin": subprocess.DEVNULL, "text": True}
        ended = subprocess.run(self.words_of(line), cwd=self.folder, env=self.environment, timeout=120, **output)
        return re.sub(r"(?m)^(Waiting: .*|\(\d+\.\d\ds\))\n", "", ended.stdout)

    def words_of(self, line):
        """Return the command that runs a line.  A plain call of `mini` gets no shell, so that it can be forked."""
        call = PLAIN_CALL.fullmatch(line)
        if call and (self.has_mini or call["folder"]):
            return our_program("cli.main", *shlex.split(call["words"]))
        return ["sh", "-c", line]

    def with_own_ports(self, text):
        text = text.replace("localhost", "127.0.0.1")
        return re.sub(r"\b\d{4,5}\b", lambda number: str(self.ports.get(int(number[0]), number[0])), text)

    def line_of(self, command):
        """Return what is typed for a command of a page."""
        line = self.with_own_ports(command).replace("--context ...", f"--context {self.context}")
        for found in ADDRESS.finditer(line):
            assert int(found[1] or found[2] or 0) in self.ports.values(), (
                f"`{command}` names a port that is not the lab's"
            )
        return line

    def follow(self, command, shown):
        """Type a command, and check that it prints what is shown."""
        line = self.line_of(command)
        wanted = [f"...{event}..." for event in shown.splitlines()] if "mini events" in command else [shown]
        patterns = [pattern_of(self.with_own_ports(text)) for text in wanted]
        began = time.monotonic()
        deadline = began + (DEADLINE_S if LOOKS.fullmatch(command) else 0)
        while True:
            if self.needs_lab:
                assert control.is_held(self.folder / "data"), "without the lab, `mini` would use the default ports"
            printed = self.shell(line)
            if all(re.fullmatch(pattern, "".join(printed.split())) for pattern in patterns):
                break
            assert time.monotonic() < deadline, f"$ {command}\nprinted:\n{printed}\nbut the tour shows:\n{shown}"
            pause_since(began)
        self.context = [self.context, *re.findall(r"--context (\S+)", printed)][-1]


class Learner(Reader):
    """A reader who has activated the virtual environment."""

    def __init__(self, folder):
        super().__init__(folder)
        self.put_mini_on_the_path(True)
        self.program("programs/python", f'exec "{sys.executable}" "$@"')
        self.program("programs/curl", f'exec {shutil.which("curl")} --silent --show-error --noproxy "*" "$@"')

    def type(self, command, comment, shown):
        if command.startswith("mini up "):
            return self.start(command, shown)
        if command.startswith("mini example "):
            return self.start_example(command, shown)
        lacks_port = re.search(r"redis-cli(?!.* (-p|--cluster) )", command)
        assert not lacks_port, "without a port, it could reach the reader's own Redis"
        began = time.monotonic()
        deadline = began + (DEADLINE_S if "again" in comment else 0)
        while True:
            try:
                return self.follow(command, shown)
            except AssertionError:
                if time.monotonic() > deadline:
                    raise
            pause_since(began)

    def start(self, command, shown):
        """Start servers on ports that the kernel chooses, and check what that prints."""
        printed = self.shell(" ".join([command, "--port page=0", *(f"--port {row.name}=0" for row in TABLE)]))
        assert control.is_held(self.folder / "data"), printed
        self.learn_ports()
        self.program("programs/redis-cli", f'exec {shutil.which("redis-cli")} --no-raw "$@"')
        assert re.fullmatch(pattern_of(self.with_own_ports(shown or "...")), "".join(printed.split())), printed

    def start_example(self, command, shown):
        """Start an application as `start` does, or add it to the lab.  Learn the ports of its processes too."""
        servers = servers_of(command.split()[2])
        printed = self.shell(" ".join([command, "--port page=0", *(f"--port {each.name}=0" for each in servers)]))
        assert control.is_held(self.folder / "data"), printed
        self.learn_ports()
        nodes = control.ask(self.folder / "data", "ps")["servers"]
        for server in servers:
            if server.is_application:
                ports = [node["port"] for node in nodes if node["server"] == server.name]
                self.ports |= dict(enumerate(ports, server.port))
        self.program("programs/redis-cli", f'exec {shutil.which("redis-cli")} --no-raw "$@"')
        assert re.fullmatch(pattern_of(self.with_own_ports(shown)), "".join(printed.split())), printed


def pause_since(began):
    """Pause before a command is typed again.  Each try starts a program, so a long wait tries less often."""
    waited_s = time.monotonic() - began
    time.sleep(min(max(0.2, waited_s / 3), 1))


def pattern_of(shown):
    """Return the regular expression for output that a tour shows.  It matches text without blanks and line ends."""
    return ".*".join(re.escape("".join(part.split())) for part in re.split(r"(?:\.\.\.\s*)+", shown))


def steps_of(session):
    """Yield each command of a console block with its comment and its output."""
    before, *steps = re.split(r"^\$ ", session, flags=re.M)
    assert steps and not before, "a session begins with `$ `"
    for step in steps:
        line, _, shown = step.replace("\\\n", "").partition("\n")
        command, _, comment = line.partition("  # ")
        if command.endswith("<<EOF"):
            document, _, shown = shown.partition("\nEOF\n")
            command = f"{command}\n{document}\nEOF"
        yield command.strip(), comment, shown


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
        line = command.replace(f"--port {port}", "--port 0")
        log = self.folder / f"programs/{port}.log"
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
