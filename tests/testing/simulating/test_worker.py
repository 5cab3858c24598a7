"""The worker, which forks a process for each run."""

import pytest

from tests.testing.simulating.project import run_pytest

PROJECT = """
import asyncio, threading
from mini_infra.testing import simulated

threading.Thread(target=threading.Event().wait, daemon=True).start()  # as some libraries do when they are imported

@simulated(seeds=1)
async def test_it(sim):
    await asyncio.sleep(1)
"""


@pytest.mark.smoke
def test_a_thread_from_an_import_fails_no_run_although_warnings_are_errors(tmp_path):
    """Python 3.15 would raise its warning of a fork beside threads."""
    (tmp_path / "test_it.py").write_text(PROJECT)
    assert "1 passed" in run_pytest(tmp_path, "-Werror")
