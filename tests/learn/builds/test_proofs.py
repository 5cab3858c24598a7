"""The stages are fair, and they are sharp.  A usual run tries a sample, and `make test-thorough` tries all."""

import sys

import pytest

from tests.effort import THOROUGH
from tests.learn.builds.bugs import BUGS
from tests.learn.builds.checking import PYTHON, check
from tests.learn.builds.launch import SERVERS

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("stage", range(1, 9) if THOROUGH else [2])
@pytest.mark.parametrize("server", SERVERS if THOROUGH else ["redis-server", "haproxy"])
def test_a_full_server_passes(server, stage):
    command = [sys.executable, "-m", "tests.learn.builds.launch", server]
    code, output = check(SERVERS[server][0], stage, *command, factor=20 if stage < 3 else 5)
    assert code == 0, output


@pytest.mark.parametrize("bug", [bug for bug in BUGS if THOROUGH or bug.stage == 2], ids=str)
def test_a_planted_bug_fails_its_stage(bug, tmp_path):
    (file := tmp_path / "mine.py").write_text(bug.planted())
    code, output = check(bug.subject, bug.stage, *PYTHON, file, factor=5 if bug.stage < 3 else 1)
    print(output)
    assert code == 1 and bug.rule in " ".join(output.splitlines()[1:3]), output
