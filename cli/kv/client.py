"""`mini kv get|put|del|ring|members|repair|leave|remove`: each is a request or two to the HTTP port of one node."""

import json
import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any
from urllib.parse import quote, urlencode

import click

from kvstore.keys import PARTITIONS
from kvstore.options import address_of
from lab.processes.kv import Response, http

Address = tuple[str, int]
Command = Callable[..., None]
ANSWER_S = 30.0


def _address(text: str) -> Address:
    return address_of(text.removeprefix("http://").rstrip("/"))


node_option = click.option(
    "--node",
    "--http",
    "--url",
    type=_address,
    default="8098",
    show_default=True,
    metavar="[HOST:]PORT",
    help="The HTTP port of the node to ask.",
)
type_option = click.option("--type", "bucket_type", default="default", help="The bucket type.")
context_option = click.option(
    "--context", help="The context from `get`: exactly the siblings of that read are replaced."
)


def key_options(*counts: str) -> Callable[[Command], Command]:
    """Return a decorator that adds BUCKET, KEY, --type, --node, and an option for each of `counts`."""

    def decorate(function: Command) -> Command:
        for name in reversed(counts):
            function = click.option(f"--{name}", metavar="COUNT", help=f"{name.upper()} of this request.")(function)
        return click.argument("bucket")(click.argument("key")(type_option(node_option(function))))

    return decorate


def _path(bucket_type: str, bucket: str, key: str, below: str = "", **query: object) -> str:
    if not (bucket_type and bucket and key):
        raise click.UsageError("name a bucket and a key")
    path = "/types/{}/buckets/{}/keys/{}".format(*(quote(os.fsencode(name), "") for name in (bucket_type, bucket, key)))
    return f"{path}{below}?{urlencode({name: value for name, value in query.items() if value})}"


def _ask(
    node: Address,
    method: str,
    path: str,
    body: bytes = b"",
    headers: Mapping[str, str] | None = None,
    patience_s: float | None = ANSWER_S,
) -> Response:
    """Return the node's answer.  Raises ClickException if there is none, or if it is an error."""
    try:
        response = http(node, method, path, body, headers, patience_s)
    except OSError as error:
        raise click.ClickException(f"no node answers at {node[0]}:{node[1]} ({error}); try `mini kv cluster`") from None
    except ValueError as error:
        raise click.ClickException(str(error)) from None
    if response.status >= 400:
        raise click.ClickException(response.body[:500].decode(errors="replace").strip())
    return response


def _document(response: Response, field: str) -> dict[str, Any]:
    """Return the JSON object in an answer, which must have `field`."""
    try:
        document = dict(response.json())
    except (ValueError, TypeError):
        document = {}
    if field not in document:
        raise click.ClickException("the server at that port is not a node of `mini kv`")
    return document


def _print_table(rows: Sequence[Sequence[object]]) -> None:
    widths = [max(len(str(cell)) for cell in column) for column in zip(*rows, strict=True)]
    for row in rows:
        click.echo("  ".join(str(cell).ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip())


def _tell_siblings(response: Response) -> None:
    if response.status == 300:
        context = response.headers["X-Riak-Vclock"]
        click.echo(f"The key has siblings.  To replace them, put their merge with --context {context}", err=True)


@click.command()
@key_options("r", "pr")
@click.option("--local", is_flag=True, help="Read only this node's own copy.")
@click.option("--context", is_flag=True, help="Print the context on the first line.")
@click.option("--raw", is_flag=True, help="Print no line end behind a value.")
def get(bucket: str, key: str, bucket_type: str, node: Address, context: bool, raw: bool, **query: Any) -> None:
    """Print the value of KEY.  If it has siblings, print each on a line."""
    response = _ask(node, "GET", _path(bucket_type, bucket, key, **query), headers={"Accept": "multipart/mixed, */*"})
    if raw and len(response.values()) > 1:
        raise click.ClickException("the key has siblings, and --raw could not tell them apart")
    if context:
        click.echo(response.headers["X-Riak-Vclock"])
    for value in response.values():
        click.echo(value, nl=not raw)
    _tell_siblings(response)


@click.command()
@key_options("w", "pw", "dw")
@click.argument("value")
@context_option
@click.option("--content-type", default="text/plain", show_default=True)
def put(
    bucket: str,
    key: str,
    value: str,
    bucket_type: str,
    node: Address,
    context: str | None,
    content_type: str,
    **query: Any,
) -> None:
    """Write VALUE, or standard input if it is -.  In a bucket with allow_mult, a write without --context adds a sibling."""
    body = sys.stdin.buffer.read() if value == "-" else os.fsencode(value)
    headers = {"Content-Type": content_type, "X-Riak-Vclock": context or ""}
    if _ask(node, "PUT", _path(bucket_type, bucket, key, returnbody=True, **query), body, headers).status == 300:
        click.echo("Written.  The key has siblings now; `mini kv get` shows them.", err=True)


@click.command("del")
@key_options("r", "w", "pw")
@context_option
def delete(bucket: str, key: str, bucket_type: str, node: Address, context: str | None, **query: Any) -> None:
    """Delete KEY."""
    _ask(node, "DELETE", _path(bucket_type, bucket, key, **query), headers={"X-Riak-Vclock": context or ""})


@click.command()
@click.argument("bucket", default="")
@click.argument("key", default="")
@type_option
@node_option
def ring(bucket: str, key: str, bucket_type: str, node: Address) -> None:
    """Show each member's share of the replicas.  With BUCKET and KEY, show the nodes that serve that key."""
    if bucket:
        nodes = _document(_ask(node, "GET", _path(bucket_type, bucket, key, "/preflist")), "preflist")["preflist"]
        for each in nodes:
            click.echo(
                f"{each['node']}  {'owner of' if each['primary'] else 'fallback for'} partition {each['partition']}"
            )
        return
    state = _document(_ask(node, "GET", "/admin/ring"), "members")
    total = sum(member["partitions"] for member in state["members"]) or 1
    change = "stable" if state["stable"] else "changing"
    click.echo(
        f"Ring {state['version']}, {change}: {PARTITIONS} partitions, N={state['n_val']}, claimant {state['claimant']}"
    )
    rows = [
        (each["name"], each["state"], each["partitions"], f"{each['partitions'] / total:.1%}")
        for each in state["members"]
    ]
    _print_table([("name", "state", "partitions", "share"), *rows])


@click.command()
@node_option
def members(node: Address) -> None:
    """Show what one node believes about all members."""
    columns = ("name", "status", "incarnation", "state", "address")
    listed = _document(_ask(node, "GET", "/admin/ring"), "members")["members"]
    _print_table([columns, *([member[column] for column in columns] for member in listed)])


@click.command()
@node_option
def repair(node: Address) -> None:
    """Make every member deliver its hints and compare its Merkle trees now."""
    with ThreadPoolExecutor(1) as thread:
        repairing = thread.submit(_ask, node, "POST", "/admin/repair", patience_s=None)
        while not wait([repairing], timeout=2).done:
            stats = _document(_ask(node, "GET", "/stats"), "keys")
            click.echo(f"repairing ... {stats['nodename']} holds {stats['keys']:,} keys", err=True)
    results = _document(repairing.result(), "repaired")["repaired"]
    for name, count in results.items():
        click.echo(
            f"{name}: "
            + ("down, or could not compare with all others" if count is None else f"{count:,} keys differed")
        )
    sys.exit(None in results.values())


@click.command()
@node_option
@click.option("--no-wait", is_flag=True, help="Return at once; the node leaves all the same.")
def leave(node: Address, no_wait: bool) -> None:
    """Make the node at --node hand over its keys, leave the ring, and stop.  That needs all members up."""
    name, said = _document(_ask(node, "POST", "/admin/leave"), "leaving")["leaving"], ""
    click.echo(f"{name} is leaving")
    while not no_wait:
        try:
            stats = http(node, "GET", "/stats").json()
        except OSError:
            click.echo(f"{name} no longer answers; `mini kv members` on another node shows whether it has left")
            return
        down = " ".join(sorted(set(stats["ring_members"]) - set(stats["up"])))
        if (line := f"{stats['keys']:,} keys to hand over" + (down and f"; waiting for {down}")) != said:
            click.echo(said := line, err=True)
        time.sleep(0.5)


@click.command()
@click.argument("names", nargs=-1, required=True)
@node_option
@click.option("--force", is_flag=True, help="Go on although most members do not answer, or keys lose all their owners.")
def remove(names: tuple[str, ...], node: Address, force: bool = False) -> None:
    """Take the dead members NAMES out of the ring for good.  What only they held is lost."""
    _ask(node, "POST", "/admin/remove", json.dumps({"nodes": names, "force": force}).encode(), patience_s=None)
    click.echo(f"Removed {', '.join(names)}.  `mini kv ring` says stable when the other replicas have taken over.")
