"""The supervisor behind `mini up`, which runs each server as a child process.

    Supervisor ── take the data folder ── start each, wait until it answers ── print where to connect
        │
        ├── watch: a child that ends by itself is reported with the last lines of its log, and left for you to look at
        ├── control socket: `mini ps`, `mini kill NAME` and the others, from a second terminal (control.py)
        └── Ctrl-C, SIGTERM or `mini down`: SIGTERM to each child, ten seconds, then SIGKILL; a second Ctrl-C does not wait

A server that dies is not restarted, because its death is what the user wants to watch.  Supervisors for production,
such as systemd and Kubernetes, restart it with backoff.

Next: servers.py is the table of what is started, and child.py holds one process.
"""

import asyncio
import os
import shlex
import signal
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

from lab.processes.child import POLL_S, PORT_TAKEN, Child, ChildError, free_ports
from lab.up import control
from lab.up.overview import mini
from lab.up.overview import table as table
from lab.up.servers import SERVERS, Server

STOP_DEADLINE_S = 10.0
WATCH_S = 0.1


class Refused(Exception):
    """A request on the control socket cannot be carried out now.  The text says why."""


@dataclass
class Member:
    """One process of a server in the table."""

    name: str
    server: Server
    port: int
    child: Child
    further: Mapping[str, int] = field(default_factory=dict)  # its other ports by name
    expected: bool = True  # False after `mini stop` or `mini kill`, so that its end is not reported
    ready: bool = False  # whether it has answered since its last start

    def row(self) -> dict[str, Any]:
        """Return what `mini ps` shows of this process."""
        return {
            "name": self.name,
            "server": self.server.name,
            "state": "starting" if self.child.state == "running" and not self.ready else self.child.state,
            "port": self.port,
            "other_ports": dict(self.further),
            "address": f"127.0.0.1:{self.port}",
            "pid": self.child.pid if self.child.running else None,
            "connect": self.server.connect.format(port=self.port, **self.further),
        }


class Supervisor:
    """The servers in one data folder.  `ports` overrides the ports of the table, and 0 lets the kernel choose."""

    def __init__(
        self,
        data: Path,
        servers: Sequence[Server] = SERVERS,
        ports: Mapping[str, int] | None = None,
        say: Callable[[str], None] = print,
    ) -> None:
        self.data, self.say = data, say
        self._ports = dict(ports or {})
        self._servers = servers
        self.members: dict[str, Member] = {}
        self._ending = asyncio.Event()
        self._hurried = self._started = False
        self._busy = asyncio.Lock()  # one request from the second terminal at a time

    async def run(self) -> int:
        """Start, watch and stop the servers, and return the exit code.  Raises AlreadyRunning, OSError."""
        with os.fdopen(control.hold(self.data), "rb"):  # closing the lock releases the folder
            self._hear_signals()
            listening = await control.serve(self.data, self.act)
            try:
                async with self._busy:
                    healthy = await self._start_all()
                if healthy and not self._ending.is_set():
                    self._started = True
                    self.say("\n".join(["", *table(self._rows()), "", self._farewell()]))
                    await self._watch()
                return 0 if healthy else 1
            finally:
                self._ending.set()
                await self._stop_all()
                listening.close()
                (self.data / control.SOCKET).unlink(missing_ok=True)

    def end(self) -> None:
        """Handle Ctrl-C.  The first call stops the servers in order, and a second one kills them."""
        self._hurried = self._ending.is_set()
        self._ending.set()

    def _hear_signals(self) -> None:
        loop = asyncio.get_running_loop()
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, self.end)

    def _farewell(self) -> str:
        where = "" if self.data == Path("data") else f" --data {shlex.quote(str(self.data))}"
        return (
            f"Data and logs are kept under {self.data}.  Ctrl-C stops everything.\n"
            f"From a second terminal: {mini()} ps{where}\n"
            "In place of ps: logs, down, or stop|start|restart|kill|pause|resume NAME"
        )

    # Starting and stopping

    async def _start_all(self) -> bool:
        for server in self._servers:
            if self._ending.is_set():
                return True
            self.say(f"{server.name}: starting ...")
            since = asyncio.get_running_loop().time()
            try:
                members = await self._start(server)
            except ChildError as error:
                self.say(f"{error}\nThe logs: {self.data / 'logs'}")
                return False
            if self._ending.is_set():
                return True
            seconds = asyncio.get_running_loop().time() - since
            ports = ", ".join(str(member.port) for member in members)
            self.say(f"{server.name}: ready on port{'s' * (len(members) > 1)} {ports} after {seconds:.1f} s")
        return True

    async def _start(self, server: Server) -> list[Member]:
        """Start a server on its port or the next free one.  If another program binds that port first, try again."""
        wanted = self._ports.get(server.name, server.port)
        while True:
            port = free_ports(wanted, server.nodes * server.ports_each)
            if wanted and port != wanted:
                self.say(f"{server.name}: port {wanted} is taken, using {port}")
            further = {name: free_ports(first if wanted else 0, server.nodes) for name, first in server.further}
            members = []
            for number, name in enumerate(server.names(), 1):
                folder = self.data.absolute() / name
                folder.mkdir(parents=True, exist_ok=True)
                beside = [
                    each.port for other in server.beside for each in self.members.values() if each.server.name == other
                ]
                child = Child(name, server.command_of(number, port, folder, beside, further), self._log(name))
                its_own = {purpose: first + number - 1 for purpose, first in further.items()}
                member = Member(name, server, port + (number - 1) * server.ports_each, child, its_own)
                self.members[name] = member
                members.append(member)
                child.start()
            try:
                await self._all_ready(members)
                return members
            except ChildError:
                taken = any(member.child.exit_code == PORT_TAKEN for member in members)
                for member in members:
                    await member.child.stopped(STOP_DEADLINE_S)
                if not taken:
                    raise
                wanted = port + 1 if wanted else 0

    async def _all_ready(self, members: Sequence[Member]) -> None:
        """Wait for all members at once, since the nodes of a cluster wait for each other.  Raises ChildError."""
        waiting = [asyncio.create_task(self._until_ready(member)) for member in members]
        done, pending = await asyncio.wait(waiting, return_when=asyncio.FIRST_EXCEPTION)
        for task in pending:
            task.cancel()
        if errors := [error for task in done if (error := task.exception())]:
            raise errors[0]

    async def _until_ready(self, member: Member) -> None:
        """Wait until a member answers, or until Ctrl-C.  Raises ChildError.

        If the member refuses its own folder for good, it is started once more with an empty one.
        """
        server, child, ending = member.server, member.child, self._ending
        wait = partial(
            child.until_ready, lambda: ending.is_set() or server.answers(member.port), server.start_deadline_s
        )
        try:
            await wait()
        except ChildError:
            if child.running or not server.folder_is_spent or server.folder_is_spent not in child.last_lines():
                raise
            self._set_folder_aside(member.name)
            child.start()
            await wait()
        member.ready = not ending.is_set()

    def _set_folder_aside(self, name: str) -> None:
        """Give a node that has left its cluster an empty folder.  Otherwise it would stop every later `mini up`."""
        folder = self.data / name
        aside = next(path for number in count(1) if not (path := self.data / f"{name}.left-{number}").exists())
        folder.rename(aside)
        folder.mkdir()
        self.say(f"{name}: is no longer a member, and joins as a new node; its old folder is {aside}")

    async def _stop_all(self) -> None:
        """Stop all servers.  The nodes of a cluster stop one after the other, so that each can hand over its work."""
        deadlines: dict[str, float] = {}
        loop = asyncio.get_running_loop()
        for member in self.members.values():
            member.expected = False
        while waiting := [member for member in reversed(self.members.values()) if member.child.running]:
            begun: set[str] = set()
            for member in waiting:
                if member.server.name in begun and not self._hurried:
                    continue
                begun.add(member.server.name)
                if member.name not in deadlines:
                    deadlines[member.name] = loop.time() + STOP_DEADLINE_S
                    self.say(f"{member.name}: stopping ...")
                    member.child.terminate()
                if self._hurried or loop.time() > deadlines[member.name]:
                    member.child.kill()
            await asyncio.sleep(POLL_S)
        if self.members:
            self.say("all stopped")

    def _log(self, name: str) -> Path:
        return self.data / "logs" / f"{name}.log"

    async def _watch(self) -> None:
        while not self._ending.is_set():
            for member in self.members.values():
                if member.expected and not member.child.running:
                    member.expected = False
                    self.say(self._obituary(member))
            try:
                await asyncio.wait_for(self._ending.wait(), WATCH_S)
            except TimeoutError:
                continue

    def _obituary(self, member: Member) -> str:
        name = member.name
        lines = "\n".join(f"    {line}" for line in member.child.last_lines().splitlines())
        return (
            f"{name}: ended by itself, {ending(member.child.exit_code)}; the end of {self._log(name)}:\n"
            f"{lines}\n{name}: `{mini()} start {name}` starts it again"
        )

    # The second terminal

    async def act(self, action: str, name: str) -> control.Answer:
        """Carry out one request from the control socket, and return the answer."""
        text, ok = "", True
        if action == "down":
            self._ending.set()
        elif action != "ps":
            async with self._busy:
                try:
                    text = await self._act_on_all(action, name)
                except (ChildError, Refused, OSError) as error:
                    text, ok = str(error), False
        return {"ok": ok, "text": text, "servers": self._rows(), "started": self._started, "pid": os.getpid()}

    def _rows(self) -> list[dict[str, Any]]:
        """Return a row for each process, including those that still wait for their start."""
        waiting: dict[str, Any] = {
            "state": "starting",
            "port": None,
            "other_ports": {},
            "address": None,
            "pid": None,
            "connect": "",
        }
        return [
            self.members[name].row() if name in self.members else {"name": name, "server": server.name, **waiting}
            for server in self._servers
            for name in server.names()
        ]

    async def _act_on_all(self, action: str, name: str) -> str:
        """Act on one process or on all nodes of a cluster, and return what was done.  Raises Refused, ChildError."""
        members = [member for member in self.members.values() if name in (member.name, member.server.name)]
        running = [member for member in members if member.child.running]
        if not members:
            raise Refused(f"no server is called {name!r}; there is {', '.join(self.members) or 'none yet'}")
        if action not in control.ACTIONS:
            raise Refused(f"cannot {action}; can {', '.join(control.ACTIONS)}")
        if action == "start" and running == members:
            raise Refused(f"{name}: runs already")
        if action not in ("start", "restart") and not running:
            raise Refused(f"{name}: does not run")
        lines = [] if action == "start" else [await self._act_on(action, member) for member in running]
        if action in ("start", "restart"):
            lines += await self._start_again([member for member in members if not member.child.running])
        self.say("\n".join(lines))
        return "\n".join(lines)

    async def _start_again(self, members: Sequence[Member]) -> list[str]:
        if not self._ending.is_set():
            for member in members:
                member.child.start()
                member.expected, member.ready = True, False
            await self._all_ready(members)
        if self._ending.is_set():
            raise Refused("`mini up` is stopping")
        return [f"{member.name}: started" for member in members]

    async def _act_on(self, action: str, member: Member) -> str:
        """Pause, resume, kill or stop a running process, and return what was done."""
        name, child = member.name, member.child
        if action == "pause":
            child.pause()
            done = "paused; its clients wait"
        elif action == "resume":
            child.resume()
            done = "resumed"
        else:
            member.expected = False
            if action == "kill":
                child.kill()
            else:
                await child.stopped(STOP_DEADLINE_S)
            done = f"gone, {ending(child.exit_code)}"
        return f"{name}: {done}"


def ending(exit_code: int | None) -> str:
    """Return words that say how a process ended."""
    if exit_code is None or exit_code >= 0:
        return f"exit code {exit_code}"
    return f"by {signal.Signals(-exit_code).name}"
