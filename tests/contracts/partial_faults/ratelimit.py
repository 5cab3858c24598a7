"""The limiter under a lasting fault of its Redis."""

import asyncio
import json
from contextlib import closing
from functools import partial

from chaos.planted import Change
from chaos.redis.host import miniredis
from ratelimit.config.reload import RulesFile
from ratelimit.server import Server, store_of
from ratelimit.service import metrics
from ratelimit.service.options import OPTIONS
from serving.background import Background
from serving.readers import read_arguments
from tests.contracts.partial_faults.frame import Row, System

POLICIES = ("open", "closed", "local")
RULE = '[[rules]]\nname = "{0}"\npath = "/{0}"\nlimit = "1000 per minute"\non_failure = "{0}"\n'
RULES = "".join(map(RULE.format, POLICIES))
FLAGS = "--store redis://store:6379 --bind 0.0.0.0 --port 80 --admin-bind 0.0.0.0 --admin-port 81"


async def serve(host, arguments):
    settings = OPTIONS.load(read_arguments([*FLAGS.split(), *arguments]).given)
    rules = RulesFile("rules.toml", read=lambda _: RULES, sign=lambda _: 0)
    server = Server(settings, rules, store_of(settings, host.random), Background())
    server.admin = metrics.admin_of(server)
    await server.start()
    await asyncio.Event().wait()


async def http_status(port, request, body=""):
    reader, writer = await asyncio.open_connection("limiter", port)
    with closing(writer):
        writer.write(f"{request} HTTP/1.0\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        response = await reader.read()
    return response.split()[1].decode()


class Limiter(System):
    """L is the limiter, and S its Redis, which syncs each write.  Each client has a rule with another `on_failure`."""

    decision = "The store|Too many calls"

    async def start(self, world, arguments):
        self.roles = {"L": "limiter", "S": "store"}
        world.start("store", partial(miniredis, appendfsync="always"))
        await asyncio.sleep(1)
        world.start("limiter", partial(serve, arguments=arguments))
        await asyncio.sleep(1)
        return {policy: partial(self.check, policy) for policy in POLICIES}

    async def check(self, policy):
        status = await http_status(80, "POST /check", json.dumps({"path": f"/{policy}", "ip": "10.0.0.1"}))
        return None if status == "200" else status

    async def status(self):
        return await http_status(81, "GET /health")


OUTAGE = {"status": "503", "cause": "The store does not answer", "errors": {"closed": "503"}}
SLOW_PROBES = Row(Limiter, "L~S=0.5 --store-timeout-ms 800", **OUTAGE, in_ci=True)
ROWS = [
    Row(Limiter, "", "200"),
    Row(Limiter, "L|S", **OUTAGE),
    Row(Limiter, "S>L", **OUTAGE),
    Row(Limiter, "L~S=0.2", **OUTAGE),
    SLOW_PROBES,
    Row(Limiter, "L~S=3", **OUTAGE),
    Row(Limiter, "L~S=1.1 --store-timeout-ms 3000", "200", in_ci=True),
    Row(Limiter, "S*1", **OUTAGE),
]
PLANTED_BUGS = [(SLOW_PROBES.name, Change(metrics.admin_of, '!= "closed"', '== "open"'), "The status changes")]
