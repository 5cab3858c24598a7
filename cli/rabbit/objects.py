"""`mini rabbit queues, exchanges, bindings, export, import`: what a RabbitMQ holds, from a terminal.

They ask the management API, which any RabbitMQ has if its management plugin is on.  Whatever goes wrong is one line on
stderr.  Exit codes: 0 done, 1 the broker refused or cannot be reached, 2 the command line makes no sense.
"""

import base64
import json
import stat
import urllib.error
import urllib.request
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, TypeVar
from urllib.parse import quote, unquote, urlsplit, urlunsplit

import click

Command = TypeVar("Command", bound=Callable[..., Any])
DEADLINE_S = 30


def api_options(command: Command) -> Command:
    """Add the options `--api` and `--vhost` to a command."""
    api = click.option(
        "--api",
        metavar="URL",
        default="http://guest:guest@127.0.0.1:15672",
        envvar="RABBITMQ_API",
        show_default=True,
        show_envvar=True,
        help="The management API, as http://user:password@host:port.",
    )
    vhost = click.option("--vhost", metavar="NAME", help="One virtual host.  [default: all of them]")
    return api(vhost(command))


def ask(api: str, path: str, vhost: str | None = None, body: bytes | None = None) -> Any:
    """Return the API's answer at `path`, below `vhost` if one is given.  A `body` is posted.  Raises ClickException."""
    parts = urlsplit(api)
    if parts.scheme not in ("http", "https") or not parts.hostname:
        raise click.BadParameter(f"{api!r} is no URL such as http://guest:guest@127.0.0.1:15672", param_hint="--api")
    address = parts.netloc.rpartition("@")[2]
    below = "" if vhost is None else f"/{quote(vhost, safe='')}"
    url = urlunsplit((parts.scheme, address, f"{parts.path.rstrip('/')}/api/{path}{below}", "", ""))
    login = f"{unquote(parts.username or 'guest')}:{unquote(parts.password or 'guest')}".encode()
    headers = {"Authorization": f"Basic {base64.b64encode(login).decode()}", "Content-Type": "application/json"}
    try:
        with urllib.request.urlopen(urllib.request.Request(url, body, headers), timeout=DEADLINE_S) as answer:
            content = answer.read()
    except urllib.error.HTTPError as error:
        raise click.ClickException(reason_of(error)) from None
    except OSError as error:
        reason = getattr(error, "reason", error)
        raise click.ClickException(f"cannot reach {address}: {getattr(reason, 'strerror', None) or reason}") from None
    return json.loads(content) if content else None


def reason_of(error: urllib.error.HTTPError) -> str:
    """Return why the API refused a request, in its own words if it gave any."""
    try:
        said = json.loads(error.read())
        return f"{said['error']}: {said['reason']}"
    except (ValueError, KeyError, TypeError):
        return f"{error.code} {error.reason}"


def columns(head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """Lay out a heading and rows in aligned columns."""
    lines = [list(head), *([str(cell) for cell in row] for row in rows)]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    return "\n".join(
        "  ".join(cell.ljust(width) for cell, width in zip(line, widths, strict=True)).rstrip() for line in lines
    )


def arguments_of(arguments: dict[str, Any]) -> str:
    """Return arguments as `name=value, ...`."""
    return ", ".join(f"{name}={value}" for name, value in arguments.items())


def features(thing: dict[str, Any]) -> str:
    """Return words that say how a queue or an exchange was declared."""
    flags = [name.replace("_", "-") for name in ("durable", "auto_delete", "exclusive", "internal") if thing.get(name)]
    return ", ".join([*flags, *filter(None, [arguments_of(thing.get("arguments") or {})])])


@click.command()
@api_options
def queues(api: str, vhost: str | None) -> None:
    """List queues, with their ready and unacknowledged messages."""
    rows = [
        (
            queue["vhost"],
            queue["name"],
            queue.get("type", "classic"),
            queue.get("messages_ready", 0),
            queue.get("messages_unacknowledged", 0),
            queue.get("consumers", 0),
            features(queue),
        )
        for queue in ask(api, "queues", vhost)
    ]
    click.echo(columns(("vhost", "queue", "type", "ready", "unacked", "consumers", "declared"), rows))


@click.command()
@api_options
def exchanges(api: str, vhost: str | None) -> None:
    """List exchanges."""
    rows = [
        (exchange["vhost"], exchange["name"] or "(default)", exchange["type"], features(exchange))
        for exchange in ask(api, "exchanges", vhost)
    ]
    click.echo(columns(("vhost", "exchange", "type", "declared"), rows))


@click.command()
@api_options
def bindings(api: str, vhost: str | None) -> None:
    """List bindings.  Those of the default exchange, which reaches each queue by its name, are left out."""
    rows = [
        (
            binding["vhost"],
            binding["source"],
            binding["routing_key"] or "-",
            f"{binding['destination_type']} {binding['destination']}",
            arguments_of(binding["arguments"]),
        )
        for binding in ask(api, "bindings", vhost)
        if binding["source"]
    ]
    click.echo(columns(("vhost", "from", "key", "to", "arguments"), rows))


@click.command("export")
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path), required=False)
@api_options
def export_definitions(file: Path | None, api: str, vhost: str | None) -> None:
    """Write users, queues, exchanges, bindings and policies to FILE, or print them.

    The document is RabbitMQ's own, and holds no messages.  Passwords are in it as hashes, so FILE is private.
    """
    text = json.dumps(ask(api, "definitions", vhost), indent=2, ensure_ascii=False)
    if file is None:
        click.echo(text)
        return
    try:
        file.touch(0o600)
        if file.is_file() and file.stat().st_mode & stat.S_IROTH:  # it is not a device such as /dev/stdout
            file.chmod(0o600)
        file.write_text(text + "\n")
    except OSError as error:
        raise click.ClickException(f"cannot write {file}: {error.strerror}") from None


@click.command("import")
@click.argument("file", type=click.File("rb"))
@api_options
def import_definitions(file: Any, api: str, vhost: str | None) -> None:
    """Declare what FILE holds ("-" for the input); nothing is deleted.  Any RabbitMQ exports such files."""
    ask(api, "definitions", vhost, file.read())
