"""A wrong guess ends neither in the number of an error nor in a misleading suggestion."""

import errno
import re
import shlex
import socket

import click
import pytest
from click.testing import CliRunner

from cli import guesses
from cli.main import main
from cli.words import SERVERS
from lab import control
from lab.words.synonyms import SYNONYMS, meant
from mini_infra.servers import FIXTURES, TABLE
from tests.cli.rig import commands


@pytest.fixture
def refusal(tmp_path, monkeypatch):
    """Return a function that types a command in an empty folder, and returns its error.  No port can be reached."""
    connect = socket.socket.connect

    def connect_only_to_files(connection, address):
        if connection.family != socket.AF_UNIX:
            raise ConnectionRefusedError(errno.ECONNREFUSED, "Connection refused")
        connect(connection, address)

    def refusal(line, exit_code=2):
        result = CliRunner().invoke(main, shlex.split(line), catch_exceptions=False)
        assert (result.exit_code, result.stdout) == (exit_code, "")
        return result.stderr.partition("Error: ")[2].removesuffix("\n")

    monkeypatch.setattr(socket.socket, "connect", connect_only_to_files)
    monkeypatch.chdir(tmp_path)
    for variable in ("MINI_DATA", "AMQP_URL"):
        monkeypatch.delenv(variable, raising=False)
    return refusal


@pytest.mark.parametrize(
    "typed",
    [
        *("ps", "kill redis", "port redis", "env", "traffic start", "dashboard", "logs", "wait --timeout 0"),
        *(f"{server} status" for server in SERVERS),
        *("kafka topics list", "rabbit queues", "rabbit get jobs", "kv get carts ann", "ratelimit check"),
        "kv ring --node kv-2",
    ],
)
def test_without_a_lab_each_command_ends_with_the_same_next_step(typed, refusal, tmp_path):
    said = refusal(typed, exit_code=1)
    assert said.endswith(f"no lab runs in {tmp_path / 'data'}; `mini up` starts one")
    assert not re.search("Errno|No such file", said)


def test_an_address_that_the_user_has_named_is_not_blamed_on_the_lab(refusal):
    assert refusal("kv ring --address 1", exit_code=1) == "no node answers at 127.0.0.1:1 (Connection refused)"


def test_a_lab_that_runs_without_its_socket_keeps_the_reason(refusal, tmp_path):
    with open(control.hold(tmp_path / "data")):
        assert refusal("ps", exit_code=1) == f"no `mini up` answers in {tmp_path / 'data'}: No such file or directory"


@pytest.mark.parametrize(
    ("typed", "advice"),
    [
        ("unpause redis", "Did you mean 'resume'?"),
        ("ls", "Did you mean 'ps'?"),
        ("reset", "remove the folder `data`."),
        ("kvstore", "Did you mean 'kv'?"),
        ("topics", "Did you mean `mini kafka topics`?"),
        ("sentinel", "`mini up redis-ha` starts it."),
        ("kafka-topics.sh --list", "Type `mini kafka topics`, with the same arguments."),
        ("memcached", "`mini --help` lists the commands."),
        ("-v", "Did you mean '--version'?"),
        ("up kvstore", "as in `mini up kv`?"),
        ("logs --tail 5", "Did you mean '--lines'?"),
        ("down redis", "`mini stop NAME` stops one."),
        ("traffic kill", "`mini traffic --help` lists the commands."),
        ("chaos kvstore", "as in `mini chaos kv`?"),
        ("chaos partition", "`mini chaos rabbit-partition`?"),
        ("build dynamo", "Did you mean 'kv'?"),
        ("redis ping", "`redis-cli -p $(mini port redis)`."),
        ("redis unpause", "In a lab, type `mini resume redis`."),
        ("kafka topics create t --if-exists", "`mini kafka topics create --help` lists the options."),
        ("rabbit unbind", "For one binding, use a client such as pika."),
        (
            "rabbit delete jobs",
            "`mini rabbit delete-queue NAME` deletes a queue. For an exchange, use a client such as pika.",
        ),
        ("rabbit list queues", "Did you mean 'queues'?"),
        ("rabbit declare-queue jobs --durable", "Durable is the default, so leave it out."),
        ("kv set carts ann milk", "Did you mean 'put'?"),
        ("kv get ann", "as in `mini kv get carts ann`."),
        ("lb backends", "Did you mean 'status'?"),
    ],
)
def test_a_guess_is_refused_with_what_to_type(typed, advice, refusal):
    assert refusal(typed).endswith(advice)


@pytest.mark.parametrize(
    ("typed", "advice"),
    [
        ("learn compaction", "`mini learn` lists them."),
        ("learn qos", "`mini learn` lists them."),
        ("trace log compaction", "`mini trace` lists them."),
        ("trace prefetch", "Try `mini learn prefetch`."),
        ("trace kvstore", "Did you mean 'kv'?"),
    ],
)
def test_an_unknown_word_of_the_book_leads_to_the_map(typed, advice, refusal):
    word = typed.partition(" ")[2]
    assert refusal(typed).endswith(f"{word!r}. {advice} `mini book learn/map.md` leads from each topic to its code.")


@pytest.mark.parametrize(
    ("typed", "known"),
    [("unbind", "bind"), ("set", "get"), ("delete-queue", "declare-queue"), ("--no-ack", "--ack"), ("kv-12", "kv-1")],
)
def test_a_similar_word_with_another_meaning_is_not_suggested(typed, known):
    assert meant(typed, [known]) is None


def test_the_tables_name_only_what_exists():
    tree = {" ".join(["mini", *words]): command for words, command in commands()}
    flags = {flag for command in tree.values() for parameter in command.params for flag in parameter.opts}
    ours = {path.split()[-1] for path in tree} | flags | {row.name for row in TABLE}
    assert set(SYNONYMS) - ours == set()
    assert set(SERVERS) == set(FIXTURES)
    assert {*guesses.ANSWERS, *", ".join(guesses.ARGUMENTS).split(", ")} - set(tree) == set()

    sentences = [*guesses.ARGUMENTS.values(), *(each for row in guesses.ANSWERS.values() for each in row.values())]
    for line in re.findall(r"`mini ([^`]*)`", " ".join(sentences)):
        command = main
        for word in line.split():
            if word.startswith("-"):
                assert word == "--" or any(word in parameter.opts for parameter in command.params), line
            elif isinstance(command, click.Group):
                command = command.get_command(None, word)
                assert command, line
