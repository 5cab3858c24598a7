"""`make` chooses a Python that fits, and no failed try breaks the next one."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from tests.project.rig import ROOT

PYTHON = """#!{python} -IS
# Claims to be another version.  Its environments have a pip that does nothing.
import os, shutil, sys
sys.version, sys.version_info = "3.{minor}.0 (imitated)", (3, {minor}, 0)
if sys.argv[1] == "-c":
    exec(sys.argv[2])
elif sys.argv[1] == "-m" and not os.path.exists(".venv/bin/python"):
    os.makedirs(".venv/bin")
    open(".venv/pyvenv.cfg", "w").close()
    shutil.copy(__file__, ".venv/bin/python")
    os.symlink(shutil.which("true"), ".venv/bin/pip")
"""


class Clone:
    """What `make setup` needs of a clone, on a machine that has only imitated Pythons."""

    def __init__(self, folder, pythons):
        self.folder, self.path = folder, folder / "bin"
        self.path.mkdir()
        for name in "Makefile", "pyproject.toml", "constraints.txt", "tooling":
            (folder / name).symlink_to(ROOT / name)
        for name in "make", "awk", "seq", "rm", "touch", "true", "echo", "grep":
            (self.path / name).symlink_to(shutil.which(name))
        for name, minor in pythons.items():
            (self.path / name).write_text(PYTHON.format(python=os.path.realpath(sys.executable), minor=minor))
            (self.path / name).chmod(0o755)

    def run(self, command):
        return subprocess.run(
            command.split(), cwd=self.folder, env={"PATH": str(self.path)}, capture_output=True, text=True
        )

    def version_after(self, command):
        ran = self.run(command)
        assert ran.returncode == 0, ran.stderr
        return self.run(".venv/bin/python -c print(sys.version)").stdout.split()[0]


@pytest.mark.processes
@pytest.mark.parametrize(("default", "chosen"), [(13, "3.14.0"), (14, "3.14.0"), (99, "3.14.0")])
def test_make_takes_python3_if_it_fits_and_else_the_newest_that_does(tmp_path, default, chosen):
    clone = Clone(tmp_path, {"python3": default, "python3.13": 13, "python3.14": 14})
    assert clone.version_after("make setup") == chosen


@pytest.mark.processes
@pytest.mark.parametrize(
    ("pythons", "chosen"),
    [
        ({"python3": 15, "python3.14": 14}, "3.14.0"),
        ({"python3": 15}, "3.15.0"),
        ({"python3": 9, "python3.15": 15}, "3.15.0"),
    ],
)
def test_a_python_without_liblzf_is_the_last_choice(tmp_path, pythons, chosen):
    assert Clone(tmp_path, pythons).version_after("make setup") == chosen


@pytest.mark.processes
def test_make_needs_no_option_of_seq_because_alpine_lacks_some(tmp_path):
    clone = Clone(tmp_path, {"python3": 9, "python3.14": 14})
    seq = clone.path / "seq"
    seq.unlink()
    seq.write_text(f'#!/bin/sh\ncase "$1" in -*) exit 1 ;; esac\nexec {shutil.which("seq")} "$@"\n')
    seq.chmod(0o755)
    assert clone.version_after("make setup") == "3.14.0"


@pytest.mark.processes
@pytest.mark.parametrize(("pythons", "said"), [({"python3": 9}, "3.9.0"), ({"python3": 99}, "3.99.0"), ({}, "missing")])
def test_without_a_fitting_python_make_says_what_it_needs_and_leaves_nothing(tmp_path, pythons, said):
    ran = Clone(tmp_path, pythons).run("make up")
    ours, _line_of_make = ran.stderr.splitlines()
    assert re.match(rf"mini needs Python 3.14 to 3.\d+, and python3 is {said}: ", ours)
    assert (ran.returncode, (tmp_path / ".venv").exists()) == (2, False)


@pytest.mark.processes
@pytest.mark.parametrize("unfit", [9, 99])
@pytest.mark.parametrize("command", ["make setup", "make setup PYTHON=python3.14"])
def test_the_environment_of_a_failed_try_is_replaced(tmp_path, unfit, command):
    clone = Clone(tmp_path, {"python3": unfit, "python3.14": 14})
    assert clone.version_after("python3 -m venv .venv") == f"3.{unfit}.0"
    assert clone.version_after(command) == "3.14.0"


@pytest.mark.processes
def test_a_named_python_replaces_a_working_environment_unless_it_is_too_old(tmp_path):
    clone = Clone(tmp_path, {"python3": 14, "old": 9, "new": 99})
    assert clone.version_after("make setup") == "3.14.0"
    assert clone.version_after("make setup PYTHON=new") == "3.99.0"
    assert "Installing" not in clone.run("make setup PYTHON=new").stdout
    assert "and old is 3.9.0" in clone.run("make setup PYTHON=old").stderr
    assert clone.version_after("make --always-make setup") == "3.99.0"


PIP = """#!/bin/sh
case "$*" in
    "config list") echo "{settings}" ;;
    *--editable*) echo pip >>installers ;;
esac
"""
UV = """#!/bin/sh
echo uv >>installers
exit {status}
"""


@pytest.mark.processes
@pytest.mark.parametrize(
    ("command", "settings", "status", "installers"),
    [
        ("make setup", "", 0, ["uv"]),
        ("make setup", "", 1, ["uv", "pip"]),
        ("make setup", "global.index-url='http://127.0.0.1/simple'", 0, ["pip"]),
        ("make setup", ":env:.proxy='http://127.0.0.1'", 0, ["pip"]),
        ("make setup WITH_UV=false", "", 0, ["pip"]),
        ("make setup WITH_UV=true", "", 0, ["uv"]),
        ("make .venv/.servers", "", 0, ["pip"]),
    ],
)
def test_uv_installs_for_the_tests_unless_it_fails_or_pip_has_settings(tmp_path, command, settings, status, installers):
    clone = Clone(tmp_path, {"python3": 14})
    clone.run("python3 -m venv .venv")
    for name, script in {"pip": PIP.format(settings=settings), "uv": UV.format(status=status)}.items():
        program = tmp_path / ".venv/bin" / name
        program.unlink(missing_ok=True)
        program.write_text(script)
        program.chmod(0o755)
    assert clone.run(command).returncode == 0
    assert (tmp_path / "installers").read_text().split() == installers


def test_all_places_name_the_same_oldest_and_newest_python():
    oldest, newest = re.search(r"OLDEST=(\d+) NEWEST=(\d+)", (ROOT / "tooling/create-venv").read_text()).groups()
    places = {
        "pyproject.toml": f'requires-python = ">=3.{oldest}"',
        "README.md": f"Python 3.{oldest} or 3.{newest}",
        ".github/workflows/test.yml": f'python: ["3.{oldest}", "3.{newest}"]',
        ".ci/run": f"python=3.{newest}",
    }
    assert [file for file, words in places.items() if words not in (ROOT / file).read_text()] == []


def test_the_script_and_the_package_agree_on_the_pythons_with_liblzf():
    newest = int(re.search(r"NEWEST_WITH_LZF=(\d+)", (ROOT / "tooling/create-venv").read_text())[1])
    assert re.search(rf"python-neo-lzf.*python_version < '3.{newest + 1}'", (ROOT / "pyproject.toml").read_text())


@pytest.mark.processes
def test_help_lists_each_target_that_has_a_description():
    described = re.findall(r"(?m)^(\S+):.* ## ", (ROOT / "Makefile").read_text())
    shown = subprocess.check_output(["make", "--no-print-directory", "help"], cwd=ROOT, text=True)
    assert re.findall(r"(?m)^  (\S+)", shown) == described
    assert shown.startswith("To begin\n  up ")
