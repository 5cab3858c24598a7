"""Starts a full server with the arguments of `mini build`: python -m tests.learn.builds.launch SERVER --port ..."""

import argparse
import asyncio
import subprocess
import time
from contextlib import closing, suppress
from pathlib import Path

from tooling.processes import kafka_nodes, kv, lb, redis
from tooling.processes.child import free_port

HOST = "127.0.0.1"


def redis_directives(index, folder, peers):
    role = ["--replicaof", HOST, str(peers[0])] if index else []
    durable = ["--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0"]
    return ["--bind", HOST, "--port", str(peers[index]), "--dir", str(folder), *durable, *role]


def minikafka(index, folder, peers):
    properties = {
        "process.roles": "broker" if index else "controller",
        "node.id": index,
        "listeners": f"{'PLAINTEXT' if index else 'CONTROLLER'}://{HOST}:{peers[index]}",
        "controller.quorum.voters": f"0@{HOST}:{peers[0]}",
        "log.dirs": folder,
        "num.partitions": 3,
        "default.replication.factor": 3,
        "min.insync.replicas": 2,
        "replica.lag.time.max.ms": 4000,
        **{f"mini.dial.{other}": f"{HOST}:{peers[other]}" for other in {1, 2, 3} - {index}},
    }
    subprocess.run(kafka_nodes.command_of(properties))


def kvstore(index, folder, peers):
    """A node has one port for HTTP and one for its peers, so this passes each connection on by its first bytes."""

    async def copy(reader, writer):
        with closing(writer), suppress(OSError):
            while data := await reader.read(1 << 16):
                writer.write(data)

    async def pass_on(reader, writer):
        with closing(writer), suppress(OSError, EOFError):
            is_http = (first := await reader.readexactly(3)) in (b"GET", b"PUT", b"DEL")
            if is_http:
                await ready.wait()
            inner_reader, inner_writer = await asyncio.open_connection(HOST, ports.http if is_http else ports.peer)
            inner_writer.write(first)
            await asyncio.gather(copy(reader, inner_writer), copy(inner_reader, writer))

    def wait_for_ring():
        while not ((stats := kv.stats_at(ports.http)) and stats["ring_stable"] and stats["ring_members"] == names):
            time.sleep(0.1)

    async def serve():
        server = await asyncio.start_server(pass_on, HOST, peers[index])
        await asyncio.to_thread(wait_for_ring)
        ready.set()
        await server.serve_forever()

    ports, ready = kv.Ports(free_port(), free_port(), free_port()), asyncio.Event()
    names = [f"n{each}" for each in range(len(peers))]
    dials = [f"--dial={name}={port}" for name, port in zip(names, peers, strict=True) if name != names[index]]
    options = [*dials, f"--advertise={peers[index]}", "--allow-mult=true"]
    with subprocess.Popen(kv.node_command(names[index], folder, ports, peers, options)):
        asyncio.run(serve())


def haproxy(index, folder, peers, layer, algorithm, weights=None):
    balance = {"round_robin": "roundrobin", "least_connections": "leastconn", "ip_hash": "source"}
    lines = [
        "global",
        "tune.bufsize 1100000",  # only a request that fits into one buffer is retried
        "listen pool",
        f"bind {HOST}:{peers[index]}",
        f"balance {balance[algorithm.removeprefix('weighted_')]}",
        "hash-type consistent",
        f"retries {len(peers) - 2}",
        "option redispatch 1",
    ]
    if layer == 4:
        lines += ["mode tcp"]
    else:
        lines += [
            "mode http",
            "timeout server 3s",
            "option forwardfor",
            "option http-buffer-request",
            "retry-on conn-failure empty-response response-timeout",
            "http-request disable-l7-retry if { method POST PATCH }",
            "option httpchk GET /health",
            "default-server check inter 1s fall 2 rise 2",
        ]
    for port, weight in zip(peers[1:], weights or [1] * len(peers[1:]), strict=True):
        lines.append(f"server at-{port} {HOST}:{port} weight {weight}")
    subprocess.run(lb.haproxy_command(folder, "\n".join(lines)))


SERVERS = {
    "haproxy": ("lb", haproxy),
    "redis-server": ("redis", lambda *node: subprocess.run([redis.redis_server_binary(), *redis_directives(*node)])),
    "miniredis": ("redis", lambda *node: subprocess.run(redis.mini_redis_command(*redis_directives(*node)))),
    "kvstore": ("kv", kvstore),
    "minikafka": ("kafka", minikafka),
}

if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("server", choices=SERVERS)
    parser.add_argument("--port", type=int)
    parser.add_argument("--dir", type=Path)
    parser.add_argument("--peers", type=int, nargs="+")
    parser.add_argument("--layer", type=int)
    parser.add_argument("--algorithm")
    parser.add_argument("--weights", type=int, nargs="+")
    given = parser.parse_args()
    flags = [given.layer, given.algorithm, given.weights] if given.layer else []
    SERVERS[given.server][1](given.peers.index(given.port), given.dir, given.peers, *flags)
