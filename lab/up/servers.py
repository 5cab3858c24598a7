"""Joins each row of the table of servers (mini_infra/servers.py) with its file in lab/processes, for the supervisor.

The supervisor handles ports, folders, logs and signals.  A cluster is one server with several `nodes`.  They start
together, since they wait for each other, and each can be killed alone.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from functools import partial
from importlib import import_module
from pathlib import Path

from mini_infra.servers import TABLE, Row


@dataclass(frozen=True)
class Server:
    """What the supervisor knows of one server or cluster.  mini_infra.servers.Row explains the other fields."""

    name: str
    doc: str
    port: int
    command: Callable[..., list[str]]  # port, data folder -> program and arguments; with `nodes` also the node's number
    answers: Callable[[int], bool]  # port -> whether it serves; may block for half a second
    connect: str
    start_deadline_s: float = 60.0  # loading a large data set takes its time
    nodes: int = 1
    ports_each: int = 1
    further: tuple[tuple[str, int], ...] = ()  # `command` gets these ports by their names
    beside: tuple[str, ...] = ()  # `command` gets the port of each process of these servers
    folder_is_spent: str = ""

    def names(self) -> list[str]:
        """Return the names of this server's processes."""
        return [self.name] if self.nodes == 1 else [f"{self.name}-{number}" for number in range(1, self.nodes + 1)]

    def command_of(
        self, number: int, port: int, folder: Path, beside: Sequence[int] = (), further: Mapping[str, int] | None = None
    ) -> list[str]:
        """Return the command of process `number`, counted from 1.  `port` and `further` are the first process's ports."""
        which = () if self.nodes == 1 else (number,)
        return self.command(port, folder, *which, *beside, **(further or {}))


def _server_of(row: Row) -> Server:
    processes = vars(import_module(f"lab.processes.{row.name}"))
    shared = {field.name: getattr(row, field.name) for field in fields(Server) if hasattr(row, field.name)}
    return Server(command=processes[f"{row.name}_command"], answers=processes[f"{row.name}_answers"], **shared)


SERVERS = tuple(map(_server_of, TABLE))


def kv_server(nodes: int, http: int, resp: int, peer: int, options: Sequence[str] = ()) -> Server:
    """Return a cluster of the key-value store of another size or on other ports.  The ports are its first node's."""
    (usual,) = with_dependencies(["kv"])
    return replace(
        usual,
        name="kv" if nodes > 1 else "kv-1",
        port=http,
        further=(("resp", resp), ("peer", peer)),
        command=partial(usual.command, nodes=nodes, options=options),
        nodes=nodes,
    )


def with_dependencies(names: Sequence[str]) -> list[Server]:
    """Return the named servers and those that they need, in the order in which they must start."""
    needed = {other for server in SERVERS if server.name in names for other in server.beside}
    return [server for server in SERVERS if server.name in names or server.name in needed]
