"""The pytest plugin, which pytest loads wherever mini is installed.  Nothing starts until a test asks for a fixture.

Each kind of server has one launcher for the session, and each test gets a newly forked server without data.
Each fixture NAME also exists as NAME_session, whose server lives for the whole run.
"""

import inspect
import os
import shlex
import sys
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import ExitStack, closing, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Any
from unittest import SkipTest

import pytest

from mini_infra.our_packages import our_module
from mini_infra.prefixed_names import PrefixedNames
from mini_infra.servers import FIXTURES
from mini_infra.testing.clock import Advancing
from mini_infra.testing.cluster import Cluster
from mini_infra.testing.clusters import KafkaCluster, KeyValueCluster, RabbitCluster
from mini_infra.testing.redis_cluster import RedisCluster
from mini_infra.testing.redis_ha import RedisWithSentinels
from mini_infra.testing.server import Server, ServerError, Settings
from mini_infra.testing.servers import Kafka, KeyValueStore, LoadBalancer, Rabbit, RateLimiter, Redis
from mini_infra.testing.simulating.runs import Run, name_to_type, seeds_in

if TYPE_CHECKING:
    from mini_infra.testing.chaos.chaos import Chaos

PrefixedNames.install()  # again, in case pytest has since put its own finder first

STARTED = pytest.StashKey[list[Server | Cluster[Any]]]()
_CHAOS = pytest.StashKey["Chaos"]()
_MADE = pytest.StashKey[dict[str, tuple[object, dict[str, object]]]]()
"""The value of each session fixture, and the settings with which it was made."""
_AT_START = pytest.StashKey[tuple[dict[str, str], list[str]]]()
"""The environment and the import path before any test has changed them."""
Start = Callable[..., Any]
ByServer = dict[str, Settings]

CLUSTERS = {
    "kafka_cluster": KafkaCluster,
    "kv_cluster": KeyValueCluster,
    "rabbit_cluster": RabbitCluster,
    "redis_cluster": RedisCluster,
    "redis_ha": RedisWithSentinels,
}
"""The first word of a name is the server whose settings the nodes get."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.getgroup("mini").addoption(
        "--mini-real",
        action="store_true",
        help="start throw-away redis-server, Apache Kafka and RabbitMQ in place of mini's servers; "
        "tests whose engine is not installed are skipped",
    )
    parser.getgroup("mini").addoption(
        "--mini-real-strict", action="store_true", help="as --mini-real, but tests whose engine is not installed fail"
    )
    parser.getgroup("mini").addoption(
        "--mini-seeds",
        type=seeds_in,
        metavar="COUNT|FIRST-LAST",
        help="run these seeds of each simulated test, in place of its own",
    )
    parser.getgroup("mini").addoption(
        "--mini-replay",
        type=Run.parse,
        metavar="SEED[:FAULTS]",
        help="run one seed of a simulated test, as its failure says; with -s, breakpoint() works",
    )
    parser.getgroup("mini").addoption(
        "--mini-trial",
        action="append",
        default=[],
        metavar="NAME",
        help="run only this trial of mini_chaos.explore(), as its failure says; may be repeated",
    )


def pytest_configure(config: pytest.Config) -> None:
    config.stash[_AT_START] = dict(os.environ), list(sys.path)
    config.option.mini_real |= config.option.mini_real_strict
    config.addinivalue_line("markers", "mini_link: put a relay in front of the test's servers; `server.link` breaks it")


def pytest_report_header(config: pytest.Config) -> list[str]:
    real = ", ".join(kind.engine for kind in FIXTURES.values() if kind.engine)
    ours = ", ".join(name for name, kind in FIXTURES.items() if not kind.engine)
    return [f"mini: the fixtures start the real {real}, and mini's own {ours}"] if config.option.mini_real else []


def _in_both_scopes(function: Callable[..., Any]) -> Any:
    """Make `function` a fixture, and add NAME_session, which asks for the session variants of the fixtures it needs."""
    needed = {name: name if name == "request" else f"{name}_session" for name in inspect.signature(function).parameters}

    own_name = f"{function.__name__}_session"

    def variant(**values: Any) -> Any:
        made = function(*(values[name] for name in needed.values()))
        values["request"].session.stash.setdefault(_MADE, {})[own_name] = made, _requested_settings(own_name, values)
        return made

    # pytest reads the names of the fixtures that a function needs from its signature.
    names = dict.fromkeys([*needed.values(), "request"])
    parameters = [inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY) for name in names]
    vars(variant)["__signature__"] = inspect.Signature(parameters)
    variant.__doc__ = f"As {function.__name__}, but once for the whole run."
    globals()[own_name] = pytest.fixture(variant, scope="session")
    return pytest.fixture(function)


def _requested_settings(fixture: str, values: dict[str, Any]) -> dict[str, object]:
    """Return what the `values` of overridable fixtures ask of the server that a fixture such as mini_kv_session starts."""
    server = fixture.split("_")[1]
    if server not in FIXTURES:
        return {}
    rules = {"ratelimit_rules_session": values.get("ratelimit_rules_session")} if server == "ratelimit" else {}
    return {"mini_settings_session": dict(values.get("mini_settings_session", {}).get(server, {})), **rules}


def _conflicts(item: pytest.Item, values: dict[str, Any]) -> Iterator[str]:
    """Yield a message for each session server in a test's fixture `values` that was started with other settings."""
    for fixture, (made, first_requested) in item.session.stash.get(_MADE, {}).items():
        for source, requested in _requested_settings(fixture, values).items():
            if values.get(fixture) is made and source in values and requested != first_requested[source]:
                yield (
                    f"{fixture} was started for an earlier test, whose {source} differs from this test's.  "
                    f"Override {source} once, in the top conftest.py, "
                    f"or use {fixture.removesuffix('_session')} and override {source.removesuffix('_session')}"
                )


@pytest.hookimpl(trylast=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Fail a test that asks for other settings than its session server has.  pytest makes that server only once.

    A server that the test gets through `getfixturevalue` is known only afterwards, and causes a warning.
    """
    values = getattr(item, "funcargs", None) or {}
    for message in _conflicts(item, values):
        pytest.fail(message, pytrace=False)

    def warn(request: pytest.FixtureRequest) -> None:
        ours = {*item.session.stash[_MADE], "mini_settings_session", "ratelimit_rules_session"}
        used = {name: request.getfixturevalue(name) for name in request.fixturenames if name in ours}
        for message in _conflicts(item, used):
            item.warn(pytest.PytestWarning(message))

    if _MADE in item.session.stash and "request" in values:
        item.addfinalizer(lambda: warn(values["request"]))


@_in_both_scopes
def mini_settings() -> ByServer:
    """Override this to give settings to redis, kafka, rabbit, kv, ratelimit or lb: {"redis": {"maxmemory": "1mb"}}."""
    return {}


@_in_both_scopes
def ratelimit_rules() -> str | None:
    """Override this with the text of a rules.toml.  The default is what `mini ratelimit example` prints."""
    return None


def _servers(pytestconfig: pytest.Config) -> Iterator[dict[str, Any]]:
    """Yield an object for each kind of server and cluster.  Each keeps its launcher from one test to the next."""
    kinds: dict[str, Any] = {**FIXTURES, **CLUSTERS}
    with ExitStack() as stack:
        real = pytestconfig.option.mini_real
        yield {name: stack.enter_context(closing(kind(real=real))) for name, kind in kinds.items()}


_mini_servers = pytest.fixture(_servers, scope="session", name="_mini_servers")
_mini_servers_session = pytest.fixture(_servers, scope="session", name="_mini_servers_session")


@_in_both_scopes
def _mini_start(request: pytest.FixtureRequest, _mini_servers: dict[str, Any], mini_settings: ByServer) -> Start:
    """Return the function that starts a server.  The servers end when `mini_settings` does, at the latest.

    Each caller passes its own settings, because the session variant has those of the first module that used it.
    """
    started: set[str] = set()
    how_to_link = "mark the test with `pytest.mark.mini_link`"
    if request.scope == "session":
        how_to_link = "a mark cannot change a session server, so start one with link=True in a fixture of your own"

    def start(name: str, given: ByServer, **settings: object) -> Any:
        if unknown := given.keys() - FIXTURES.keys():
            pytest.fail(f"the settings name {sorted(unknown)}, but the servers are {list(FIXTURES)}", pytrace=False)
        server = _mini_servers[name]
        if name == "lb" and name in started:  # only this fixture can be called again
            server = LoadBalancer()
            request.addfinalizer(server.close)
        if server.real and request.config.option.mini_real_strict:
            _require_engine(FIXTURES[name.partition("_")[0]].package)
        started.add(name)
        server.settings = {**given.get(name.partition("_")[0], {}), **settings}
        is_chaos_test = request.scope == "function" and "_mini_chaos" in request.fixturenames and name != "lb"
        server.has_link = is_chaos_test or request.node.get_closest_marker("mini_link") is not None
        request.addfinalizer(lambda: _kill(server))
        server.reset()
        if is_chaos_test:
            request.getfixturevalue("_mini_chaos").adopt(server)
        for node in _nodes_of(server):
            node._how_to_link = how_to_link
        request.node.stash.setdefault(STARTED, []).append(server)
        return server

    return start


def _require_engine(package: str) -> None:
    """Raise ServerError if the real counterpart of `package` is not installed."""
    try:
        our_module("mini_infra.testing.real").skip_if_missing(package)
    except SkipTest as missing:
        raise ServerError(f"--mini-real-strict: {missing}") from None


def _nodes_of(server: Server | Cluster[Any]) -> list[Server]:
    return list(server.nodes) if isinstance(server, Cluster) else [server]


def _kill(server: Server | Cluster[Any]) -> None:
    for node in _nodes_of(server):
        if node.pid:
            node.kill()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any]:
    """Add the logs of a test's servers to the report of its failure, and name the clocks that are ahead."""
    report = (yield).get_result()
    if evidence := vars(item).pop("mini_evidence", None):
        report.mini_evidence = evidence  # xdist sends a report's attributes along
    if _CHAOS in item.stash and report.when == "call" and report.passed:
        report.mini_summaries = item.stash[_CHAOS].summaries
    if report.failed:
        nodes = [item.session, item] if "_mini_start_session" in getattr(item, "fixturenames", ()) else [item]
        servers = [server for node in nodes for server in node.stash.get(STARTED, [])]
        if _CHAOS in item.stash and not item.stash[_CHAOS].has_explored:  # its failure has the whole report
            report.sections.append(("Faults of mini_chaos", item.stash[_CHAOS].report()))
        if _CHAOS not in item.stash or item.config.option.verbose > 0:  # restarted servers would fill many screens
            report.sections += [(f"Captured log of {server.name}", server.log) for server in servers]
        for server in servers:
            if isinstance(server, Advancing) and server.ahead:
                is_own = server in item.stash.get(STARTED, [])
                shared = "" if is_own else "  A session server keeps the jumps of earlier tests."
                report.sections.append(
                    (f"Clock of {server.name}", f"advance() has moved it {server.ahead} ahead.{shared}")
                )


# -- servers ----------------------------------------------------------------------------------------------------------


@_in_both_scopes
def mini_redis(_mini_start: Start, mini_settings: ByServer) -> Any:
    """A newly forked miniredis, with kill(), restart(), pause(), resume() and advance()."""
    return _mini_start("redis", mini_settings)


@_in_both_scopes
def mini_kafka(_mini_start: Start, mini_settings: ByServer) -> Any:
    """A newly forked minikafka, with kill(), restart(), pause() and resume()."""
    return _mini_start("kafka", mini_settings)


@_in_both_scopes
def mini_rabbit(_mini_start: Start, mini_settings: ByServer) -> Any:
    """A newly forked minirabbit, with kill(), restart(), pause(), resume() and advance()."""
    return _mini_start("rabbit", mini_settings)


@_in_both_scopes
def mini_kv(_mini_start: Start, mini_settings: ByServer) -> Any:
    """A newly forked node of kvstore, with kill(), restart(), pause() and resume()."""
    return _mini_start("kv", mini_settings)


@_in_both_scopes
def mini_ratelimit(
    _mini_start: Start, mini_settings: ByServer, _mini_servers: dict[str, Any], ratelimit_rules: str | None
) -> Any:
    """A newly forked limiter service, with kill(), restart(), pause(), resume() and advance()."""
    _mini_servers["ratelimit"].rules = ratelimit_rules
    return _mini_start("ratelimit", mini_settings)


@_in_both_scopes
def mini_lb(_mini_start: Start, mini_settings: ByServer) -> Callable[..., LoadBalancer]:
    """A function that starts a new load balancer in front of some backends: mini_lb("127.0.0.1:8001").

    Or it takes the lb.toml of your lab, and the ports that this refers to: mini_lb(config="lb.toml", ports={"web-1": 8001}).
    """

    def start(*backends: str, config: str | Path | None = None, ports: Mapping[str, int] | None = None) -> Any:
        if any(isinstance(backend, list | tuple | set) for backend in backends):
            pytest.fail("mini_lb takes each backend as a separate argument: write mini_lb(*backends)", pytrace=False)
        if config is None:
            return _mini_start("lb", mini_settings, backend=backends)
        if backends:
            pytest.fail("mini_lb takes backends or a config, but not both", pytrace=False)
        return _mini_start("lb", mini_settings, config=config, ports=ports or {})

    return start


# -- clusters ---------------------------------------------------------------------------------------------------------


@_in_both_scopes
def mini_kafka_cluster(
    request: pytest.FixtureRequest, _mini_start: Start, mini_settings: ByServer, _mini_servers: dict[str, Any]
) -> Any:
    """Three new Kafka brokers, with leader_of(), kill(), partition() and the other faults.  A parameter is their number."""
    _mini_servers["kafka_cluster"].size = getattr(request, "param", None)
    return _mini_start("kafka_cluster", mini_settings)


@_in_both_scopes
def mini_kv_cluster(
    request: pytest.FixtureRequest, _mini_start: Start, mini_settings: ByServer, _mini_servers: dict[str, Any]
) -> Any:
    """Five new kv nodes, with leader_of(), kill(), partition() and the other faults.  A parameter is their number."""
    _mini_servers["kv_cluster"].size = getattr(request, "param", None)
    return _mini_start("kv_cluster", mini_settings)


@_in_both_scopes
def mini_rabbit_cluster(
    request: pytest.FixtureRequest, _mini_start: Start, mini_settings: ByServer, _mini_servers: dict[str, Any]
) -> Any:
    """Three new rabbit nodes, with leader_of(), kill(), partition() and the other faults.  A parameter is their number."""
    _mini_servers["rabbit_cluster"].size = getattr(request, "param", None)
    return _mini_start("rabbit_cluster", mini_settings)


@_in_both_scopes
def mini_redis_ha(
    request: pytest.FixtureRequest, _mini_start: Start, mini_settings: ByServer, _mini_servers: dict[str, Any]
) -> Any:
    """A new master, two replicas and three sentinels, as a cluster.  A parameter is the number of servers."""
    _mini_servers["redis_ha"].size = getattr(request, "param", None)
    return _mini_start("redis_ha", mini_settings)


@_in_both_scopes
def mini_redis_cluster(
    request: pytest.FixtureRequest, _mini_start: Start, mini_settings: ByServer, _mini_servers: dict[str, Any]
) -> Any:
    """A new Redis Cluster of three masters, each with a replica.  A parameter is the number of nodes."""
    _mini_servers["redis_cluster"].size = getattr(request, "param", None)
    return _mini_start("redis_cluster", mini_settings)


# -- addresses --------------------------------------------------------------------------------------------------------


@_in_both_scopes
def redis_url(mini_redis: Redis) -> str:
    """The URL of an empty Redis."""
    return mini_redis.url


@_in_both_scopes
def redis_client(request: pytest.FixtureRequest, redis_url: str) -> Any:
    """A redis-py client of an empty Redis."""
    try:
        import redis
    except ImportError:
        pytest.fail("the fixture redis_client needs redis-py: pip install redis", pytrace=False)
    client = redis.Redis.from_url(redis_url)
    request.addfinalizer(client.close)
    return client


@_in_both_scopes
def kafka_bootstrap(mini_kafka: Kafka) -> str:
    """The host:port of an empty Kafka."""
    return mini_kafka.url


@_in_both_scopes
def rabbit_url(mini_rabbit: Rabbit) -> str:
    """The AMQP URL of an empty RabbitMQ."""
    return mini_rabbit.url


@_in_both_scopes
def kv_url(mini_kv: KeyValueStore) -> str:
    """The HTTP URL of an empty key-value store with Riak's API."""
    return mini_kv.url


@_in_both_scopes
def ratelimit_url(mini_ratelimit: RateLimiter) -> str:
    """The HTTP URL of a limiter service that has counted nothing."""
    return mini_ratelimit.url


# -- chaos tests -------------------------------------------------------------------------------------------------------


@pytest.fixture
def _mini_chaos(request: pytest.FixtureRequest, _mini_start: Start) -> Iterator[Chaos]:
    """The workers end before the servers.  A project's own fixture named mini_chaos does not ask for this one."""
    from mini_infra.testing.chaos.chaos import Chaos  # only now, because every run of pytest loads this file

    capture = request.config.pluginmanager.getplugin("capturemanager")

    def say(line: str) -> None:
        if request.config.option.verbose >= 0:
            with capture.global_and_fixture_disabled() if capture else nullcontext():
                print(f"\n  {line}", end=" ", file=sys.stderr, flush=True)

    def command_for(trial: str) -> str:
        return shlex.join(["pytest", name_to_type(request.node), f"--mini-trial={trial}"])

    with closing(Chaos(say, command_for, request.config.option.mini_trial)) as chaos:
        request.node.stash[_CHAOS] = chaos
        yield chaos
        del request.node.stash[_CHAOS]


@pytest.fixture
def mini_chaos(_mini_chaos: Chaos) -> Iterator[Chaos]:
    """Runs your own processes, and breaks them at each step of a job: via(), start(), explore() and faults()."""
    yield _mini_chaos
    _mini_chaos.kill_workers()  # before the fixtures that the test names earlier end, such as its database


@pytest.hookimpl(trylast=True)
def pytest_runtest_call(item: pytest.Item) -> None:
    """Fail a chaos test that has passed without a fault, or without a worker."""
    __tracebackhide__ = True
    if _CHAOS in item.stash and not item.stash[_CHAOS].has_explored:  # explore() checks its own evidence
        item.stash[_CHAOS].require_evidence()


# -- simulated tests --------------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def _mini_simulate(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """What `simulated` calls to run a test.  The tests of one file share a worker.  The worker overrides this fixture."""
    from mini_infra.testing.simulating.search import Search

    folder = tmp_path_factory.mktemp("simulated")
    with closing(Search(request.config, request.path, folder, *request.config.stash[_AT_START])) as search:
        yield search.judge


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """Print what each passed chaos test and simulated test has been through, and each reason to doubt it."""
    reports = [each for group in terminalreporter.stats.values() for each in group]
    summaries = sorted((each.nodeid, text) for each in reports for text in getattr(each, "mini_summaries", ()))
    if summaries:
        terminalreporter.section("chaos tests")
    for test, text in summaries:
        terminalreporter.line(f"{test}: {text}")
    if reports := [each for each in reports if hasattr(each, "mini_evidence")]:
        terminalreporter.section("simulated tests")
    for report in sorted(reports, key=lambda each: each.nodeid):
        summary, *doubts = report.mini_evidence
        terminalreporter.line(f"{report.nodeid}: {summary}")
        for doubt in doubts:
            terminalreporter.line(f"  NO EVIDENCE: {doubt}", red=True, bold=True)
