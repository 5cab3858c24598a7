"""The waits and the controls of `explore()`, on a model of a worker in virtual time."""

from collections import Counter, deque
from contextlib import closing
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from mini_infra.testing.chaos.exploring import controls, explorer, harness
from mini_infra.testing.chaos.exploring.jobs import Jobs
from mini_infra.testing.chaos.exploring.table import cell
from mini_infra.testing.chaos.exploring.trials import ABOUT_LEASES, Guarantee, Run, Trial
from mini_infra.testing.chaos.hosts import Relayed
from mini_infra.testing.chaos.steps import TCP, Fault

TRIALS = [Trial(fault, "worker") for fault in (Fault.RESET_BEFORE, Fault.RESPONSE_LOST, Fault.KILL_AFTER)]


class Model(Jobs):
    """The clock, and a worker that takes one job after the other from a queue that mini cannot see."""

    def __init__(self):
        self.now = 0.0
        self.job_s = 0.1
        self.queue = deque()  # each job, and when it will be done
        self.ledger = []
        self.done = self.ledger.copy
        super().__init__(print, lambda: self.done())

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds
        while self.queue and self.queue[0][1] <= self.now:
            self.ledger.append(self.queue.popleft()[0])

    def send(self):
        self.last += 1
        self.sent.add(self.last)
        begins = self.queue[-1][1] if self.queue else self.now
        self.queue.append((self.last, begins + self.job_s))
        return self.last

    def lose_a_job(self, _, run):
        run.jobs.append(self.send())
        run.is_hit = True
        self.queue.pop()


@pytest.fixture
def model(monkeypatch):
    with closing(Model()) as model:
        for module in (controls, explorer, harness):
            monkeypatch.setattr(module, "time", model)
        monkeypatch.setattr(explorer, "run_trial", model.lose_a_job)
        supervisor = Mock(take_sightings=list, last_lines=lambda _: [])
        supervisor.state.return_value = SimpleNamespace(is_closing=False, unconnected={})
        hosts = SimpleNamespace(supervisor=supervisor, workers=["worker"], servers={"mysql": Relayed(TCP, [])})
        model.harness = harness.Harness(hosts, model, say=print)
        yield model


def explore(model, guarantee=Guarantee.EXACTLY_ONCE, strict=False):
    """Run the three trials, without learning."""
    subject = explorer.Explorer(model.harness, guarantee, wait_s=100, second_worker=False, strict=strict)
    subject._decide(subject._try_all(TRIALS, Run(Trial(Fault.RESTART, ""))))
    subject._state_scope()
    subject._name_first_jobs()
    return subject._result


def cells(result):
    return [cell(verdict) for verdict in result.verdicts.values()]


def test_one_probe_waits_behind_long_jobs(model):
    model.job_s = model.harness.job_s = 8
    for _ in range(9):
        model.send()
    probes = []
    assert model.harness.probe(probes, [])
    assert probes == [10]


def test_a_done_that_needs_the_worker_is_not_waited_for_once_a_stop_has_hit(model):
    model.done = Mock(side_effect=ConnectionError)
    model.harness.finish([model.send()], is_over=lambda: model.done.called)
    assert model.done.call_count == 1


def test_losses_cost_one_whole_wait_and_one_repeat(model):
    assert cells(explore(model)) == ["LOST job 1", "LOST job 2 (not repeated)", "LOST job 3 (not repeated)"]
    assert 100 < model.now < 120


@pytest.mark.parametrize("listed", [slice(0), slice(3)])
def test_no_loss_counts_if_done_misses_a_job_without_a_fault(listed, model):
    model.done = lambda: model.ledger[listed]
    result = explore(model)
    assert cells(result) == ["undecided job 1", "undecided job 2", "undecided job 3"]
    assert "Check that `done` lists all" in result.gaps[0]


def test_a_stuck_worker_gets_only_the_faults_that_restart_it(model, monkeypatch):
    def run_trial(_, run):
        run.is_hit = True
        run.is_stuck = run.trial.fault is not Fault.KILL_AFTER

    monkeypatch.setattr(explorer, "run_trial", run_trial)
    assert cells(explore(model)) == ["STUCK", "not tried: stuck before", "ok"]


@pytest.mark.parametrize("guarantee", Guarantee)
@pytest.mark.parametrize("container", [set, Counter])
def test_hidden_duplicates_are_told_and_are_a_gap_if_the_guarantee_forbids_them(container, guarantee, model):
    model.done = lambda: container(model.ledger)
    result = explore(model, guarantee)
    is_forbidden = guarantee is not Guarantee.AT_LEAST_ONCE
    assert "cannot show duplicates" in result.text(str)
    assert ("duplicates" in result.summary()) == is_forbidden
    assert result.is_inconclusive == is_forbidden


@pytest.mark.parametrize("guarantee", Guarantee)
def test_a_first_job_that_is_done_twice_is_a_gap_if_the_guarantee_forbids_that(guarantee, model):
    model.ledger += [model.send()]  # the worker does it once more
    model.sleep(model.job_s)
    model.harness.first_jobs = range(1, 2)
    result = explore(model, guarantee)
    assert "the start (job 1 done more than once)" in result.summary()
    assert result.is_inconclusive == (guarantee is not Guarantee.AT_LEAST_ONCE)


@pytest.mark.parametrize("strict", [False, True])
def test_a_connection_without_a_relay_is_named_and_is_a_gap_of_a_strict_test(strict, model):
    model.harness.bypasses = {("worker", "127.0.0.1:25")}
    result = explore(model, strict=strict)
    assert "worker connects to 127.0.0.1:25" in result.text(str)
    assert result.summary().endswith("batches, takeovers, the steps at mysql, connections without a relay")
    assert result.is_inconclusive == strict


def test_a_missing_job_and_a_late_duplicate_are_told_once_and_before_the_next_trial(model, monkeypatch):
    def run_trial(_, run):
        if run.trial == TRIALS[0]:
            model.lose_a_job(_, run)
        else:
            model.ledger += [1, 1]

    monkeypatch.setattr(explorer, "run_trial", run_trial)
    said = []
    model.harness.say = said.append
    explore(model)
    assert [line for line in said if line.startswith(("Trial", " "))] == [
        f"Trial 1 of 3: {TRIALS[0].name}",
        f"  Job 1 is not done yet, after {TRIALS[0].name!r}.",
        f"Trial 2 of 3: {TRIALS[1].name}",
        f"  Job 1 is done more than once, after {TRIALS[0].name!r}.",
        f"Trial 3 of 3: {TRIALS[2].name}",
    ]


def test_jobs_that_wait_get_one_paragraph_with_the_next_step(model, monkeypatch):
    def run_trial(_, run):
        model.lose_a_job(_, run)
        run.left = model.harness.backlog()

    monkeypatch.setattr(explorer, "run_trial", run_trial)
    model.harness.backlog = lambda: Counter({("redis", "busy"): model.last})
    assert (
        explore(model)
        .text(str)
        .endswith(
            f"\n\nundecided job 1: {TRIALS[0].name}\n"
            "  It is not done, and work still waits in busy.\n"
            f"  {ABOUT_LEASES}\n"
            "  The table has 2 more of this kind.\n"
            f"  Repeat it: {TRIALS[0].name}"
        )
    )
    assert "mini has waited 100 s after the last trial." in explore(model).notes
