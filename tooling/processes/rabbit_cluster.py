"""A cluster of minirabbit as child processes, which are called rabbit-1, rabbit-2 and so on.

    with Cluster(folder) as cluster:
        cluster.kill(cluster.leader())

A node has four ports: AMQP, the management site, the metrics, and the one that the other nodes dial.
"""

from base64 import b64encode
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Self
from urllib.parse import unquote, urlsplit

from tooling.processes.child import Child, free_ports, kept_for_a_server
from tooling.processes.kv import http
from tooling.processes.links import Dial, Links
from tooling.processes.rabbit import COOKIE, rabbit_answers, rabbit_command
from tooling.processes.whole_files import has_text, write_whole

NODES = 3
DEADLINE_S = 60.0

rabbit_cluster_answers = rabbit_answers  # a node admits clients only while it is part of a majority


def membership(number: int, own_port: int, nodes: int, dial: Dial) -> dict[str, str]:
    """Return the settings that name node `number`, and give it the cluster ports of itself and of the others."""
    ports = {each: own_port if each == number else dial(each, "cluster") for each in range(1, nodes + 1)}
    members = [f"rabbit-{each}=127.0.0.1:{port}" for each, port in ports.items()]
    return {"node-name": f"rabbit-{number}", "cluster": ",".join(members)}


def rabbit_cluster_command(
    port: int, directory: Path, number: int, *, management: int, prometheus: int, cluster: int, nodes: int, dial: Dial
) -> list[str]:
    """Return the command of node `number` in a cluster on neighbouring ports.  The ports are the first node's.

    The nodes share a secret, which is written beside `directory`.
    """
    step = number - 1
    settings = membership(number, cluster + step, nodes, dial)
    words = [word for name, value in settings.items() for word in (f"--{name}", value)]
    command = rabbit_command(port + step, directory, management + step, prometheus + step)
    command.insert(command.index("--dir"), str(_secret_file(directory.absolute().parent / "rabbit-cluster")))
    return [*command, *words]


def _secret_file(folder: Path) -> Path:
    """Return a private rabbitmq.conf with the secret of the links, and write it if it is missing.  Raises OSError.

    An argument would be visible to all users.  The file is in no node's folder, because such a folder may be emptied.
    """
    folder.mkdir(0o700, parents=True, exist_ok=True)
    write_whole(folder / ".gitignore", "*\n")
    file = folder / "secret.conf"
    file.touch(0o600)
    file.chmod(0o600)  # a copy may have lost its mode
    if not has_text(file):
        write_whole(file, f"cluster_secret = {COOKIE}\n")
    return file


def agreed_leader(sites: Iterable[str], nodes: int) -> str | None:
    """Return the name of the node that leads by its own word and that of a majority, or None.

    `sites` are the management URLs of the nodes to ask, with a user and a password.  `nodes` is the size of the cluster.
    """
    opinions = {}
    for site in map(urlsplit, sites):
        login = {"Authorization": "Basic " + b64encode(unquote(f"{site.username}:{site.password}").encode()).decode()}
        with suppress(OSError, ValueError, KeyError):
            response = http(("127.0.0.1", site.port or 0), "GET", "/api/summary?limit=0", b"", login, timeout_s=1.0)
            view = response.json()["cluster"]
            opinions[view["node"]] = view["leader"]
    votes = Counter(opinions.values())
    return next((name for name, leader in opinions.items() if name == leader and 2 * votes[name] > nodes), None)


class Cluster:
    """Nodes on ports of the kernel's choice.  `with` starts them, waits until all admit clients, and kills them.

    options   further words for the command of each node
    links     the relays between the nodes, which need a running event loop.  Without them, nodes dial directly
    """

    def __init__(self, folder: Path, nodes: int = NODES, options: Sequence[str] = (), links: Links | None = None):
        self.links = links or Links(relayed=False)
        self.names = [f"rabbit-{each}" for each in range(1, nodes + 1)]
        port = free_ports(0, nodes)
        further = ("management", "prometheus", "cluster")
        firsts = {purpose: free_ports(0, nodes) for purpose in further}
        self.ports = {name: port + step for step, name in enumerate(self.names)}  # of AMQP
        self.management_ports = {name: firsts["management"] + step for step, name in enumerate(self.names)}
        for step, name in enumerate(self.names):
            self.links.place(name, {"cluster": firsts["cluster"] + step})
        self._all_ports = [first + step for first in (port, *firsts.values()) for step in range(nodes)]
        self._kept = ExitStack()
        self.children: dict[str, Child] = {}
        for number, name in enumerate(self.names, 1):
            dial = partial(self._dial, name)
            command = rabbit_cluster_command(port, folder / name, number, nodes=nodes, dial=dial, **firsts)
            self.children[name] = Child(name, [*command, *options], folder / f"{name}.log")

    def __enter__(self) -> Self:
        """This blocks, so it cannot be used with relays.  They need `start` and `until_ready`."""
        self._kept.enter_context(kept_for_a_server(self._all_ports))
        try:
            self.start(*self.names)
            for name, child in self.children.items():
                child.wait_ready(partial(rabbit_answers, self.ports[name]), DEADLINE_S)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.kill(*self.names)
        self._kept.close()

    def start(self, *names: str) -> None:
        """Start these nodes with their data, and do not wait for them."""
        for name in names:
            self.links.set_running(name, True)
            self.children[name].start()

    def kill(self, *names: str) -> None:
        """End these nodes with SIGKILL."""
        for name in names:
            self.children[name].kill()
            self.links.set_running(name, False)

    async def until_ready(self, *names: str) -> None:
        """Wait until these nodes admit clients.  Raises ChildError."""
        for name in names:
            await self.children[name].until_ready(partial(rabbit_answers, self.ports[name]), DEADLINE_S)

    def leader(self) -> str | None:
        """Return the leader of the nodes that run and are not isolated, or None if they have none.  This blocks."""
        reachable = [
            name for name in self.names if self.children[name].state == "running" and name not in self.links.sides
        ]
        sites = [f"http://guest:guest@127.0.0.1:{self.management_ports[name]}" for name in reachable]
        return agreed_leader(sites, len(self.names))

    def _dial(self, source: str, target: int, port_name: str) -> int:
        return self.links.dial(source, self.names[target - 1], port_name)
