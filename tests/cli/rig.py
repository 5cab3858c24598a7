"""Walks the tree of all commands of `mini`."""

import click

from cli.main import main


def commands(command=main, words=()):
    yield words, command
    if isinstance(command, click.Group):
        for name in command.list_commands(None):
            yield from commands(command.get_command(None, name), (*words, name))
