"""`mini up` starts the servers.  `mini ps`, `wait`, `down`, `kill` and the others talk to it through its control socket."""

import asyncio
import json
import shlex
import sys
import time
from collections.abc import Sequence
from pathlib import Path

import click

from cli.words import suggestion
from lab.processes.child import POLL_S
from lab.up import control, detached
from lab.up.overview import mini, table
from lab.up.servers import SERVERS, with_dependencies
from lab.up.supervisor import Supervisor

SERVER_NAMES = [server.name for server in SERVERS]
ALL_NAMES = list(dict.fromkeys(name for server in SERVERS for name in (server.name, *server.names())))
"""The servers, and each node of a cluster."""

data_option = click.option(
    "--data",
    type=click.Path(file_okay=False, path_type=Path),
    default=Path("data"),
    show_default=True,
    envvar="MINI_DATA",
    show_envvar=True,
    help="The folder that holds the servers' files, logs and the control socket.",
)
json_option = click.option("--json", "as_json", is_flag=True, help="Print the servers as a JSON list.")


def complete(ctx: click.Context, parameter: click.Parameter, typed: str) -> list[str]:
    """Return the names that the shell offers when the user presses Tab."""
    return [name for name in (SERVER_NAMES if ctx.command.name == "up" else ALL_NAMES) if name.startswith(typed)]


names_argument = click.argument("names", metavar="[NAME]...", nargs=-1, shell_complete=complete)


def require_known(names: Sequence[str], known: Sequence[str]) -> None:
    """Raise click.UsageError if one of `names` is not in `known`."""
    for name in names:
        if name not in known:
            advice = suggestion(name, known) or f" The names are: {', '.join(known)}."
            raise click.UsageError(f"No server is called {name!r}.{advice}")


# -- starting ---------------------------------------------------------------------------------------------------------


@click.command(epilog=f"The names are: {', '.join(SERVER_NAMES)}.")
@names_argument
@data_option
@click.option(
    "--port",
    "ports",
    multiple=True,
    metavar="NAME=PORT",
    help="Start NAME on PORT, or the next free one; 0 lets the kernel choose.  May be repeated.",
)
@click.option("-d", "--detach", is_flag=True, help="Return when the servers are ready, and leave them running.")
@json_option
def up(
    data: Path, ports: tuple[str, ...], names: tuple[str, ...] = (), detach: bool = False, as_json: bool = False
) -> None:
    """Start the named servers, or all, and print where to connect.  Ctrl-C or `mini down` stops them."""
    require_known(names, SERVER_NAMES)
    wanted_ports = parsed(ports)
    if as_json and not detach:
        raise click.UsageError("--json needs --detach; beside a running `mini up`, use `mini wait --json`")

    async def run() -> int:
        return await Supervisor(data, with_dependencies(names or SERVER_NAMES), wanted_ports, say).run()

    try:
        if not detach:
            sys.exit(asyncio.run(run()))
        show(start_detached(data, [*names, *(f"--port={port}" for port in ports)]), as_json)
    except control.AlreadyRunning as error:
        raise click.ClickException(str(error)) from None
    if not as_json:
        where = "" if data == Path("data") else f" --data {shlex.quote(str(data))}"
        click.echo(f"\nTo stop them: {mini()} down{where}")


def start_detached(data: Path, arguments: list[str]) -> control.Answer:
    """Run `mini up` in the background, and copy its progress to stderr until it is ready.  Raises AlreadyRunning."""
    answer = detached.start(data, arguments, lambda news: click.echo(news, nl=False, err=True))
    if answer is None:
        raise click.ClickException("the servers did not start")
    return answer


def say(text: str) -> None:
    click.echo(text)
    sys.stdout.flush()  # also when the output is a file or a pipe


def parsed(ports: tuple[str, ...]) -> dict[str, int]:
    """Return NAME=PORT words as a dict.  Raises click.BadParameter."""
    wanted = {}
    for word in ports:
        name, _, number = word.partition("=")
        if name not in SERVER_NAMES or not number.isdecimal() or int(number) > 65535:
            raise click.BadParameter(
                f"{word!r} is not NAME=PORT with NAME one of {', '.join(SERVER_NAMES)}", param_hint="--port"
            )
        wanted[name] = int(number)
    return wanted


# -- talking to a running `mini up` -----------------------------------------------------------------------------------


@click.command()
@data_option
@json_option
def ps(data: Path, as_json: bool = False) -> None:
    """Show the servers of a running `mini up`."""
    show(asked(data, "ps"), as_json)


@click.command()
@names_argument
@data_option
@click.option(
    "--timeout", type=click.FloatRange(min=0), default=60, show_default=True, help="The longest wait, in seconds."
)
@json_option
def wait(names: tuple[str, ...], data: Path, timeout: float, as_json: bool) -> None:
    """Wait until the named servers, or all, accept clients.  The exit code is 1 if they do not."""
    deadline, has_answered = time.monotonic() + timeout, False
    while True:
        try:
            answer = control.ask(data, "ps", patience_s=max(deadline - time.monotonic(), 1))
        except control.NotRunning as error:
            if has_answered:
                raise click.ClickException(f"`mini up` no longer answers; the logs are in {data / 'logs'}") from None
            obstacle = str(error)  # a `mini up &` may not listen yet
        else:
            has_answered = True
            require_known(names, names_in(answer))
            rows = [row for row in answer["servers"] if not names or row["name"] in names or row["server"] in names]
            obstacle = ", ".join(f"{row['name']} is {row['state']}" for row in rows if row["state"] != "running")
        if not obstacle:
            break
        if time.monotonic() >= deadline:
            raise click.ClickException(f"after {timeout:g} s: {obstacle}")
        time.sleep(POLL_S)
    if as_json:
        show({"servers": rows}, as_json)


@click.command()
@data_option
def down(data: Path) -> None:
    """Stop all servers and `mini up` itself.  The data stays.  It is no error if nothing runs."""
    if not control.is_held(data):
        click.echo(f"nothing runs in {data}")
        return
    answer = asked(data, "down")
    if not answer["ok"]:
        raise click.ClickException(answer["text"])
    click.echo("stopping ...")
    while control.is_held(data):
        time.sleep(POLL_S)
    click.echo("all stopped")


def action(name: str, doc: str) -> click.Command:
    """Return the command that asks the supervisor to do `name` to a server."""

    @click.command(name, help=f"{doc}\n\nNAME is one process, such as kafka-2, or a whole cluster, such as kafka.")
    @click.argument("server", metavar="NAME", shell_complete=complete)
    @data_option
    @json_option
    def command(server: str, data: Path, as_json: bool = False) -> None:
        answer = asked(data, name, server)
        if not answer["ok"]:
            advice = "" if server in names_in(answer) else suggestion(server, names_in(answer))
            raise click.ClickException(f"{answer['text']}.{advice}" if advice else answer["text"])
        if as_json:
            show(answer, as_json)
        else:
            click.echo(answer["text"])

    return command


def asked(data: Path, what: str, server: str = "") -> control.Answer:
    try:
        return control.ask(data, what, server)
    except control.NotRunning as error:
        raise click.ClickException(str(error)) from None


def names_in(answer: control.Answer) -> list[str]:
    return list(dict.fromkeys(row[key] for row in answer["servers"] for key in ("server", "name")))


def show(answer: control.Answer, as_json: bool) -> None:
    click.echo(json.dumps(answer["servers"], indent=2) if as_json else "\n".join(table(answer["servers"])))


start = action("start", "Start a server that was stopped, was killed or died.")
stop = action("stop", "Stop a server in order: SIGTERM, and SIGKILL after ten seconds.")
restart = action("restart", "Stop a server in order, and start it again.")
kill = action("kill", "Kill a server with SIGKILL, so that it can save nothing.")
pause = action("pause", "Freeze a server with SIGSTOP.  Its connections stay open, but nothing is answered.")
resume = action("resume", "Let a frozen server continue (SIGCONT).")
