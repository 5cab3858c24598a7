"""`python -m PACKAGE` runs a command of `mini`, and a server that starts beside the lab says so."""

import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from cli.main import main
from tooling.terminal import mini

SERVERS = {
    "miniredis": "redis",
    "minikafka": "kafka",
    "minirabbit": "rabbit",
    "kvstore": "kv",
    "lb": "lb",
    "ratelimit": "ratelimit",
}


def run(package, name):
    """Run the `__main__.py` of a package under this name.  `runpy` fails on modules whose asserts pytest rewrites."""
    exec((Path(__file__).parents[2] / package / "__main__.py").read_text(), {"__name__": name})


@pytest.fixture
def command(monkeypatch):
    monkeypatch.setattr("cli.main.main", command := Mock())
    monkeypatch.setattr(sys, "path", [*sys.path])
    monkeypatch.setattr(sys, "argv", ["__main__.py", "--port", "0"])
    return command


@pytest.mark.parametrize("package", SERVERS)
def test_running_a_servers_package_is_its_start_command(package, command):
    run(package, "__main__")
    assert command.call_args.args == ([SERVERS[package], "start", "--port", "0"],)


@pytest.mark.parametrize("package", [*SERVERS, "mini_infra"])
def test_a_tool_that_imports_every_module_starts_nothing(package, command):
    run(package, f"{package}.__main__")
    assert command.mock_calls == []


def test_hints_name_the_script_beside_that_python(command, tmp_path, monkeypatch):
    (tmp_path / "mini").touch()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "executable", str(tmp_path / "python"))
    run("mini_infra", "__main__")
    assert (command.call_count, mini()) == (1, "./mini")


@pytest.mark.parametrize("package", SERVERS)
def test_a_start_beside_the_labs_stopped_node_names_that_node_only_on_a_terminal(package, monkeypatch, capsys):
    server = SERVERS[package]

    def said(*words, state="stopped", is_terminal=True):
        rows = [{"name": f"{server}-2", "server": server, "state": state}]
        monkeypatch.setattr("lab.control.ask", Mock(return_value={"servers": rows}))
        monkeypatch.setattr(sys.stderr, "isatty", lambda: is_terminal)
        with pytest.raises(SystemExit, match="started"):
            main([server, "start", *words])
        return capsys.readouterr().err

    monkeypatch.setitem(sys.modules, f"{package}.main", Mock(main=lambda _: "started"))
    monkeypatch.setattr("cli.words.gc", Mock())
    monkeypatch.setattr("lab.control.is_held", lambda _: True)
    assert said().endswith(f"type `mini start {server}-2` instead.\n")
    assert said("--help") == said(state="running") == said(is_terminal=False) == ""
