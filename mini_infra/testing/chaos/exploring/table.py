"""The result of `explore()`, as a table with a paragraph for each kind of verdict that is no pass."""

import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import groupby

from mini_infra.testing.chaos.exploring.trials import AT_EACH_STEP, FAILING, INCONCLUSIVE, Finding, Trial, Verdict

CONTROL = re.compile(r"\x1b\[[0-9;]*m|[\x00-\x08\x0b-\x1f\x7f-\x9f]")
"""A worker's colours, and whatever else in its output or its keys would command the terminal."""


@dataclass
class Exploration:
    verdicts: dict[Trial, Verdict] = field(default_factory=dict)  # in the order of the table
    stories: dict[Trial, list[str]] = field(default_factory=dict)
    gaps: list[str] = field(default_factory=list)  # what else makes it inconclusive
    notes: list[str] = field(default_factory=list)
    not_covered: list[str] = field(default_factory=list)  # what the headline must not be taken to claim
    seconds: float = 0.0

    @property
    def has_failed(self) -> bool:
        return any(each.finding in FAILING for each in self.verdicts.values())

    @property
    def is_inconclusive(self) -> bool:
        return bool(self.gaps) or any(each.finding in INCONCLUSIVE for each in self.verdicts.values())

    def summary(self) -> str:
        counts = Counter(each.finding for each in self.verdicts.values())
        found = ", ".join(f"{counts[each]} {each.value}" for each in Finding if counts[each])
        summary = f"{found or 'no trial'} in {self.seconds:.0f} s"
        if self.not_covered:
            summary += f"; not covered: {', '.join(self.not_covered)}"
        return summary

    def text(self, command_for: Callable[[str], str]) -> str:
        """Return the whole report.  `command_for` returns the command that runs only the trial with some name."""
        paragraphs = [*self._tables(), self.gaps + self.notes]
        for findings in (FAILING, INCONCLUSIVE):
            paragraphs += [self._paragraph(trials, command_for) for trials in self._by_kind(findings)]
        return CONTROL.sub("", "\n\n".join("\n".join(lines) for lines in [[self.summary()], *paragraphs] if lines))

    def _by_kind(self, findings: Sequence[Finding]) -> list[list[Trial]]:
        """Return the trials with these findings, in groups that have the same finding and the same next step."""
        groups: dict[tuple[Finding, str], list[Trial]] = {}
        for trial, verdict in self.verdicts.items():
            if verdict.finding in findings:
                groups.setdefault((verdict.finding, verdict.advice), []).append(trial)
        return list(groups.values())

    def _paragraph(self, trials: list[Trial], command_for: Callable[[str], str]) -> list[str]:
        """Return the lines that explain the first trial of a group."""
        trial, *others = trials
        verdict = self.verdicts[trial]
        lines = [verdict.why, verdict.advice]
        if verdict.finding in FAILING:
            lines += self.stories.get(trial, [])
        if others:
            lines.append(f"The table has {len(others)} more of this kind.")
        lines.append(f"Repeat it: {command_for(trial.name)}")
        heading = f"{cell(verdict._replace(caveats=()))}: {trial.name}"
        return [_with_remarks(heading, verdict.caveats), *(f"  {line}" for line in lines if line)]

    def _tables(self) -> Iterator[list[str]]:
        """Yield a table of the steps of each worker, and then the other trials."""
        at_steps = [trial for trial in self.verdicts if trial.fault in AT_EACH_STEP and not trial.batch_at]
        for worker, trials in groupby(at_steps, key=lambda trial: trial.host):
            cells = {(trial.step_name, trial.fault): cell(self.verdicts[trial]) for trial in trials}
            faults = [fault for fault in AT_EACH_STEP if any(fault is other for _, other in cells)]
            steps = dict.fromkeys(step for step, _ in cells)
            rows = [[step, *(cells.get((step, fault), "-") for fault in faults)] for step in steps]
            yield _aligned([[worker, *faults], *rows])
        yield _aligned(
            [[_label(trial), cell(self.verdicts[trial])] for trial in self.verdicts if trial not in at_steps]
        )


def _label(trial: Trial) -> str:
    """Return the name of a trial, and its step if the name lacks it."""
    if trial.step and not trial.batch_at:
        return f"{trial.name} at {trial.step_name}"
    return trial.name


def cell(verdict: Verdict) -> str:
    """Return a verdict as the table shows it."""
    job = "" if verdict.job is None else f" job {verdict.job}"
    match verdict.finding:
        case Finding.NOT_TRIED:
            return _with_remarks(f"not tried: {verdict.why}", verdict.caveats)
        case Finding.ACCEPTED:
            return _with_remarks(f"{verdict.remark}{job}", ["accepted", *verdict.caveats])
        case Finding.OK if verdict.remark:
            return _with_remarks("ok", [verdict.remark, *verdict.caveats])
    return _with_remarks(f"{verdict.finding.value}{job}", verdict.caveats)


def _with_remarks(text: str, remarks: Sequence[str]) -> str:
    return f"{text} ({'; '.join(remarks)})" if remarks else text


def _aligned(rows: list[list[str]]) -> list[str]:
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return ["   ".join(map(str.ljust, row, widths, strict=False)).rstrip() for row in rows]
