"""One server for all clients of this folder, as a process of its own; each test keeps to queues of its own."""

from itertools import count

import pytest

from lab.processes.rabbit import mini_rabbit

_numbers = count(1)


@pytest.fixture(scope="session")
def port():
    with mini_rabbit() as peer:
        yield peer.port


@pytest.fixture
def url(port):
    return f"amqp://guest:guest@127.0.0.1:{port}/"


@pytest.fixture
def name():
    """A name that no other test uses."""
    return f"test-{next(_numbers)}"
