"""The program: from a command line to an exit code, in processes of its own."""

import json
import signal
import socket
import subprocess
from contextlib import contextmanager
from random import Random
from urllib.request import urlopen

import pytest

from ratelimit.config.reload import RulesFile
from ratelimit.main import arguments_of, main, warn_of_new_options
from ratelimit.server import store_of
from ratelimit.service.options import OPTIONS
from serving.config import Given, SettingError
from tests.waiting import until
from tooling.processes.child import our_program

RULES = '[server]\nport = 0\n[[rules]]\nname = "a"\nlimit = "2/h"\n'


@contextmanager
def started(folder, rules, *arguments):
    """Run a service, and yield its process, its URL and its log."""
    (folder / "rules.toml").write_text(rules)
    ready, log = folder / "ready", folder / "log"
    command = our_program("cli.main", "ratelimit", "start", str(folder / "rules.toml"), *arguments)
    with log.open("w") as output:
        process = subprocess.Popen([*command, "--ready-file", str(ready)], stdout=output, stderr=subprocess.STDOUT)
    try:
        until(ready.exists)
        host, port = json.loads(ready.read_text())["addresses"][0]
        yield process, f"http://{host}:{port}", log
    finally:
        process.kill()
        process.wait()


def refused(*arguments):
    """Return the exit code and output of a start that fails."""
    command = our_program("cli.main", "ratelimit", "start", *arguments)
    done = subprocess.run(command, capture_output=True, text=True, timeout=30)
    return done.returncode, done.stdout + done.stderr


def rules_of(url):
    with urlopen(f"{url}/rules", timeout=5) as answer:
        return json.load(answer)


@pytest.mark.processes
def test_it_starts_follows_its_file_hears_sighup_and_stops(tmp_path):
    with started(tmp_path, RULES, "--override", "max_keys=100") as (process, url, log):
        assert rules_of(url)["rules"][0]["limits"][0]["limit"] == "2 per hour"
        (tmp_path / "rules.toml").write_text(RULES.replace("2/h", "3/h"))
        process.send_signal(signal.SIGHUP)
        assert (
            until(lambda: rules_of(url)["loaded"] == 2 and rules_of(url))["rules"][0]["limits"][0]["limit"]
            == "3 per hour"
        )
        (tmp_path / "rules.toml").write_text("[[rules]]\n")
        trouble = until(lambda: rules_of(url)["trouble"])  # noticed without a signal
        assert trouble.startswith("rules.toml, line 1: rules.1: has no name")
        process.send_signal(signal.SIGTERM)
        assert process.wait(20) == 0
        assert "The old rules stay" in log.read_text()


@pytest.mark.processes
def test_a_bad_file_is_told_with_every_mistake_and_exit_code_1(tmp_path):
    rules = tmp_path / "rules.toml"
    rules.write_text('[[rules]]\nname = "a"\nlimt = "2/h"\ncost = 0\n')
    code, said = refused(str(rules))
    assert code == 1
    for mistake in ("line 1: rules.a: has no limit", "line 3: rules.a.limt: unknown; do", "line 4: rules.a.cost"):
        assert mistake in said


@pytest.mark.processes
def test_a_taken_port_is_exit_code_2(tmp_path):
    (tmp_path / "rules.toml").write_text(RULES)
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        code, said = refused(str(tmp_path / "rules.toml"), "--port", str(port))
    assert (code, f"127.0.0.1:{port} is taken" in said) == (2, True)


@pytest.mark.processes
@pytest.mark.parametrize(
    ("words", "reason"),
    [
        ([], "which rules? mini ratelimit start rules.toml; `mini ratelimit example` prints such a file"),
        (["nowhere.toml"], "'nowhere.toml': No such file or directory"),
        (["--override", "port"], "'--override port': expected key=value"),
        (["--store", "mysql://x"], "expected memory, or redis://host:port"),
    ],
)
def test_invalid_arguments_are_reported(words, reason):
    code, said = refused(*words)
    assert (code, reason in said) == (1, True)


def test_help_names_every_option(capsys):
    assert main(["--help"]) == 0
    said = capsys.readouterr().out
    assert all(f"--{name}" in said for name in ("port", "store", "store-timeout-ms", "nodes", "max-keys", "admin-port"))


def test_override_is_another_word_for_an_option():
    assert arguments_of(["r.toml", "--override", "max_keys=7", "--override=port=1", "--bind", "::1"]) == [
        "r.toml", "--max-keys", "7", "--port", "1", "--bind", "::1",
    ]  # fmt: skip
    with pytest.raises(SettingError):
        arguments_of(["--override", "=7"])


def test_a_reload_names_the_options_that_need_a_restart(tmp_path, caplog):
    path = tmp_path / "rules.toml"
    path.write_text(RULES)
    warn_of_new_options(rules := RulesFile(path))
    for text in ("# a new line\n" + RULES, RULES.replace("port = 0", "port = 0\nmax_body = 2048")):
        path.write_text(text)
        assert rules.reload()
    assert caplog.messages == ["Without effect until a restart: max-body"]


@pytest.mark.parametrize(
    ("option", "named"),
    [
        ('loglevel = "info2"', "info2"),
        ("log_level = 1", "log-level"),
        ("nodes = 0", "nodes"),
        ('store = "http://:hunter2@a"', "store"),
        ('store = "redis://:hunter2@a/first"', "first"),
    ],
)
def test_a_reload_applies_the_rules_and_reports_an_option_that_would_fail_a_start(tmp_path, caplog, option, named):
    path = tmp_path / "rules.toml"
    path.write_text(RULES)
    warn_of_new_options(rules := RulesFile(path))
    path.write_text(RULES.replace("port = 0", f"port = 0\n{option}").replace('"a"', '"b"'))
    assert rules.reload()
    assert [rule.name for rule in rules.rules.rules] == ["b"]
    assert named in rules.reload_error and "hunter2" not in rules.reload_error
    assert caplog.messages == [
        f"The new rules apply, but a restart would fail because of [server]:\n{rules.reload_error}"
    ]

    path.write_text(RULES)
    assert (rules.reload(), rules.reload_error) == (True, None)


def test_max_keys_bounds_the_memory_that_stands_in_for_redis():
    settings = OPTIONS.load([Given("store", ["redis://127.0.0.1:1"], ""), Given("max-keys", ["7"], "")])
    assert store_of(settings, Random(1))._substitute.memory.max_keys == 7


def test_a_slow_probe_within_the_timeout_of_the_store_closes_its_breaker():
    settings = OPTIONS.load([Given("store", ["redis://127.0.0.1:1"], ""), Given("store-timeout-ms", ["5000"], "")])
    breaker = store_of(settings, Random(1)).breaker
    for _ in range(breaker.failures):
        breaker.end(breaker.begin(0), False, 0)
    probe = breaker.begin(10_000)
    assert breaker.begin(14_000) is None
    breaker.end(probe, True, 14_500)
    assert breaker.retry_after_ms(14_500) == 0


def test_the_refusal_of_a_store_does_not_show_its_password(capsys):
    assert main(["--store", "reddis://:hidden@127.0.0.1"]) == 1
    assert "hidden" not in capsys.readouterr().err
