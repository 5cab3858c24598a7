"""`mini bench lb`: our balancer beside haproxy, nginx and the baseline.

wrk keeps 64 connections busy, and one nginx plays four backends.  On a small machine those two take the processor that a
proxy would like to have, so the figure is requests for each CPU-second of the proxy.  All proxies but the baseline add
forwarding fields and write an access log; ours and haproxy also check health.  haproxy is measured without all that too.
"""

import asyncio
import re
import socket
import ssl
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from random import Random

import uvloop

from bench.lb import crowd, full_cache
from bench.machine import with_cpu
from bench.printer import MINI, RATIOS, Line, compared, heading, medians, paragraph, quotient, table
from bench.runner import Note, collect
from bench.with_and_without import cost_lines
from chaos.lb.wire import read_body, read_head
from tooling.processes.child import Child, ChildError, free_port, our_program
from tooling.processes.lb import (
    distinct_ports,
    haproxy_command,
    mini_lb_command,
    nginx_command,
    program,
    running,
    self_signed,
)


@dataclass(frozen=True)
class Row:
    """One kind of traffic."""

    title: str
    path: str = "/small"
    mode: str = "http"
    tls: bool = False
    options: tuple[str, ...] = ()  # for wrk or h2load; "{folder}" stands for the folder of FILES
    http2: bool = False
    reuse_after_body: bool = False  # only ours has this setting; the others reuse, except the closing haproxy
    closes: bool = False  # ours closes the backend's connection after each request


CONNECTIONS = 64
Proxy = tuple[Child, int]
"""A running proxy, and its port."""
BROWSERS = ("-s", str(Path(__file__).with_name("browsers.lua")))
BROWSER_FIELDS = (
    'sec-ch-ua-platform: "Linux"',
    "user-agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36",
    'sec-ch-ua: "Chromium";v="140", "Not_A Brand";v="24"',
    "sec-ch-ua-mobile: ?0",
    "accept: image/avif,image/webp,image/apng,image/svg+xml,image/*,*/*;q=0.8",
    "sec-fetch-site: same-origin",
    "sec-fetch-mode: no-cors",
    "sec-fetch-dest: image",
    "referer: https://shop.example/products/1234",
    "accept-encoding: gzip, deflate, br, zstd",
    "accept-language: en-US,en;q=0.9",
    "cookie: session=5f0c2e9a41d7b3860e1fa94c7d25b8e3; theme=dark",
)
BROWSERS_HTTP2 = ("--input-file={folder}/targets", *(f"--header={field}" for field in BROWSER_FIELDS))
"""h2load can vary only the target.  So that has about as many new bytes as a whole head of browsers.lua."""
VARYING = 'n = 0; request = function() n = n + 1; return wrk.format(nil, "/varied/" .. n) end'
"""With this script for wrk, no request and no response has the head of an earlier one."""
POST = 'wrk.method = "POST"; wrk.body = string.rep("x", %d); wrk.headers["Content-Type"] = "application/json"'
FILES = {"large": "x" * 100_000, "varied.lua": VARYING, "post.lua": POST % 200, "large-post.lua": POST % 10_000}
ROWS = {
    "small": Row("small responses"),
    "varied": Row("small, no two heads alike", "/varied", options=("-s", "{folder}/varied.lua")),
    "browsers": Row("browsers, no two heads alike", "/pages", options=BROWSERS),
    "post": Row("a POST of 200 bytes", options=("-s", "{folder}/post.lua"), closes=True),
    "post-reuse": Row("the same, reuse_after_body", options=("-s", "{folder}/post.lua"), reuse_after_body=True),
    "large-post": Row("a POST of 10 KB", options=("-s", "{folder}/large-post.lua"), closes=True),
    "tls": Row("small responses over TLS", tls=True),
    "http2": Row("small responses over HTTP/2", http2=True),
    "browsers-http2": Row("browsers over HTTP/2", "/pages", options=BROWSERS_HTTP2, http2=True),
    "large": Row("responses of 100 KB", "/large"),
    "tcp": Row("L4, small responses", mode="tcp"),
    # This row comes last, since it leaves tens of thousands of ports in TIME_WAIT for a minute.
    "connections": Row("a connection for each request", options=("-H", "Connection: close")),
}
HITS = Row("browsers, no two heads alike, 400 objects", "/cached", options=BROWSERS)
NAMES = (*ROWS, "cache", "full", "slow", "crowd")
ORIGIN = """server {{ {listen} root .; sendfile on;
    location /small {{ return 200 "hello, world\\n"; }}
    location /pages {{ add_header ETag '"$request_id"'; add_header Cache-Control "private, max-age=$request_length";
        add_header Vary Accept-Encoding; add_header X-Content-Type-Options nosniff; return 200 "hello $http_cookie\\n"; }}
    location /cached {{ add_header ETag '"$request_id"'; add_header Cache-Control "public, max-age=3600";
        add_header Vary Accept-Encoding; return 200 "hello $uri\\n"; }}
    location /varied {{ add_header X-Asked $request_uri; return 200 "hello, world\\n"; }} }}"""


def _ours(folder: Path, row: Row, port: int, backends: Sequence[int], algorithm: str = "round_robin") -> list[str]:
    listener = f'listen = {port}\nmode = "{row.mode}"\npool = "web"\n'
    if row.tls:
        listener += 'tls.certificate = "localhost.pem"\n'
    if row is HITS:
        listener += 'cache.size = "64MB"\n'
    if row.http2:
        listener += "http2 = true\n"
    pool = f'backends = {list(backends)}\nalgorithm = "{algorithm}"\ncheck.path = "/small"\n'
    if row.reuse_after_body:
        pool += "reuse_after_body = true\n"
    return mini_lb_command(folder, f"[[listeners]]\n{listener}[pools.web]\n{pool}", 0)


def _haproxy(
    folder: Path, row: Row, port: int, backends: Sequence[int], plain: bool = False, closing: bool = False
) -> list[str]:
    bind = f"bind 127.0.0.1:{port}"
    if row.tls:
        bind += f" ssl crt {folder}/localhost.pem"
    if row.http2:
        bind += " proto h2"
    lines = ["listen web", f"mode {row.mode}", bind, "balance roundrobin"]
    if row.mode == "http":
        lines.append("option http-server-close" if closing else "http-reuse always")
    if not plain:
        lines += ["log global", f"option {row.mode}log", "option httpchk GET /small"]
        if row.mode == "http":
            lines += ["option forwardfor", "http-request set-header X-Forwarded-Proto http"]
    lines += [f"server s{each} 127.0.0.1:{each}{'' if plain else ' check'}" for each in backends]
    return haproxy_command(folder, "\n ".join(lines))


def _closing_haproxy(folder: Path, row: Row, port: int, backends: Sequence[int]) -> list[str]:
    """Return the command of a haproxy that closes each connection to a backend, for the rows in which ours does."""
    return _haproxy(folder, row, port, backends, closing=True) if row.closes else []


def _nginx(folder: Path, row: Row, port: int, backends: Sequence[int], tuning: str = "") -> list[str]:
    servers = " ".join(f"server 127.0.0.1:{each};" for each in backends)
    tls = " ssl; ssl_certificate localhost.pem; ssl_certificate_key localhost.pem" if row.tls else ""
    http2 = " http2" if row.http2 else ""
    cache = f"proxy_cache_path cache{port} keys_zone=web:8m; proxy_cache web; {tuning}" if row is HITS else ""
    http = f"""{cache} upstream web {{ {servers} keepalive 256; keepalive_requests 100000000; }}
    server {{ listen 127.0.0.1:{port}{tls}{http2}; access_log nginx-access.log combined buffer=64k;
        location / {{ proxy_pass http://web; proxy_http_version 1.1; proxy_set_header Connection ""; proxy_buffers 8 64k;
            proxy_set_header X-Forwarded-For $remote_addr; proxy_set_header X-Forwarded-Proto $scheme; }} }}"""
    return nginx_command(folder, "proxy", http) if row.mode == "http" else []  # its TCP proxy is a separate package


def _baseline(folder: Path, row: Row, port: int, backends: Sequence[int]) -> list[str]:
    if row.http2:
        return []
    certificate = str(folder / "localhost.pem") if row.tls else "-"
    return our_program("bench.lb.baseline", row.mode, certificate, str(port), *map(str, backends))


CONTESTANTS: dict[str, Callable[[Path, Row, int, Sequence[int]], list[str]]] = {
    "ours": _ours,
    "haproxy": _haproxy,
    "plain haproxy": lambda folder, row, port, backends: _haproxy(folder, row, port, backends, plain=True),
    "closing haproxy": _closing_haproxy,
    "nginx": _nginx,
    "floor": _baseline,
}
CACHES: dict[str, Callable[[Path, Row, int, Sequence[int]], list[str]]] = {
    "ours": _ours,
    "nginx": _nginx,
    "tuned nginx": partial(_nginx, tuning="open_file_cache max=500;"),
}


def wrk(url: str, seconds: int, *options: str) -> int:
    """Run wrk, and return the number of requests.  Raises ChildError if any has failed."""
    command = [program("wrk"), "-t1", f"-c{CONNECTIONS}", f"-d{seconds}s", "--timeout", "30s", *options, url]
    output = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout
    count = re.search(r"(\d+) requests in", output)
    if count is None or "Socket errors" in output or "Non-2xx" in output:
        raise ChildError(f"wrk has met errors:\n{output}")
    return int(count[1])


def h2load(url: str, seconds: int, *options: str) -> int:
    """Run h2load with 8 connections of 8 streams, and return the number of requests.  Raises ChildError if any has failed."""
    command = [program("h2load"), "-c8", "-m8", f"-D{seconds}", f"--base-uri={url}", *options, url]
    output = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout
    if (count := re.search(r"(\d+) succeeded, 0 failed, 0 errored", output)) is None:
        raise ChildError(f"h2load has met errors:\n{output}")
    return int(count[1])


async def latencies(port: int, connections: int, seconds: int) -> list[float]:
    """Keep `connections` busy, and return the seconds that each request took, sorted.  Raises ChildError.

    wrk is of no use for this.  For each slow response it adds samples of the requests that it might have sent meanwhile, so
    its percentiles are those of time and not of requests.
    """
    found: list[float] = []
    end = time.monotonic() + seconds

    async def ask() -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        with closing(writer):
            while (began := time.monotonic()) < end:
                writer.write(b"GET /small HTTP/1.1\r\nHost: bench\r\n\r\n")
                if not (body := await read_body(reader, (await read_head(reader))[1])).startswith(b"hello"):
                    raise ChildError(f"a request has failed: {body!r}")
                found.append(time.monotonic() - began)

    await asyncio.gather(*(ask() for _ in range(connections)))
    return sorted(found)


def run(wanted: Sequence[str], rounds: int, seconds: int, note: Note) -> Iterator[str]:
    """Measure the `wanted` rows, and yield the lines of the report.  Raises ChildError and PeerMissing."""
    with tempfile.TemporaryDirectory(prefix="mini-lb-") as name:
        folder = Path(name)
        with _origin(folder) as backends:
            yield from heading(
                f"Medians of {rounds} interleaved rounds of {seconds} s, with {CONNECTIONS} connections. {RATIOS}"
            )
            rows = [ROWS[each] for each in wanted if each in ROWS]
            found = {row.title: _compare(folder, row, backends, rounds, seconds, note) for row in rows}
            yield from table("Requests for each CPU-second of the proxy.", found)
            if "cache" in wanted:
                hits = {HITS.title: _compare(folder, HITS, backends, rounds, seconds, note)}
                yield from table("Cache hits for each CPU-second of the proxy.", hits)
            if "slow" in wanted:
                yield from _with_a_slow_backend(folder, backends, rounds, seconds, note)
        if "full" in wanted:
            note("a full cache")
            full = {
                f"objects of {size:,} bytes": full_cache.run(folder, 32, size, wrk) for size in (100, 10_000, 1_000_000)
            }
            yield from table("A cache of 32 MB, after ten times as many objects as it holds; measured once.", full)
        if "crowd" in wanted:
            note("a crowd, an upload and a reload")
            yield from paragraph(str(crowd.run(folder, idle=5000, upload_mb=1024)))


def cost_of_tls(rounds: int, seconds: int, note: Note) -> list[str]:
    """Return the report on what TLS costs each proxy, with the requests of browsers.  Raises ChildError, PeerMissing."""
    plain = ROWS["browsers"]
    rows = {"without TLS": plain, "with TLS": replace(plain, tls=True)}
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="mini-lb-")))
        backends = stack.enter_context(_origin(folder))
        names = ("ours", "haproxy", "nginx")
        proxies = {row: stack.enter_context(_proxies(folder, row, backends, names)) for row in rows.values()}

        def measure(name: str, row: Row) -> dict[str, float]:
            count, cpu_s = _send_load(folder, proxies[row][name], row, seconds)
            if not row.tls:
                return {"cpu_us": 1e6 * cpu_s / count}
            # wrk's handshakes are a large part of a short run, so they are measured alone and subtracted.
            handshakes_s = _cpu_of_handshakes(folder, proxies[row][name])
            return {"cpu_us": 1e6 * (cpu_s - handshakes_s) / count, "handshake_us": 1e6 * handshakes_s / CONNECTIONS}

        found = collect(rounds, rows, {name: name for name in proxies[plain]}, measure, note)
    method = f"Medians of {rounds} interleaved rounds of {seconds} s, with {CONNECTIONS} connections. {RATIOS}"
    lines = cost_lines(found, "cpu_us", "CPU µs") | {"a handshake, CPU µs": medians(found["with TLS"], "handshake_us")}
    return heading(method) + table("The proxy's CPU time for a request of a browser, and for a handshake.", lines)


def _cpu_of_handshakes(folder: Path, proxy: Proxy) -> float:
    """Return the CPU seconds that a proxy needs for as many TLS handshakes as wrk makes."""
    child, port = proxy
    context = ssl.create_default_context(cafile=folder / "localhost.pem")

    def shake_hands() -> None:
        for _ in range(CONNECTIONS):
            connection = socket.create_connection(("127.0.0.1", port), timeout=30)
            context.wrap_socket(connection, server_hostname="localhost").close()

    _, cpu_s = with_cpu([child], shake_hands)
    return cpu_s


@contextmanager
def _origin(folder: Path) -> Iterator[list[int]]:
    """Write the files of the benchmark, run the nginx that plays the backends, and yield their ports."""
    backends = distinct_ports(4)
    _write_files(folder)
    self_signed(folder, "localhost")
    origin = ORIGIN.format(listen=" ".join(f"listen 127.0.0.1:{port};" for port in backends))
    with running("origin", nginx_command(folder, "origin", origin), folder, backends[-1]):
        yield backends


def _write_files(folder: Path) -> None:
    """Write what the backends serve and what the loads read."""
    noise = Random(1).randbytes
    targets = "".join(f"/pages/image/{number}?v={noise(20 + number % 80).hex()}\n" for number in range(20_000))
    for name, text in (FILES | {"targets": targets}).items():
        (folder / name).write_text(text)


@contextmanager
def _proxies(folder: Path, row: Row, backends: Sequence[int], names: Iterable[str]) -> Iterator[dict[str, Proxy]]:
    """Run those of the named proxies that can serve a row."""
    commands = CACHES if row is HITS else CONTESTANTS
    with ExitStack() as stack:
        proxies = {}
        for name in names:
            port = free_port()
            if command := commands[name](folder, row, port, backends):
                proxies[name.replace("ours", MINI)] = stack.enter_context(running(name, command, folder, port)), port
        yield proxies


def _send_load(folder: Path, proxy: Proxy, row: Row, seconds: int) -> tuple[int, float]:
    """Send a row's load to a proxy.  Return the number of requests, and the CPU seconds of the proxy."""
    child, port = proxy
    load = h2load if row.http2 else wrk
    options = [each.replace("{folder}", str(folder)) for each in row.options]
    scheme = "https" if row.tls else "http"
    url = f"{scheme}://127.0.0.1:{port}{row.path}"
    count, cpu_s = with_cpu([child], lambda: load(url, seconds, *options))
    if not count:
        raise ChildError(f"{child.name} has answered no request in {seconds} s")
    return count, cpu_s


def _compare(folder: Path, row: Row, backends: Sequence[int], rounds: int, seconds: int, note: Note) -> Line:
    """Start the proxies for one row, measure them, and return the line of the table."""

    def measure(proxy: Proxy, row: Row) -> dict[str, float]:
        count, cpu_s = _send_load(folder, proxy, row, seconds)
        return {"rates": count / max(cpu_s, 0.01)}

    with _proxies(folder, row, backends, CACHES if row is HITS else CONTESTANTS) as proxies:
        measured = collect(rounds, {row.title: row}, proxies, measure, note)[row.title]
    others = ["nginx", "tuned nginx"] if row is HITS else ["haproxy", "plain haproxy", "closing haproxy"]
    return compared(measured, "rates", *others)


def _with_a_slow_backend(folder: Path, backends: Sequence[int], rounds: int, seconds: int, note: Note) -> list[str]:
    """Measure each algorithm in a new balancer for each round, and return the table."""
    slow = free_port()
    title = "a slow backend"
    algorithms = ("round_robin", "least_connections", "least_response_time", "two_choices", "peak_ewma")

    def measure(algorithm: str, row: Row) -> dict[str, float]:
        port = free_port()
        with running("ours", _ours(folder, row, port, [*backends[:3], slow], algorithm), folder, port):
            times = uvloop.run(latencies(port, 32, seconds))
        return {"rates": len(times) / seconds, "p99_ms": 1000 * times[len(times) * 99 // 100]}

    with running("slow", our_program("cli.main", "lb", "demo", str(slow), "--delay", "0.3"), folder, slow):
        measured = collect(rounds, {title: ROWS["small"]}, {each: each for each in algorithms}, measure, note)[title]
    found: dict[str, Line] = {
        algorithm: {
            "requests/s": each.median("rates"),
            "/ round_robin": quotient(each.median("rates"), measured["round_robin"].median("rates")),
            "p99 in ms": each.median("p99_ms"),
        }
        for algorithm, each in measured.items()
    }
    return table("One of four backends takes 300 ms, and the load has 32 connections.", found)
