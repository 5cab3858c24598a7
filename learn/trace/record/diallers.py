"""Finds the command node that has opened a connection.  Such a node is the user's own program, and is not recorded.

A server asks when it accepts the connection, because the other end may be gone a moment later.  Each command node has a
session of its own, so the question is which session holds the socket at the other end.
"""

import os
import socket
from collections.abc import Mapping
from contextlib import suppress
from itertools import product

import psutil

from serving.system import connection_checks


def command_node_at(accepted: socket.socket, sessions: Mapping[int, str]) -> str:
    """Return the command node at the other end of a connection, or "" if none is found.  `sessions` has their names."""
    if not sessions or accepted.family == socket.AF_UNIX:
        return ""
    try:
        source_port = accepted.getpeername()[1]
        target_port = accepted.getsockname()[1]
    except OSError:  # the connection is reset already
        return ""

    nodes = _nodes_by_process(sessions)
    for has_it, process in product(connection_checks(source_port, target_port), nodes):
        if has_it(process):
            return nodes[process]
    return ""


def _nodes_by_process(sessions: Mapping[int, str]) -> dict[psutil.Process, str]:
    """Return each process in these sessions, with the name of its node."""
    nodes = {}
    for pid in psutil.pids():
        with suppress(OSError, psutil.Error):  # the process has ended
            if node := sessions.get(os.getsid(pid)):
                nodes[psutil.Process(pid)] = node
    return nodes
