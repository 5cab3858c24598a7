"""Which process of a worker has opened a connection."""

import os
import socket
from contextlib import closing, contextmanager

import psutil
import pytest

from mini_infra.testing.chaos.worker import Worker
from serving.system import socket_inode
from tests.systems import only_linux
from tests.waiting import until

pytestmark = pytest.mark.processes


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as listening:
        listening.settimeout(60)
        yield listening


def ports_of(accepted):
    return accepted.getpeername()[1], accepted.getsockname()[1]


@contextmanager
def connected_worker(listener, host="127.0.0.1"):
    """Yield a worker whose child has inherited its connection, and the ports of that connection."""
    script = f"exec 3<>/dev/tcp/{host}/{listener.getsockname()[1]}; sleep 600 & wait"
    with closing(Worker("worker", ["bash", "-c", script], os.environ, ".")) as worker:
        worker.start()
        with listener.accept()[0] as accepted:
            until(lambda: len(worker.processes()) == 2)
            yield worker, ports_of(accepted)


@only_linux
@pytest.mark.parametrize("host", ["127.0.0.1", "::ffff:127.0.0.1"], ids=["IPv4", "a socket of IPv6, as in Java"])
def test_the_owner_is_found_without_a_list_of_the_machines_sockets(listener, monkeypatch, host):
    monkeypatch.delattr(psutil.Process, "net_connections")
    with connected_worker(listener, host) as (worker, ports):
        assert worker.owner_of(*ports).pid == worker.process.pid


@only_linux
def test_another_client_costs_no_list_of_the_machines_sockets_even_if_it_has_given_up(listener, monkeypatch):
    monkeypatch.delattr(psutil.Process, "net_connections")
    with (
        connected_worker(listener) as (worker, _),
        socket.create_connection(listener.getsockname()) as client,
        listener.accept()[0] as accepted,
    ):
        assert worker.owner_of(*ports_of(accepted)) is None
        client.close()
        assert worker.owner_of(*ports_of(accepted)) is None


def test_psutil_finds_the_owner_if_the_kernel_does_not_name_the_socket(listener, monkeypatch):
    monkeypatch.setattr("serving.system.socket_inode", lambda *_: None)
    with connected_worker(listener) as (worker, ports):
        assert worker.owner_of(*ports).pid == worker.process.pid


def test_a_connection_that_does_not_exist_has_no_inode(listener):
    listening_port = listener.getsockname()[1]
    assert [socket_inode(listening_port, 1), socket_inode(1, listening_port)] == [None, None]
