"""The trials with several jobs in flight.

One job's first write is held, and four more jobs pile up behind it.  After the release, the worker finds them all at once,
and the fault hits the first of them.  Only a stall keeps holding, so that the later jobs can overtake the held one.
"""

import time
from functools import partial

from mini_infra.testing.chaos.exploring.harness import TIMING, Harness, until
from mini_infra.testing.chaos.exploring.trials import Run
from mini_infra.testing.chaos.steps import Aim, Fault, Step

MORE_JOBS = 4
MORE_JOBS_MIN = 2
TRIES_PER_WORKER = 2  # another worker may take the jobs


def hit_in_a_batch(harness: Harness, run: Run, first_write: Step, step: Step) -> bool:
    """Inject the trial's fault at `step`, and return whether it has hit.  If not, `run.why_not` gets the reason."""
    fault = run.trial.fault
    supervisor = harness.supervisor

    # A job that an earlier trial has left behind should not meet a second fault.
    until(lambda: not harness.backlog() - harness.baseline, TIMING.idle_s)
    for _ in range(TRIES_PER_WORKER * len(harness.hosts.workers)):
        if not harness.hold(run, first_write, TIMING.recovery_s):
            break
        start = harness.mark()
        if fault is not Fault.STALL:
            supervisor.aim(Aim.at_next_job(step, fault, first_write))
        if _send_more_jobs(harness, run) < MORE_JOBS_MIN:
            supervisor.aim(None)
            supervisor.release()
            harness.finish(run.jobs)
            harness.settle(start)
            run.why_not = "`send` is too slow, or waits for its job"
            return False
        if fault is Fault.STALL:
            return True
        supervisor.release()
        is_hit = partial(harness.is_hit_since, start)
        harness.finish(run.jobs, is_hit)
        harness.settle(start, is_hit)
        supervisor.aim(None)
        if is_hit():
            return True
    run.why_not = "the step did not come for a second job"
    return False


def _send_more_jobs(harness: Harness, run: Run) -> int:
    """Send the jobs that pile up, and return how many of them were sent in time."""
    deadline = time.monotonic() + TIMING.batch_s
    more: list[int] = []
    while harness.wait_for_send(deadline - time.monotonic()) and len(more) < MORE_JOBS:
        more.append(harness.jobs.send())
    run.jobs += more
    time.sleep(TIMING.quiet_s)  # a client may prefetch them
    return len(harness.jobs.sent.intersection(more))
