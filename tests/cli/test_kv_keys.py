"""`mini kv keys` waits for a slow listing as long as the node is alive.  A stand-in plays the node."""

import json
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from click.testing import CliRunner

from cli.main import main


class SlowNode(BaseHTTPRequestHandler):
    """Holds a listing back until the server's event `may_list` is set.  The server's `on_stats` answers /stats."""

    def do_GET(self):
        if self.path == "/stats":
            document = self.server.on_stats()
        else:
            self.server.may_list.wait()
            document = {"keys": ["ann"]}
        if document is not None:
            with suppress(ConnectionError):
                self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + json.dumps(document).encode())


@pytest.fixture
def node(monkeypatch):
    monkeypatch.setattr("tooling.http_requests.MEANWHILE_S", 0.01)
    with ThreadingHTTPServer(("127.0.0.1", 0), SlowNode) as server:
        server.may_list = threading.Event()
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield server
        server.may_list.set()
        server.shutdown()


def keys(node):
    return CliRunner().invoke(main, ["kv", "keys", "carts", "--node", str(node.server_port)])


def test_the_listing_has_no_deadline_while_the_node_gives_its_stats(node):
    def on_stats():
        node.may_list.set()
        return {"keys": 1}

    node.on_stats = on_stats
    result = keys(node)
    assert (result.exit_code, result.stdout) == (0, "ann\n")


def test_the_wait_ends_if_the_node_gives_no_stats(node):
    node.on_stats = lambda: None
    result = keys(node)
    assert result.exit_code == 1
    assert result.stderr.endswith("has not answered (the connection was closed)\n")
