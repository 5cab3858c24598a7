"""Our load balancer, nginx and haproxy as child processes, for tests, chaos tests and benchmarks."""

import json
import os
import re
import shutil
import socket
import subprocess
import textwrap
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

from tooling.http_requests import request
from tooling.processes.child import Child, ChildError, free_port, our_program
from tooling.processes.peer import PeerMissing, how_to_get
from tooling.processes.whole_files import has_text, read_whole, write_whole

NGINX_CONF = """daemon off; master_process off; pid nginx.pid; error_log stderr;
events {{ worker_connections 1024; }}
http {{
    access_log off; keepalive_requests 100000000; client_max_body_size 0;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
    types {{ text/html html; text/css css; text/javascript js; image/svg+xml svg; }}
    {http}
}}
"""


def program(name: str) -> str:
    """Return the path of an installed program.  Raises PeerMissing."""
    if (path := shutil.which(name, path=f"{os.environ.get('PATH', '')}:/usr/sbin")) is None:
        raise PeerMissing(f"{name} is not installed; {how_to_get('peers', f'apt-get install {name}')}")
    return path


def distinct_ports(count: int) -> list[int]:
    """Return `count` different free ports of the kernel's choice."""
    ports: set[int] = set()
    while len(ports) < count:
        ports.add(free_port())
    return list(ports)


def accepts(port: int) -> bool:
    """Return whether something accepts connections on `port`."""
    with socket.socket() as probe:
        probe.settimeout(0.5)
        return probe.connect_ex(("127.0.0.1", port)) == 0


def http_status(port: int, path: str, timeout_s: float = 0.5) -> int | None:
    """Return the status of a GET for `path`, or None if there is no response."""
    try:
        status, _, _ = request(HTTPConnection("127.0.0.1", port, timeout=timeout_s), "GET", path)
    except OSError, HTTPException:
        return None
    return status


def admin_call(port: int, method: str, path: str) -> dict[str, Any]:
    """Call our balancer's admin API, and return its status.  Raises OSError, also if the call is refused."""
    status, _, body = request(HTTPConnection("127.0.0.1", port, timeout=30), method, f"/api/{path}")
    if status != 200:
        raise OSError(body.decode())
    return dict(json.loads(body))


@contextmanager
def running(name: str, command: Sequence[str], folder: Path, port: int) -> Iterator[Child]:
    """Run a program for the length of a block, which begins when `port` accepts.  Raises ChildError."""
    child = Child(name, command, folder / f"{name}.log")
    child.start()
    try:
        child.wait_ready(lambda: accepts(port))
        yield child
    finally:
        child.stop()


def mini_lb_command(folder: Path, content: str, admin_port: int) -> list[str]:
    """Write `content` to lb.toml in `folder`, and return the command that runs our balancer with it."""
    (folder / "lb.toml").write_text(content)
    options = ("--admin-port", str(admin_port), "--access-log", str(folder / "access.log"))
    return our_program("cli.main", "lb", "start", str(folder / "lb.toml"), *options)


def nginx_command(folder: Path, name: str, http: str) -> list[str]:
    """Return the command that runs nginx as one process in `folder`, with `http` inside its block of that name."""
    (folder / f"{name}.conf").write_text(NGINX_CONF.format(http=http))
    return [program("nginx"), "-e", "stderr", "-p", str(folder), "-c", f"{name}.conf"]


def haproxy_command(folder: Path, sections: str) -> list[str]:
    """Return the command that runs haproxy with one thread, and with `sections` behind its defaults."""
    start = "global\n nbthread 1\n maxconn 400\n log stdout format raw local0\n"
    defaults = "defaults\n timeout connect 2s\n timeout client 60s\n timeout server 60s\n"
    (folder / "haproxy.cfg").write_text(f"{start}{defaults}{sections}\n")
    return [program("haproxy"), "-db", "-f", str(folder / "haproxy.cfg")]


def self_signed(folder: Path, name: str) -> Path:
    """Make a certificate for the host `name` that vouches for itself, and return the file that holds it and its key."""
    key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout", "-")
    names = ("-subj", f"/CN={name}", "-addext", f"subjectAltName=DNS:{name}")
    made = subprocess.run([program("openssl"), "req", "-x509", *key, *names], check=True, capture_output=True)
    (folder / f"{name}.pem").write_bytes(made.stdout)
    return folder / f"{name}.pem"


CACHED_ROUTE = """
[[listeners.routes]]
path = "/cached/**"
pool = "demo"
cache = { size = "16MB" }
"""
_EXAMPLE_PORT = 8001
LB_TOML = f"""# Change this file, and then type `mini lb reload`.  `mini lb settings` lists all keys.
# At each start, `mini up` sets the port of the first listener and those of the demo backends in the pool demo.
# It lists just those backends in backends.txt, and keeps the words that you have written after their addresses.
# It sets the mode and the algorithm only if you have changed them in mini.toml.

[[listeners]]
listen = 8080
pool = "demo"
{CACHED_ROUTE}
[pools.demo]
# To make a backend a standby, write the word standby after its address in backends.txt.
backends_file = "backends.txt"
# These algorithms ignore weights: round_robin, least_connections, least_response_time.
# These use them: weighted_round_robin, weighted_least_connections, two_choices, peak_ewma, random.
# These use them too, and keep each client on one backend: ip_hash, ring_hash, maglev.
algorithm = "round_robin"
# To give the first backend three times the share, choose an algorithm that uses weights, and uncomment this line:
# backends = [{{ address = "127.0.0.1:{_EXAMPLE_PORT}", weight = 3 }}]
check = {{ path = "/health", interval = "1s", timeout = "500ms", fall = 2 }}
"""
SETTINGS_IN_FILE = {
    # name: its table in lb.toml, and its default
    "mode": ("[[listeners]]", "http"),
    "algorithm": ("[pools.demo]", "round_robin"),
}
"""The settings of mini.toml that go into lb.toml, because the balancer refuses them as options beside a file."""
SET_BY_THE_LAB = ("backend", "check")
_BEFORE_HEADING = re.compile(r"(?m)^(?=[ \t]*\[)")
_POOL_HEADING = re.compile(r"""\ufeff?\s*\[+\s*pools\s*\.\s*(?P<name>[\w-]+|"[^"]*"|'[^']*')""")
_READS_DEMO_BACKENDS = re.compile(r"""(?m)^[ \t]*backends_file *= *["'](\./)?backends\.txt["']""")
_ON_LOOPBACK = re.compile(r"(?P<start>127\.0\.0\.1:)(?P<port>\d+)")
_LISTED = re.compile(r"(?m)^[ \t]*(?:http://)?(?:127\.0\.0\.1:|localhost:|:)?(?P<port>\d+)/?(?P<options>[ \t].*)?$")
_ADDRESS = re.compile(r"""(?P<start>\baddress *= *["']127\.0\.0\.1:)(?P<port>\d+)""")


def lb_command(port: int, directory: Path, *demo_ports: int, admin: int, **settings: str) -> list[str]:
    """Return the command of the balancer before the demo service.  The reader's changes to its file are kept.

    `settings` are those of mini.toml that belong in that file.  Raises ChildError.
    """
    file = directory / "lb.toml"
    last_start = directory / "applied-settings.json"
    content = _with_demo_ports(LB_TOML, [_EXAMPLE_PORT], demo_ports)
    applied: dict[str, Any] = {}
    if has_text(file):
        content = read_whole(file)
        with suppress(FileNotFoundError, ValueError):
            applied = json.loads(last_start.read_text())

    for name, (table, default) in SETTINGS_IN_FILE.items():
        if settings.get(name) != applied.get(name):  # otherwise the reader's own value in lb.toml is the newer one
            content = _with_key(content, table, name, settings.get(name, default))
    if settings.get("mode") != applied.get("mode"):
        content = _with_route_for(settings.get("mode"), content)
    content = _with_demo_ports(content, applied.get("demo_ports", ()), demo_ports)
    content = re.sub(r"(?m)^(\s*listen\s*=\s*(?:[\"']\S*:)?)\d+", rf"\g<1>{port}", content, count=1)

    write_whole(file, content)
    write_whole(last_start, json.dumps({**settings, "demo_ports": demo_ports}))
    _list_demo_backends(directory / "backends.txt", applied.get("demo_ports", ()), demo_ports)
    return our_program("cli.main", "lb", "start", str(file), "--admin-port", str(admin))


def _list_demo_backends(file: Path, before: Sequence[int], now: Sequence[int]) -> None:
    """Write the present addresses of the demo backends.  Each keeps what followed its last address, such as `standby`."""
    content = ""
    with suppress(FileNotFoundError):
        content = file.read_text("utf-8-sig", "replace")

    # If a backend has several lines, the last one counts, as it does for the balancer.
    options_by_old_port = {line["port"]: line["options"] or "" for line in _LISTED.finditer(content)}
    options = {new: options_by_old_port.get(str(old), "") for old, new in zip(before, now, strict=False)}
    lines = [_line_of(f"127.0.0.1:{port}", options.get(port, "")) for port in now]
    write_whole(file, "".join(lines))


def _line_of(address: str, options: str) -> str:
    """Return a line of backends.txt.  Wrong options become a comment, or a typo would keep the whole lab from starting."""
    if options:
        from lb.discovery.file import read_backends  # most starts do not need the balancer's modules

        try:
            read_backends(f"{address}{options}".encode())
        except ValueError:
            return f"{address} # not understood:{options}\n"
    return f"{address}{options}\n"


def _with_key(content: str, table: str, key: str, value: str) -> str:
    """Return the text of lb.toml with a key set in the first table that has this heading.  Raises ChildError."""
    found = re.search(rf"(?m)^ *{re.escape(table)}.*\n(?P<keys>(?:(?! *\[).*\n?)*)", content)
    if found is None:
        raise ChildError(f"mini.toml changes the {key} of lb, but its lb.toml has no {table}")
    line = f'{key} = "{value}"'
    keys, replaced = re.subn(rf"(?m)^ *{key} *= *[^\s#]+", line, found["keys"])
    if not replaced:
        keys = f"{line}\n{keys}"
    return content[: found.start("keys")] + keys + content[found.end("keys") :]


def _with_demo_ports(content: str, before: Sequence[int], now: Sequence[int]) -> str:
    """Return the text of lb.toml with the present address of each demo backend, so that a weight stays with its backend.

    The pool `demo` is the lab's own.  Elsewhere, only an `address` in a pool that reads backends.txt stands for a demo
    backend, and all other addresses are the reader's.
    """
    moved = {str(old): str(new) for old, new in zip(before, now, strict=False)}

    def with_moved_port(address: re.Match[str]) -> str:
        return address["start"] + moved.get(address["port"], address["port"])

    # A table such as [[pools.demo.backends]] may stand anywhere in the file, also after another pool.
    tables = _BEFORE_HEADING.split(content)
    pools_with_demo_backends = {_pool_of(table) for table in tables if _READS_DEMO_BACKENDS.search(table)}

    def with_moved_ports(table: str) -> str:
        pool = _pool_of(table)
        if pool == "demo":
            return _ON_LOOPBACK.sub(with_moved_port, table)
        if pool is not None and pool in pools_with_demo_backends:
            return _ADDRESS.sub(with_moved_port, table)
        return table

    return "".join(map(with_moved_ports, tables))


def _pool_of(table: str) -> str | None:
    """Return the name of the pool to which a table of lb.toml belongs, or None.  The text begins with its heading."""
    heading = _POOL_HEADING.match(table)
    return heading["name"].strip("\"'") if heading else None


def _with_route_for(mode: str | None, content: str) -> str:
    """Return the text of lb.toml with the lab's route in force, or as a comment in mode tcp, which sees no paths."""
    as_comment = textwrap.indent(CACHED_ROUTE, "# ")
    if mode == "tcp":
        return content.replace(CACHED_ROUTE, as_comment)
    return content.replace(as_comment, CACHED_ROUTE)


def lb_answers(port: int) -> bool:
    """Return whether the balancer accepts clients.  A request would be passed on to a backend."""
    return accepts(port)
