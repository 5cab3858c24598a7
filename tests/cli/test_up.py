"""The commands that control servers, while `mini up` is not running."""

import errno
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from cli.main import main
from lab.dashboard.address import ADDRESS_FILE
from lab.servers import ALL_SERVERS


@pytest.mark.parametrize("arguments", [["ps"], ["kill", "redis"], ["start", "redis"]])
def test_commands_report_that_no_lab_runs(tmp_path, arguments):
    result = CliRunner().invoke(main, [*arguments, "--data", str(tmp_path)])
    assert result.exit_code == 1
    assert result.output == f"Error: no lab runs in {tmp_path}; `mini up` starts one\n"


@pytest.mark.parametrize("word", ["redis", "nobody=1", "redis=x", "redis=99999"])
def test_an_invalid_port_is_refused(tmp_path, word):
    result = CliRunner().invoke(main, ["up", "--data", str(tmp_path), "--port", word])
    assert result.exit_code == 2
    assert f"{word!r} is not NAME=PORT with NAME one of {', '.join(each.name for each in ALL_SERVERS)}" in result.output


@pytest.mark.parametrize(
    ("content", "names", "chosen"),
    [
        ('[redis.settings]\nappendonly = "no"', [], "redis"),
        ("[lb]", [], "demo, lb"),
        ("[redis]", ["redis"], None),
        ("[redis]\n[kafka]\n[rabbit]\n[kv]\n[ratelimit]\n[lb]", [], None),
        ("", [], None),
    ],
)
def test_up_names_the_mini_toml_that_has_chosen_other_servers(tmp_path, monkeypatch, content, names, chosen):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("cli.up.supervise", Mock(side_effect=SystemExit(0)))
    file = tmp_path / "mini.toml"
    file.write_text(content)
    result = CliRunner().invoke(main, ["up", *names])
    remark = f"{file} chooses the servers: {chosen}.  `mini up -d NAME` adds another.\n" if chosen else ""
    assert (result.exit_code, result.stdout, result.stderr) == (0, "", remark)


@pytest.mark.processes
@pytest.mark.parametrize(
    ("call", "flags", "what"),
    [
        ("asyncio.start_unix_server", [], "a Unix socket"),
        ("lab.control.flock", [], "a lock"),
        ("pathlib.Path.chmod", ["-d"], "a private file"),
    ],
)
def test_a_file_system_that_lacks_a_feature_is_named_with_a_remedy(tmp_path, monkeypatch, call, flags, what):
    monkeypatch.setattr(call, Mock(side_effect=OSError(errno.EOPNOTSUPP, "Not supported")))
    result = CliRunner().invoke(main, ["up", "redis", "--port=redis=0", "--port=page=0", f"--data={tmp_path}", *flags])
    assert result.exit_code == 1 and "--data" in result.output
    assert result.output.startswith(f"Error: {tmp_path}: cannot create {what} here (Not supported).")
    assert result.output.endswith("--data, or with: export MINI_DATA=~/mini-data\n")


@pytest.mark.processes
@pytest.mark.parametrize("call", ["asyncio.start_unix_server", "lab.control.flock"])
@pytest.mark.parametrize("server", ["kafka", "kv"])
def test_a_cluster_command_does_not_advise_the_variable_that_it_ignores(tmp_path, monkeypatch, server, call):
    monkeypatch.setattr(call, Mock(side_effect=OSError(errno.EOPNOTSUPP, "Not supported")))
    monkeypatch.setattr("cli.kafka.cluster.free_ports", lambda first, count: first)  # no node is started
    result = CliRunner().invoke(main, [server, "cluster", f"--data={tmp_path}"])
    assert result.exit_code == 1
    assert result.output.endswith("(Not supported).\nName a folder on another file system with --data\n")


@pytest.mark.parametrize(("free", "remark"), [(0, ", and the disk of {} is full"), (4096, "")])
def test_a_start_in_the_background_that_fails_names_a_full_disk(tmp_path, monkeypatch, free, remark):
    monkeypatch.setattr("lab.detached.start", Mock(return_value=None))
    monkeypatch.setattr("shutil.disk_usage", Mock(return_value=Mock(free=free)))
    result = CliRunner().invoke(main, ["up", "-d", "redis", f"--data={tmp_path}"])
    assert (result.exit_code, result.output) == (1, f"Error: the servers did not start{remark.format(tmp_path)}\n")


@pytest.mark.parametrize(("encoding", "shown"), [("latin-1", b"\xe9\\u20ac"), ("utf-8", "é€".encode())])
def test_a_letter_that_the_terminal_lacks_is_escaped(tmp_path, encoding, shown):
    result = CliRunner(charset=encoding).invoke(main, ["down", f"--data={tmp_path}/é€"])
    assert result.exit_code == 0
    assert result.stdout_bytes.endswith(shown + b", because that folder does not exist\n")


def test_the_dashboard_of_a_lab_that_started_on_a_full_disk_is_not_awaited(tmp_path, monkeypatch):
    monkeypatch.setattr("lab.control.is_held", Mock(return_value=True))
    (tmp_path / ADDRESS_FILE).touch()
    result = CliRunner().invoke(main, ["dashboard", f"--data={tmp_path}"])
    assert result.exit_code == 1
    assert result.output.endswith("has no dashboard, because the disk was full at its start\n")


def test_port_says_that_a_node_has_none(monkeypatch):
    worker = {"name": "worker", "server": "worker", "port": 0}
    monkeypatch.setattr("cli.up.ask_lab", lambda *_: {"servers": [worker]})
    result = CliRunner().invoke(main, ["port", "worker"])
    assert (result.exit_code, result.output.splitlines()[-1]) == (2, "Error: worker has no port.")
