"""A program that a test starts as a fork cannot be told from a new Python, except that it has imported its modules."""

import json
import os
import signal
import subprocess
import sys
from importlib.util import find_spec

import psutil
import pytest

from tests.forks import plugin
from tests.forks.server import FORKING_ALL_NODES
from tests.released.sources import Source
from tests.systems import only_linux
from tests.terminal import Terminal
from tests.waiting import until
from tooling.processes.child import Child
from tooling.processes.slow_disk import slow_disk_variables

STATE = """
import json, os, sys, tempfile
state = [os.getppid(), os.getsid(0) == os.getpid(), os.getcwd(), os.environ["COLOUR"], sys.argv, input()]
state.append(tempfile.gettempdir())
print(json.dumps([*state, sorted(os.listdir("/dev/fd")), "miniredis.main" in sys.modules]))
sys.exit("the end")
"""


def as_redis(code):
    """Return a command that runs `code`, and that looks like one of `mini redis`."""
    return [sys.executable, "-P", "-c", code, "cli.main", "redis"]


def state_of(folder, **options):
    environment = os.environ | {"COLOUR": "red", "TMPDIR": str(folder)}
    options |= {"cwd": folder, "env": environment, "start_new_session": True}
    ended = subprocess.run(as_redis(STATE), input="a line", capture_output=True, text=True, **options)
    *state, is_fork = json.loads(ended.stdout)
    return (state, ended.stderr, ended.returncode), is_fork


def test_each_module_that_a_fork_server_imports_exists():
    lists = [*plugin.COMMANDS.values(), *plugin.CLIENTS.values(), *plugin.FIXTURES.values()]
    names = {name for modules in lists for name in modules}
    assert [name for name in names if not find_spec(name)] == []


@pytest.mark.processes
@only_linux
def test_a_fork_has_the_state_of_a_new_python_and_an_unusual_call_starts_a_new_one(tmp_path):
    new, is_fork = state_of(tmp_path, preexec_fn=os.getpid)
    assert not is_fork
    assert state_of(tmp_path) == (new, True)


@pytest.mark.processes
@only_linux
@pytest.mark.parametrize(("package", "words", "is_fork"), [("orders", [], True), ("cli", ["cli.main", "redis"], False)])
def test_without_a_safe_path_a_program_comes_from_its_folder_and_only_an_example_is_forked(
    package, words, is_fork, tmp_path
):
    (tmp_path / package).mkdir()
    (tmp_path / package / "__init__.py").write_text("")
    (tmp_path / package / "own.py").write_text("import sys; print('uvloop' in sys.modules)")
    command = [sys.executable, "-m", f"{package}.own", *words]
    assert subprocess.check_output(command, cwd=tmp_path, text=True) == f"{is_fork}\n"


@pytest.mark.processes
@only_linux
@pytest.mark.parametrize(("variables", "is_fork"), [({}, False), (FORKING_ALL_NODES, True)])
def test_a_lab_forks_a_restarted_node_only_if_the_test_asks_for_that(variables, is_fork, tmp_path):
    mini = Terminal(folder=tmp_path, variables=variables)
    try:
        mini("up -d redis --port redis=0 --port page=0")
        node = psutil.Process(mini.rows("restart redis")["redis"]["pid"])
        assert ("tooling.processes.private_options" not in node.cmdline()) == is_fork
        assert "Warning" not in mini("logs redis")
    finally:
        mini("down")


@pytest.mark.processes
@only_linux
def test_a_fork_can_be_paused_and_killed(tmp_path):
    child = Child("sleeper", as_redis("import signal; signal.pause()"), tmp_path / "log")
    child.start()
    child.pause()
    until(lambda: psutil.Process(child.pid).status() == psutil.STATUS_STOPPED)
    child.kill()
    assert child.exit_code == -signal.SIGKILL


@pytest.mark.processes
@only_linux
def test_a_fork_prints_the_warnings_of_pythons_finalisation():
    code = "import miniredis\nasync def forgotten(): pass\nminiredis.kept = forgotten()"
    assert "was never awaited" in subprocess.run(as_redis(code), capture_output=True, text=True).stderr


@pytest.mark.processes
@only_linux
def test_a_fork_has_its_own_slow_disk_whatever_was_forked_before(tmp_path):
    code = "import os, time; file = open('file', 'w'); began = time.time(); os.fsync(file); print(time.time() - began)"
    subprocess.run(as_redis(code), cwd=tmp_path, capture_output=True, check=True)
    for delay_ms in 1, 200:
        environment = os.environ | slow_disk_variables(delay_ms)
        fsync_s = subprocess.run(as_redis(code), cwd=tmp_path, env=environment, capture_output=True).stdout
        assert float(fsync_s) >= delay_ms / 1000


@pytest.mark.processes
def test_the_nodes_of_a_cluster_can_have_different_hash_secrets(tmp_path):
    (tmp_path / "node.py").write_text("print(hash('key'))")
    source = Source(tmp_path, varies_hashes=True)
    for name in "a", "b":
        source.child(name, [sys.executable, "-P", "-m", "node", "cli.main", "redis"], tmp_path / name).start()
    until(lambda: [child.exit_code for child in source.children] == [0, 0])
    assert (tmp_path / "a").read_text().split()[-1] != (tmp_path / "b").read_text().split()[-1]
