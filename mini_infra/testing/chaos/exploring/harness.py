"""What learning and the trials share: the jobs, what the relays have seen, the brokers' backlog, and ways to wait for them.

After each fault, *probes* are sent: new jobs, until one is done.  They show that the workers have recovered, and they
belong to the trial like the job that met the fault.
"""

import time
from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import dataclass
from itertools import dropwhile

from mini_infra.our_packages import our_module
from mini_infra.testing.chaos.exploring.jobs import Jobs
from mini_infra.testing.chaos.exploring.learning import Backlog, Idle, Records
from mini_infra.testing.chaos.exploring.trials import Run
from mini_infra.testing.chaos.hosts import Hosts
from mini_infra.testing.chaos.moments import When
from mini_infra.testing.chaos.steps import Aim, Fault, Sighting, Step


@dataclass
class Timing:
    idle_s: float = 6.0  # longer than the usual periods of heartbeats, polls and offset commits, which are up to 5 s
    stall_s: float = 7.0  # librdkafka commits within that time
    batch_s: float = 4.0  # at most, to send a batch; a longer hold would be a fault of its own
    takeover_s: float = 60.0  # longer than the session of a Kafka consumer, which is 45 s
    outage_s: float = 12.0  # longer than the usual retries of a client
    recovery_s: float = 40.0  # longer than the usual backoff, which grows to 30 s
    probe_s: float = 3.0  # between two probes, if the first is not done
    quiet_s: float = 0.3  # without work, before the next trial
    poll_s: float = 0.1


TIMING = Timing()
BROKERS = ("amqp", "kafka", "redis")
TRIES = 4


class Halted(Exception):
    """No further trial can be run.  The text says why."""


def until(condition: Callable[[], object], timeout_s: float) -> bool:
    """Return True as soon as `condition` is true, or False after the timeout."""
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() >= deadline:
            return False
        time.sleep(TIMING.poll_s)
    return True


class Harness:
    """The processes of one exploration.  `say` shows the progress."""

    def __init__(self, hosts: Hosts, jobs: Jobs, say: Callable[[str], None]) -> None:
        self.hosts = hosts
        self.supervisor = hosts.supervisor
        self.jobs = jobs
        self.say = say
        self._sightings: list[Sighting] = []

        # The runs without faults set these.
        self.steps: list[Step] = []
        self.idle = Idle([], [])
        self.records = Records(Counter(), Counter())
        self.baseline: Backlog = Counter()
        self.first_jobs = range(0)  # no trial has them: a worker may rightly miss what comes before it subscribes
        self.job_s = 0.0  # from the call of `send` until `done` lists the job
        self.bypasses: set[tuple[str, str]] = set()  # the worker and the address of each connection without a relay
        self.can_send_while_frozen = False
        self.is_done_checked = False

    @property
    def job_timeout_s(self) -> float:
        """The time within which a busy worker finishes its next job."""
        return TIMING.probe_s + self.job_s * 1.5

    @property
    def recovery_s(self) -> float:
        """The time within which a worker recovers, does the interrupted job again, and finishes a new one."""
        return TIMING.recovery_s + self.job_s * 2

    def send_until_hit(self, run: Run, aim: Aim) -> bool:
        """Send one job after the other until a fault has hit.  Return False if its step does not come."""
        start = self.mark()

        def is_hit() -> bool:
            return self.is_hit_since(start)

        self.supervisor.aim(aim)
        for _ in range(TRIES * len(self.hosts.workers)):
            sent_at = self.mark()
            run.jobs.append(self.jobs.send())
            until(lambda: is_hit() or self.has_ended(self.jobs.last, is_hit), self.recovery_s)
            self.settle(sent_at, is_hit)
            self.note_delivery(run, sent_at)
            if is_hit() or not self.has_ended(self.jobs.last):
                break
        self.supervisor.aim(None)
        return is_hit()

    def hold(self, run: Run, write: Step, limit_s: float) -> bool:
        """Hold a write of a new job until the supervisor's `release`.  Return False if the write does not come."""
        return self.send_until_hit(run, Aim(write, Fault.STALL, limit_s))

    def note_delivery(self, run: Run, sent_at: int) -> None:
        """Count the last job of a run as delivered, if a worker has been handed one since it was sent."""
        if any(step.hands_job for step in self.steps_since(sent_at)):
            run.delivered.add(run.jobs[-1])

    def probe(self, jobs: list[int], workers: Collection[str], give_up: Callable[[], bool] = bool) -> bool:
        """Add new jobs to `jobs` until one is done, and each of `workers` has worked.  Return False after the timeout."""
        start = sent_at = self.mark()
        probes: list[int] = []
        deadline = time.monotonic() + self.recovery_s
        expected = {step.worker for step in self.steps if step.worker in workers}

        def has_recovered() -> bool:
            self.refresh()
            worked = {step.worker for step in self.steps_since(start)}
            return any(self.jobs.effects[job] for job in probes) and worked >= expected

        is_catching_up = False  # another probe would only wait behind the earlier jobs
        while time.monotonic() < deadline and not give_up():
            if not self.jobs.is_sending and not is_catching_up:
                sent_at = self.mark()
                probes.append(self.jobs.send())
                jobs.append(probes[-1])
            finished = self.jobs.finished.union(probes)
            time.sleep(TIMING.poll_s)
            until(lambda: self.has_ended(self.jobs.last) or has_recovered(), self.job_timeout_s)
            if has_recovered():
                self.finish_the_queued(probes)
                self.settle(sent_at)
                return True
            is_catching_up = bool(self.jobs.finished - finished)
            if is_catching_up:
                deadline = time.monotonic() + self.recovery_s
        return False

    def finish_the_queued(self, jobs: list[int]) -> None:
        """Wait for those of `jobs` that were sent after a finished one.  The earlier ones may be lost."""
        self.finish(list(dropwhile(lambda job: job not in self.jobs.effects, jobs)))

    def finish(self, jobs: list[int], is_over: Callable[[], bool] = bool) -> None:
        """Wait for these jobs, as long as the workers finish one after the other."""
        missing = set(jobs)

        def has_moved_on() -> bool:
            self.refresh(is_over)
            return not missing.isdisjoint(self.jobs.effects)

        while missing and not is_over():
            if not until(lambda: is_over() or has_moved_on(), self.job_timeout_s):
                return
            missing.difference_update(self.jobs.effects)

    def wait_for_send(self, timeout_s: float) -> bool:
        """Return whether all calls of `send` have ended within the timeout."""
        return until(lambda: not self.jobs.is_sending, timeout_s)

    def settle(self, start: int, is_over: Callable[[], bool] = bool) -> None:
        """Wait until the last job has passed all steps, its offsets are committed, and the workers are quiet."""
        names = {(step.server, step.name) for step in self.steps}  # workers that share a queue have the same steps

        def has_passed_all() -> bool:
            return is_over() or names <= {(step.server, step.name) for step in self.steps_since(start)}

        until(has_passed_all, TIMING.idle_s)
        until(lambda: is_over() or not self.lag() - self.baseline, TIMING.idle_s * 2)
        if self.steps:
            until(lambda: is_over() or self.is_quiet(), TIMING.probe_s)

    def is_quiet(self) -> bool:
        """Watch the workers for a moment, and return whether they have done no work."""
        return not any(map(self.idle.is_work, self.watch(lambda: time.sleep(TIMING.quiet_s))))

    def restart(self, workers: Collection[str]) -> None:
        for worker in workers:
            self.supervisor.crash(worker)
        until(lambda: not self.supervisor.state().is_closing, TIMING.probe_s)

    # -- what the relays, the brokers and the test tell ---------------------------------------------------------------

    def mark(self) -> int:
        """Return the number of sightings so far."""
        self._sightings += self.supervisor.take_sightings()
        return len(self._sightings)

    def since(self, mark: int) -> list[Sighting]:
        return self._sightings[mark : self.mark()]

    def watch(self, action: Callable[[], object]) -> list[Sighting]:
        start = self.mark()
        action()
        return self.since(start)

    def is_hit_since(self, mark: int) -> bool:
        return any(seen.is_hit for seen in self.since(mark))

    def steps_since(self, mark: int) -> list[Step]:
        responses = {seen for seen in self.since(mark) if seen.when is When.AFTER}
        return [step for step in self.steps if any(map(step.matches, responses))]

    def has_ended(self, job: int, give_up: Callable[[], bool] = bool) -> bool:
        """Return whether a job is done, or its `send` has raised."""
        self.refresh(give_up)
        return bool(self.jobs.effects[job]) or job in self.jobs.errors

    def refresh(self, give_up: Callable[[], bool] = bool) -> None:
        """Ask `done` until it answers, or `give_up` is true.  It may need a worker or a relay that a fault has hit."""
        deadline = time.monotonic() + TIMING.recovery_s
        while not give_up():
            try:
                return self.jobs.refresh()
            except Exception as error:
                if time.monotonic() > deadline or isinstance(error, ValueError | TypeError):
                    raise
                time.sleep(TIMING.quiet_s)

    def lag(self) -> Backlog:
        return self.backlog(["kafka"])

    def backlog(self, protocols: Collection[str] = BROKERS) -> Backlog:
        """Return the work that waits in the brokers."""
        backlog: Backlog = Counter()
        for name, server in self.hosts.servers.items():
            if server.protocol in protocols:
                counts = our_module("mini_infra.testing.chaos.exploring.backlog").read(*server)
                backlog.update({(name, place): count for place, count in counts.items()})
        return self.records.without(backlog)
