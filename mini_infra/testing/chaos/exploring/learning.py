"""Finds the steps of the workers in what they send without faults.

Two runs are compared, with a restart between them.  What only one run shows is chance, and a name that differs between
them contains the id of a job or of a process.
"""

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

from mini_infra.testing.chaos.moments import When
from mini_infra.testing.chaos.steps import Outcome, Role, Sighting, Step, pattern_of

Backlog = Counter[tuple[str, str]]
"""How much work waits in each key, queue or group, by its server and its name."""


class Idle:
    """What the workers send without a job.  One that has just started, and one that has just worked, must both show it."""

    def __init__(self, after_start: Iterable[Sighting], after_jobs: Iterable[Sighting]) -> None:
        self._shown = _responses_in(after_start) & _responses_in(after_jobs)

    def add(self, long_after_jobs: Iterable[Sighting]) -> None:
        self._shown |= _responses_in(long_after_jobs)

    def outcomes(self, seen: Sighting) -> set[Outcome]:
        """Return the responses that an idle worker gets to the same request."""
        return {outcome for outcome in Outcome if (_identity(seen), outcome) in self._shown}

    def is_work(self, seen: Sighting) -> bool:
        """Return whether this is the response to a write, or one that hands over a job, and no idle worker gets it."""
        idle = self.outcomes(seen)
        if seen.when is When.BEFORE or seen.outcome in {*idle, Outcome.ERROR}:
            return False
        if seen.request.role is Role.READ and not idle:
            return False
        return seen.request.role is Role.WRITE or seen.outcome is Outcome.DATA


def _responses_in(sightings: Iterable[Sighting]) -> set[tuple[tuple[str, str, str], Outcome]]:
    return {(_identity(seen), seen.outcome) for seen in sightings if seen.when is When.AFTER}


def _identity(seen: Sighting) -> tuple[str, str, str]:
    return seen.worker, seen.server, seen.request.statement or seen.request.pattern


class Learned(NamedTuple):
    steps: list[Step]  # in the order of a job
    strays: list[str]  # the writes that only one run has shown


def learn(first: list[Sighting], second: list[Sighting], idle: Idle) -> Learned:
    """Return the steps that both runs show.  Each gets its key pattern as its name, if that is enough to find it."""
    runs = [list(filter(idle.is_work, run)) for run in (first, second)]
    names: dict[Sighting, str] = {}
    for precision in ("exact", "pattern", "general"):
        one, other = ({_named(seen, precision): seen for seen in run if seen not in names} for run in runs)
        common = one.keys() & other.keys()
        if precision == "exact":  # stage1 and stage2 have one pattern, and are two steps
            patterns = Counter({_named(seen, "exact"): _named(seen, "pattern") for seen in first + second}.values())
            common = {name for name in common if patterns[_named(one[name], "pattern")] > 1}
        unnamed = [seen for run in runs for seen in run if seen not in names]
        names |= {seen: name[2] for seen in unnamed if (name := _named(seen, precision)) in common}

    steps: dict[tuple[str, str, str], Step] = {}
    for seen in filter(names.__contains__, runs[1]):
        role = seen.request.role
        key = (seen.worker, seen.server, names[seen])
        outcomes = set(Outcome) - {Outcome.ERROR} - idle.outcomes(seen) if role is Role.WRITE else {Outcome.DATA}
        hands_job = role is not Role.WRITE or (bool(idle.outcomes(seen)) and seen.outcome is Outcome.DATA)
        steps.setdefault(key, Step(*key, frozenset(outcomes), hands_job, role is not Role.DELIVERY, seen.by_child))
    strays = {f"{seen.worker}: {seen.request.pattern}" for run in runs for seen in run if seen not in names}
    return Learned(list(steps.values()), sorted(strays))


def _named(seen: Sighting, precision: str) -> tuple[str, str, str]:
    return seen.worker, seen.server, getattr(seen.request, precision)


class Records:
    """The keys that grow without any fault, such as a list of finished jobs or a set of workers.  No work waits in them."""

    def __init__(self, after_first_run: Backlog, after_second_run: Backlog) -> None:
        grown = after_second_run - after_first_run
        self._keys = set(grown)
        self._patterns = {(server, pattern_of(name)) for server, name in grown.keys() - after_first_run.keys()}

    def without(self, backlog: Backlog) -> Backlog:
        def is_record(server: str, name: str) -> bool:
            return (server, name) in self._keys or (server, pattern_of(name)) in self._patterns

        return Counter({key: count for key, count in backlog.items() if not is_record(*key)})
