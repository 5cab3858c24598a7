"""What lets a command and a lab start sooner."""

import gc
import subprocess
import sys
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from cli.main import main
from lab.members import Lab
from lab.servers import SERVERS
from lab.starting import Start

REPORT_AT_EXIT = "import atexit, gc; atexit.register(lambda: print(gc.get_freeze_count() > 10_000, gc.isenabled()))"
PROGRAMS = {
    "mini": "from mini_infra.__main__ import main; main()",
    "python -m": "import runpy; runpy.run_module('cli.main', run_name='__main__')",
}


@pytest.mark.heavy
@pytest.mark.smoke
@pytest.mark.parametrize("program", PROGRAMS)
def test_a_command_with_its_own_process_hides_its_modules_from_the_garbage_collector(program):
    command = [sys.executable, "-c", f"{REPORT_AT_EXIT}; {PROGRAMS[program]}", "ps", "--help"]
    output = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert output.splitlines()[-1] == "True True"


def test_a_command_in_another_programs_process_leaves_the_garbage_collector_alone(monkeypatch):
    collector = Mock(spec=gc)
    monkeypatch.setattr("cli.words.gc", collector)
    assert CliRunner().invoke(main, ["kafka", "topics", "--help"]).exit_code == 0
    assert collector.mock_calls == []


async def test_a_cluster_that_elects_a_leader_starts_before_a_larger_one(tmp_path, monkeypatch):
    started = []
    lab = Lab(tmp_path, print, Mock(), tuple)

    async def note_start(_, server):
        started.append(server.name)
        lab.ending.set()

    monkeypatch.setattr(Start, "_until_server_is_ready", note_start)
    await Start(lab, print).servers(SERVERS)
    assert started == ["kafka"]
