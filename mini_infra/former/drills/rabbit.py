"""What `lab.rabbit_chaos` offered beyond lab/faults/rabbit/real.py."""

from dataclasses import dataclass
from typing import cast

from lab.faults import frame
from lab.faults import real as stages
from lab.faults.frame import report_lines as report_lines
from lab.faults.rabbit import real as present
from lab.faults.rabbit.scenario import Plan, Report


@dataclass(frozen=True)
class Drill:
    name: str
    doc: str
    plan: Plan


DRILLS = {name: Drill(name, each.doc, each.plan) for name, each in present.DRILLS.items()}


def run(
    drill: Drill, *, rounds: int | None = None, seed: int = 1, real: bool = False, note: frame.Note = frame.quiet
) -> Report:
    chosen = frame.Drill(drill.name, drill.doc, present.play, drill.plan)
    return cast(Report, stages.run(chosen, seed=seed, note=note, rounds=rounds, real=real))
