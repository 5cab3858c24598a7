"""The stages are fair, and they are sharp.  A usual run tries a sample, and `make test-thorough` tries all."""

import sys

import pytest

from mini_infra.learn.builds import cluster, lb, lb_shares
from mini_infra.learn.builds.lb_client import Pool
from mini_infra.learn.builds.starter import solution
from tests.effort import THOROUGH
from tests.learn.builds.bugs import BUGS
from tests.learn.builds.checking import PYTHON, check
from tests.learn.builds.launch import SERVERS

pytestmark = pytest.mark.processes


@pytest.mark.parametrize("stage", range(1, 9) if THOROUGH else [2])
@pytest.mark.parametrize("server", SERVERS if THOROUGH else ["redis-server", "haproxy"])
def test_a_full_server_passes(server, stage):
    command = [sys.executable, "-m", "tests.learn.builds.launch", server]
    code, output = check(SERVERS[server][0], stage, *command, factor=20 if stage < 3 else 5)
    assert code == 0, output


@pytest.mark.parametrize("bug", [bug for bug in BUGS if THOROUGH or bug.stage == 2 or bug.is_quick], ids=str)
def test_a_planted_bug_fails_its_stage(bug, tmp_path, monkeypatch):
    monkeypatch.setattr(cluster, "EVENTUALLY_S", bug.eventually_s)
    (file := tmp_path / "mine.py").write_text(bug.planted())
    factor = 5 if bug.stage in (1, 2) or bug.is_quick else 1  # a later stage may have a name such as "5a"
    attempts = 2 if bug.stage == 8 else 1  # in the chaos stage, a timely repair can hide a bug's only trace
    for _ in range(attempts):
        code, output = check(bug.subject, bug.stage, *PYTHON, file, factor=factor)
        print(output)
        if code != 0:
            break
    broken = " ".join(output.splitlines()[1:3])
    assert code == 1 and any(rule in broken for rule in (bug.rule, *bug.other_rules)), output


def test_a_kafka_leader_may_hear_late_of_its_successor(tmp_path):
    """The sleep is the fault: a deposed leader obeys one second late.  The test itself waits for no fixed time."""
    obey = "self.update(cluster, tasks)"
    leading = "[name for name, replica in self.replicas.items() if replica.leader]"
    is_deposed = f"any(cluster['partitions'][name]['leader'] != self.node_id for name in {leading})"
    assert solution("kafka").count(obey) == 1
    file = tmp_path / "late.py"
    file.write_text(solution("kafka").replace(obey, f"await asyncio.sleep(1 if {is_deposed} else 0); {obey}"))
    code, output = check("kafka", 8, *PYTHON, file)
    assert code == 0, output


def test_a_balancer_that_times_out_on_a_held_response_gets_no_verdict(tmp_path, monkeypatch):
    async def one_check(nodes):
        pool = Pool(nodes)
        await pool.start("least_connections")
        await lb_shares.expect_least_busy(pool, rounds=6)
        return lb_shares.missing_verdicts(pool)

    monkeypatch.setattr(lb, "STAGES", [cluster.Stage(one_check, nodes=1, backends=3) for _ in lb.STAGES])
    forward = "response = await forward("
    file = tmp_path / "slow.py"
    file.write_text(solution("lb").replace(forward, f"await asyncio.sleep(0.2); {forward}"))
    code, output = check("lb", 4, *PYTHON, file)
    assert code == 0 and "but too slow for 1 of the checks" in output, output
