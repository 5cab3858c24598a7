"""The two runs without faults, from which learning.py finds the steps.  A restart lies between them."""

import time
from statistics import median_low

from mini_infra.testing.chaos.exploring import controls
from mini_infra.testing.chaos.exploring.harness import TIMING, Halted, Harness, until
from mini_infra.testing.chaos.exploring.learning import Idle, Records, learn
from mini_infra.testing.chaos.exploring.trials import Run, Trial
from mini_infra.testing.chaos.moments import When
from mini_infra.testing.chaos.steps import Fault, Sighting

JOBS_OF_A_RUN = 2
ROUNDS_MAX = 4
FAILED_STARTS_MAX = 5


def run_without_faults(harness: Harness) -> tuple[Run, list[str]]:
    """Teach `harness` the steps.  Return the restart, which is judged like a trial, and the writes of one run only."""
    workers = harness.hosts.workers
    run = Run(Trial(Fault.RESTART, ""), is_hit=True)
    harness.say("Learning the steps of a job ...")
    _wait_for_first_jobs(harness)
    if len(workers) > 1:  # the first run lasts until each has worked, and a poll or a heartbeat must not count as that
        without_jobs = _watch_started_workers(harness)
        harness.idle = Idle(without_jobs, without_jobs)
    first = harness.watch(lambda: _send_for_learning(harness, run))
    after_jobs = harness.watch(lambda: time.sleep(TIMING.idle_s))
    until(lambda: not harness.lag(), TIMING.idle_s * 2)  # the marker of a transaction stays as lag
    backlog = harness.backlog()

    harness.say("Learning them again after a restart ...")
    harness.restart(workers)
    harness.idle = Idle(_watch_started_workers(harness), after_jobs)
    _warm_up(harness, run.jobs)
    until(harness.is_quiet, TIMING.probe_s)  # or that job's last write would be taken for the next one's first
    start = harness.mark()
    first += after_jobs  # an acknowledgement may come late
    _send_for_learning(harness, run)
    until(lambda: not learn(first, harness.since(start), harness.idle).strays, TIMING.idle_s)
    harness.steps = learn(first, harness.since(start), harness.idle).steps
    harness.settle(start)
    second = harness.since(start)
    _watch_for_timers(harness, second)
    harness.steps, strays = learn(first, second, harness.idle)
    controls.check_that_done_keeps_jobs(harness)
    harness.records = Records(backlog, harness.backlog())
    harness.baseline = harness.backlog()
    return run, strays


def _wait_for_first_jobs(harness: Harness) -> None:
    """Wait until the workers do jobs, and `done` has passed its first control."""
    began = time.monotonic()
    probes: list[int] = []
    _warm_up(harness, probes)
    harness.job_s = time.monotonic() - began  # an upper bound, until a job has been measured alone
    harness.finish_the_queued(probes)
    controls.check_that_done_needs_a_worker(harness)
    harness.first_jobs = range(min(probes), harness.jobs.last + 1)


def _watch_started_workers(harness: Harness) -> list[Sighting]:
    """Wait until the workers have started, and return what they send without a job."""
    until(lambda: not harness.supervisor.state().starting, TIMING.idle_s * 2)  # some connect for a job only
    return harness.watch(lambda: time.sleep(TIMING.idle_s))


def _watch_for_timers(harness: Harness, run: list[Sighting]) -> None:
    """A write that is rarer than the jobs acknowledges a batch, or has a slow timer.  Only a timer comes without jobs."""
    responses = [seen for seen in run if seen.when is When.AFTER]
    rare = [step for step in harness.steps if sum(map(step.matches, responses)) < JOBS_OF_A_RUN]
    if rare := [step for step in rare if harness.hosts.servers[step.server].protocol != "kafka"]:
        time.sleep(TIMING.idle_s)  # the last job may still cause one
        start = harness.mark()
        until(lambda: set(rare) <= set(harness.steps_since(start)), TIMING.idle_s * 2)
        harness.idle.add(harness.since(start))


def _warm_up(harness: Harness, jobs: list[int]) -> None:
    def cannot_start() -> bool:
        return any(exits >= FAILED_STARTS_MAX for exits in harness.supervisor.state().unconnected.values())

    if not harness.probe(jobs, [], give_up=cannot_start):
        controls.check_that_done_keeps_jobs(harness)
        raise Halted(controls.why_no_job_is_done(harness))


def _send_for_learning(harness: Harness, run: Run) -> None:
    """Send jobs one after the other, and time them.  Workers that share a queue need more, until each has had its own."""
    start = harness.mark()
    workers = harness.hosts.workers
    durations = []
    harness.supervisor.watch_for_bypasses()
    try:
        for count in range(1, JOBS_OF_A_RUN * len(workers) * ROUNDS_MAX + 1):
            began = time.monotonic()
            run.jobs.append(controls.do_one_job(harness))
            durations.append(time.monotonic() - began)
            busy = {seen.worker for seen in harness.since(start) if harness.idle.is_work(seen)}
            if count >= JOBS_OF_A_RUN * len(workers) and busy >= set(workers):
                break
    finally:
        harness.bypasses |= harness.supervisor.take_bypasses()
    harness.job_s = median_low(durations)
