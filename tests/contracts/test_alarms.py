"""Each gauge that tells an operator that something is wrong is healthy first, changes under its fault, and returns.

The servers run in the simulator, and the figures come from the text of `/metrics`, as Prometheus gets it.  A figure must
also stay at its value for a while, because an alert that waits for a lasting value misses a figure that flaps.

After the repair, the nodes get only requests for `/metrics` and for their health checks.  The gauges must still return,
and all checks must pass.  A balancer sends no client while its check fails, so a state that waits for one would never end.

alarms/NAME.py has the cases of a server, with the classes of alarms/cases.py.
"""

import asyncio
import re
from base64 import b64encode

import pytest

from tests.contracts.alarms.cases import HEALTH, METRICS_PORT, Gauge, nothing
from tests.contracts.each_server import ROWS, declared, each_server
from tests.contracts.servers.lb.lifecycle import post
from tests.contracts.subject import play

pytestmark = pytest.mark.heavy

SCRAPE_EVERY_S = 0.5
DEADLINE_S = 30.0
"""A figure has so many virtual seconds to reach its value."""
LOGIN = {"authorization": "Basic " + b64encode(b"guest:guest").decode()}
"""minirabbit's check of alarms needs this.  The other checks ignore it."""
GAUGE_HEADING = re.compile(r"^# TYPE (?!process_)(\w+) gauge$", re.MULTILINE)
"""The metrics that begin with `process_` are those of prometheus-client, and differ between systems."""


async def scrape(host):
    """Return the text of a node's `/metrics`."""
    status, _, body = await post(METRICS_PORT, "/metrics", b"", host=host, method="GET")
    assert status == 200
    return body.decode()


def figures_in(text):
    """Return the value of each line of `/metrics`, by its name with its labels."""
    samples = (line.rsplit(" ", 1) for line in text.splitlines() if not line.startswith("#"))
    return {name: float(value) for name, value in samples}


def health_checks_of(subject):
    """Return the port of each health check, by its path."""
    return getattr(subject, "health_checks", {HEALTH: METRICS_PORT})


def passing(subject, paths):
    """Return the figures which say that these health checks pass on all nodes.  The nodes are n1, n2 and so on."""
    nodes = [host for host in subject.hosts if re.fullmatch(r"n\d", host)]
    return [Gauge(path, healthy=200, hosts=(node,)) for node in nodes for path in paths]


async def read_figures(subject, gauges):
    """Ask the nodes once, and return the figures of these gauges by host and name."""
    checks = health_checks_of(subject)
    wanted = sorted({(host, gauge.name) for gauge in gauges for host in gauge.hosts})
    scraped = sorted({host for host, name in wanted if name not in checks})
    metrics = {host: figures_in(await scrape(host)) for host in scraped}
    figures = {}
    for host, name in wanted:
        if name in checks:
            figures[host, name], _, _ = await post(checks[name], name, b"", LOGIN, host=host, method="GET")
        else:
            figures[host, name] = metrics[host][name]
    return figures


async def wrong_figures(subject, gauges, is_faulty):
    """Return a sentence for each gauge that does not have its expected value now."""
    figures = await read_figures(subject, gauges)
    wrong = []
    for gauge in gauges:
        found = sum(figures[host, gauge.name] for host in gauge.hosts)
        expected = gauge.faulty if is_faulty else gauge.healthy
        if found != expected:
            wrong.append(f"{gauge.name} of {' + '.join(gauge.hosts)} is {found:g}, and not {expected}")
    return wrong


async def watch(case, subject, gauges, traffic=nothing, is_faulty=False):
    """Wait until all gauges have their expected values, and see that they keep them.  Return what is wrong."""

    async def look():
        await traffic(subject)
        return await wrong_figures(subject, gauges, is_faulty)

    now = asyncio.get_running_loop().time
    deadline = now() + DEADLINE_S
    while wrong := await look():
        if now() > deadline:
            return wrong
        await asyncio.sleep(SCRAPE_EVERY_S)

    end = now() + case.steady_s
    while now() < end:
        await asyncio.sleep(SCRAPE_EVERY_S)
        if wrong := await look():
            return [f"{sentence} any more" for sentence in wrong]
    return []


async def watch_exception(case, subject, gauges):
    """See that a state does need traffic, that clients get in meanwhile, and that they end it.  Return what is wrong."""
    exception = case.exception
    if not await watch(case, subject, gauges):
        return ["all figures return without traffic, so the case needs no exception"]

    checks = [path for path in health_checks_of(subject) if path not in exception.failing]
    still_failing = [Gauge(path, healthy=503) for path in exception.failing]
    if wrong := await wrong_figures(subject, [*passing(subject, checks), *still_failing], is_faulty=False):
        return wrong

    await exception.traffic(subject)
    return await watch(case, subject, gauges)


def violations_of(case):
    """Play a case, and return what is wrong in the first of its three phases that fails."""

    async def scenario(subject):
        with_checks = [*case.gauges, *passing(subject, health_checks_of(subject))]
        await subject.start()
        await case.prepare(subject)
        if wrong := await watch(case, subject, with_checks, case.traffic):
            return [f"before the fault, {sentence}" for sentence in wrong]

        await case.fault(subject)
        if wrong := await watch(case, subject, case.gauges, case.traffic, is_faulty=True):
            return [f"under the fault, {sentence}" for sentence in wrong]

        await case.repair(subject)
        watch_return = watch_exception if case.exception else watch
        wrong = await watch_return(case, subject, with_checks)
        return [f"after the repair, {sentence}" for sentence in wrong]

    return play(case.subject, scenario)


def gauges_of(kind):
    """Start a subject of this class, and return the names of the gauges of its first node."""

    async def scenario(subject):
        await subject.start()
        return GAUGE_HEADING.findall(await scrape("n1"))

    return play(kind, scenario)


def table_of(row, name):
    return declared(row, name, "alarms") or {}


def each_row(table):
    """Return the mark that runs a test with each name in this table of each server."""
    names = {f"{row.name}: {name}": (row, name) for row in ROWS for name in table_of(row, table)}
    return pytest.mark.parametrize(("row", "name"), names.values(), ids=names)


@each_server
def test_each_gauge_has_a_case_or_is_declared_to_be_no_alarm(row):
    cases = table_of(row, "ALARMS").values()
    assert cases and table_of(row, "PLANTED_BUGS"), f"alarms/{row.name}.py must declare ALARMS and PLANTED_BUGS"
    shown = {name for kind in {case.subject for case in cases} for name in gauges_of(kind)}
    with_case = {gauge.name.partition("{")[0] for case in cases for gauge in case.gauges}
    assert shown - with_case == set(declared(row, "OTHER_GAUGES", "alarms").split())


@each_row("ALARMS")
def test_a_gauge_changes_under_its_fault_and_returns(row, name):
    assert violations_of(table_of(row, "ALARMS")[name]) == []


@each_row("PLANTED_BUGS")
def test_the_contract_catches_a_planted_bug(row, name):
    case, change, violation = table_of(row, "PLANTED_BUGS")[name]
    with change.applied():
        violations = violations_of(table_of(row, "ALARMS")[case])
    assert re.search(violation, "\n".join(violations))
