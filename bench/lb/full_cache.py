"""The memory of a balancer whose cache has been given ten times as many objects as it can hold."""

from collections.abc import Callable
from pathlib import Path

from bench.lb.crowd import MB
from bench.machine import peak_mb
from bench.printer import Line
from tooling.processes.lb import admin_call, distinct_ports, mini_lb_command, nginx_command, running

SCRIPT = (
    'n = 0; request = function() n = n + 1; return wrk.format(nil, "/object?" .. os.time() .. math.floor(n / 2)) end'
)
"""With this script, wrk asks for each object twice."""


def run(folder: Path, size_mb: int, object_bytes: int, wrk: Callable[..., int]) -> Line:
    """Fill a cache with objects of one size, and return its figures.  Raises ChildError."""
    origin, port, admin = distinct_ports(3)
    (folder / "object").write_bytes(bytes(object_bytes))
    (folder / "objects.lua").write_text(SCRIPT)
    site = nginx_command(folder, "objects", f"server {{ listen 127.0.0.1:{origin}; root .; expires 1h; }}")
    settings = (
        f'[[listeners]]\nlisten = {port}\npool = "web"\ncache.size = {size_mb * MB}\n[pools.web]\nbackends = [{origin}]'
    )
    with (
        running("objects", site, folder, origin),
        running("full", mini_lb_command(folder, settings, admin), folder, admin) as ours,
    ):
        start_mb = peak_mb(ours)
        while (cache := admin_call(admin, "GET", "status")["cache"])["evictions"] <= 9 * cache["objects"]:
            wrk(f"http://127.0.0.1:{port}/", 1, "-s", str(folder / "objects.lua"))
        return {
            "objects held": cache["objects"],
            "counted MB": cache["bytes"] / MB,
            "process grew by MB": peak_mb(ours) - start_mb,
        }
