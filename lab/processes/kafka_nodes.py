"""The ports, folders and commands of a minikafka cluster on one machine.

    base port    node 1: clients on base, controllers on base + 1;  node 2: base + 2, base + 3;  ...

Every node is broker and controller.  A cluster of three survives the loss of any one: each partition has three
replicas, and acks=all needs at least two of them.  `mini kafka cluster` and `mini up` use this layout.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

from lab.processes.child import our_program
from lab.processes.links import Dial

PORTS_EACH = 2
BROKER, CONTROLLER = "port", "port+1"
"""The names of a node's two ports, for a `Dial`."""


def port_of(base_port: int, number: int) -> int:
    """Return the client port of node `number`, counted from 1."""
    return base_port + PORTS_EACH * (number - 1)


def properties_of(base_port: int, number: int, nodes: int, directory: Path) -> dict[str, str]:
    """Return the settings of node `number` in a cluster of `nodes`, which dial each other directly."""
    port = port_of(base_port, number)
    copies = min(nodes, 3)
    return {
        "process.roles": "broker,controller",
        "node.id": str(number),
        "listeners": f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1}",
        "log.dirs": str(directory),
        "default.replication.factor": str(copies),
        "min.insync.replicas": str(max(copies - 1, 1)),
        "transaction.state.log.replication.factor": str(copies),
        "transaction.state.log.min.isr": str(max(copies - 1, 1)),
        "offsets.topic.replication.factor": str(copies),
        **dialling(number, nodes, lambda other, port_name: port_of(base_port, other) + (port_name == CONTROLLER)),
    }


def dialling(number: int, nodes: int, dial: Dial) -> dict[str, str]:
    """Return the settings that tell node `number` where to dial the other controllers and brokers.

    They are needed without relays too: in a copied folder, the metadata has the addresses of the original cluster.
    """
    everyone = range(1, nodes + 1)
    return {
        "controller.quorum.voters": ",".join(f"{each}@127.0.0.1:{dial(each, CONTROLLER)}" for each in everyone),
        **{f"mini.dial.{each}": f"127.0.0.1:{dial(each, BROKER)}" for each in everyone if each != number},
    }


def command_of(properties: Mapping[str, str]) -> list[str]:
    """Return the command that runs a node with these properties."""
    words: Sequence[str] = [word for key, value in properties.items() for word in ("--override", f"{key}={value}")]
    return our_program("cli.main", "kafka", "start", *words)
