"""`mini` and its commands."""

import re
import subprocess
import sys
import types

import pytest
from click.testing import CliRunner

from cli.main import WORDS, main
from lab.project.mini_toml import read_project
from lb.config.reading import read_configuration
from ratelimit.config.rules_file import read_rules
from serving.readers import read_toml
from tests.cli.rig import commands


def said(*arguments):
    return CliRunner().invoke(main, list(arguments))


def test_book_copies_the_examples_and_overwrites_nothing(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert said("book", "--copy-examples").exit_code == 0
    example = tmp_path / "docs/examples/simulated/test_lock.py"
    assert "@simulated" in example.read_text()
    example.write_text("mine")
    assert (said("book", "--copy-examples").exit_code, example.read_text()) == (1, "mine")


def test_book_names_the_map_for_a_topic_that_has_no_page():
    result = said("book", "standby", "--text")
    assert result.exit_code == 2
    assert result.output.endswith("book learn/map.md` leads from each topic to its code.\n")


def test_book_opens_a_file_at_the_line_that_an_event_names(monkeypatch):
    async def serve(*_):
        pass

    monkeypatch.setattr("cli.book.Book.serve", serve)
    assert "/read/lb/pool.py#L359\n" in said("book", "lb/pool.py:359", "--no-browser", "--port", "0").output


def test_help_lists_every_command_and_examples():
    result = said("--help")
    assert result.exit_code == 0
    assert all(f"  {word} " in result.output for word in WORDS)
    assert "mini up" in result.output


@pytest.mark.parametrize("word", [word for word in WORDS if word != "redis"])
def test_every_command_has_its_own_help(word):
    result = said(word, "--help")
    assert (result.exit_code, result.output.startswith("Usage:")) == (0, True)


@pytest.mark.processes
def test_help_imports_nothing_that_does_the_work():
    """Late imports keep the help quick, however many servers there are."""
    program = (
        "import sys; from cli.main import main;"
        "main(['--help'], standalone_mode=False);"
        "print(sorted({name.partition('.')[0] for name in sys.modules}"
        " & {'asyncio', 'lab', 'miniredis', 'serving', 'simulation', 'uvloop', 'aiohttp', 'lupa'}))"
    )
    assert subprocess.check_output([sys.executable, "-c", program], text=True).endswith("\n[]\n")


def test_the_help_of_chaos_has_each_command_in_a_section():
    assert set(re.findall(r"(?m)^  (\w[\w-]*)  ", said("chaos", "--help").output)) == {
        name for name, command in main.get_command(None, "chaos").commands.items() if not command.hidden
    }


@pytest.mark.heavy
def test_a_page_is_printed_as_text_and_a_wrong_name_gets_a_suggestion():
    assert said("book", "docs/worker-chaos.md#any", "--text").output.startswith("# Chaos")
    for typed in ("worker-chaos", "docs/worker-chaso.md"):
        ran = said("book", typed)
        assert ran.exit_code == 2 and "Did you mean 'docs/worker-chaos.md'?" in ran.output


def test_an_unknown_command_is_named_in_the_error():
    result = said("memcached")
    assert result.exit_code == 2
    assert "No such command 'memcached'" in result.output


def test_redis_start_passes_its_arguments_on_unchanged(monkeypatch):
    seen = []
    program = types.SimpleNamespace(main=lambda argv: seen.append(argv) or 7)
    monkeypatch.setitem(sys.modules, "miniredis.main", program)
    monkeypatch.setattr("miniredis.main", program, raising=False)
    words = ["redis.conf", "--save", "60 1000", "--save", "", "--port", "0", "--help"]
    assert said("redis", "start", *words).exit_code == 7
    assert seen == [words]


@pytest.mark.heavy
def test_every_help_fits_80_columns_and_has_no_comment_behind_a_command():
    helps = {words: said(*words, "--help") for words, _ in commands()}
    assert [words for words, result in helps.items() if result.exit_code] == []
    assert [
        (words, line) for words, result in helps.items() for line in result.output.splitlines() if len(line) > 80
    ] == []
    assert [words for words, result in helps.items() if re.search(r"\S  +# ", result.output)] == []


@pytest.mark.parametrize(
    ("words", "flag", "parameter"),
    [
        ("simulate kv", "--seed", "replay"),
        ("kafka cluster", "--nodes", "brokers"),
        ("bench ratelimit", "--rows", "sections"),
        ("bench scaling", "--rows", "only"),
    ],
)
def test_a_command_takes_the_flag_that_its_neighbours_have(words, flag, parameter):
    command = dict(commands())[tuple(words.split())]
    assert str(command.make_context(words, [flag, "7"]).params[parameter]) == "7"


@pytest.mark.heavy
def test_a_typing_mistake_gets_a_suggestion_at_every_level():
    for words in [*(words for words, _ in commands() if words), ("up", "redis"), ("chaos", "server", "redis-kill9")]:
        assert f"Did you mean {words[-1]!r}?" in said(*words[:-1], words[-1] + "x").output


@pytest.mark.processes
@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        ("dow", "down"),
        ("up redis ka", "kafka"),
        ("kill ka", "kafka kafka-1 kafka-2 kafka-3"),
        ("book docs/wor", "docs/worker-chaos.md"),
    ],
)
def test_tab_completes_commands_and_servers(typed, offered):
    shell = {"_MINI_COMPLETE": "bash_complete", "COMP_WORDS": f"mini {typed}", "COMP_CWORD": str(len(typed.split()))}
    assert CliRunner().invoke(main, env=shell, prog_name="mini").output.replace("plain,", "").split() == offered.split()
    assert "_MINI_COMPLETE=bash_complete" in said("completion", "bash").output


@pytest.mark.processes
@pytest.mark.parametrize("words", ["up --data", "up -d --data", "kv cluster --data", "simulate raft --resume"])
def test_a_folder_that_cannot_be_written_is_one_line(tmp_path, words):
    (tmp_path / "file").touch()
    result = said(*words.split(), str(tmp_path / "file" / "below"))
    assert (result.exit_code, result.output.count("\n")) == (1, 1) and "Not a directory" in result.output


@pytest.mark.parametrize(("no_color", "colored"), [("", True), ("1", False)])
def test_no_color_is_honoured(no_color, colored):
    result = CliRunner().invoke(main, ["learn", "raft", "--speed", "0"], color=True, env={"NO_COLOR": no_color})
    assert (result.exit_code, "\x1b[" in result.output) == (0, colored)


@pytest.mark.parametrize(
    ("line", "name"), [("a =\xa01", "NO-BREAK SPACE"), ("a = \u201cb", "LEFT DOUBLE QUOTATION MARK")]
)
def test_each_reader_of_toml_names_a_character_that_only_looks_right(tmp_path, line, name):
    (file := tmp_path / "mini.toml").write_text(text := f"# \xa0\r\n{line}\r\n", encoding="utf-8")
    for read in (read_project, read_rules, lambda _: read_configuration(text, None), lambda _: list(read_toml(text))):
        with pytest.raises(Exception, match=rf"line 2, column \d\): the character there is {name}"):
            read(file if read is read_project else text)
