"""Each gauge that tells an operator that something is wrong is healthy first, changes under its fault, and returns.

The servers run in the simulator, and the figures come from the text of `/metrics`, as Prometheus gets it.  A figure must
also stay at its value for a while, because an alert that waits for a lasting value misses a figure that flaps.

alarms/NAME.py has the cases of a server, with the classes of alarms/cases.py.
"""

import asyncio
import re

import pytest

from tests.contracts.alarms.cases import METRICS_PORT
from tests.contracts.each_server import ROWS, declared, each_server
from tests.contracts.servers.lb.lifecycle import post
from tests.contracts.subject import play

pytestmark = pytest.mark.heavy

SCRAPE_EVERY_S = 0.5
DEADLINE_S = 30.0
"""A figure has so many virtual seconds to reach its value."""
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


async def wrong_figures(case, subject, is_faulty):
    """Scrape the nodes once, and return a sentence for each gauge that does not have its expected value."""
    await case.traffic(subject)
    hosts = sorted({host for gauge in case.gauges for host in gauge.hosts})
    figures = {host: figures_in(await scrape(host)) for host in hosts}
    wrong = []
    for gauge in case.gauges:
        found = sum(figures[host][gauge.name] for host in gauge.hosts)
        expected = gauge.faulty if is_faulty else gauge.healthy
        if found != expected:
            wrong.append(f"{gauge.name} of {' + '.join(gauge.hosts)} is {found:g}, and not {expected}")
    return wrong


async def watch(case, subject, is_faulty):
    """Wait until all gauges have their expected values, and see that they keep them.  Return what is wrong."""
    now = asyncio.get_running_loop().time
    deadline = now() + DEADLINE_S
    while wrong := await wrong_figures(case, subject, is_faulty):
        if now() > deadline:
            return wrong
        await asyncio.sleep(SCRAPE_EVERY_S)

    end = now() + case.steady_s
    while now() < end:
        await asyncio.sleep(SCRAPE_EVERY_S)
        if wrong := await wrong_figures(case, subject, is_faulty):
            return [f"{sentence} any more" for sentence in wrong]
    return []


def violations_of(case):
    """Play a case, and return what is wrong in the first of its three phases that fails."""

    async def scenario(subject):
        await subject.start()
        await case.prepare(subject)
        if wrong := await watch(case, subject, is_faulty=False):
            return [f"before the fault, {sentence}" for sentence in wrong]
        await case.fault(subject)
        if wrong := await watch(case, subject, is_faulty=True):
            return [f"under the fault, {sentence}" for sentence in wrong]
        await case.repair(subject)
        wrong = await watch(case, subject, is_faulty=False)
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
