"""A lab whose relays need more files than the hard limit allows."""

import subprocess
import sys

import pytest

from lab.members import LACK_OF_FILES
from tooling.processes.child import environment


@pytest.mark.processes
def test_the_start_fails_and_names_the_remedy(tmp_path):
    command = ["sh", "-c", 'ulimit -n 64 && exec "$0" -m cli.main up kv --port kv=0 --port page=0', sys.executable]
    ended = subprocess.run(command, cwd=tmp_path, env=environment(), capture_output=True, text=True, timeout=120)
    said = ended.stdout + ended.stderr
    assert ended.returncode == 1
    assert LACK_OF_FILES in said and "Traceback" not in said
