"""The one-file servers pass all stages."""

import pytest

from mini_infra.learn.builds import SOLUTIONS, tasks
from tests.learn.builds.checking import PYTHON, build
from tests.learn.nano.rules import FOLDER


@pytest.mark.processes
@pytest.mark.parametrize("subject", [name for name in SOLUTIONS if name != "raft"])  # raft/ has its own
def test_the_one_file_server_passes_all_stages(subject):
    result = build(subject, "--timeout-factor", 5, "--", *PYTHON, FOLDER / SOLUTIONS[subject])
    assert (result.exit_code, result.output.count("pass  ")) == (0, len(tasks.titles(subject))), result.output
