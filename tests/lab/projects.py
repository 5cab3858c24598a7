"""Writes projects whose commands are small scripts, and looks at their processes."""

import asyncio
import json
import sys
from contextlib import asynccontextmanager
from pathlib import Path

import psutil

from lab.project.mini_toml import read_project
from lab.servers import with_dependencies
from lab.supervisor import Supervisor
from tests.waiting import eventually

UP = "up -d --port page=0"
LISTEN = """
import socket, sys
with socket.create_server(("127.0.0.1", int(sys.argv[1]))) as server:
    while True:
        server.accept()[0].close()
"""
WEB = """
import json, os, sys
from http.server import BaseHTTPRequestHandler, HTTPServer

class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = json.dumps({**os.environ, "folder": os.getcwd(), "words": sys.argv[2:]}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        open("posted", "w").close()

HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
"""
LB_TOML = """
[server]
store = "redis://127.0.0.1:{redis.port}"  # not {nothing.port}, and not 127.0.0.1:6379

[[listeners]]
listen = "{lb.port}"
pool = "web"

[pools.web]
backends = ["127.0.0.1:{web-1.port}", "127.0.0.1:{web-2.port}"]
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


@asynccontextmanager
async def supervised(*names):
    """Run the named servers of mini.toml under a supervisor in this process, and yield that when they are ready."""
    said = []
    servers = with_dependencies(names, read_project(Path("mini.toml")).servers)
    supervisor = Supervisor(Path("data"), servers, say=said.append)
    running = asyncio.create_task(supervisor.run())
    try:
        await eventually(lambda: any("Ctrl-C" in text for text in said))
        yield supervisor
    finally:
        supervisor.end()
        await running


def lines_of(file):
    return Path(file).read_text().splitlines() if Path(file).exists() else []


def has_ended(process):
    try:
        return not process.is_running() or process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def command(name, *words, more=""):
    return f'[{name}]\nkind = "command"\ncommand = {json.dumps([sys.executable, *words])}\n{more}\n'


def write_shop(folder):
    web = command("web", "web.py", "{port}", "$HOME; {redis.port}", more="nodes = 2")
    (folder / "mini.toml").write_text(f'[redis]\n{web}[lb]\nconfig = "lb.toml"\n')
    (folder / "lb.toml").write_text(LB_TOML)
    (folder / "web.py").write_text(WEB)
