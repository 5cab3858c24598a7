"""Commands in one project, while MINI_DATA still names the lab of another."""

import os

import pytest
from click.testing import CliRunner

from cli.main import main
from cli.other_lab import READING_COMMANDS
from lab import control

CHANGES = ["kill redis", "down", "up -d", "env", "example chat", "traffic start", "kafka topics delete t", "kv del b k"]


@pytest.fixture
def typed(tmp_path, monkeypatch):
    """A function that types a command in the project b, whose lab runs.  Nothing runs in a/data."""
    lock = control.hold(tmp_path / "b/data")
    monkeypatch.chdir(tmp_path / "b")
    monkeypatch.setenv("MINI_DATA", str(tmp_path / "a/data"))
    monkeypatch.setattr("socket.socket.connect", refuse)  # without a lab, a client would try its default port
    monkeypatch.setattr("cli.up.start_detached", refuse)
    monkeypatch.setattr("cli.example.supervise", refuse)
    yield lambda line, **variables: CliRunner().invoke(main, line.split(), env=variables).output
    os.close(lock)


def refuse(*_):
    raise ConnectionRefusedError


@pytest.mark.parametrize("line", CHANGES)
def test_a_change_is_refused(typed, tmp_path, line):
    assert f"MINI_DATA names {tmp_path}/a/data, but this project's lab runs in {tmp_path}/b/data" in typed(line)


def test_a_change_is_refused_although_the_address_comes_from_another_variable(typed):
    assert "MINI_DATA names" in typed("rabbit purge jobs", AMQP_URL="amqp://127.0.0.1:1")


def test_a_command_that_only_reads_names_its_lab(typed, tmp_path):
    assert typed("ps").startswith(f"Using the lab in {tmp_path}/a/data, which MINI_DATA names\nError: no lab runs")


def test_nothing_is_refused_if_it_is_clear_which_lab_is_meant(typed, tmp_path, monkeypatch):
    other = str(tmp_path / "a/data")
    (tmp_path / "link").symlink_to("b")
    assert typed(f"down --data {other}").startswith(f"nothing runs in {other}")
    assert typed("down", MINI_RUN=other).startswith(f"nothing runs in {other}")
    assert "MINI_DATA" not in typed("kill redis", MINI_DATA=str(tmp_path / "link/data"))
    monkeypatch.chdir(tmp_path)
    assert typed("down").startswith(f"nothing runs in {other}")


def test_each_reading_command_exists():
    for group, names in READING_COMMANDS.items():
        for name in names:
            assert CliRunner().invoke(main, [*group.split(), name, "--help"]).exit_code == 0, name
