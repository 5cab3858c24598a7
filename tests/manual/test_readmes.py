"""Checks of the READMEs: links resolve, names are in the linked files, and snippets print what they show.

A snippet is run when the line above it is one of these comments, which no reader of the rendered page sees:

    <!-- run -->         a python block: executed by itself, in a folder of its own
    <!-- prints -->      what the python block before it must print, exactly
    <!-- run: up -->     a console block that test_tours.py types beside a running `mini up`
    <!-- run: own lab -->  a console block of a tour or a chapter, which test_tours.py or learn/test_hands.py types
    <!-- run: scaling -->  a console block of chapter 8, which learn/test_scaling.py types
    <!-- run: on each host -->  a script that hosts/test_examples.py runs; also `once on each host` and `once on one host`
    <!-- from: PATH -->  lines of that file, which a test runs; indentation may differ, and a line `...` skips some
    <!-- not run: WHY -->  shell commands or Python that no test runs
    <!-- step: NAME -->  shell commands that tests/contracts/test_backups.py runs

test_guides.py has the marks of docs/guides.  Blocks without a mark are not run.  Every block with a `mini` command has a
mark, and so has every python block in README.md and docs/.
"""

import os
import re
import subprocess
import sys
from functools import cache, reduce
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from cli.main import main as mini
from mini_infra.learn.pages import BUG
from tests.manual.rig import FENCE, LINK, PAGES, ROOT, broken, name_of, prose
from tests.project.rig import PACKAGES


@pytest.mark.parametrize("page", PAGES, ids=name_of)
def test_every_link_leads_to_a_file_a_heading_or_the_function_it_names(page):
    links = [(link["text"], link["target"]) for link in LINK.finditer(prose(page))]
    wrong = [broken(page, text, target) for text, target in links if "://" not in target]
    assert [why for why in wrong if why] == []


@pytest.mark.parametrize("page", PAGES, ids=name_of)
def test_every_test_it_names_is_there(page):
    text = page.read_text()
    missing = [path for path in re.findall(r"\btests/[\w/]+\.py\b", text) if not (ROOT / path).exists()]
    missing += [name for name in re.findall(r"`(test_\w+)`", text) if name not in names_of_tests()]
    assert missing == []


@cache
def names_of_tests() -> set[str]:
    texts = (path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    return {name for text in texts for name in re.findall(r"^(?:async )?def (test_\w+)", text, re.M)}


@pytest.mark.parametrize("package", PACKAGES)
def test_the_readme_of_a_package_links_each_of_its_folders(package):
    """A link to a file in the folder is enough."""
    readme = ROOT / package / "README.md"
    linked = {os.path.relpath(readme.parent / link["target"], readme.parent) for link in LINK.finditer(prose(readme))}
    folders = {path.parent.name for path in readme.parent.glob("*/*.py")}
    assert folders - {Path(name).parts[0] for name in linked if name != "."} == set()


# -- flags --------------------------------------------------------------------------------------------------------

COMMAND = re.compile(r"(?<![\w.-])mini ((?:(?!  | -- )[^`|;&#)\n])+)")
"""The words after `mini`, up to the end of the code, a remark, or the words for another program."""
FLAG = re.compile(r"(?<![\w-])--?[a-zA-Z](?:[\w.-]*\w)?")


@cache
def flags_of(path: tuple[str, ...]) -> set[str]:
    """Return the flags of a command.  One that passes its arguments to a server lists them only in its help."""
    command = command_at(path)
    flags = {"-h", "--help", *(flag for each in command.params for flag in each.opts + each.secondary_opts)}
    if command.context_settings.get("ignore_unknown_options"):
        flags |= set(FLAG.findall(CliRunner().invoke(mini, [*path, "--help"]).output))
    return flags | ({"--sentinel"} if path == ("redis", "start") else set())  # as with redis-server, it is no directive


def command_at(path: tuple[str, ...]) -> click.Command | None:
    return reduce(lambda group, word: group.get_command(click.Context(mini), word), path, mini)


def unknown_flags(line: str) -> list[str]:
    """Return the flags that a line shows with a `mini` command, and which that command does not have."""
    unknown = []
    for typed in COMMAND.findall(re.sub(r"\$\((?!mini )[^)]*\)", "", line)):
        path = ()
        for word in typed.split():
            if FLAG.match(word) and FLAG.match(word)[0] not in flags_of(path):
                unknown.append(" ".join(["mini", *path, word]))
            elif isinstance(command_at(path), click.Group) and not word.startswith("-"):
                path = (*path, word)
            if not command_at(path):
                break  # a placeholder such as SERVER
    return unknown


def test_every_flag_that_is_shown_with_a_command_exists():
    assert unknown_flags("`mini down --json`, `mini redis start --port 1 --prot 2`") == [
        "mini down --json",
        "mini redis start --prot",
    ]
    lines = [(page, line) for page in PAGES if page.name != "CHANGELOG.md" for line in page.read_text().splitlines()]
    assert [(name_of(page), flag) for page, line in lines if " -" in line for flag in unknown_flags(line)] == []


def test_the_commands_of_the_lab_take_json_except_those_that_the_page_names():
    page = (ROOT / "docs/running.md").read_text()
    table = "\n".join(
        re.findall(r"(?m)^\| (`mini .*?) \|", page.partition("## Several servers")[2].partition("\n#")[0])
    )
    exceptions = re.findall(r"`(\w+)`", re.search(r"All commands above except (.*) take `--json`", page)[1])
    verbs = set(re.findall(r"(?:`mini |, `)([a-z]+)", table)) - {"mini"}
    assert {verb for verb in verbs if unknown_flags(f"mini {verb} --json")} == set(exceptions) and "port" in verbs


# -- snippets -----------------------------------------------------------------------------------------------------


def blocks(language: str, mark: str) -> list[object]:
    found = []
    for page in PAGES:
        fences = list(FENCE.finditer(page.read_text()))
        for fence, following in zip(fences, [*fences[1:], None], strict=False):
            if fence["mark"] == mark:
                assert fence["language"] == language, f"{name_of(page)}: `{mark}` marks a {fence['language']} block"
                printed = following["body"] if following is not None and following["mark"] == "prints" else ""
                line = page.read_text()[: fence.start()].count("\n") + 1
                found.append(pytest.param(fence["body"], printed, id=f"{name_of(page)}:{line}"))
    return found


def test_every_mark_is_known():
    marks = {fence["mark"] for page in PAGES for fence in FENCE.finditer(page.read_text())}
    marks = {mark for mark in marks if not re.match("(not run|from|file|edit|quote|bug|exercise): ", str(mark))}
    steps = {"step: back up", "step: restore", "step: copy"}
    steps |= {"step: back up Redis", "step: restore Redis", "step: restore Redis under a supervisor"}
    beside_real_servers = {"run: beside kafka", "run: beside rabbit"}
    on_hosts = {"run: on each host", "run: once on each host", "run: once on one host"}
    on_this_machine = {"run", "prints", "run: up", "run: own lab", "run: guide", "run: scaling"}
    assert marks <= {None, *on_this_machine, *beside_real_servers, *on_hosts, *steps}


@pytest.mark.parametrize("page", [page for page in PAGES if name_of(page).startswith(("README", "docs/"))], ids=name_of)
def test_each_python_block_of_the_manual_is_run_or_says_why_not(page):
    marks = r"run|from: \S+|not run: .{10,}" + (r"|file: \S+" if page.parent.name == "guides" else "")
    fences = [fence for fence in FENCE.finditer(page.read_text()) if fence["language"] == "python"]
    assert [fence["body"].splitlines()[0] for fence in fences if not re.fullmatch(marks, fence["mark"] or "")] == []


MINI_CALL = re.compile(r"(?:^|[$(;&|]|run:|=\S+ ) *(?:\S*bin/)?mini [a-z-]", re.M)
"""The word `mini` where a shell takes it for a command."""


def test_a_call_of_mini_is_told_from_a_mention():
    calls = ["mini up", "$ .venv/bin/mini up", "A=b mini up", "a=$(mini port kv)", "- run: mini run", "ls | mini kv"]
    mentions = ["a = 1  # mini up", "locked while `mini up` runs", "lab: mini up"]
    assert list(filter(MINI_CALL.search, calls + mentions)) == calls


def test_each_block_with_a_mini_command_is_run_or_says_why_not():
    """The commands under a chapter's planted bugs are run by learn/test_stories.py."""
    unmarked = [
        (name_of(page), fence["body"].splitlines()[0])
        for page in PAGES
        for fence in FENCE.finditer(BUG.sub("", page.read_text()))
        if MINI_CALL.search(fence["body"])
        if not re.fullmatch(r"run|prints|(run|step|from|file|exercise): .+|not run: .{10,}", fence["mark"] or "")
    ]
    assert unmarked == []


def is_quoted(block: str, source: str) -> bool:
    """Return whether a block's lines stand in the source.  Indentation and empty lines are not compared."""
    quoted, lines = (
        "".join(f"\n{line.strip()}\n" for line in text.splitlines() if line.strip()) for text in (block, source)
    )
    for part in quoted.split("\n...\n"):
        if part not in lines:
            return False
        lines = lines[lines.index(part) + len(part) :]
    return True


def test_a_quoted_block_stands_in_its_file():
    blocks = ("a\nb", "a\n...\nc", "a\nc", "c\n...\na")
    assert [is_quoted(block, "a\n  b\nc") for block in blocks] == [True, True, False, False]
    stale = [
        (name_of(page), fence["body"].splitlines()[0])
        for page in PAGES
        for fence in FENCE.finditer(page.read_text())
        if (mark := fence["mark"] or "").startswith("from: ")
        if not is_quoted(fence["body"], (ROOT / mark.removeprefix("from: ")).read_text())
    ]
    assert stale == []


def environment() -> dict[str, str]:
    return {**os.environ, "PYTHONPATH": str(ROOT)}


@pytest.mark.processes
@pytest.mark.parametrize(("code", "printed"), blocks("python", "run"))
def test_a_program_prints_what_is_shown(code, printed, tmp_path):
    ended = subprocess.run(
        [sys.executable, "-c", code], cwd=tmp_path, env=environment(), capture_output=True, text=True, timeout=60
    )
    assert (ended.stdout, ended.stderr, ended.returncode) == (printed, "", 0)
