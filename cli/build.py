"""`mini build`: shows the tasks of learn/builds/, and checks a learner's server against them."""

import asyncio
import secrets
import shlex
import sys
from pathlib import Path
from textwrap import fill
from time import monotonic
from typing import TYPE_CHECKING

import click

from cli.words import Choice
from tooling.terminal import WIDTH, drawable, mini, table

if TYPE_CHECKING:  # an installed mini has learn/ only as `mini_infra.learn`
    from learn.builds import SOLUTIONS, checker, run, starter, tasks
else:
    from mini_infra.learn.builds import SOLUTIONS, checker, run, starter, tasks

EPILOG = """
\b
Try it:
  mini build lb
  mini build lb --starter
  mini build lb -- python3 my_lb.py
  mini build kafka --stage 3 -- ./my-kafka
"""


@click.command(epilog=EPILOG, no_args_is_help=True)
@click.argument("subject", type=Choice(list(SOLUTIONS)))
@click.argument("command", nargs=-1, metavar="[-- COMMAND]")
@click.option("--stage", metavar="N", help="Show this task, such as 3 or 5a.  With a COMMAND, check only this stage.")
@click.option("--starter", "wants_starter", is_flag=True, help="Write my_SUBJECT.py, with the arguments and the codec.")
@click.option("--solution", is_flag=True, help="Print our one-file server.")
@click.option(
    "--repeat",
    type=click.IntRange(1),
    default=1,
    metavar="N",
    help="Check N times with new seeds, or until a stage fails.",
)
@click.option("--seed", type=int, help="Draw the same keys and values as in an earlier run.")
@click.option(
    "--timeout-factor", type=click.IntRange(1, 1000), default=1, help="Multiply all time limits, for a slow program."
)
def build(
    subject: str,
    command: tuple[str, ...],
    stage: str | None,
    wants_starter: bool,
    solution: bool,
    repeat: int,
    seed: int | None,
    timeout_factor: int,
) -> None:
    """Write your own load balancer (lb), Redis, Dynamo (kv), Raft or Kafka, in any language.

    Without a COMMAND, this shows the stages and a task.  With one, it starts your program and checks stage after stage.
    The exit code is 0 if they pass, and 1 if one fails.
    """
    if not (labels := tasks.labels(subject, stage)):
        raise click.BadParameter(f"the stages are {', '.join(tasks.titles(subject))}.", param_hint="--stage")
    given = [choice for choice in (wants_starter, solution, command) if choice]
    if len(given) > 1:
        raise click.UsageError("Give only one of --starter, --solution and a COMMAND.")
    if solution:
        click.echo(starter.solution(subject).encode(), nl=False)
    elif wants_starter:
        write_starter(subject)
    elif not command:
        show_task(subject, stage)
    else:
        first_seed = secrets.randbelow(10_000) if seed is None else seed
        for number in range(repeat):
            for label in labels:
                check(subject, label, run.Options(command, first_seed + number, timeout_factor), repeat)
        if not stage:
            click.echo(f"\nAll stages pass.  To compare yours with ours: {mini()} build {subject} --solution")


def write_starter(subject: str) -> None:
    path = Path(f"my_{subject}.py")
    try:
        with path.open("x", encoding="utf-8") as file:
            file.write(starter.starter(subject))
    except FileExistsError:
        raise click.ClickException(f"{path} exists, and stays as it is.  Move it away to begin again.") from None
    click.echo(f"Begin at the TODO in {path}.  To check it:\n  {mini()} build {subject} -- python3 {path}")


def show_task(subject: str, stage: str | None) -> None:
    if stage is None:
        click.echo(drawable(tasks.introduction(subject)) + "\n")
        click.echo(table(["stage", "task"], tasks.titles(subject).items()) + "\n")
    texts = [tasks.task(subject, label) for label in tasks.labels(subject, stage or "1")]
    click.echo(drawable("\n\n".join(texts)))
    click.echo(f"\nTo check your program:  {mini()} build {subject} -- COMMAND")
    if stage is None:
        click.echo(f"To read another task:   {mini()} build {subject} --stage 2")
        click.echo(f"To begin in Python:     {mini()} build {subject} --starter")


def check(subject: str, label: str, options: run.Options, repeat: int) -> None:
    """Check one stage and print its verdict.  Exit if it fails."""

    def show_progress(text: str) -> None:
        if sys.stdout.isatty():
            click.echo(f"\r{text[: WIDTH - 1]:{WIDTH - 1}}\r", nl=False)

    began = monotonic()
    title = f"{label}. {tasks.titles(subject)[label]}"
    try:
        text, rules, evidence = checker.check(subject, label, options, show_progress)
    except asyncio.CancelledError:
        raise click.Abort from None
    finally:
        show_progress("")
    if not evidence:
        click.echo(f"{click.style('pass', fg='green')}  {title:22}{monotonic() - began:5.1f} s  {text}".rstrip())
        return
    for rule in rules:
        click.echo(f"{click.style('  ok', fg='green')}  " + fill(rule, WIDTH - 6).replace("\n", "\n      "))
    same_stage = f"{mini()} build {subject} --stage {label}"
    numbers = {"--repeat": repeat, "--timeout-factor": options.timeout_factor}
    flags = "".join(f" {flag} {number}" for flag, number in numbers.items() if number > 1)
    click.echo(f"{click.style('FAIL', fg='red')}  {title}\n{drawable(text)}\n")
    click.echo(f"The task:   {same_stage}")
    click.echo(f"Evidence:   {evidence / 'run.html'}")
    click.echo(f"Try again:  {same_stage} --seed {options.seed}{flags} -- {shlex.join(options.command)}")
    sys.exit(1)
