"""Each test has one tier, and can start only what that tier allows."""

import re
import shutil
import sys
import tomllib
from pathlib import Path
from unittest.mock import patch

import pytest

from tests.project.rig import ROOT
from tests.tiers import is_about

PROJECT = {
    "tests/test_kafka": """
        import pytest
        def test_plain(): pass
        @pytest.mark.smoke
        def test_smoke(): pass
        @pytest.mark.heavy
        def test_heavy(): pass
        @pytest.mark.slow
        def test_slow(): pass
        @pytest.mark.parametrize("server", ["ours", pytest.param("real", marks=pytest.mark.processes)])
        def test_both(server): pass
    """,
    "tests/manual/test_prose": "def test_prose(): pass",
    "tests/page/test_lb": "def test_page(): pass",
    "tests/testing/chaos/test_verdicts": "def test_rule(): pass",
    "tests/testing/chaos/test_workers": "def test_worker(): pass",
    "tests/clients/test_tools": "def test_clients(): pass",
}
QUICK = {"test_plain", "test_smoke", "test_both[ours]", "test_rule"}


def run(pytester, *options):
    """Run pytest with our tiers and no other plugin, and return the reports of its tests."""
    pytester.makeini(
        "[pytest]\nmarkers =\n smoke\n heavy\n slow\n processes\n page\n clients\naddopts = --import-mode=importlib"
    )
    return pytester.inline_run("--disable-plugin-autoload", "-p", "tests.tiers", *options).getreports(
        "pytest_runtest_logreport"
    )


@pytest.mark.heavy
@pytest.mark.parametrize(
    ("options", "chosen"),
    [
        ("", QUICK | {"test_heavy", "test_slow", "test_prose", "test_both[real]", "test_worker"}),
        ("--tier quick", QUICK),
        ("--tier check", {"test_prose"}),
        ("--tier quick --tier check --without-text", QUICK),
        ("--tier slow", {"test_slow"}),
        ("--tier processes", {"test_both[real]", "test_page", "test_worker"}),
        ("--tier clients", {"test_clients"}),
        ("--tier quick --tier processes --only lb", {"test_page"}),
        ("-m clients", {"test_clients"}),
        ("--tier heavy", {"test_heavy"}),
    ],
)
def test_a_mark_or_a_folder_gives_a_test_its_tier(pytester, monkeypatch, options, chosen):
    for name in ("tests.manual.test_prose", "tests.testing.chaos.test_verdicts"):
        monkeypatch.delitem(sys.modules, name, raising=False)  # the real file may be in this run
    pytester.makepyfile(**PROJECT)
    assert {report.head_line for report in run(pytester, *options.split())} == chosen


@pytest.mark.parametrize(
    ("subject", "test_id", "expected"),
    [
        ("kafka", "tests/minikafka/test_node.py::test_it", True),
        ("kafka", "tests/contracts/test_power.py::test_it[kafka: a move]", True),
        ("kafka", "tests/minirabbit/test_server.py::test_it", False),
        ("lb", "tests/page/test_lb_page.py::test_it", True),
        ("lb", "tests/serving/test_loop.py::test_a_callback", False),
        ("raft", "tests/raft/test_log.py::test_it", True),
    ],
)
def test_a_subject_is_a_whole_word_of_the_id(subject, test_id, expected):
    assert is_about(subject, test_id) is expected


@pytest.mark.processes  # otherwise the rules of the quick tier would hold for the inner test too
@pytest.mark.parametrize(
    ("mark", "start", "refused"),
    [
        ("", "subprocess.run([sys.executable, '-V'])", Path(sys.executable).name),
        ("", "uvloop.run(asyncio.create_subprocess_exec('true'))", "true"),
        ("@pytest.mark.smoke", "shutil.which('curl')", "curl"),
        ("", "os.fork() or os._exit(0)", "a fork"),
        ("", "multiprocessing.get_context('spawn').Process().start()", "a worker process"),
        ("", "with contextlib.suppress(OSError): subprocess.run(['true'])", "true"),
        ("", "Remote('launcher.py').ask('start')", "a server"),
        ("@pytest.mark.smoke", "subprocess.run([sys.executable, '-V'])", None),
        ("@pytest.mark.smoke", "subprocess.run(['true'])", "true"),
        ("@pytest.mark.processes", "subprocess.run(['true'])", None),
        ("@pytest.mark.slow", "subprocess.run(['true'])", "true"),
        ("@pytest.mark.heavy", "subprocess.run(['true'])", "true"),
    ],
)
@pytest.mark.parametrize("place", ["fixture", "test"])
def test_a_process_that_the_tier_forbids_fails_the_test_with_a_hint(pytester, mark, start, refused, place):
    pytester.makepyfile(f"""
        import asyncio, contextlib, multiprocessing, os, shutil, subprocess, sys, pytest, uvloop
        from mini_infra.testing.remote import Remote
        @pytest.fixture(scope="module")
        def server():
            {start if place == "fixture" else "pass"}
        {mark}
        def test_it(server):
            {start if place == "test" else "pass"}
    """)
    hints = [report.longrepr.reprcrash.message.partition(".  ")[0] for report in run(pytester) if report.failed]
    assert hints == ([f"Failed: This test uses {refused}, so it needs another tier"] if refused else [])


def test_the_quick_tier_finds_no_program_while_it_imports_a_file(pytester):
    pytester.makepyfile("import shutil\nSHELL = shutil.which('sh')\ndef test_it(): assert SHELL is None")
    with patch.object(shutil, "which", return_value="/bin/sh"):
        assert [report.outcome for report in run(pytester, "--tier", "quick")] == ["passed"] * 3


def test_the_constraints_fix_the_version_of_each_library_and_say_nothing_else():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    wanted = [
        *project["dependencies"],
        *(each for extra in project["optional-dependencies"].values() for each in extra),
    ]
    lines = (ROOT / "constraints.txt").read_text().splitlines()
    assert [line for line in lines if not re.fullmatch(r"[a-z0-9-]+==[\w.]+", line)] == []
    fixed = {line.partition("==")[0] for line in lines}
    assert {re.match(r"[\w-]+", each)[0] for each in wanted} - fixed == set(), "run `make constraints`"
