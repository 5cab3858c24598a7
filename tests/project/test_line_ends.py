"""A clone has the bytes of the repository, also with the setting that Git for Windows preselects."""

import os
import shutil
import subprocess

import pytest

from tests.project.rig import ROOT

SAMPLES = ("tooling/create-venv", "tooling/install", ".ci/run", "Makefile", "tests/golden/kafka/schemas.txt")
APPEND_ONLY_FILE = b"*1\r\n$4\r\nPING\r\n"


def git(*words):
    without_settings = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    without_settings |= {"GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_NOSYSTEM": "1"}
    author = ("-c", "user.name=Ann", "-c", "user.email=ann@example.com")
    subprocess.run(["git", *author, *words], env=without_settings, check=True, capture_output=True)


@pytest.mark.processes
@pytest.mark.parametrize("autocrlf", ["true", "false"])
def test_a_clone_has_the_same_bytes(tmp_path, autocrlf):
    """The test makes a small repository of its own, because the tests may run in an export."""
    origin = tmp_path / "origin"
    clone = tmp_path / "clone"
    for name in (".gitattributes", *SAMPLES):
        (origin / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, origin / name)
    (origin / "recorded.aof").write_bytes(APPEND_ONLY_FILE)
    git("init", origin)
    git("-C", origin, "add", ".")
    git("-C", origin, "commit", "-m", "samples")

    git("clone", "-c", f"core.autocrlf={autocrlf}", origin, clone)

    names = (*SAMPLES, "recorded.aof")
    assert [name for name in names if (clone / name).read_bytes() != (origin / name).read_bytes()] == []
