"""The controls on the test itself.  Each verdict rests on `done`, so a wrong one could hide a loss, or invent one.

Each check raises Halted, with a sentence that says what to correct.
"""

import time

from mini_infra.testing.chaos.exploring.harness import TIMING, Halted, Harness, until

JOBS_WHILE_FROZEN = 2  # a blocking command that the server has already, such as BLMOVE, may finish the first
JOBS_WITHOUT_FAULT = 10


def check_that_done_needs_a_worker(harness: Harness) -> None:
    """Freeze the workers, and send a job, which `done` must not list."""
    jobs = harness.jobs
    harness.wait_for_send(TIMING.recovery_s)
    for _ in range(JOBS_WHILE_FROZEN):
        harness.supervisor.freeze(harness.hosts.workers, harness.job_timeout_s * 2)  # `done` may wait for a worker
        job = jobs.send()
        harness.wait_for_send(harness.job_timeout_s)
        harness.can_send_while_frozen = job in jobs.sent
        time.sleep(TIMING.quiet_s)
        has_answered = jobs.try_to_refresh()
        harness.is_done_checked = has_answered and harness.supervisor.is_holding()
        is_listed = harness.is_done_checked and job in jobs.effects
        if not is_listed:
            break
    harness.supervisor.release()
    if is_listed:
        raise Halted(
            f"`done` lists job {job}, which was sent while all workers were frozen.  "
            "It must list only the jobs that a worker has finished."
        )
    until(lambda: harness.has_ended(job), TIMING.recovery_s)


def check_that_done_keeps_jobs(harness: Harness) -> None:
    """Check that `done` still lists all that it has listed.  A job may be absent for a moment, while it runs again."""

    def dropped() -> set[int]:
        harness.refresh()
        return harness.jobs.finished - harness.jobs.effects.keys()

    until(lambda: not dropped(), harness.job_timeout_s)
    jobs = dropped()
    if jobs:
        raise Halted(
            f"`done` has listed job {min(jobs)}, and lists it no longer.  "
            "It must list all finished jobs each time.  If it does, something has undone the job's effect."
        )


def check_that_done_misses_no_job(harness: Harness) -> None:
    """Send a few jobs without a fault.  If one of them is missing too, a loss says nothing about its fault."""
    deadline = time.monotonic() + TIMING.probe_s
    for _ in range(JOBS_WITHOUT_FAULT):
        do_one_job(harness)
        if time.monotonic() > deadline:
            return


def do_one_job(harness: Harness) -> int:
    """Send a job without a fault, and return its number when it is done."""
    job = harness.jobs.send()
    until(lambda: harness.has_ended(job), harness.recovery_s)
    if not harness.jobs.effects[job]:
        raise Halted(why_no_job_is_done(harness))
    return job


def why_no_job_is_done(harness: Harness) -> str:
    """Return the message for a job that is missing without a fault, with all that may explain it."""
    jobs = harness.jobs
    lines = [f"Job {jobs.last} was not done, although there was no fault."]
    lines += [f"send({job}) has raised {error!r}" for job, error in list(jobs.errors.items())[-1:]]
    if jobs.last in jobs.sent:
        count = jobs.effects.total()
        lines.append(f"Check that `done` lists all finished jobs, and not only a first page.  It lists {count}.")
    for worker in harness.hosts.workers:
        if worker in harness.supervisor.state().unconnected:
            lines.append(f"{worker} has never connected.  It must use the URLs of via(), outside a container.")
        lines += [f"{worker} | {line}" for line in harness.supervisor.last_lines(worker)]
    return "\n".join(lines)
