"""The arguments of Kafka's shell scripts, translated into ours, so that the lines of Kafka's quickstart work.

topics --create --topic orders    ->    topics create orders
groups --describe --group shop    ->    groups describe shop
"""

from itertools import islice

import click

from cli.words import Words

NAME_FLAGS = {"topics": "--topic", "produce": "--topic", "consume": "--topic", "groups": "--group"}
"""For each command, the flag in which Kafka's script takes the name that we take as an argument."""


class ScriptWords(Words):
    """A group whose commands also understand the arguments of Kafka's scripts."""

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        name, command, words = super().resolve_command(ctx, args)
        chosen = command
        if isinstance(command, click.Group) and words:
            words = with_subcommand_first(command, words)
            chosen = command.commands.get(words[0])
        if chosen is not None and name in NAME_FLAGS:
            start = 0 if chosen is command else 1  # a subcommand stays the first word
            words = words[:start] + without_flag(chosen, NAME_FLAGS[name], words[start:])
        return name, command, words


def with_subcommand_first(group: click.Group, words: list[str]) -> list[str]:
    """Turn a flag such as `--create` into the subcommand, unless the words begin with one."""
    if words[0] not in group.commands:
        for index, word in enumerate(words):
            name = word.removeprefix("--")
            if word.startswith("--") and name in group.commands:
                other_words = words[:index] + words[index + 1 :]
                return [name, *other_words]
    return words


def without_flag(command: click.Command, flag: str, words: list[str]) -> list[str]:
    """Remove `flag`, so that its value becomes the first argument.  The value of another option is left alone."""
    before_values = {"--"}
    for option in command.params:
        if isinstance(option, click.Option) and not option.is_flag:
            before_values.update(option.opts)
    names: list[str] = []
    kept: list[str] = []
    remaining = iter(words)
    for word in remaining:
        if word in before_values:
            kept += [word, *islice(remaining, 1)]
        elif word == flag:
            names += islice(remaining, 1)
        elif word.startswith(f"{flag}="):
            names.append(word.removeprefix(f"{flag}="))
        else:
            kept.append(word)
    return names + kept
