"""The key-value store's chaos tests and its benchmark, each at its smallest size."""

import asyncio
from dataclasses import replace

import pytest
from click.testing import CliRunner

from chaos.frame import report_lines
from chaos.kv.checker import ACKNOWLEDGED
from chaos.kv.real import CHAOS_TESTS
from chaos.real import run
from cli.main import main
from lab.servers import kv_server
from tests.lab.rig import lab
from tests.waiting import eventually
from tooling.processes.kv import http

pytestmark = pytest.mark.processes


def test_real_nodes_keep_their_guarantees_under_the_faults_of_all_chaos_tests_at_once():
    chaos_test, faults = (
        CHAOS_TESTS["kv-wipe-disk"],
        tuple(fault for each in CHAOS_TESTS.values() for fault in each.plan.faults),
    )
    short = replace(
        chaos_test.plan, faults=faults, overlap=len(faults), seconds=(1.5, 2.0), pause_s=0.03, request_timeout=1.5
    )
    report = run(replace(chaos_test, plan=short), note=print, rounds=1)
    assert report.violations == []
    assert sum(write.outcome == ACKNOWLEDGED for history in report.histories for write in history.writes) > 60
    assert report_lines(report)[0].split() == ["faults", "3"]


async def test_a_node_that_has_left_joins_the_next_mini_up_as_a_new_one(tmp_path):
    async def ask(supervisor, name, *request):
        return await asyncio.to_thread(http, ("127.0.0.1", supervisor.members[name].port), *request)

    async with lab(tmp_path, kv_server(2, 0, 0, 0)) as (supervisor, _):
        await ask(supervisor, "kv-1", "PUT", "/buckets/b/keys/k", b"v", {"Content-Type": "text/plain"})
        await ask(supervisor, "kv-1", "POST", "/admin/leave")
        await eventually(lambda: not supervisor.members["kv-1"].child.running)
    async with lab(tmp_path, kv_server(2, 0, 0, 0)) as (supervisor, said):
        assert (await ask(supervisor, "kv-1", "GET", "/buckets/b/keys/k?local=true")).body == b"v"
    assert [text for text in said if "as a new node" in text] == [
        f"kv-1: is no longer a member, and joins as a new node; its old folder is {tmp_path / 'kv-1.left-1'}"
    ]
    assert (tmp_path / "kv-1.left-1" / "node.state").exists()


def test_the_benchmark_prints_all_its_rows(monkeypatch):
    monkeypatch.setattr("bench.kv.load.KEYS", 1000)
    result = CliRunner().invoke(
        main, ["bench", "kv", "--rounds=1", "--seconds=0.1", "--keys=1"], catch_exceptions=False
    )
    assert [result.stdout.count(words) for words in ("miniredis", "floor", "p99.9", "starts in")] == [3, 4, 1, 1]
