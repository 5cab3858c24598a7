"""What a user sees when a simulated test passes.  One run of pytest under xdist serves all tests."""

import re

import pytest

from tests.testing.simulating.project import reports_in, run_pytest

PROJECT = """
import asyncio, sqlite3
from mini_infra.testing import simulated

async def idle_block(sim):
    async with sim.faults():
        pass

async def bad_start(sim):
    sim.start("worker", asyncio.sleep)
    async with sim.faults():
        await asyncio.sleep(30)

async def late_crash(sim):
    async def worker():
        await asyncio.sleep(3)
        raise KeyError("queue")
    sim.start("worker", worker)
    async with sim.faults():
        await asyncio.sleep(30)

async def no_turn(sim):
    sim.start("worker", asyncio.sleep, 1)

async def by_hand(sim):
    errors = [OSError()] * 4
    async def worker():
        if errors:
            raise errors.pop()
        await asyncio.Future()
    sim.start("worker", worker)
    await asyncio.sleep(5)
    sim.pause("worker")
    sim.partition("worker")

async def burst(sim):
    async def worker():
        while True:
            database.execute("INSERT INTO t VALUES (1)")
            await asyncio.sleep(0.001)
    database = sqlite3.connect(":memory:", isolation_level=None)
    database.execute("CREATE TABLE t (a)")
    sim.start("worker", worker)
    async with sim.faults(kinds="partition"):
        await asyncio.sleep(0.0001)
    sim.kill("worker")
    database.close()

async def no_retries(sim):
    await sim.redis()
    reader, writer = await asyncio.open_connection("redis", 6379)
    async with sim.faults(kinds="kill"):
        for _ in range(100):
            writer.write(b"PING\\n")
            await asyncio.sleep(0.001)
    await reader.readexactly(700)
    writer.close()

for each in idle_block, bad_start, late_crash, no_turn, by_hand, burst:
    globals()[f"test_{each.__name__}"] = simulated(seeds=2, strict=False)(each)
    globals()[f"test_strict_{each.__name__}"] = simulated(seeds=2)(each)
test_no_retries = simulated(seeds=1, strict=False)(no_retries)
test_strict_no_retries = simulated(seeds=1)(no_retries)

@simulated(seeds=1)
async def test_own_mistake(sim):
    await sim.redis()
    async with sim.faults():
        await asyncio.sleep(3)
    raise KeyError("mine")
"""


@pytest.fixture(scope="module")
def said(tmp_path_factory):
    folder = tmp_path_factory.mktemp("project")
    (folder / "test_it.py").write_text(PROJECT)
    return run_pytest(folder, "-rN", "-n1", "-Werror")


@pytest.mark.parametrize(
    ("test", "doubt"),
    [
        ("idle_block", "The faults() at test_it.py:6 met no fault in 2 of 2 seeds."),
        ("bad_start", "The host worker never got going: it crashes at each start, with TypeError("),
        ("late_crash", "The host worker never got going: it crashes at each start, with KeyError('queue')"),
        ("no_turn", "The host worker never got going: it has never run."),
    ],
)
def test_missing_evidence_fails_a_test_and_is_a_loud_line_if_that_is_not_strict(said, test, doubt):
    assert re.search(rf"::test_{test}: 2 seeds.*(\n  .*)?\n  NO EVIDENCE: {re.escape(doubt)}", said), said
    assert doubt in reports_in(said.partition("= simulated tests")[0])[f"strict_{test}"]


def test_a_pass_counts_its_seeds_faults_and_crashes(said):
    assert "::test_strict_by_hand: 2 seeds; faults: partition 2, pause 2; crashes: worker 8\n" in said, said
    assert "6 failed, 9 passed in" in said


def test_only_a_strict_test_has_early_faults_of_a_server(said):
    assert "::test_no_retries: 1 seed (1 met NO FAULT in a block)" in said, said
    assert "redis is killed" in reports_in(said)["strict_no_retries"]


def test_a_test_that_calls_a_broken_server_without_retries_is_told_to_name_its_hosts(said):
    reports = reports_in(said)
    assert "after a fault of redis" in reports["strict_no_retries"]
    assert "sim.faults(hosts=[...])" in reports["strict_no_retries"]
    assert "hosts=" not in reports["own_mistake"]


def test_a_burst_of_work_meets_a_fault_even_if_it_outlasts_the_body_of_the_block(said):
    assert "::test_burst: 2 seeds; faults: kill 2, partition 2; crashes: worker 0\n" in said, said
