"""The service behind our balancer, which checks its `/health`.  All three servers are real processes."""

from contextlib import contextmanager

import httpx
import pytest

from mini_infra.testing import RateLimiter
from tests.waiting import until
from tooling.processes.child import Child, free_port, our_program
from tooling.processes.redis import redis_server

RULES = '[[rules]]\nname = "all"\nlimit = "1000/second"\n'
LB_TOML = """
[[listeners]]
listen = {port}
pool = "limiter"
[pools.limiter]
backends = ["{limiter}"]
check = {{ path = "/health", port = {admin_port}, interval = "100ms" }}
"""


@contextmanager
def balancer_before(limiter, admin_port, port, folder):
    file = folder / "lb.toml"
    file.write_text(LB_TOML.format(port=port, limiter=limiter.address, admin_port=admin_port))
    balancer = Child("lb", our_program("cli.main", "lb", "start", str(file), "--admin-port", "0"), folder / "lb.log")
    balancer.start()
    try:
        yield
    finally:
        balancer.kill()


def ask(port):
    """Return the status of a request through the balancer, and whether Redis has counted it."""
    try:
        response = httpx.get(f"http://127.0.0.1:{port}/auth", trust_env=False, timeout=30)
    except httpx.ConnectError:
        return None
    return response.status_code, "ratelimit" in response.headers


@pytest.mark.processes
def test_requests_pass_again_after_redis_was_killed_and_started_again(tmp_path):
    port = free_port()
    admin_port = free_port()
    with (
        redis_server() as redis,
        RateLimiter({"store": f"redis://127.0.0.1:{redis.port}", "admin-port": admin_port}, rules=RULES) as limiter,
        balancer_before(limiter, admin_port, port, tmp_path),
    ):
        until(lambda: ask(port) == (200, True))
        redis.child.kill()
        until(lambda: ask(port) == (503, False))  # the rule counts locally, so this answer is the balancer's own

        redis.restart()
        until(lambda: ask(port) == (200, True))
