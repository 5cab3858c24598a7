"""What a command does if MINI_DATA names another lab than that of the current project.

`eval "$(mini env)"` sets that variable, and it stays when the user goes to another project.  If a lab runs there too,
nobody knows which one is meant.  So a command that may change something refuses, and one that only reads names its lab.
"""

import os
import shlex
from pathlib import Path

import click
from click.core import ParameterSource

from lab import control, finding
from lab.run.folder import MARK

READING_COMMANDS = {
    "": ("ps", "port", "wait", "logs", "events", "dashboard"),
    "traffic": ("status", "settings"),
    "redis": ("status",),
    "kafka": ("status",),
    "kafka topics": ("list", "describe"),
    "kafka groups": ("list", "describe"),
    "kafka configs": ("describe",),
    "kafka features": ("describe",),
    "rabbit": ("status", "queues", "exchanges", "bindings", "export"),
    "kv": ("get", "keys", "status", "inspect", "stats", "ring", "members"),
    "lb": ("status",),
    "ratelimit": ("status", "watch"),
}
"""By their group.  `mini env` is not among them, because it would lead the user's own programs to the other lab."""


def check_data_variable(context: click.Context, option: click.Parameter, data: Path | None) -> Path | None:
    """Refuse or name another lab, if the option `--data` has its value from MINI_DATA.  Return that value."""
    is_from_variable = context.get_parameter_source(str(option.name)) is ParameterSource.ENVIRONMENT
    if is_from_variable and not context.resilient_parsing:
        refuse_a_change_of_another_lab()
        mention_another_lab()
    return data


def _other_lab() -> Path | None:
    """Return the folder in MINI_DATA, unless it is the current project's.  Under `mini run`, the run's own is meant."""
    named = os.environ.get("MINI_DATA")
    if not named or named == os.environ.get(MARK):
        return None
    project = finding.project_folder()
    own = [os.path.realpath(project / lab) for lab in finding.LABS]
    return None if os.path.realpath(named) in own else Path(named).absolute()


def refuse_a_change_of_another_lab() -> None:
    """Raise ClickException if the current command may change something, and two labs could be meant."""
    context = click.get_current_context(silent=True)
    other = _other_lab()
    if context is None or other is None or _only_reads(context):
        return
    project = finding.project_folder()
    running = [project / lab for lab in finding.LABS if control.is_held(project / lab)]
    if not running:
        return

    has_data_option = any(parameter.name == "data" for parameter in context.command.params)
    to_the_other = f"add `--data {shlex.quote(str(other))}`" if has_data_option else "leave this project's folder"
    raise click.ClickException(
        f"MINI_DATA names {other}, but this project's lab runs in {running[0]}. "
        f'For this one, type `unset MINI_DATA; eval "$(mini env)"`. For the other, {to_the_other}.'
    )


def mention_another_lab() -> None:
    """Say which lab is used, if the user is in a project and MINI_DATA names another one."""
    other = _other_lab()
    project = finding.project_folder()
    is_in_a_project = any(os.path.exists(project / mark) for mark in finding.MARKS)
    if other and is_in_a_project:
        click.echo(f"Using the lab in {other}, which MINI_DATA names", err=True)


def _only_reads(context: click.Context) -> bool:
    *group, command = context.command_path.removeprefix(context.find_root().command_path).split() or [""]
    return command in READING_COMMANDS.get(" ".join(group), ())
