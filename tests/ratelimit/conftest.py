"""The Redis servers that the limiter's stores are tried on."""

import pytest
from anyio.from_thread import start_blocking_portal

from tests.miniredis.live_server import live_server
from tests.oracles.real_redis import real_redis


@pytest.fixture(params=["miniredis", pytest.param("redis-server", marks=pytest.mark.processes)])
def redis_port(request):
    """The port of an empty Redis.  Ours runs in a thread of its own, so that it also serves a client that blocks."""
    if request.param == "miniredis":
        with start_blocking_portal() as thread, thread.wrap_async_context_manager(live_server()) as live:
            yield live.port
    else:
        with real_redis() as real:
            yield real.port
