"""The pytest plugin, which pytest loads wherever mini is installed.  Nothing starts until a test asks for a fixture.

Each kind of server has one launcher for the session, and each test gets a newly forked server without data.
"""

from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack, closing
from typing import Any

import pytest

from mini_infra.servers import FIXTURES
from mini_infra.testing.server import Server, Settings
from mini_infra.testing.servers import Kafka, KeyValueStore, LoadBalancer, Rabbit, RateLimiter, Redis

STARTED = pytest.StashKey[list[Server]]()
Start = Callable[..., Any]


@pytest.fixture
def mini_settings() -> dict[str, Settings]:
    """Override this to give settings to redis, kafka, rabbit, kv, ratelimit or lb: {"redis": {"maxmemory": "1mb"}}."""
    return {}


@pytest.fixture
def ratelimit_rules() -> str | None:
    """Override this with the text of a rules.toml.  The default is what `mini ratelimit example` prints."""
    return None


@pytest.fixture(scope="session")
def _mini_servers() -> Iterator[dict[str, Server]]:
    with ExitStack() as stack:
        yield {name: stack.enter_context(closing(kind())) for name, kind in FIXTURES.items()}


@pytest.fixture
def _mini_start(
    request: pytest.FixtureRequest, _mini_servers: dict[str, Server], mini_settings: dict[str, Settings]
) -> Start:
    if unknown := mini_settings.keys() - _mini_servers.keys():
        pytest.fail(f"mini_settings names {sorted(unknown)}, but the servers are {list(_mini_servers)}", pytrace=False)

    def start(name: str, **settings: object) -> Server:
        server = _mini_servers[name]
        server.settings = {**mini_settings.get(name, {}), **settings}
        server.reset()
        request.node.stash.setdefault(STARTED, []).append(server)
        request.addfinalizer(server.kill)
        return server

    return start


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """Add the logs of a test's servers to the report of its failure."""
    report = (yield).get_result()
    if report.failed:
        report.sections += [(f"Captured log of {server.package}", server.log) for server in item.stash.get(STARTED, [])]


# -- servers ----------------------------------------------------------------------------------------------------------


@pytest.fixture
def mini_redis(_mini_start: Start) -> Any:
    """A newly forked miniredis, with kill(), restart(), pause() and resume()."""
    return _mini_start("redis")


@pytest.fixture
def mini_kafka(_mini_start: Start) -> Any:
    """A newly forked minikafka, with kill(), restart(), pause() and resume()."""
    return _mini_start("kafka")


@pytest.fixture
def mini_rabbit(_mini_start: Start) -> Any:
    """A newly forked minirabbit, with kill(), restart(), pause() and resume()."""
    return _mini_start("rabbit")


@pytest.fixture
def mini_kv(_mini_start: Start) -> Any:
    """A newly forked node of kvstore, with kill(), restart(), pause() and resume()."""
    return _mini_start("kv")


@pytest.fixture
def mini_ratelimit(_mini_start: Start, _mini_servers: dict[str, Any], ratelimit_rules: str | None) -> Any:
    """A newly forked limiter service, with kill(), restart(), pause() and resume()."""
    _mini_servers["ratelimit"].rules = ratelimit_rules
    return _mini_start("ratelimit")


@pytest.fixture
def mini_lb(_mini_start: Start) -> Callable[..., LoadBalancer]:
    """A function that starts the test's load balancer in front of some backends: mini_lb("127.0.0.1:8001")."""
    return lambda *backends: _mini_start("lb", backend=backends)


# -- their addresses --------------------------------------------------------------------------------------------------


@pytest.fixture
def redis_url(mini_redis: Redis) -> str:
    """The URL of an empty Redis."""
    return mini_redis.url


@pytest.fixture
def redis_client(redis_url: str) -> Iterator[Any]:
    """A redis-py client of an empty Redis."""
    try:
        import redis
    except ImportError:
        pytest.fail("the fixture redis_client needs redis-py: pip install redis", pytrace=False)
    with redis.Redis.from_url(redis_url) as client:
        yield client


@pytest.fixture
def kafka_bootstrap(mini_kafka: Kafka) -> str:
    """The host:port of an empty Kafka."""
    return mini_kafka.url


@pytest.fixture
def rabbit_url(mini_rabbit: Rabbit) -> str:
    """The AMQP URL of an empty RabbitMQ."""
    return mini_rabbit.url


@pytest.fixture
def kv_url(mini_kv: KeyValueStore) -> str:
    """The HTTP URL of an empty key-value store with Riak's API."""
    return mini_kv.url


@pytest.fixture
def ratelimit_url(mini_ratelimit: RateLimiter) -> str:
    """The HTTP URL of a limiter service that has counted nothing."""
    return mini_ratelimit.url
