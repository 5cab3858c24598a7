"""A seed of a simulated test repeats in every process, with each supported library.

This is part of `make check`, which CI runs with the `python3` on the PATH and with the newest Python.
"""

import os
import re
import shutil
import sys
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from mini_infra.testing.simulating import link
from mini_infra.testing.simulating.runs import Run

CLIENTS = Path(__file__).with_name("clients.py")
TESTS = re.findall(r"async def (test_\w+)", CLIENTS.read_text())
SEED = 8  # its first fault comes early, also for a host that sends nothing
PROCESSES = 5  # with fewer, a set of six objects would now and then have the same order in all of them


def traces_in_a_new_process(folder, heap):
    """Run the seed of each test in a new worker.  Return the hashes of its trace, and what it has printed."""
    config = SimpleNamespace(
        option=SimpleNamespace(mini_replay=None), invocation_params=SimpleNamespace(args=[], dir=folder)
    )
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    environment |= {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_PLUGINS": "mini_infra.testing.plugin"}
    file = shutil.copy(CLIENTS, folder / "test_it.py")
    with closing(link.Link(config, file, folder, environment | {"HEAP": str(heap)}, sys.path)) as worker:
        outcomes = {test: worker.ask(test, Run(SEED)) for test in TESTS}
    for test, outcome in outcomes.items():
        assert outcome.verdict == "passed" and outcome.faults and not outcome.not_going, f"{test}: {outcome}"
    return {test: (*outcome.hashes, outcome.printed) for test, outcome in outcomes.items()}


def unrepeatable_tests(folder):
    runs = [traces_in_a_new_process(folder, heap) for heap in range(PROCESSES)]
    return {test for test in TESTS if len({traces[test] for traces in runs}) > 1}


@pytest.mark.smoke
def test_a_seed_gives_the_same_trace_in_five_processes_with_each_library(tmp_path):
    assert unrepeatable_tests(tmp_path) == set()


@pytest.mark.processes
def test_the_traces_differ_if_hashes_are_addresses(tmp_path, monkeypatch):
    """aiosqlite has no such set, and aiokafka differs only on a Python that moves None."""
    monkeypatch.setattr(link, "HASHES", tmp_path / "hashes.py")
    link.HASHES.write_text("def install(): pass")
    assert unrepeatable_tests(tmp_path) >= set(TESTS) - {"test_aiosqlite", "test_aiokafka"}
