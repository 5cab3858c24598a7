"""Stage 3: real processes run on a right answer, under the lab's traffic and the exercise's fault."""

import pytest

from mini_infra.learn.exercises import FOLDER_OF, files, load
from mini_infra.learn.exercises.real import run_real_stage
from tests.effort import THOROUGH

pytestmark = pytest.mark.processes
USUAL = ("high-watermark", "diverged-log", "eviction", "token-bucket", "least-busy", "topic-match", "saga-step")
"""Each exercise starts a lab of its own, so only `make test-thorough` runs them all."""


@pytest.mark.parametrize("name", [name for name in FOLDER_OF if THOROUGH or name in USUAL])
def test_real_processes_call_a_right_answer_and_keep_their_guarantee(name, tmp_path):
    file = tmp_path / "mine.py"
    file.write_text(files.solution_of(load(name)))
    assert "calls of your function" in run_real_stage(name, file)
