"""The supervisor behind `mini up`, which runs each server as a child process.

    Supervisor ── take the data folder ── start each, wait until it answers ── print where to connect
        │
        ├── watch: a child that ends by itself is reported with the last lines of its log, and left for you to look at
        ├── control socket: `mini ps|start|stop|kill|pause|resume NAME` from a second terminal (control.py)
        └── Ctrl-C or SIGTERM: SIGTERM to each child, ten seconds, then SIGKILL; a second Ctrl-C does not wait

A server that dies is not restarted, because its death is what the user wants to watch.  Supervisors for production,
such as systemd and Kubernetes, restart it with backoff.

Next: servers.py is the table of what is started, and child.py holds one process.
"""

import asyncio
import signal
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from lab import control
from lab.child import POLL_S, PORT_TAKEN, Child, ChildError, free_ports
from lab.servers import SERVERS, Server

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

    def row(self) -> dict[str, Any]:
        """Return what `mini ps` shows of this process."""
        return {
            "name": self.name,
            "state": self.child.state,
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
        self._hurried = False
        self._busy = asyncio.Lock()  # one request from the second terminal at a time

    async def run(self) -> int:
        """Start, watch and stop the servers, and return the exit code.  Raises AlreadyRunning, OSError."""
        lock = control.hold(self.data)  # kept open, because closing it would release the folder
        assert lock
        self._hear_signals()
        listening = await control.serve(self.data, self.act)
        try:
            healthy = await self._start_all()
            if healthy and not self._ending.is_set():
                self.say("\n".join(["", *table([m.row() for m in self.members.values()]), "", self._farewell()]))
                await self._watch()
            return 0 if healthy else 1
        finally:
            listening.close()
            await self._stop_all()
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
        where = "" if self.data == Path("data") else f", each with --data {self.data}"
        return (
            f"Data and logs are kept under {self.data}.  Ctrl-C stops everything.\n"
            f"From a second terminal: mini ps, and mini stop|start|kill|pause|resume NAME{where}"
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
        for task in done:
            task.result()

    async def _until_ready(self, member: Member) -> None:
        """Wait until a member answers, or until Ctrl-C.  Raises ChildError."""
        server, child = member.server, member.child
        ready = asyncio.create_task(child.until_ready(lambda: server.answers(member.port), server.start_deadline_s))
        ending = asyncio.create_task(self._ending.wait())
        await asyncio.wait({ready, ending}, return_when=asyncio.FIRST_COMPLETED)
        ending.cancel()
        if ready.done():
            ready.result()
        else:
            ready.cancel()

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
            f"{lines}\n{name}: `mini start {name}` starts it again"
        )

    # The second terminal

    async def act(self, action: str, name: str) -> control.Answer:
        """Carry out one request from the control socket, and return the answer."""
        async with self._busy:
            try:
                text = "" if action == "ps" else await self._act_on(action, self._member(name))
                ok = True
            except (ChildError, Refused) as error:
                text, ok = str(error), False
            return {"ok": ok, "text": text, "servers": [member.row() for member in self.members.values()]}

    def _member(self, name: str) -> Member:
        if name not in self.members:
            raise Refused(f"no server is called {name!r}; there is {', '.join(self.members) or 'none yet'}")
        return self.members[name]

    async def _act_on(self, action: str, member: Member) -> str:
        name, child = member.name, member.child
        if action == "start":
            if child.running:
                raise Refused(f"{name}: runs already")
            child.start()
            member.expected = True
            await self._until_ready(member)
            done = "started"
        elif action not in control.ACTIONS:
            raise Refused(f"cannot {action}; can {', '.join(control.ACTIONS)}")
        elif not child.running:
            raise Refused(f"{name}: does not run")
        elif action == "pause":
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
        self.say(f"{name}: {done}")
        return f"{name}: {done}"


def ending(exit_code: int | None) -> str:
    """Return words that say how a process ended."""
    if exit_code is None or exit_code >= 0:
        return f"exit code {exit_code}"
    return f"by {signal.Signals(-exit_code).name}"


def table(rows: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return results of `Member.row` as aligned lines."""
    head = {"name": "server", "state": "state", "address": "address", "pid": "pid", "connect": "connect with"}
    cells = [[str(row[key] if row[key] is not None else "-") for key in head] for row in (head, *rows)]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    return ["  ".join(cell.ljust(width) for cell, width in zip(line, widths, strict=True)).rstrip() for line in cells]
