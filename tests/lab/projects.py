"""Writes projects whose commands are small scripts, and looks at their processes."""

import json
import sys
from pathlib import Path

import psutil

UP = "up -d --port page=0"
LISTEN = """
import socket, sys
with socket.create_server(("127.0.0.1", int(sys.argv[1]))) as server:
    while True:
        server.accept()[0].close()
"""


def table(name, *words, **keys):
    """Return the table of a command."""
    lines = [f"{key} = {json.dumps(value)}" for key, value in {"kind": "command", "command": words, **keys}.items()]
    return "\n".join([f"[{name}]", *lines, ""])


def script(name, text, **keys):
    """Return the table of a command that is a shell script.  It listens if it ends with `listen`, which is ready sooner."""
    if text.endswith("listen"):
        return table(name, "sh", "-c", text.removesuffix("listen") + 'exec "$@"', "sh", *listener(), **keys)
    return table(name, "sh", "-c", text, **keys)


def listener():
    return sys.executable, "-S", "-c", LISTEN, "{port}"


def write(*tables):
    """Write mini.toml in the current folder."""
    Path("mini.toml").write_text("".join(tables))


def lines_of(file):
    return Path(file).read_text().splitlines() if Path(file).exists() else []


def has_ended(process):
    try:
        return not process.is_running() or process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True
