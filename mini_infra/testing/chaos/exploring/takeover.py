"""The trials in which a second worker may take over a job, while the first one lives on.

A write of the job is held, and arrives late.  A *slow* worker can still renew its lock or its session
meanwhile.  A *frozen* one cannot, as in a long pause of the garbage collector.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from mini_infra.testing.chaos.exploring.harness import TIMING, Halted, Harness, until
from mini_infra.testing.chaos.exploring.trials import Run, Trial, has_peer
from mini_infra.testing.chaos.hosts import Verb
from mini_infra.testing.chaos.steps import Fault, Step


def find_effect(harness: Harness, worker: str) -> Step | None:
    """Return the last write of a worker that `done` waits for.  An earlier one may only take the lock."""
    writes = [step for step in harness.steps if step.worker == worker and not step.hands_job]
    if len(writes) == 1:
        return writes[0]
    for step in reversed(writes):
        run = Run(Trial(Fault.SLOW, worker))
        start = harness.mark()
        if not harness.hold(run, step, TIMING.recovery_s):
            continue
        is_done = _wait_for_effect(harness, run.jobs[-1], 1, harness.job_s + TIMING.quiet_s)
        harness.supervisor.release()
        harness.finish(run.jobs)
        harness.settle(start)
        if not is_done:
            return step
    return None


def hit_beside_a_second_worker(harness: Harness, run: Run, step: Step) -> bool:
    """Hold `step` until a second worker has done the job, or the time is up.  Return False if the step has not come."""
    is_frozen = run.trial.fault is Fault.FROZEN
    wait_s = TIMING.takeover_s if is_frozen else TIMING.stall_s
    limit_s = wait_s + harness.recovery_s
    if not harness.hold(run, step, limit_s):
        return False
    if is_frozen:
        harness.supervisor.freeze([step.worker], limit_s)
    job = run.jobs[-1]
    harness.jobs.try_to_refresh()
    if not harness.supervisor.is_holding():
        run.why_not = "`done` waits for the held worker"
        return True
    effects = harness.jobs.effects[job]
    with _second_worker(harness, step):
        if not _wait_for_effect(harness, job, effects + 1, wait_s + harness.job_s):
            run.caveats.append(f"no takeover in {wait_s:g} s")
        harness.supervisor.release()
        time.sleep(harness.job_timeout_s)  # both finish the job, so that the end of a copy is no second fault
    return True


def _wait_for_effect(harness: Harness, job: int, count: int, timeout_s: float) -> bool:
    """Return whether `done` lists a job so often within the timeout."""
    return until(lambda: harness.jobs.try_to_refresh() and harness.jobs.effects[job] >= count, timeout_s)


@contextmanager
def _second_worker(harness: Harness, step: Step) -> Iterator[None]:
    """Run a copy of the step's worker during a block, unless the test has one.  Raises Halted if it does not connect."""
    if has_peer(step, harness.steps):
        yield
        return
    supervisor = harness.supervisor
    copy = supervisor.start_copy(step.worker)
    try:
        if not until(lambda: copy not in supervisor.state().starting, TIMING.recovery_s):
            advice = f"{copy} has not connected.  If it needs a port or a name of its own, start it in the test."
            raise Halted("\n".join([advice, *(f"{copy} | {line}" for line in supervisor.last_lines(copy))]))
        yield
    finally:
        supervisor.release()
        supervisor.apply(copy, Verb.STOP.value)
        harness.hosts.wait_for_exit(copy)
