"""The alarms of the load balancer."""

import asyncio

from chaos.planted import Change
from lb.admin import metrics
from lb.admin.site import AdminSite
from tests.contracts.alarms.cases import METRICS_PORT, Alarm, Gauge, NeedsTraffic, killing, starting
from tests.contracts.servers.lb.lifecycle import Shop, post

BACKENDS = 'backends = ["b1:8000", "b2:8000"]'
B1_IS_DOWN = [
    Gauge('lb_backend_up{backend="b1:8000",pool="web"}', healthy=1, faulty=0),
    Gauge('lb_backend_up{backend="b2:8000",pool="web"}', healthy=1, faulty=1),
]


class Checking(Shop):
    """The balancer finds a dead backend by its active health checks."""

    hosts = ("n1", "b1", "b2")
    pool = f'{BACKENDS}\ncheck.path = "/"'

    def build(self, host, request_stop):
        server = super().build(host, request_stop)
        if host.name == "n1":
            server.settings.admin_bind = host.name
            server.settings.admin_port = METRICS_PORT
            server.admin = AdminSite(server, "")
        return server


class Ejecting(Checking):
    """The balancer has no active health checks, and ejects a backend whose connection fails."""

    pool = BACKENDS


class Breaking(Checking):
    """Only a circuit breaker takes a backend out of service."""

    pool = f"{BACKENDS}\nejection.failures = 0\nbreaker.failures = 2"


class BreakingAlone(Checking):
    """No other backend serves while the circuit is open."""

    hosts = ("n1", "b1")
    pool = 'backends = ["b1:8000"]\nejection.failures = 0\nbreaker.failures = 2'


class Queueing(Checking):
    """The only backend takes one request at a time."""

    hosts = ("n1", "b1")
    pool = 'backends = ["b1:8000"]\nmax_requests = 1\ntimeouts.queue = "1m"'


async def send_request(subject):
    status, _, _ = await post(80, "/", b"", method="GET")
    assert status == 200


async def send_any_request(subject):
    await post(80, "/", b"", method="GET")


async def send_ten_requests(subject):
    for _ in range(10):
        await send_request(subject)


async def send_three_to_a_paused_backend(subject):
    subject.world.pause("b1")
    subject.requests = asyncio.gather(*(send_request(subject) for _ in range(3)))


async def resume_backend(subject):
    subject.world.resume("b1")
    await subject.requests


HALF_OPEN = NeedsTraffic("the probes of a half-open circuit are the requests of clients", send_ten_requests)
ALARMS = {
    "a backend fails its health checks": Alarm(Checking, killing("b1"), starting("b1"), B1_IS_DOWN),
    "a backend is ejected": Alarm(Ejecting, killing("b1"), starting("b1"), B1_IS_DOWN, traffic=send_request),
    "the circuit of a backend opens": Alarm(
        Breaking, killing("b1"), starting("b1"), B1_IS_DOWN, traffic=send_request, exception=HALF_OPEN
    ),
    "the circuit of the only backend opens": Alarm(
        BreakingAlone, killing("b1"), starting("b1"), B1_IS_DOWN[:1], traffic=send_any_request, exception=HALF_OPEN
    ),
    "no backend has room": Alarm(
        Queueing, send_three_to_a_paused_backend, resume_backend, [Gauge('lb_pool_queued{pool="web"}', faulty=2)]
    ),
}
OTHER_GAUGES = """
    lb_connections lb_cache_objects lb_cache_bytes lb_cache_size lb_backend_active lb_backend_idle_connections
"""
PLANTED_BUGS = {
    "only health checks count": (
        "a backend is ejected",
        Change(metrics.metrics_of, 'each.state(shared.now()) == "up"', "each.health.up"),
        "under the fault, lb_backend_up.* is 1",
    ),
}
