"""Runs one trial: it injects the fault, and lets the workers recover.  supervisor.py acts when the step comes."""

import time
from collections import Counter

from mini_infra.testing.chaos.exploring.batches import hit_in_a_batch
from mini_infra.testing.chaos.exploring.harness import TIMING, TRIES, Halted, Harness, until
from mini_infra.testing.chaos.exploring.takeover import hit_beside_a_second_worker
from mini_infra.testing.chaos.exploring.trials import RESTARTING, WITH_SECOND_WORKER, Run
from mini_infra.testing.chaos.hosts import Verb
from mini_infra.testing.chaos.steps import Aim, Fault, Step

OUTPUT_LINES = 12


def run_trial(harness: Harness, run: Run) -> None:
    """Inject the fault, and let the workers recover.  Try again if a job of an earlier trial may have met the fault."""
    trial = run.trial
    before = harness.backlog()
    events = len(harness.supervisor.timeline())
    workers = [trial.host] if trial.step else harness.hosts.workers
    output = {worker: harness.supervisor.output_size(worker) for worker in workers}
    has_one_job = trial.step and not trial.batch_at and trial.fault not in WITH_SECOND_WORKER
    probes: list[int] = []
    try:
        for _ in range(TRIES):
            start = harness.mark()
            run.is_hit = _inject(harness, run)
            if not run.is_hit:
                break
            first_probe = len(run.jobs)
            _recover(harness, run, workers)
            probes += run.jobs[first_probe:]
            if trial.batch_at:
                harness.finish(run.jobs)
            has_earlier_jobs = bool(before - harness.baseline)
            if not (has_one_job and has_earlier_jobs and _was_disturbed(harness, start)):
                break
    finally:
        # Keep the evidence, also if the workers have not recovered.
        run.left = harness.backlog() - before
        run.may_have_left = bool(run.left)
        run.story = [sentence for _, sentence in harness.supervisor.timeline()[events:]][:3]
        for worker, position in output.items():
            lines = harness.supervisor.lines_from(worker, position)
            if len(lines) > OUTPUT_LINES:
                lines[OUTPUT_LINES // 2 : -OUTPUT_LINES // 2] = ["..."]
            run.story += [f"{worker} | {line}" for line in lines] or [f"{worker} has printed nothing."]
        if probes:
            run.story.append(f"The jobs from {probes[0]} on came after the fault, to see whether the work goes on.")


def _inject(harness: Harness, run: Run) -> bool:
    """Send jobs until the fault has hit, and end the fault.  Return False if it has not hit."""
    fault = run.trial.fault
    host = run.trial.host
    step = run.trial.step
    if fault is Fault.RESTART:
        harness.restart(harness.hosts.workers)
        return True
    if step is None:
        return host in harness.supervisor.state().used and _inject_outage(harness, run)
    if fault in WITH_SECOND_WORKER:
        return hit_beside_a_second_worker(harness, run, step)
    if run.trial.batch_at:
        is_hit = hit_in_a_batch(harness, run, run.trial.batch_at, step)
    else:
        is_hit = harness.send_until_hit(run, Aim(step, fault, TIMING.recovery_s))
    if is_hit and fault is Fault.STALL:
        time.sleep(TIMING.stall_s)
        if run.trial.batch_at:
            time.sleep(harness.job_s)  # the later jobs have only just begun
        harness.supervisor.crash(host)
        harness.supervisor.release()
    elif is_hit and fault is Fault.STOP:
        run.ended_in_kill = not harness.hosts.wait_for_exit(host)
        harness.supervisor.apply(host, Verb.START.value)
    return is_hit


def _inject_outage(harness: Harness, run: Run) -> bool:
    """Take a server away from the workers, and send a job meanwhile."""
    supervisor = harness.supervisor
    server = run.trial.host
    start = harness.mark()
    try:
        if harness.can_send_while_frozen:
            # A closed port would refuse `send` too.  So it closes after the job is sent, and no worker runs until then.
            supervisor.freeze(harness.hosts.workers, harness.recovery_s)
            supervisor.reset_connections(server)
            until(lambda: not supervisor.state().is_closing, TIMING.probe_s)
            run.jobs.append(harness.jobs.send())
            harness.wait_for_send(harness.job_timeout_s)
            supervisor.set_outage(server, True)
            supervisor.release()
        else:
            supervisor.set_outage(server, True)
            run.jobs.append(harness.jobs.send())
        time.sleep(max(TIMING.outage_s, harness.job_s * 1.5))  # a long job must reach its writes too
        harness.note_delivery(run, start)
    finally:
        supervisor.set_outage(server, False)
    return True


def _recover(harness: Harness, run: Run, workers: list[str]) -> None:
    """Probe until the workers do new jobs.  If only a restart helps one that has outlived the fault, it was stuck."""
    until(lambda: not harness.supervisor.state().is_closing, TIMING.probe_s)
    processes = harness.supervisor.state().running
    if harness.probe(run.jobs, workers):
        return
    was_restarted = run.trial.fault in RESTARTING
    running = harness.supervisor.state().running
    same = [name for name in workers if not was_restarted and running.get(name) == processes.get(name)]
    remedy = ", so the worker is restarted" if same else ""
    harness.say(f"No new job was done in {harness.recovery_s:.0f} s{remedy}")
    harness.restart(same)
    if not harness.probe(run.jobs, workers):
        raise Halted(
            f"No new job was done after the trial {run.trial.name!r}, not even by a restarted worker.  "
            "Either the fault blocks the workers for good, or `done` misses jobs."
        )
    run.is_stuck = bool(same)


def _was_disturbed(harness: Harness, start: int) -> bool:
    """Return whether the workers did something before the fault that the trial's own job does not explain."""
    handed: Counter[Step] = Counter()
    for seen in harness.since(start):
        if harness.idle.is_work(seen):
            steps = [step for step in harness.steps if step.matches(seen)]
            handed.update(step for step in steps if step.hands_job)
            if not steps or max(handed.values(), default=0) > 1:
                return True
        if seen.is_hit:
            break
    return False
