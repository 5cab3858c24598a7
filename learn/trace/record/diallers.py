"""Finds the command node that has opened a connection.  Such a node is the user's own program, and is not recorded.

A server asks when it accepts the connection, because the other end may be gone a moment later.  Each command node has a
session of its own, so the question is which session holds the socket at the other end.

psutil can tell that.  But on Linux it reads the table of all connections for each process, which stalls a server for tens
of milliseconds.  So Linux is asked for just this socket, as `ss` does it.  Source: sock_diag(7).
"""

import os
import socket
import struct
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress

import psutil

NETLINK_SOCK_DIAG = 4
SOCK_DIAG_BY_FAMILY = 20
NLM_F_REQUEST = 1
ANY = 0xFFFFFFFF
HEADER = struct.Struct("=IHH8x")  # length, type, flags
PROTOCOL = struct.Struct("=BB2xI")  # family, protocol, states
SOCKET_ID = struct.Struct("!HH16s16s4xII")  # both ports, both addresses, and a cookie
INODE = struct.Struct("=68xI")  # the last field of the response


def command_node_at(accepted: socket.socket, sessions: Mapping[int, str]) -> str:
    """Return the command node at the other end of a connection, or "" if none is found.  `sessions` has their names."""
    if not sessions or accepted.family == socket.AF_UNIX:
        return ""
    try:
        source = accepted.getpeername()
        target = accepted.getsockname()
    except OSError:  # the connection is reset already
        return ""

    inode = _inode_of(source, target) if accepted.family == socket.AF_INET else None
    for pid, node in _processes_in(sessions):
        with suppress(OSError, psutil.Error):  # the process has ended
            holds_it = _has_ports(pid, source[1], target[1]) if inode is None else _has_inode(pid, inode)
            if holds_it:
                return node
    return ""


def _processes_in(sessions: Mapping[int, str]) -> Iterator[tuple[int, str]]:
    """Yield the pid of each process in these sessions, with the name of its node."""
    for pid in psutil.pids():
        with suppress(OSError, KeyError):
            yield pid, sessions[os.getsid(pid)]


def _has_ports(pid: int, source_port: int, target_port: int) -> bool:
    connections = psutil.Process(pid).net_connections("tcp")
    return any(each.raddr and (each.laddr.port, each.raddr.port) == (source_port, target_port) for each in connections)


def _has_inode(pid: int, inode: int) -> bool:
    for descriptor in os.listdir(f"/proc/{pid}/fd"):
        with suppress(FileNotFoundError):  # it was closed meanwhile
            if os.readlink(f"/proc/{pid}/fd/{descriptor}") == f"socket:[{inode}]":
                return True
    return False


def _inode_of(source: tuple[str, int], target: tuple[str, int]) -> int | None:
    """Return the inode of the socket that leads from `source` to `target`, or None if the system does not tell it."""
    if sys.platform != "linux":
        return None
    source_host, source_port = source
    target_host, target_port = target
    hosts = socket.inet_aton(source_host), socket.inet_aton(target_host)
    request = PROTOCOL.pack(socket.AF_INET, socket.IPPROTO_TCP, ANY)
    request += SOCKET_ID.pack(source_port, target_port, *hosts, ANY, ANY)

    with suppress(OSError), socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(HEADER.pack(HEADER.size + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST) + request)
        response = kernel.recv(4096)
        _, kind, _ = HEADER.unpack_from(response)
        if kind == SOCK_DIAG_BY_FAMILY:
            (inode,) = INODE.unpack_from(response, HEADER.size)
            return int(inode)
    return None
