"""Keeps a lab from mistaking another program's server for its own.

Labs lock the ports that they choose, so two labs that start together never share one.  Other programs know nothing of
these locks.  So a node is ready only if its own process is the one that listens.
"""

import errno
import os
import socket
from collections.abc import Iterable
from contextlib import ExitStack, suppress

from serving.system import BINDS_BESIDE_A_LISTENER, LINUX
from serving.taken_ports import is_answered

HOST = "127.0.0.1"


def lock_ports(ports: Iterable[int], held: ExitStack) -> bool:
    """Lock all these ports until `held` is closed.  Return False, and lock none, if another lab has one of them.

    A lock is a bound socket, which the kernel releases when the process ends.  On Linux it has an abstract name, and
    elsewhere the UDP port of the same number.
    """
    with ExitStack() as locks:
        for port in ports:
            lock = locks.enter_context(socket.socket(socket.AF_UNIX if LINUX else socket.AF_INET, socket.SOCK_DGRAM))
            try:
                lock.bind(f"\0mini-port-{port}" if LINUX else (HOST, port))
            except OSError as error:
                if error.errno == errno.EADDRINUSE:  # a sandbox that forbids the lock must not stop the lab
                    return False
        held.push(locks.pop_all())
    return True


def is_listened_on(port: int) -> bool:
    """Return whether a program listens on this port of 127.0.0.1 or ::1.  No connection is made to it."""
    for host in (HOST, "::1", *(("0.0.0.0", "::") if BINDS_BESIDE_A_LISTENER else ())):
        try:
            with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                probe.bind((host, port))
        except OSError as error:
            if error.errno == errno.EADDRINUSE:  # other errors mean that the machine has no IPv6
                return True
    return False


def taken_by_others(ports: Iterable[int], pid: int | None) -> list[int]:
    """Return those ports on which something other than the process `pid` and its descendants accepts connections.

    If the system hides the sockets of processes, a running process is trusted.
    """
    own = _listening_ports(pid) if pid else set()
    if pid and own == set():
        with socket.create_server((HOST, 0)):  # a system that shows any listener shows this one
            own = set() if _listening_ports(os.getpid()) else None
    return [] if own is None else [port for port in ports if port not in own and is_answered(HOST, port)]


def dialled_ports(pid: int | None) -> set[int]:
    """Return the ports of this machine to which a process and its descendants have connections now."""
    import psutil

    ports = set()
    with suppress(psutil.Error, OSError):
        for process in [parent := psutil.Process(pid), *parent.children(recursive=True)]:
            remote = [each.raddr for each in process.net_connections("tcp") if each.status == "ESTABLISHED"]
            ports |= {each.port for each in remote if each.ip in (HOST, "::1", f"::ffff:{HOST}")}
    return ports


def _listening_ports(pid: int) -> set[int] | None:
    """Return the ports of a process and its descendants, or None if the system denies access to them."""
    import psutil  # only here, so that `mini ps` does not wait for it

    ports: set[int] = set()
    with suppress(psutil.Error, OSError):
        for process in [parent := psutil.Process(pid), *parent.children(recursive=True)]:
            try:
                ports |= {each.laddr.port for each in process.net_connections("tcp") if each.status == "LISTEN"}
            except psutil.AccessDenied:
                if process.memory_info().rss:  # otherwise, it is only exiting
                    return None
    return ports
