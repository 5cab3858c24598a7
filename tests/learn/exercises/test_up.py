"""`mini exercise up`, and the ways in which stage 3 fails."""

import dataclasses
import re
import signal
import subprocess

import pytest

from lab import control
from mini_infra.learn.exercises import load, real
from mini_infra.learn.exercises.exercise import Real
from mini_infra.learn.exercises.guard import Mistake
from mini_infra.learn.exercises.stages import Failed
from tests.learn.exercises.running import HEAD, RIGHT, exercise_up

pytestmark = pytest.mark.processes


def test_kcat_uses_brokers_that_read_the_rule_at_each_start_and_leave_nothing_behind(tmp_path):
    with exercise_up(tmp_path) as lab:
        suggested = re.findall(r"^  (.*kcat .*)", lab.output.read_text(), re.M)
        ran = subprocess.run(" && ".join(suggested), shell=True, capture_output=True, text=True, timeout=60, check=True)
        assert ran.stdout == "hello\n"
        before = control.ask(lab.data, "ps")["exercise"]
        assert before["name"] == "high-watermark" and before["calls"] > 0

        lab.file.write_text(f"{HEAD}    return (\n")
        control.ask(lab.data, "kill", "kafka-1")
        refusal = control.ask(lab.data, "start", "kafka-1")
        assert not refusal["ok"] and "high_watermark.py, line 2:" in refusal["text"]
        lab.file.write_text(RIGHT)
        answer = control.ask(lab.data, "start", "kafka-1")
        assert answer["ok"] and answer["exercise"]["calls"] >= before["calls"]
        assert not control.ask(lab.data, "up", "redis")["ok"]

        lab.process.send_signal(signal.SIGINT)
        assert lab.process.wait(60) == 0
    assert not lab.data.parent.exists()
    assert sorted(path.name for path in tmp_path.iterdir()) == ["high_watermark.py", "output"]


def run(tmp_path, text):
    (tmp_path / "mine.py").write_text(text)
    return real.run_real_stage("high-watermark", tmp_path / "mine.py")


def test_real_brokers_lose_acknowledged_records_with_a_wrong_rule(tmp_path):
    with pytest.raises(
        Failed, match=r"(?s)^\d+ writes? (was|were) acknowledged, and then lost.*mini partition kafka-1"
    ):
        run(tmp_path, f"{HEAD}    return leader_end\n")


def test_an_exception_in_a_real_broker_ends_the_stage_with_the_learners_line(tmp_path):
    with pytest.raises(Mistake, match=r"KeyError: 9\n.*mine.py, line 2:"):
        run(tmp_path, f"{HEAD}    return follower_ends[9]\n")


def test_the_stage_fails_if_no_server_has_called_the_function(tmp_path, monkeypatch):
    async def no_fault(lab):
        pass

    on_redis = dataclasses.replace(load("high-watermark"), real=Real("redis", no_fault))
    monkeypatch.setattr(real, "load", lambda name: on_redis)
    with pytest.raises(Failed, match="never called your function"):
        run(tmp_path, RIGHT)
