"""The functions with which `mini kafka cluster` ran its nodes before the supervisor did."""

import sys
import threading
from contextlib import suppress
from functools import partial
from pathlib import Path

from lab.processes.child import Child, ChildError
from lab.processes.kafka import brokers_alive
from lab.processes.kafka_nodes import port_of

READY_S = 60.0
STOP_S = 15.0
LOOK_S = 0.2


def run(children: list[Child], base_port: int, data: Path, ending: threading.Event) -> int:
    """Start the nodes and watch them until `ending` is set.  Returns the exit code."""

    def sees_all(port: int) -> bool:
        return ending.is_set() or brokers_alive(port) == len(children)

    ports = [port_of(base_port, number) for number in range(1, len(children) + 1)]
    for child in children:
        child.start()
    try:
        for child, port in zip(children, ports, strict=True):
            child.wait_ready(partial(sees_all, port), READY_S)
    except ChildError as error:
        print(f"Error: {error}\nThe logs: {data}/*.log", file=sys.stderr)
        return 1
    if ending.is_set():
        return 0

    for child, port in zip(children, ports, strict=True):
        print(f"{child.name}: 127.0.0.1:{port}, pid {child.pid}")
    bootstrap = ",".join(f"127.0.0.1:{port}" for port in ports)
    print(f"\nReady: --bootstrap-server {bootstrap}\nData and logs: {data}.  Ctrl-C stops all.", flush=True)

    gone: set[str] = set()
    while not ending.wait(LOOK_S):
        for child in children:
            if not child.running and child.name not in gone:
                gone.add(child.name)
                print(f"{child.name} ended, exit code {child.exit_code}; its log: {child.log}", file=sys.stderr)
        if len(gone) == len(children):
            return 1
    return 0


def stop(children: list[Child]) -> None:
    """Stop the nodes one after the other.  A second Ctrl-C kills the rest."""
    try:
        for child in reversed(children):
            if child.running:
                print(f"{child.name}: stopping ...", flush=True)
                child.stop(STOP_S)
    except KeyboardInterrupt:
        with suppress(KeyboardInterrupt):
            for child in children:
                child.kill()
    if children:
        print("all stopped", flush=True)
