"""`python -m PACKAGE` runs a command of `mini`."""

import runpy
import sys
from unittest.mock import Mock

import pytest

from lab.terminal import mini

SERVERS = {
    "miniredis": "redis",
    "minikafka": "kafka",
    "minirabbit": "rabbit",
    "kvstore": "kv",
    "lb": "lb",
    "ratelimit": "ratelimit",
}


@pytest.fixture
def command(monkeypatch):
    monkeypatch.setattr("cli.main.main", command := Mock())
    monkeypatch.setattr(sys, "path", [*sys.path])
    monkeypatch.setattr(sys, "argv", ["__main__.py", "--port", "0"])
    return command


@pytest.mark.parametrize("package", SERVERS)
def test_running_a_servers_package_is_its_start_command(package, command):
    runpy.run_module(package, run_name="__main__")
    assert command.call_args.args == ([SERVERS[package], "start", "--port", "0"],)


@pytest.mark.parametrize("package", [*SERVERS, "mini_infra"])
def test_a_tool_that_imports_every_module_starts_nothing(package, command):
    runpy.run_module(package)
    assert command.mock_calls == []


def test_hints_name_the_script_beside_that_python(command, tmp_path, monkeypatch):
    (tmp_path / "mini").touch()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "executable", str(tmp_path / "python"))
    runpy.run_module("mini_infra", run_name="__main__")
    assert (command.call_count, mini()) == (1, "./mini")
