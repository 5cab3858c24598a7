"""`mini ratelimit ...`: the service, and the tools that ask it."""

import sys
from importlib import import_module, resources

import click

from cli.addresses import mention_stopped_nodes
from cli.words import PASS_ALL, Word, Words

EPILOG = """
\b
Try it:
  mini ratelimit example > rules.toml
      # a rules file to start from
  mini ratelimit start rules.toml
      # a service on port 8429
  curl -i localhost:8429/auth
      # 200, and 429 when you asked too often
  mini ratelimit check --ip 203.0.113.9 --method POST --path /login \\
      --times 7
  mini ratelimit watch
      # the busiest keys, live
  mini ratelimit plot boundary-burst
      # every algorithm on one trace
"""

WORDS = {
    "start": Word("cli.ratelimit", "start", "the service in the foreground: 200 and 429 over HTTP"),
    "status": Word("cli.ratelimit.service", "status", "what a service has allowed and denied"),
    "check": Word("cli.ratelimit.check", "check", "ask a service, or a rules file, about a request"),
    "watch": Word("cli.ratelimit.watch", "watch", "the busiest keys of a service, live"),
    "plot": Word("cli.ratelimit.plot", "plot", "what every algorithm does with one trace, as text and SVG"),
    "example": Word("cli.ratelimit", "example", "print a rules file to start from"),
}


@click.command(cls=Words, words=WORDS, epilog=EPILOG, context_settings={"help_option_names": ["-h", "--help"]})
def ratelimit() -> None:
    """Run a rate limiter, check its rules, and compare algorithms."""


@click.command(
    context_settings=PASS_ALL, add_help_option=False, options_metavar="rules.toml [--override key=value ...]"
)
@click.argument("argv", nargs=-1, type=click.UNPROCESSED, metavar="")
def start(argv: tuple[str, ...]) -> None:
    """Start the service in the foreground.  It reads its arguments itself, including `--help`."""
    mention_stopped_nodes("ratelimit", argv)
    service = import_module("ratelimit.main")  # only now: `mini --help` need not wait for it
    sys.exit(service.main(list(argv)))


@click.command()
def example() -> None:
    """Print an example rules file."""
    click.echo(resources.files("ratelimit").joinpath("example.toml").read_text(), nl=False)
