"""The ports, folders and commands of a minikafka cluster on one machine.

    base port    node 1: clients on base, controllers on base + 1;  node 2: base + 2, base + 3;  ...

Every node is broker and controller.  A cluster of three survives the loss of any one: each partition has three
replicas, and acks=all needs at least two of them.  `mini kafka cluster` and `mini up` use this layout.  A node
that is added later is only a broker, because the set of controllers cannot change.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

from tooling.processes.child import our_program
from tooling.processes.links import Dial

PORTS_EACH = 2
BROKER, CONTROLLER = "port", "port+1"
"""The names of a node's two ports, for a `Dial`."""
INTERNAL_FACTORS = ("offsets.topic.replication.factor", "transaction.state.log.replication.factor")


def port_of(base_port: int, number: int) -> int:
    """Return the client port of node `number`, counted from 1."""
    return base_port + PORTS_EACH * (number - 1)


def folder_setting(directory: Path) -> str:
    """Return the setting that can name this data folder.  `log.dirs` is a list, and would split a path at its comma."""
    return "log.dir" if "," in str(directory) else "log.dirs"


def properties_of(base_port: int, number: int, nodes: int, directory: Path, voters: int = 0) -> dict[str, str]:
    """Return the settings of node `number` in a cluster of `nodes`, which dial each other directly.

    A `number` above `nodes` is that of an added broker.  So is one above `voters`, if the cluster began with fewer nodes.
    """
    port = port_of(base_port, number)
    copies = min(nodes, 3)
    is_controller = number <= (voters or nodes)
    listeners = f"PLAINTEXT://127.0.0.1:{port}"
    if is_controller:
        listeners += f",CONTROLLER://127.0.0.1:{port + 1}"

    def dial(other: int, port_name: str) -> int:
        broker_port = port_of(base_port, other)
        return broker_port + 1 if port_name == CONTROLLER else broker_port

    return {
        "process.roles": "broker,controller" if is_controller else "broker",
        "node.id": str(number),
        "listeners": listeners,
        folder_setting(directory): str(directory),
        "default.replication.factor": str(copies),
        "min.insync.replicas": str(max(copies - 1, 1)),
        "transaction.state.log.min.isr": str(max(copies - 1, 1)),
        **dict.fromkeys(INTERNAL_FACTORS, str(copies)),
        **dialling(number, voters or nodes, dial, nodes),
    }


def dialling(number: int, nodes: int, dial: Dial, brokers_max: int = 0) -> dict[str, str]:
    """Return the settings that tell node `number` where to dial the other controllers and brokers.

    They are needed without relays too: in a copied folder, the metadata has the addresses of the original cluster.
    """
    voters = range(1, nodes + 1)
    brokers = {each: dial(each, BROKER) for each in range(1, max(nodes, brokers_max) + 1) if each != number}
    return {
        "controller.quorum.voters": ",".join(f"{each}@127.0.0.1:{dial(each, CONTROLLER)}" for each in voters),
        **{f"mini.dial.{each}": f"127.0.0.1:{port}" for each, port in brokers.items() if port},
    }


def command_of(properties: Mapping[str, str]) -> list[str]:
    """Return the command that runs a node with these properties."""
    words: Sequence[str] = [word for key, value in properties.items() for word in ("--override", f"{key}={value}")]
    return our_program("cli.main", "kafka", "start", *words)
