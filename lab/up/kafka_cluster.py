"""Runs the nodes of a minikafka cluster as child processes, until Ctrl-C or SIGTERM.  `mini kafka cluster` calls it.

They stop one after the other, as in production, so that each can hand over the partitions that it leads.
"""

import signal
import sys
import threading
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from types import FrameType

from lab.processes.child import Child, ChildError
from lab.processes.kafka import brokers_alive
from lab.processes.kafka_nodes import command_of, port_of, properties_of

READY_S = 60.0
STOP_S = 15.0
LOOK_S = 0.2


def supervise(brokers: int, base_port: int, data: Path, overrides: Mapping[str, str]) -> int:
    """Run the nodes until a signal comes or all have ended.  Returns the exit code."""
    ending = threading.Event()

    def end(_: int, frame: FrameType | None) -> None:
        if ending.is_set():
            raise KeyboardInterrupt  # the second time: do not wait
        ending.set()

    for each in (signal.SIGINT, signal.SIGTERM):
        signal.signal(each, end)
    children = []
    for number in range(1, brokers + 1):
        folder = (data / str(number)).absolute()
        folder.mkdir(parents=True, exist_ok=True)
        properties = {**properties_of(base_port, number, brokers, folder), **overrides}
        children.append(Child(f"broker {number}", command_of(properties), data / f"{number}.log"))
    try:
        return run(children, base_port, data, ending)
    except KeyboardInterrupt:
        return 130
    finally:
        stop(children)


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
