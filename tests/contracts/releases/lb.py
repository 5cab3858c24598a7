"""Balancers of two releases share a registry, rate limits, idempotency keys and the secret of their cookies."""

import uuid
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from types import SimpleNamespace

from chaos.planted import Change
from lb import sticky
from tests.contracts.releases.cases import History, Misread
from tests.contracts.releases.nodes import start, start_redis, until
from tests.contracts.releases.ratelimit import RULE, check_one_execution, check_one_limit
from tooling.processes.child import free_port, our_program
from tooling.processes.kv import Ports, http, is_member, node_command
from tooling.processes.lb import accepts, admin_call, mini_lb_command

CONFIGURATION = """
[server]
store = "{redis}"
store-timeout-ms = 60000

[[listeners]]
listen = {port}
pool = "redis"
limit_rules = "../rules.toml"
routes = [{{ path = "/orders", pool = "kv", idempotency = {{ who = "header:Authorization" }} }}]

[pools.redis]
registry = "{redis}"
sticky = {{ by = "cookie", secret = "the same for both releases" }}

[pools.kv]
registry = "{kv}"
"""


class Backend(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(201)
        for name, value in {"Location": "/orders/7", "Backend": self.server.server_port, "Content-Length": 32}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(uuid.uuid4().hex.encode())

    do_POST = do_GET

    def log_message(self, *_):
        pass


@contextmanager
def backend():
    with ThreadingHTTPServer(("127.0.0.1", 0), Backend) as server:
        Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def start_balancer(source, name, folder, registries):
    """Start a balancer, and return its two ports."""
    ports = SimpleNamespace(port=free_port(), admin=free_port())
    (folder / name).mkdir()
    command = mini_lb_command(folder / name, CONFIGURATION.format(**vars(ports), **registries), ports.admin)
    start(source, name, command, folder, lambda: all(map(accepts, vars(ports).values())))
    return ports


def pools_at(admin):
    """Return the weight of each backend in each pool."""
    pools = admin_call(admin, "GET", "status")["pools"]
    return [{each["address"]: each["weight"] for each in pool["backends"]} for pool in pools]


def run(old, new, folder):
    kv = Ports(free_port(), free_port(), free_port())
    start(new, "kv", node_command("kv", folder / "kv", kv, ()), folder, lambda: is_member(kv.http))
    registries = {"redis": f"redis://127.0.0.1:{start_redis(new, 'redis', folder)}", "kv": f"kv://127.0.0.1:{kv.resp}"}
    sources = {"old": old, "new": new}
    (folder / "rules.toml").write_text(RULE.format(0, '"ip"', "gcra", ""))
    with backend() as first, backend() as second:
        # Each release registers one backend in both registries, and both balancers must list both.
        weights = {first: 2, second: 3}
        heartbeats = []
        for (name, source), address in zip(sources.items(), weights, strict=True):
            for pool, url in registries.items():
                options = ("--registry", url, "--lease", "600", "--weight", str(weights[address]))
                command = our_program("cli.main", "lb", "register", pool, address, *options)
                heartbeats.append(start(source, f"{name}-{pool}", command, folder))
        balancers = [start_balancer(source, name, folder, registries) for name, source in sources.items()]
        until(lambda: all(pools_at(each.admin) == [weights] * 2 for each in balancers))

        addresses = [("127.0.0.1", each.port) for each in balancers]
        for giver, taker in (addresses, addresses[::-1]):
            given = http(giver, "GET", "/").headers
            cookie = {"Cookie": given["Set-Cookie"].partition(";")[0]}
            taken = http(taker, "GET", "/", headers=cookie).headers
            assert (taken["Backend"], taken["Set-Cookie"]) == (given["Backend"], None), "a session has ended"
        check_one_limit(addresses, "a rule", "GET", "/0")
        for executor, replayer in (addresses, addresses[::-1]):
            check_one_execution(executor, replayer, "/orders")

        for child in heartbeats:
            child.terminate()
        until(lambda: all(pools_at(each.admin) == [{}, {}] for each in balancers))


HISTORIES = {"one Redis and one key-value store": History(run)}
PLANTED_BUGS = {
    "the cookie signs other words": Misread(
        "one Redis and one key-value store",
        (Change(sticky.CookieSessions.__init__, 'f"{pool} {backend.name}"', 'f"{pool}/{backend.name}"'),),
        "a session has ended",
    )
}
