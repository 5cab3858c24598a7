"""`mini redis status`, and `mini redis start`, which passes its arguments to miniredis unchanged.

Click cannot parse the arguments of redis-server, such as `--save "60 1000" --save ""`.  So the server reads them
itself, including `--help`.
"""

import sys
from collections.abc import Sequence
from typing import Any

import click

from cli.addresses import address_option, json_option, mention_stopped_nodes, password_option
from cli.status import TIMEOUT_S, report
from cli.words import PASS_ALL, Group, import_server


@click.group(cls=Group)
def redis() -> None:
    """miniredis, a Redis 8 without modules, with replicas, Sentinel and Cluster."""


@redis.command(
    context_settings=PASS_ALL,
    add_help_option=False,
    options_metavar="[redis.conf] [--directive value ...]",
)
@click.argument("argv", nargs=-1, type=click.UNPROCESSED, metavar="")
def start(argv: tuple[str, ...]) -> None:
    """Start the server in the foreground, with the directives of redis-server."""
    mention_stopped_nodes("redis", argv)
    server, words = server_of(argv)
    sys.exit(server.main(words))


def server_of(argv: Sequence[str]) -> tuple[Any, list[str]]:
    """Return the `main` module that these arguments of redis-server ask for, and the arguments that it gets."""
    if "--sentinel" not in argv:
        return import_server("miniredis"), list(argv)  # only now: `mini --help` need not wait for it
    pairs = zip(argv, [*argv[1:], "--"], strict=True)  # if words follow it, `--sentinel` is also a directive
    words = [word for word, following in pairs if word != "--sentinel" or not following.startswith("-")]
    return import_server("miniredis.sentinel"), words


@redis.command(
    context_settings=PASS_ALL,
    add_help_option=False,
    options_metavar="sentinel.conf [--directive value ...]",
)
@click.argument("argv", nargs=-1, type=click.UNPROCESSED, metavar="")
def sentinel(argv: tuple[str, ...]) -> None:
    """Start a sentinel, which promotes a replica if the master is down."""
    sys.exit(import_server("miniredis.sentinel").main(list(argv)))


@redis.command()
@address_option("redis", "--port", "-p", default="6379", metavar="PORT", help="The port on this machine.")
@password_option("--password", envvar="REDISCLI_AUTH")
@click.option("--user", default="", help="The ACL user that has this password.")
@json_option
def status(port: str, password: str, as_json: bool, user: str = "") -> None:
    """Show a few figures of a running server, its master, and the nodes and slots of its cluster."""
    from tooling.processes.redis_queries import info_of, node_at
    from tooling.status.redis import read

    if port.isdecimal():
        address = f"127.0.0.1:{port}"
    elif ":" in port:
        address = port
    else:  # a host alone
        address = f"{port}:6379"

    login = click.get_current_context().meta.get("login")
    if login and not user and password == login.password:
        user = login.user

    def read_status() -> dict[str, Any]:
        figures = read([address], TIMEOUT_S, password, user)
        if info_of(address, TIMEOUT_S, password, user).get("cluster_enabled") != "1":
            return figures
        node = node_at(address, TIMEOUT_S, password, user)
        return figures | {"cluster_state": node["state"], "nodes": list(node["view"].values())}

    report(read_status, _tables, as_json, f"the server at {address}")


def _tables(status: dict[str, Any]) -> list[str]:
    """Return the table of figures, and that of a cluster's nodes or of a sentinel's masters."""
    from tooling.terminal import table

    if "masters" in status:
        known = [(name, value) for name, value in status.items() if name != "masters" and value is not None]
        masters = [list(master.values()) for master in status["masters"]]
        head = ("master", "status", "address", "replicas", "sentinels")
        return [table(("figure", "value"), known), table(head, masters)]

    addresses = {node["id"]: node["address"] for node in status.get("nodes", ())}
    rows = []
    for node in sorted(status.get("nodes", ()), key=lambda node: node["address"]):
        slots = " ".join(f"{first}-{last}" if first < last else str(first) for first, last in node["slots"])
        role = f"replica of {addresses.get(node['master'], '?')}" if node["master"] else "master"
        rows.append([node["address"], role, node["health"], node["epoch"], slots])
    figures = table(("figure", "value"), [(name, value) for name, value in status.items() if name != "nodes"])
    return [figures, table(("node", "role", "health", "epoch", "slots"), rows)] if rows else [figures]
