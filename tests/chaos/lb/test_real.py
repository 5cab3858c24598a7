"""The balancer in `mini up`, in its chaos tests and in its benchmark.  No figure of speed is judged here."""

from dataclasses import replace

import httpx
import pytest

from bench.lb import crowd as lb_crowd
from bench.lb import full_cache
from bench.lb import rows as lb
from chaos.frame import report_lines
from chaos.lb.real import CHAOS_TESTS
from chaos.real import run
from lab.servers import SERVERS
from tests.lab.rig import asked, lab
from tooling.processes.lb import lb_command


@pytest.mark.processes
async def test_mini_up_balances_over_three_backends_and_hides_a_kill(tmp_path):
    servers = [server for server in SERVERS if server.name in ("demo", "lb")]
    async with (
        lab(tmp_path, *servers, ports={"demo": 0, "lb": 0}) as (supervisor, _),
        httpx.AsyncClient(trust_env=False) as http,
    ):

        async def who():
            return {(await http.get(f"http://127.0.0.1:{supervisor.members['lb'].port}")).text[-2] for _ in range(6)}

        assert await who() == set("123")
        await asked(tmp_path, "kill", "demo-2")
        assert await who() == set("13")


def test_mini_up_changes_only_the_port_in_a_file_that_was_edited(tmp_path):
    (tmp_path / "lb.toml").write_text('# mine\nlisten = "127.0.0.2:80"\nlisten = 81\n')
    lb_command(8081, tmp_path, 1, admin=2)
    assert (tmp_path / "lb.toml").read_text() == '# mine\nlisten = "127.0.0.2:8081"\nlisten = 81\n'


@pytest.mark.processes
def test_a_frozen_backend_violates_no_guarantee():
    """The guarantees about time are checked exactly in the simulation; here the machine may lag."""
    chaos_test = CHAOS_TESTS["lb-freeze-backend"]
    report = run(replace(chaos_test, plan=replace(chaos_test.plan, rate=100, lag_s=10)), note=print, rounds=1)
    assert report.violations == [] and len(report.calls) > 100, report_lines(report)


@pytest.mark.processes
def test_a_crowd_loses_nothing_and_an_upload_takes_no_memory(tmp_path):
    outcome = lb_crowd.run(tmp_path, idle=500, upload_mb=200)
    assert outcome.lost == 0 and outcome.visits > 0 and outcome.peak_mb - outcome.start_mb < 30


@pytest.mark.processes
def test_a_cache_stays_within_its_size_under_ten_times_as_many_objects(tmp_path):
    figures = full_cache.run(tmp_path, 32, 200_000, lb.wrk)
    assert 30 < figures["counted MB"] <= 32 and figures["process grew by MB"] < 48


@pytest.mark.processes
def test_every_contestant_of_the_benchmark_answers():
    *_, row = lb.run(["post"], rounds=1, seconds=1, note=print)
    assert len([float(cell) for cell in row.replace(",", "").split("|")[2:-1]]) == len(lb.CONTESTANTS) + 3  # ratios
