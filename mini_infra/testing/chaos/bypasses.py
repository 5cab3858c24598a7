"""Finds the TCP connections of a worker that bypass the relays.  No fault reaches them, so the report must name them.

Some workers open a connection for each job, for a few milliseconds.  To list a process's connections takes about as long, but
to count its open files is quick.  So the count is polled, and when it changes, the process is frozen for one listing.
"""

import asyncio
from collections.abc import Container
from contextlib import suppress
from ipaddress import ip_address

import psutil

from mini_infra.testing.chaos.worker import Worker

POLL_S = 0.001
POLLS_PER_SEARCH = 50  # the search for new child processes is slow too


async def watch(worker: Worker, relay_ports: Container[int], found: set[tuple[str, str]]) -> None:
    """Add the worker's name and the address of each such connection to `found`, until the task is cancelled."""
    counts: dict[psutil.Process, tuple[int, int]] = {}  # at the last two polls, since a new socket connects only later
    own_ports: set[int] = set()
    while True:
        processes = worker.processes()
        for _ in range(POLLS_PER_SEARCH):
            for process in processes:
                with suppress(psutil.Error):
                    count = process.num_fds()
                    earlier = counts.get(process, (0, 0))
                    counts[process] = (earlier[1], count)
                    if count > min(earlier):
                        found.update((worker.name, each) for each in _addresses(process, relay_ports, own_ports))
            await asyncio.sleep(POLL_S)


def _addresses(process: psutil.Process, relay_ports: Container[int], own_ports: set[int]) -> list[str]:
    """Return the addresses that a process has dialled, except the relays and the ports on which its worker listens."""
    process.suspend()
    try:
        connections = process.net_connections("tcp")
    finally:
        process.resume()
    own_ports.update(each.laddr.port for each in connections if each.status == psutil.CONN_LISTEN)
    addresses = []
    for connection in connections:
        if not connection.raddr or connection.laddr.port in own_ports:
            continue
        host = connection.raddr.ip.removeprefix("::ffff:")
        port = connection.raddr.port
        is_known = ip_address(host).is_loopback and (port in relay_ports or port in own_ports)
        if not is_known:
            addresses.append(f"[{host}]:{port}" if ":" in host else f"{host}:{port}")
    return addresses
