"""What `ask` makes of the bytes that a server sends before it closes the connection."""

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from tooling.processes.redis_queries import ask


def asked(reply, password=""):
    """Return the result of `ask` from a server that sends `reply`, and then ends its side."""
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor(1) as thread:
        server.settimeout(60)
        result = thread.submit(ask, f"127.0.0.1:{server.getsockname()[1]}", ["INFO"], 60, password)
        with server.accept()[0] as connection:
            connection.sendall(reply)
            connection.shutdown(socket.SHUT_WR)
            return result.result()


@pytest.mark.parametrize(("reply", "text"), [(b"$4\r\nrole\r\n", "role"), (b"$0\r\n\r\n", ""), (b"+OK\r\n", "OK")])
def test_a_whole_reply_is_returned(reply, text):
    assert asked(reply) == text


@pytest.mark.parametrize(("reply", "password"), [(b"", ""), (b"+OK\r\n", "secret"), (b"$900\r\n# Server\r\n", "")])
def test_a_redis_that_dies_before_the_end_of_its_reply_has_closed_the_connection(reply, password):
    with pytest.raises(ConnectionError, match=r"the connection was closed$"):
        asked(reply, password)


def test_a_web_server_is_not_a_redis():
    with pytest.raises(OSError, match=r"is not a Redis$"):
        asked(b"HTTP/1.1 400 Bad Request\r\n\r\n")
