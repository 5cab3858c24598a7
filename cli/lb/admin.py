"""The commands of `mini lb` that speak to the admin port of a running balancer."""

import base64
import http.client
import json
import time
from collections.abc import Callable
from contextlib import closing
from typing import Any
from urllib.parse import quote

import click

COLUMNS = ("address", "state", "weight", "active", "requests", "failures", "recent_ms")
Status = dict[str, Any]


def admin_options(function: Callable[..., None]) -> Callable[..., None]:
    """Add the options that say where the admin port is."""
    address = click.option(
        "--admin",
        "--admin-port",
        default="8404",
        envvar="MINI_LB_ADMIN_PORT",
        show_default=True,
        help="The admin port, or HOST:PORT.",
    )
    password = click.option(
        "--password",
        "--admin-password",
        default="",
        envvar="MINI_LB_ADMIN_PASSWORD",
        show_envvar=True,
        help="Its password.",
    )
    return address(password(function))


def ask(method: str, *path: str, admin: str, password: str) -> Status:
    """Call the admin API, and return the balancer's status after the call.  Raises ClickException."""
    address = f"127.0.0.1:{admin}" if admin.isdecimal() else admin.removeprefix("http://").rstrip("/")
    credentials = {"Authorization": b"Basic " + base64.b64encode(f"admin:{password}".encode())} if password else {}
    try:
        with closing(http.client.HTTPConnection(address, timeout=30)) as connection:
            connection.request(method, "/api/" + "/".join(quote(part, safe="") for part in path), headers=credentials)
            answer = connection.getresponse()
            if answer.status != 200:
                raise click.ClickException(answer.read(65536).decode(errors="replace").strip())
            found: Status = json.load(answer)
            return found
    except (OSError, ValueError, OverflowError, http.client.HTTPException) as error:
        raise click.ClickException(
            f"no balancer has its admin port at {address} ({error}); name it with --admin"
        ) from None


def show(found: Status) -> None:
    """Print the backends of each pool as a table."""
    for pool in found["pools"]:
        click.echo(
            f"{pool['name']}: {pool['algorithm']}, {pool['queued']} queued{', failed over' * pool['failed_over']}"
        )
        rows = [[*COLUMNS, ""]]
        for backend in pool["backends"]:
            cells = ["-" if backend[column] is None else str(backend[column]) for column in COLUMNS]
            rows.append([*cells, "standby" * backend["standby"]])
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        for row in rows:
            click.echo("  " + "  ".join(map(str.ljust, row, widths)).rstrip())


@click.command()
@click.option("--json", "as_json", is_flag=True, help="Print everything, for a script.")
@admin_options
def status(as_json: bool, **admin: str) -> None:
    """Show the backends of a running balancer."""
    found = ask("GET", "status", **admin)
    if as_json:
        click.echo(json.dumps(found, indent=1))
    else:
        show(found)


@click.command()
@admin_options
def reload(**admin: str) -> None:
    """Make a running balancer read its file again.  If the file has a mistake, nothing changes."""
    found = ask("POST", "reload", **admin)
    source = found["source"]
    for warning in found.get("warnings", ()):
        click.echo(f"warning: {warning}", err=True)
    click.echo(f"reloaded {source}" if source else "this balancer was started without a file, so nothing has changed")


def backend_command(name: str, doc: str) -> click.Command:
    """Return the command that sends `name` for a backend."""

    @click.command(name, help=f"{doc}  BACKEND is HOST:PORT, or a port on loopback.")
    @click.argument("backend")
    @click.option("--pool", help="Only in this pool; by default in every pool that has the backend.")
    @admin_options
    def command(backend: str, pool: str | None, wait: bool = False, **admin: str) -> None:
        address = f"127.0.0.1:{backend}" if backend.isdecimal() else backend

        def active_by_pool() -> dict[str, int]:
            pools = [each for each in ask("GET", "status", **admin)["pools"] if pool in (None, each["name"])]
            return {
                each["name"]: row["active"] for each in pools for row in each["backends"] if row["address"] == address
            }

        if not (pools := active_by_pool()):
            raise click.ClickException(f"there is no backend {address}; `mini lb status` lists them")
        for each in pools:
            ask("POST", "pools", each, "backends", address, name, **admin)
        while wait and (active := sum(active_by_pool().values())):
            click.echo(f"{active} still active", err=True)
            time.sleep(1)
        show(ask("GET", "status", **admin))

    return command


def pool_command(name: str, doc: str) -> click.Command:
    """Return the command that sends `name` for a pool."""

    @click.command(name, help=doc)
    @click.argument("pool")
    @admin_options
    def command(pool: str, **admin: str) -> None:
        show(ask("POST", "pools", pool, name, **admin))

    return command


waiting = click.option("--wait", is_flag=True, help="Return when the backend has nothing in flight.")
drain = waiting(backend_command("drain", "Give BACKEND nothing new but the requests of its sticky sessions."))
disable = waiting(backend_command("disable", "Give BACKEND nothing new at all."))
enable = backend_command("enable", "Put BACKEND into service again.")
failover = pool_command("failover", "Move the traffic of POOL to its standbys.")
failback = pool_command("failback", "Move the traffic of POOL back to its primaries.")
