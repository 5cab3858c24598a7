"""Clusters of real processes, formed by redis-cli.  Each node is ours or Debian's redis-server."""

import subprocess
from contextlib import ExitStack, closing, contextmanager

from miniredis.keyspace.slots import key_slot
from tests.oracles.real_redis import RawClient
from tests.oracles.replication import ask
from tests.waiting import until
from tooling.processes.child import free_port, kept_for_a_server
from tooling.processes.redis import mini_redis, redis_server, tool

OURS, REAL = mini_redis, redis_server
DIRECTIVES = ("--bind", "127.0.0.1", "--cluster-enabled", "yes", "--repl-diskless-sync-delay", "0")
DIRECTIVES += (
    "--repl-ping-replica-period",
    "1",
    "--cluster-replica-validity-factor",
    "0",
    "--enable-debug-command",
    "yes",
)
CALM_MS, ALERT_MS = 60_000, 2000
"""Node timeouts.  With the first, a busy machine causes no failover that the test has not asked for."""


class Node:
    """One server.  `node("GET k")` is the reply that a new client gets; an error is returned as its bytes."""

    def __init__(self, peer, bus_port):
        self.peer, self.port, self.bus_port = peer, peer.port, bus_port
        self.address, self.id = f"127.0.0.1:{peer.port}", self("CLUSTER MYID").decode()

    def __call__(self, line, *more):
        with closing(RawClient(self.port)) as client:
            return ask(client, line, *more)

    def follows(self, master):
        role = self("ROLE")
        return role[0] == b"slave" and role[2:4] == [master.port, b"connected"]

    def owner_of(self, key):
        """Return the port of the master of `key`, in this node's view."""
        slot = key_slot(key.encode())
        return next((row[2][1] for row in self("CLUSTER SLOTS") if row[0] <= slot <= row[1]), None)

    def layout(self):
        """Return the id, the master and the slots of each node."""
        rows = [line.split() for line in self("CLUSTER NODES").decode().splitlines()]
        return sorted((row[0], row[3], *row[8:]) for row in rows)


@contextmanager
def node_of(kind, *directives):
    with kept_for_a_server([bus_port := free_port()]):
        timeout = ("--cluster-node-timeout", str(CALM_MS))
        with kind(*DIRECTIVES, *timeout, "--cluster-port", str(bus_port), *directives) as peer:
            yield Node(peer, bus_port)


@contextmanager
def cluster_of(masters, replicas=()):
    """Yield the nodes of a new cluster, the masters first.  Each replica follows the master at its own place."""
    with ExitStack() as running:
        nodes = [running.enter_context(node_of(kind)) for kind in (*masters, *replicas)]
        redis_cli("create", *(node.address for node in nodes[: len(masters)]))
        for master, replica in zip(nodes, nodes[len(masters) :], strict=False):
            redis_cli("add-node", replica.address, master.address, "--cluster-slave", "--cluster-master-id", master.id)
            until(lambda: replica.follows(master))  # noqa: B023
            wait_for_agreement(nodes[: nodes.index(replica) + 1])
        wait_for_agreement(nodes)
        yield nodes


def wait_for_agreement(nodes):
    until(lambda: all(node.layout() == nodes[0].layout() and b"state:ok" in node("CLUSTER INFO") for node in nodes))


def redis_cli(*words):
    """Run `redis-cli --cluster`, and return what it has printed."""
    command = [tool("redis-cli"), "--cluster", *map(str, words), "--cluster-yes"]
    ended = subprocess.run(command, input="yes\n", capture_output=True, text=True, timeout=120)
    assert ended.returncode == 0, ended.stdout[-2000:] + ended.stderr
    return ended.stdout


def reshard(nodes, source, target, slots):
    """Move the first `slots` slots of `source`."""
    redis_cli(
        "reshard", source.address, "--cluster-from", source.id, "--cluster-to", target.id, "--cluster-slots", slots
    )
    wait_for_agreement(nodes)


def kill_and_replace(nodes, master, replica):
    """Kill `master`, and wait until all other nodes know that `replica` has taken its place."""
    until(lambda: replica("ROLE")[4] >= master("ROLE")[1])
    others = [node for node in nodes if node is not master]
    for node in others:
        node(f"CONFIG SET cluster-node-timeout {ALERT_MS}")
    master.peer.child.kill()
    until(lambda: replica("ROLE")[0] == b"master", 90)
    for node in others:
        node(f"CONFIG SET cluster-node-timeout {CALM_MS}")
    wait_for_agreement(others)


def tag_in(slot):
    """Return a hash tag, with its braces, whose keys are in `slot`."""
    return next(f"{{{number}}}" for number in range(10**6) if key_slot(b"%d" % number) == slot)
