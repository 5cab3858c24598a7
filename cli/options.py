"""Options that only work together with another one.  Their help begins with "With --other:"."""

import click
from click.core import ParameterSource


def refuse_without(partner: str, *flags: str) -> None:
    """Raise UsageError if the user has typed one of these options without `partner`."""
    context = click.get_current_context()
    typed = {
        flag
        for option in context.command.params
        if context.get_parameter_source(str(option.name)) is ParameterSource.COMMANDLINE
        for flag in option.opts
    }
    for flag in flags:
        if flag in typed and partner not in typed:
            raise click.UsageError(f"{flag} needs {partner}")
