"""Redis Cluster in a compose file.  Either one container holds all nodes, or each node is a service (redis.py).

Such services are joined by `redis-cli --cluster create`, which another service runs.  We only read that command, and the lab
forms the cluster.

Source: `docker-entrypoint.sh` and the templates of grokzen/redis-cluster; `librediscluster.sh` of Bitnami.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from lab.compose import commands
from lab.compose.files import Description, command_of
from lab.compose.mounts import Mounts
from lab.compose.network import Network
from lab.compose.redis import of_tag
from lab.compose.service import LOOPBACK, YES, Service
from lab.compose.variables import ComposeError
from serving.words import quote_if_needed
from tooling.plurals import listed, words_for
from tooling.processes.redis_cluster import masters_among

Tables = dict[str, dict[str, Any]]

NODES_MAX = 30
SENTINEL_BELOW = 2000  # the port of a master's sentinel is this much lower than the master's
BUS_ABOVE = 10_000


# grokzen/redis-cluster


class Shape(NamedTuple):
    """The container's ports."""

    nodes: range
    standalone: range
    watched: range  # the masters that have a sentinel
    replicas: int


def _shape_of(service: Service) -> Shape:
    def number(name: str, usual: int) -> int:
        word = service.environment.get(name) or str(usual)
        word = {"true": "2", "false": "0"}.get(word, word) if name == "STANDALONE" else word
        if not re.fullmatch(r"[0-9]{1,5}", word):
            raise ComposeError(f"{name} is not a number")
        return int(word)

    first = number("INITIAL_PORT", 7000)
    masters = number("MASTERS", 3)
    replicas = number("SLAVES_PER_MASTER", 1)
    nodes = range(first, first + masters * (1 + replicas))
    standalone = range(nodes.stop, nodes.stop + number("STANDALONE", 0))
    if not nodes or len(nodes) + len(standalone) > NODES_MAX:
        raise ComposeError(f"mini runs 1 to {NODES_MAX} servers for it")
    sentinels = masters if service.environment.get("SENTINEL") == "true" else 0
    return Shape(nodes, standalone, nodes[:sentinels], replicas)


def read(service: Service) -> None:
    """Note the ports of a container that holds a whole cluster.  Raises ComposeError."""
    if service.words[:1] not in ([], ["redis-cluster"]):
        raise ComposeError("it has a command of its own, and no command of the file is run")
    shape = _shape_of(service)
    ports = [*shape.nodes, *shape.standalone, *(port - SENTINEL_BELOW for port in shape.watched)]
    for number, port in enumerate((*shape.nodes, *shape.standalone), 1):
        service.nodes[port] = f"{service.name}-{number}"
    for number, port in enumerate(shape.watched, 1):
        service.nodes[port - SENTINEL_BELOW] = f"{service.name}-sentinel-{number}"
    service.listens = {str(port): port for port in (*ports, *(port + BUS_ABOVE for port in shape.nodes))}


def tables_of(service: Service) -> Tables:
    """Return a table for each server in the container.  They are called NAME-1, NAME-2 and so on."""
    shape = _shape_of(service)
    tables = Tables()
    names = {port: service.nodes[port] for port in (*shape.nodes, *shape.standalone)}
    password = service.environment.get("PASSWORD")
    lines = ["appendonly yes", *([f"requirepass {quote_if_needed(password)}"] if password else [])]
    lines += [" ".join([each.name, *each.words]) for each in of_tag(service)]
    for port, name in names.items():
        tables[name] = {"kind": "redis", "port": service.published(port), "lines": lines}
        if port in shape.nodes:
            tables[name]["bus_port"] = service.published(port + BUS_ABOVE)
            tables[name]["lines"] = [*lines, "cluster-enabled yes", "cluster-node-timeout 5000"]
    tables[names[shape.nodes[0]]]["cluster"] = {
        "nodes": [names[port] for port in shape.nodes],
        "replicas": shape.replicas,
    }
    for port in shape.watched:
        watch = f"sentinel monitor sentinel{port} {LOOPBACK} {{{names[port]}.port}} 2"
        table = {"kind": "sentinel", "port": service.published(port - SENTINEL_BELOW), "lines": [watch]}
        tables[service.nodes[port - SENTINEL_BELOW]] = table
    for key, more in service.more_ports().items():
        if int(key) in service.nodes:
            tables[service.nodes[int(key)]]["more_ports"] = {"port": more}
    return tables


# A service for each node


class Creation(NamedTuple):
    """What one service would give to `redis-cli --cluster create`."""

    by: str
    addresses: list[str]
    replicas: int | None


def join(tables: Tables, descriptions: Mapping[str, Description], network: Network) -> Iterator[str]:
    """Add the key `cluster` to the first node of each cluster in `tables`, and yield a note for each.

    If the nodes of a command cannot be told, or if the file has no such command, all nodes form one cluster.
    """
    free = {name: service for name, service in network.services.items() if "bus_port" in service.listens}
    creations = [each for name in descriptions if (each := _creation_of(name, descriptions[name], network))]
    for by, addresses, replicas in creations or [Creation("", [], None)]:
        found = [_node_at(address, by, free, network) for address in addresses]
        names = list(dict.fromkeys(filter(None, found)) if found and all(found) else free)
        if not names:
            continue
        if by in free and by not in names:  # an older Bitnami image ends when it has created the cluster
            del tables[by], free[by]
        replicas = replicas if masters_among(len(names), replicas) else None
        masters = masters_among(len(names), replicas)
        tables[names[0]]["cluster"] = {"nodes": names} | ({} if replicas is None else {"replicas": replicas})
        free = {name: service for name, service in free.items() if name not in names}
        why = f"as {by} would" if by else "although the file has no command for that"
        yield f"Forming a cluster with {masters} {words_for(masters, 'masters')} of {listed(names)}, {why}"
    if free:
        yield f"In no cluster: {listed(list(free))}"


def _creation_of(name: str, description: Description, network: Network) -> Creation | None:
    service = network.services.get(name)
    if service and service.image.is_bitnami:
        variables = {key.partition("_")[2]: value for key, value in service.environment.items() if value}
        if variables.get("CLUSTER_CREATOR", "").lower() in YES:
            replicas = re.fullmatch(r"[0-9]", variables.get("CLUSTER_REPLICAS", "1"))
            return Creation(name, re.findall(r"[^\s,;]+", variables.get("NODES", "")), replicas and int(replicas[0]))
    words = command_of(description)
    script = commands.script_of(words, Mounts(description.get("volumes", {}), description.get("working_dir", "/data")))
    if found := re.search(r"--cluster\s+create\s([^;&|\n]*)", script.replace("\\\n", " ")):
        replicas = re.search(r"--cluster-replicas\s+(\S+)", script)
        if not replicas:
            count = 0
        elif re.match(r"[0-9]\b", replicas[1]):
            count = int(replicas[1][0])
        else:
            count = None
        return Creation(name, re.findall(r"[^\s'\"]+:[^\s'\"]+", found[1]), count)
    return None


def _node_at(address: str, client: str, nodes: Mapping[str, Service], network: Network) -> str | None:
    """Return the name of the node at `host` or `host:port`.  If the host is no service, the port must tell it."""
    host, _, port = address.partition(":")
    if name := network.names.get(host.lower()):
        return name if name in nodes else None
    if not port:
        return client if host in network.this_machine and client in nodes else None
    ports = {name: (node.listens["port"], node.published(node.listens["port"])) for name, node in nodes.items()}
    names = [name for name in nodes if port in map(str, ports[name])]
    return names[0] if len(names) == 1 else None
