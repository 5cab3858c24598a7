"""Each option of each client command succeeds once in a healthy lab: alone, and with `--json`.

Only a success counts, because a refusal ends a command before it prints its result.  each_option/lines.py has the lines.
"""

import json

import click
import pytest

from cli.main import WORDS
from cli.words import SERVERS
from tests.contracts.each_option.lab import healthy_lab
from tests.contracts.each_option.lines import CTRL_C, LINES, NOT_TYPED
from tests.systems import only_linux


def commands_below(name, command):
    """Yield each command in a group and in its subgroups, with its whole name, such as "kafka topics create"."""
    if not isinstance(command, click.Group):
        yield name, command
        return
    context = click.Context(command)
    for word in command.list_commands(context):
        yield from commands_below(f"{name} {word}", command.get_command(context, word))


COMMANDS = {name: command for server in SERVERS for name, command in commands_below(server, WORDS[server].load())}


def options_of(name):
    """Return the options of a command, without their aliases.  A pair such as --ack/--requeue counts as two."""
    options = [each for each in COMMANDS[name].params if isinstance(each, click.Option)]
    return {word for option in options for word in (option.opts[0], *option.secondary_opts)}


def test_each_command_has_lines_or_a_reason():
    with_reason = [name for name in NOT_TYPED if " --" not in name]
    assert sorted([*LINES, *with_reason]) == sorted(COMMANDS)
    assert all(LINES.values()) and all(NOT_TYPED.values())


def test_each_option_has_a_line_or_a_reason():
    options = {f"{name} {option}" for name in LINES for option in options_of(name) - {"--json"}}
    typed = {
        f"{name} {word}" for name in LINES for line in LINES[name] for word in line.split() if word.startswith("--")
    }
    with_reason = {name for name in NOT_TYPED if " --" in name}
    assert typed | with_reason == options


@pytest.fixture(scope="module")
def lab_and_placeholders(tmp_path_factory):
    with healthy_lab(tmp_path_factory.mktemp("each_option")) as both:
        yield both


def output_of(lab, line):
    """Return the output of a line that must succeed."""
    if CTRL_C not in line:
        return lab(line, given="hello\n" if "--lines" in line else "")
    command = lab.start(line.replace(CTRL_C, ""))
    command.until(lambda: command.stdout.endswith("\n") or "is listed" in command.stderr)  # `lb register` has no output
    assert command.interrupt().exit_code == 0, command
    return command.stdout


def documents_in(output):
    """Return the values in the output of `--json`.  It has one indented value, or a value on each line."""
    is_indented = output.startswith(("[\n", "{\n"))
    return [json.loads(text) for text in ([output] if is_indented else output.splitlines())]


@only_linux
@pytest.mark.processes
@pytest.mark.parametrize("name", LINES)
def test_each_line_succeeds(lab_and_placeholders, name):
    lab, placeholders = lab_and_placeholders
    try:
        for arguments in LINES[name]:
            line = f"{name} {arguments}"
            output_of(lab, line.format_map(placeholders))
            if "--json" in options_of(name):
                documents_in(output_of(lab, f"{line} --json".format_map(placeholders)))
    finally:
        lab.close_commands()
