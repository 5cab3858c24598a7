"""The steps of examples/scaling, and the command that copies them.  tests/learn/test_scaling.py runs them."""

import asyncio
import re
import runpy
import subprocess
import sys
import tomllib

import pytest
from click.testing import CliRunner

from cli.main import main as mini
from lab.project.mini_toml import read_project
from lab.project.scaling_steps import FOLDER, all_steps, changed
from tests.manual.rig import ROOT


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return tmp_path


def copy(*words):
    return CliRunner().invoke(mini, ["example", "scaling", *words])


def files_in(folder):
    return {path.name: path.read_text() for path in folder.iterdir()}


def test_a_change_replaces_whole_lines_adds_to_the_end_or_creates_a_file():
    diff = "@@ a.py, in f\n-x\n+X\n\n y\n@@ a.py\n+z\n@@ b.py, a new file\n+new\n"
    assert changed({"a.py": "ax\n\ny\nx\n\ny\n"}, diff) == {"a.py": "ax\n\ny\nX\n\ny\nz\n", "b.py": "new\n"}


@pytest.mark.parametrize("text", ["y\n", "x\ny\nx\n"])
def test_the_old_lines_of_a_change_must_be_there_exactly_once(text):
    with pytest.raises(ValueError, match="exactly once"):
        changed({"a.py": text}, "@@ a.py\n-x\n")


def test_the_chapter_quotes_and_names_each_step_in_order():
    chapter = (ROOT / "learn/8-scaling.md").read_text()
    changes = list(all_steps())[1:]
    assert re.findall(r'<!-- quote: examples/scaling/steps/(\w+)-\S+ from "@@" ', chapter) == changes
    assert re.findall(r"\*\*change\s(\w+)\*\*", chapter) == changes


@pytest.mark.heavy
def test_the_lab_accepts_the_files_of_each_step(folder):
    for step in all_steps():
        assert copy("--step", step).exit_code == 0
        tables = tomllib.loads((folder / "mini.toml").read_text())
        assert set(read_project(folder / "mini.toml").chosen) == set(tables), step


@pytest.mark.processes
def test_each_step_is_typed_and_formatted(tmp_path):
    for name, step in all_steps().items():
        for file, text in step.files.items():
            if file.endswith(".py"):
                (tmp_path / file.replace("app.py", f"app_{name}.py")).write_text(text)
    files = sorted(map(str, tmp_path.iterdir()))
    for tool in (["ruff", "check"], ["ruff", "format", "--diff"], ["mypy"]):
        ended = subprocess.run([sys.executable, "-m", *tool, *files], cwd=ROOT, capture_output=True, text=True)
        assert ended.returncode == 0, ended.stdout + ended.stderr


def test_without_a_step_the_steps_are_listed_and_nothing_is_written(folder):
    assert re.findall(r"(?m)^(\d\w*) ", copy().output) == list(all_steps())
    assert files_in(folder) == {}


def test_a_learner_who_has_edited_nothing_can_jump_forth_and_back(folder):
    assert copy("--step", "9b").exit_code == 0
    assert files_in(folder) == all_steps()["9b"].files
    assert copy("--step", "1").output == "Step 1, one server: wrote app.py, mini.toml, resizer.py.\n"
    assert files_in(folder).items() >= all_steps()["1"].files.items()


def test_an_edited_file_is_replaced_only_with_overwrite(folder):
    copy("--step", "1")
    (folder / "mini.toml").write_text("# mine\n")
    before = files_in(folder)
    refused = copy("--step", "3a")
    assert (refused.exit_code, files_in(folder)) == (1, before)
    assert "you have edited mini.toml; --overwrite" in refused.output
    assert copy("--step", "3a", "--overwrite").exit_code == 0
    assert files_in(folder) == all_steps()["3a"].files


def test_the_folder_of_another_project_is_refused_even_with_overwrite(folder):
    theirs = {"app.py": "mine", "machine.py": "mine too"}
    for name, text in theirs.items():
        (folder / name).write_text(text)
    refused = copy("--step", "1", "--overwrite")
    assert (refused.exit_code, files_in(folder)) == (1, theirs)
    assert "make an empty folder" in refused.output


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        ("scaling --step 3", "the steps are 1, 2, 3a, 3b"),
        ("scaling --step 1 -d", "takes no --detach"),
        ("scaling --overwrite", "--overwrite needs --step"),
        ("chat --step 1", "only for"),
    ],
)
def test_wrong_words_get_a_clear_error(folder, words, complaint):
    refused = CliRunner().invoke(mini, ["example", *words.split()])
    assert (refused.exit_code, files_in(folder)) == (2, {})
    assert complaint in refused.output


@pytest.fixture(scope="module")
def load():
    return runpy.run_path(str(FOLDER / "start/load.py"))


async def test_a_machine_that_hangs_up_is_unknown_and_not_idle(load):
    async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", 0) as server:
        for name, role in (("web", "command"), ("db", "redis")):
            node = load["Node"](name, role, server.sockets[0].getsockname()[1])
            usage = await load["usage_of"](node)
            assert load["describe"](node, load["Usage"](0), usage, answers=10, seconds=1).startswith("unknown")
