"""`mini lb ...`: the load balancer, and the commands that read its file.  admin.py has those for a running one."""

import sys
from importlib import import_module, resources
from pathlib import Path

import click

from cli.addresses import mention_stopped_nodes
from cli.words import PASS_ALL, Word, Words

EPILOG = """
\b
Try it:
  mini lb demo 8001 8002 &
      # two backends that say who answered
  mini lb start --listen 8080 --backend 8001 --backend 8002
  curl localhost:8080
      # the page is at http://localhost:8404
  mini lb drain 8001
  mini lb example > lb.toml
      # a file to start from

\b
To try another algorithm or a weight in the lab of `mini up`,
edit data/lb/lb.toml, which lists them, and type `mini lb reload`.
"""

WORDS = {
    "start": Word("cli.lb", "start", "run the balancer in the foreground"),
    "check": Word("cli.lb", "check", "validate a configuration file, and explain it"),
    "example": Word("cli.lb", "example", "print an example configuration"),
    "settings": Word("cli.lb", "settings", "list every key of the file"),
    "demo": Word("cli.lb", "demo", "run backends that say who answered"),
    "register": Word("cli.lb.register", "register", "keep a backend listed in a registry"),
    "status": Word("cli.lb.admin", "status", "show the backends of a running balancer"),
    "reload": Word("cli.lb.admin", "reload", "reload its configuration"),
    "purge": Word("cli.lb.admin", "purge", "remove responses from its caches"),
    "drain": Word("cli.lb.admin", "drain", "send a backend only its sticky sessions"),
    "disable": Word("cli.lb.admin", "disable", "send a backend no new traffic"),
    "enable": Word("cli.lb.admin", "enable", "put a backend into service again"),
    "failover": Word("cli.lb.admin", "failover", "move the traffic of a pool to its standbys"),
    "failback": Word("cli.lb.admin", "failback", "move it back to the primaries"),
}


@click.command(cls=Words, words=WORDS, epilog=EPILOG, context_settings={"help_option_names": ["-h", "--help"]})
def lb() -> None:
    """A load balancer for HTTP, TCP and UDP."""


@click.command(context_settings=PASS_ALL, add_help_option=False)
@click.argument("argv", nargs=-1, type=click.UNPROCESSED)
def start(argv: tuple[str, ...]) -> None:
    """Run the balancer.  Its own table of options reads what follows, `--help` included."""
    mention_stopped_nodes("lb", argv)
    words = ["--listen" if word == "--port" else word for word in argv]  # the other servers say --port
    sys.exit(import_module("lb.main").main(words))


@click.command()
@click.argument("file", type=click.Path(path_type=Path), default="lb.toml")
def check(file: Path) -> None:
    """Validate FILE: explain what it does, or list each error with its line."""
    from lb import main
    from lb.config.configuration import ConfigError
    from lb.config.explaining import explain
    from lb.machine import text_of
    from serving.references import stand_ins

    try:
        configuration = main.check(file)
    except ConfigError as error:
        click.echo(error, err=True)
        sys.exit(1)
    click.echo("\n".join(explain(configuration)))
    for reference, port in stand_ins(text_of(file)).items():
        click.echo(f"{reference} is filled in at the start; above, {port} stands for it")
    for warning in configuration.warnings:
        click.echo(f"warning: {warning}", err=True)


@click.command()
def example() -> None:
    """Print a configuration to start from."""
    click.echo(resources.files("lb").joinpath("example.toml").read_text(), nl=False)


@click.command()
def settings() -> None:
    """List every key of lb.toml with its default and its meaning."""
    from lb.config.explaining import reference

    click.echo("\n".join([*reference(), "[server]  # The options that `mini lb start --help` lists."]))


@click.command()
@click.argument("ports", nargs=-1, required=True, type=click.IntRange(1, 65535))
@click.option("--name", help="What the backends call themselves; by default their ports.")
@click.option("--delay", default=0.0, type=click.FloatRange(0, 3600), help="Seconds that each answer takes.")
@click.option("--faults", type=click.Path(path_type=Path), hidden=True)  # how `mini up` orders cut and slow
def demo(ports: tuple[int, ...], name: str | None, delay: float, faults: Path | None = None) -> None:
    """Run a small HTTP backend on each of PORTS, which says who has answered.

    After POST /fail, a backend answers with 500 until POST /recover.  Its /health still passes.
    """
    from tooling.processes import demo_backend

    sys.exit(demo_backend.run(ports, name, delay, faults))
