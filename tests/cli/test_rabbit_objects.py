"""`mini rabbit queues, exchanges, bindings, export, import` against a server of ours."""

import json
import socket
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from click.testing import CliRunner

from cli.rabbit import rabbit
from tooling.processes.child import free_port
from tooling.processes.rabbit import mini_rabbit

pytestmark = pytest.mark.processes

DEFINITIONS = {
    "vhosts": [{"name": "shop"}],
    "queues": [{"name": "jobs", "vhost": "shop", "durable": True, "auto_delete": False, "arguments": {"x-max-length": 5}}],
    "exchanges": [{"name": "news", "vhost": "shop", "type": "topic", "durable": True, "auto_delete": False,
                   "internal": False, "arguments": {}}],
    "bindings": [{"source": "news", "vhost": "shop", "destination": "jobs", "destination_type": "queue",
                  "routing_key": "a.#", "arguments": {}}],
}  # fmt: skip


@pytest.fixture(scope="module")
def api():
    port = free_port()
    with mini_rabbit("--dir", "", "--management-port", str(port), "--prometheus.tcp.port", "0"):
        yield f"http://guest:guest@127.0.0.1:{port}"


@pytest.fixture
def run(api):
    """Runs a command of the terminal; returns its exit code and the lines it printed."""

    def run(*words, input=None, at=api):
        result = CliRunner().invoke(rabbit, [*words, "--api", at], input=input)
        return result.exit_code, result.output.splitlines()

    run("import", "-", input=json.dumps(DEFINITIONS))
    return run


def test_what_was_imported_is_listed(run):
    assert run("queues", "--vhost", "shop") == (
        0,
        [
            "vhost  queue  type     ready  unacked  consumers  declared",
            "shop   jobs   classic  0      0        0          durable, x-max-length=5",
        ],
    )
    assert run("bindings", "--vhost", "shop") == (
        0,
        ["vhost  from  key  to          arguments", "shop   news  a.#  queue jobs"],
    )
    code, lines = run("exchanges")
    assert code == 0
    assert "shop   news                topic    durable" in lines


def test_a_count_that_the_api_omits_is_not_shown_as_zero(run, monkeypatch):
    """RabbitMQ lists a new queue without counts, until its statistics have come."""
    monkeypatch.setattr("cli.rabbit.objects.ask", lambda *_: [{"vhost": "/", "name": "new", "state": "running"}])
    assert run("queues")[1][1].split() == ["/", "new", "classic", "-", "-", "-"]


def test_an_export_can_be_imported_again(run, tmp_path):
    file = tmp_path / "definitions.json"
    assert run("export", str(file)) == (0, [])
    assert {queue["name"] for queue in json.loads(file.read_text())["queues"]} == {"jobs"}
    assert run("import", str(file)) == (0, ["Imported the definitions."])


@pytest.mark.parametrize(
    ("words", "how", "said"),
    [
        (("import", "-"), {"input": "[]"}, "Error: bad_request: "),
        (("import", "-"), {"input": "```json\n{}\n```"}, "Error: the file is not valid JSON: Expecting value: line 1"),
        (("queues",), {"at": "http://127.0.0.1:1"}, "Error: cannot reach 127.0.0.1:"),
        (("queues",), {"at": "here"}, "Error: Invalid value for --api: 'here' is no URL"),
    ],
)
def test_a_failure_is_one_line(run, words, how, said):
    code, lines = run(*words, **how)
    assert code in (1, 2)
    assert lines[-1].startswith(said)


@pytest.mark.parametrize("line", ["queues", "exchanges", "bindings", "export", "import -"])
def test_a_missing_virtual_host_is_named(run, api, line):
    error = f"Error: Object Not Found: {api.rpartition('@')[2]} has no virtual host 'none'"
    assert run(*line.split(), "--vhost", "none", input="{}") == (1, [error])


def test_a_wrong_path_is_not_taken_for_a_missing_virtual_host(run, api):
    assert run("queues", "--vhost", "shop", at=f"{api}/api") == (1, ["Error: Object Not Found: Not Found"])


@pytest.mark.parametrize("word", ["status", "queues"])
@pytest.mark.parametrize("typed", ["15672", "guest:guest@15672", "http://15672/"])
def test_a_bare_port_is_refused_before_any_connection(monkeypatch, word, typed):
    monkeypatch.setattr("socket.getaddrinfo", lambda *_, **__: pytest.fail("an address was looked up"))
    monkeypatch.setattr("socket.socket.connect", lambda *_: pytest.fail("a connection was opened"))
    result = CliRunner().invoke(rabbit, [word, "--api", typed])
    assert (result.exit_code, f"{typed!r} is no URL" in result.stderr) == (2, True), result.output


def test_status_takes_an_address_without_a_scheme(run, api):
    assert run("status", at=api.removeprefix("http://"))[0] == 0
    assert run("status", at=api.rpartition("@")[2])[0] == 0


@pytest.mark.parametrize(
    ("status", "ending"),
    [(400, "a part of the import may have taken effect"), (500, "may still take effect"), (401, "no")],
)
def test_the_error_of_another_broker_says_what_became_of_an_import(run, status, ending):
    class Broker(BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response(status, "no")
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Broker) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        code, lines = run("import", "-", input="{}", at=f"http://127.0.0.1:{server.server_port}")
    assert (code, lines[-1].endswith(ending)) == (1, True), lines


def test_a_wrong_password_is_told(run, api):
    code, lines = run("queues", at=api.replace("guest:guest", "guest:wrong"))
    assert (code, lines[-1][:7]) == (1, "Error: ")


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_a_proxy_in_the_environment_is_not_used_for_this_machine(run, api, monkeypatch, host):
    with socket.socket() as proxy:  # it refuses connections
        proxy.bind(("127.0.0.1", 0))
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{proxy.getsockname()[1]}")
        monkeypatch.setenv("no_proxy", "")
        monkeypatch.setattr("urllib.request._opener", None)  # it remembers the environment of its first use
        assert run("queues", at=api.replace("127.0.0.1", host))[0] == 0
