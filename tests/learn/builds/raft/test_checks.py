"""The checks of `mini build raft` are sharp and fair, and a failure shrinks."""

from dataclasses import replace
from itertools import product

import pytest

from mini_infra.learn.builds.raft.rules import Rule
from mini_infra.learn.builds.raft.shrinking import replay, shrink
from mini_infra.learn.builds.raft.stages import STAGES, runs_of
from tests.effort import THOROUGH
from tests.learn.builds.raft import other_raft
from tests.learn.builds.raft.bugs import CLASSIC, FURTHER, OTHER, Bug
from tests.learn.builds.raft.in_process import first_failure, raft_in
from tests.learn.builds.raft.other_raft import Choices
from tests.project.rig import ROOT

LATE_APPEND = CLASSIC[2]


def failure_of(bug, seed, **changes):
    stage = replace(STAGES[bug.stage - 1], **changes)
    return first_failure(raft_in(bug.planted()), stage, runs_of(stage, seed))


def lines_of(failed):
    return [(step.node, step.line, step.answer_line) for step in failed.cluster.steps]


@pytest.mark.slow
@pytest.mark.parametrize("bug", CLASSIC, ids=str)
def test_a_classic_bug_fails_on_ten_seeds_and_shrinks_to_30_steps(bug):
    failures = [failure_of(bug, seed) for seed in range(10)]
    assert [failed.violation.rule for failed in failures] == [bug.rule] * 10
    assert all(lines_of(failed) == lines_of(failures[0]) for failed in failures)  # a scene has found it
    shrunk = shrink(failures[0], lambda best: THOROUGH or len(best.positions) > 30)
    assert shrunk.violation.rule == bug.rule and len(shrunk.positions) <= 30
    print(f"\n{bug}: {len(shrunk.positions)} steps")


@pytest.mark.slow
@pytest.mark.parametrize("bug", FURTHER, ids=str)
def test_a_bug_is_reported_with_its_rule(bug):
    assert failure_of(bug, 1).violation.rule == bug.rule


def test_each_rule_of_raft_has_a_bug():
    about_the_process = {Rule.RUNNING, Rule.ANSWER, Rule.FORMAT, Rule.DETERMINISM}  # see test_programs.py
    assert {bug.rule for bug in CLASSIC + FURTHER if bug.planted()} == set(Rule) - about_the_process


def test_the_task_says_when_a_node_must_apply():
    at_heartbeats = 'while event["type"] == "heartbeat_timeout" and self.applied'
    bug = Bug("entries are applied late", 4, Rule.PROGRESS, "while self.applied", at_heartbeats, OTHER)
    assert "heartbeats of the leader" in failure_of(bug, 1).violation.problem
    assert "applies the committed entries in order, in the same step" in (ROOT / "learn/builds/raft.md").read_text()


def test_the_chapter_states_both_conditions_for_a_read_and_for_a_change_of_members():
    chapter = " ".join((ROOT / "learn/6-raft.md").read_text().split())
    assert "acknowledged before it began, and also each write that an earlier read has shown" in chapter
    assert "before the next change. A new leader must also first commit an entry of its own term" in chapter


def test_a_report_tells_the_snapshot_from_the_saved_log():
    right = "return self.commit\n"
    wrong = f'self.log |= dict(enumerate(message["entries"] or [], 99)) if self.base else []; {right}'
    bug = Bug("a late message is appended to a snapshot", 7, Rule.MERGE, right, wrong, OTHER)
    assert failure_of(bug, 1).violation.problem == (
        "Its saved log had the terms [snapshot up to 2] [], and now has [snapshot up to 2] [1]. "
        "It must have [snapshot up to 2] [], with the same commands."
    )


def test_a_seed_decides_a_random_run():
    first, again, other = [lines_of(failure_of(LATE_APPEND, seed, scenes={})) for seed in (1, 1, 2)]
    assert first == again != other


@pytest.mark.heavy
def test_a_random_run_replays_exactly_and_shrinks():
    failed = failure_of(LATE_APPEND, 1, scenes={})
    assert lines_of(replay(failed, omitted=[])) == lines_of(failed)
    assert shrink(failed, lambda _: False) is failed
    assert len(shrink(failed, lambda _: True).positions) <= 12 < len(failed.positions)


@pytest.mark.slow
@pytest.mark.parametrize("stage", STAGES, ids=lambda stage: stage.level.name)
def test_other_right_designs_pass(stage, monkeypatch):
    designs = [Choices(), Choices(no_op=True, batch_size=3, hints=True, eager=True, skips_applied=False)]
    if THOROUGH:
        either = (False, True)
        designs += [
            Choices(no_op, batch_size, hints, no_op != hints, read_index, no_op != read_index)
            for no_op, batch_size, hints, read_index in product(either, (1, 100), either, either)
        ]
    for seed, choices in enumerate(designs):
        monkeypatch.setattr(other_raft.Raft, "choices", choices)
        failed = first_failure(other_raft.Raft, stage, runs_of(replace(stage, random_runs=2), seed))
        assert failed is None, (choices, failed.violation.problem)


LATER_WORK = {  # for each stage, a piece of other_raft.py that a learner has not written before it, and what is there
    3: ('"log": log, ', ""),
    4: ("self.commit = index", "pass"),
    5: ('"term": self.term, "voted_for": self.vote, ', ""),
    6: ('if command["number"] > number:', "if True:"),
    7: ("if self.applied == self.base:", "if True:"),
}


@pytest.mark.slow
@pytest.mark.parametrize("done", range(2, 7))
def test_a_stage_needs_nothing_of_the_later_ones(done):
    source = OTHER.read_text()
    for number in range(done + 1, 8):
        source = source.replace(*LATER_WORK[number])
    stage, following = [replace(stage, random_runs=2) for stage in STAGES[done - 1 : done + 1]]
    assert first_failure(raft_in(source), stage, runs_of(stage, 1)) is None
    assert first_failure(raft_in(source), following, runs_of(following, 1)) is not None
