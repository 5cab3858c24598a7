"""A peer is ready only when its own process answers."""

import socket
import sys
from contextlib import ExitStack

import pytest

from tests.systems import only_linux
from tooling.processes.peer import running

LISTEN = "import signal, socket, sys; kept = socket.create_server(('127.0.0.1', int(sys.argv[1]))); signal.pause()"


@pytest.mark.processes
def test_a_peer_moves_on_if_another_server_takes_its_port_while_it_starts():
    ports = []

    def command(port, directory):
        if not ports:
            others.enter_context(socket.create_server(("127.0.0.1", port)))
        ports.append(port)
        return [sys.executable, "-c", LISTEN, str(port)]

    with ExitStack() as others, running("listener", command, lambda port: True) as peer:
        assert ports[1:] == [peer.port]


@only_linux
@pytest.mark.processes
def test_a_dead_peer_keeps_its_port_after_the_hold_has_ended(monkeypatch):
    monkeypatch.setattr("tooling.processes.child._hold_back", lambda probe: None)
    with running("listener", lambda port, _: [sys.executable, "-c", LISTEN, str(port)], lambda port: True) as peer:
        peer.child.kill()
        with socket.socket() as other, pytest.raises(OSError, match="in use"):
            other.bind(("127.0.0.1", peer.port))
