"""How a chaos test tells a failure: it chooses the gravest violation, and puts it on the timeline beside its faults.

    An acknowledged record is lost.
      3.9 s  kafka-1 acknowledges the record          from the checker
      4.1 s  kill -9 kafka-1                          from timeline.py
      9.8 s  no broker has the record                 from the checker

A violation is the checker's exact text, which the verdicts of planted bugs and the JSON report use.  `with_story` adds
plain words to it.  A failed simulation tells the same story, but without the faults.
"""

from collections.abc import Sequence
from enum import IntEnum

from chaos import timeline
from chaos.timeline import Moment

NO_FAULT: Sequence[Moment] = ()
"""The `set_up_by` of a violation that needs no fault, such as a wrong route."""


class Severity(IntEnum):
    """The kinds of violations, the gravest first."""

    LOST = 1  # something that was acknowledged is gone
    DUPLICATED = 2  # something has happened twice, or is back after its removal
    WRONG = 3  # any other wrong result
    ERROR = 4  # a crash, a failed request or a timeout; also each violation without a story


class Violation(str):
    """The text of a violation, which also carries its story."""

    severity: Severity
    sentence: str
    moments: Sequence[Moment]
    set_up_by: Sequence[Moment] | None = None

    def __str__(self) -> str:
        """Return the violation itself, so that `str(Violated(violation))` keeps the story."""
        return self

    @property
    def story(self) -> list[str]:
        """The lines of the story, without faults.  The runner of a simulation keeps them in the result of the seed."""
        return story_of([self], faults_by_round=())


def with_story(
    text: str, severity: Severity, title: str, *moments: Moment, set_up_by: Sequence[Moment] | None = None
) -> Violation:
    """Return `text` with a story.

    title      a sentence that says what is wrong
    moments    the facts that contradict each other, such as what was acknowledged and what was found
    set_up_by  the moments in whose round the anomaly arose, if the checker knows them; the story shows that round's faults
    """
    violation = Violation(text)
    violation.severity = severity
    violation.sentence = title
    violation.moments = moments
    violation.set_up_by = set_up_by
    return violation


def found_now(text: str, severity: Severity, title: str, found: str) -> Violation:
    """Return `text` with a story whose only moment is the present one."""
    return with_story(text, severity, title, *timeline.present(found))


def join_violations(violations: Sequence[str], *details: str) -> Violation:
    """Return one text with a line for each violation and each detail.  Its story is that of the gravest violation."""
    text = "\n".join([*violations, *details])
    gravest = min(violations, key=severity_of)
    if isinstance(gravest, Violation):
        return with_story(text, gravest.severity, gravest.sentence, *gravest.moments, set_up_by=gravest.set_up_by)
    return with_story(text, Severity.ERROR, gravest)


def severity_of(violation: str) -> Severity:
    return violation.severity if isinstance(violation, Violation) else Severity.ERROR


def story_of(violations: Sequence[str], faults_by_round: Sequence[Sequence[Moment]]) -> list[str]:
    """Return the lines that tell the gravest violation.  Of equally grave ones, one that a fault explains is preferred."""
    severity = min(map(severity_of, violations))
    candidates = [each for each in violations if severity_of(each) is severity]
    explained = (each for each in candidates if _is_hit_by_a_fault(each, faults_by_round))
    gravest = next(explained, candidates[0])
    if not isinstance(gravest, Violation):
        return gravest.splitlines()
    moments = [*gravest.moments, *_faults_of(gravest, faults_by_round)]
    moments.sort(key=lambda moment: moment.at)
    return [gravest.sentence, *map(str, moments)]


def _faults_of(violation: Violation, faults_by_round: Sequence[Sequence[Moment]]) -> list[Moment]:
    """Return the faults that belong in the story of a violation."""
    if violation.set_up_by is not None:
        return _faults_around(violation.set_up_by, faults_by_round)
    # In a story of three or more moments, the fault that matters may come only before the last one.
    last_two = sorted(violation.moments)[-2:]
    faults = _faults_around(violation.moments, faults_by_round) + _faults_around(last_two, faults_by_round)
    return list(dict.fromkeys(faults))


def _is_hit_by_a_fault(violation: str, faults_by_round: Sequence[Sequence[Moment]]) -> bool:
    """Return whether a fault came between the first two moments of a violation."""
    if not isinstance(violation, Violation) or len(violation.moments) < 2:
        return False
    first, second, *_ = violation.moments
    return any(first.at <= fault.at <= second.at for faults in faults_by_round for fault in faults)


def _faults_around(moments: Sequence[Moment], faults_by_round: Sequence[Sequence[Moment]]) -> list[Moment]:
    """Return the faults of one round: the first that has a fault between `moments`, or else the last one before them."""
    if not moments:
        return []
    began = min(moment.at for moment in moments)
    found = max(moment.at for moment in moments)
    chosen: list[Moment] = []
    for faults in faults_by_round:
        chosen = [fault for fault in faults if fault.at <= found] or chosen
        if any(fault.at >= began for fault in chosen):
            break
    return chosen
