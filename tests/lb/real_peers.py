"""The balancer as a real process, between real clients and real backends."""

import subprocess
from contextlib import contextmanager
from random import Random
from types import SimpleNamespace

from tests.certificates import self_signed
from tooling.processes.child import our_program
from tooling.processes.lb import distinct_ports, mini_lb_command, nginx_command, running

DATA = Random(1).randbytes(3_000_000)
LB_TOML = """
listeners = [
  {{ listen = {http}, pool = "nginx", routes = {{ path = "/app/**", pool = "uvicorn" }} }},
  {{ listen = {https}, pool = "nginx", tls.certificate = "localhost.pem" }},
  {{ listen = {inner}, pool = "v2", accept_proxy = "127.0.0.1", routes = {{ path = "/v1", pool = "v1" }} }},
]
pools.nginx = {{ backends = "localhost:{nginx}" }}
pools.uvicorn = {{ backends = {uvicorn} }}
pools.v1 = {{ backends = {proxied}, send_proxy = "v1" }}
pools.v2 = {{ backends = {proxied}, send_proxy = "v2" }}
"""
NGINX = """server {{ listen 127.0.0.1:{nginx}; root .; dav_methods PUT; }}
server {{ listen 127.0.0.1:{proxied} proxy_protocol; return 200 "$proxy_protocol_addr $http_x_forwarded_for"; }}"""


@contextmanager
def running_site(folder):
    """The balancer in front of nginx and uvicorn."""
    ports = dict(
        zip(("http", "https", "inner", "admin", "nginx", "proxied", "uvicorn"), distinct_ports(7), strict=True)
    )
    self_signed(folder, "localhost")
    uvicorn = our_program("uvicorn", "tests.lb.asgi_app:app", "--port", str(ports["uvicorn"]))
    with (
        running("nginx", nginx_command(folder, "nginx", NGINX.format(**ports)), folder, ports["nginx"]),
        running("uvicorn", uvicorn, folder, ports["uvicorn"]),
        running("lb", mini_lb_command(folder, LB_TOML.format(**ports), ports["admin"]), folder, ports["admin"]) as lb,
    ):
        yield SimpleNamespace(**ports, folder=folder, lb=lb, url=f"http://127.0.0.1:{ports['http']}")
    assert lb.exit_code == 0 and "Traceback" not in lb.log.read_text()


def output_of(*command, given=None):
    return subprocess.run(list(map(str, command)), input=given, capture_output=True, check=True, timeout=60).stdout


def curl(*words, given=None):
    return output_of("curl", "-sSf", "--noproxy", "*", "--expect100-timeout", "100", *words, given=given)
