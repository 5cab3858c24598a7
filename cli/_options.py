"""Options that only work together with another one.  Their help begins with "With --other:"."""

import click
from click.core import ParameterSource


def say_if_typed_without(partner: str, *flags: str) -> None:
    """Say of each of these options that it has no effect, if the user has typed it without `partner`.

    This is no error, because scripts may pass such an option, and earlier releases have accepted it.
    """
    context = click.get_current_context()
    typed = {
        flag
        for option in context.command.params
        if context.get_parameter_source(str(option.name)) is ParameterSource.COMMANDLINE
        for flag in option.opts
    }
    for flag in flags:
        if flag in typed and partner not in typed:
            click.echo(f"{flag} has no effect without {partner}.", err=True)
