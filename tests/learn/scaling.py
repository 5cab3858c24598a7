"""Types chapter 8, and reads what its loads print.  `python -m tests.learn.scaling` draws the chapter's picture again.

A console block under `<!-- run: scaling -->` is read as in tests/manual/test_tours.py.  Where the chapter quotes a step,
`mini example scaling --step` makes that change.  The figures that the chapter shows for a load are only a sample.
"""

import re
import shutil
import subprocess
from collections import Counter
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

from lab import control
from mini_infra.learn.lessons.picture import Cell, Table
from mini_infra.learn.lessons.svg import as_svg
from tests.manual.readers import Learner, steps_of
from tests.manual.rig import FENCE, ROOT

CHAPTER = ROOT / "learn/8-scaling.md"
PICTURE = ROOT / "examples/scaling/steps.svg"
CHANGE = re.compile(r"quote: examples/scaling/steps/(\w+)-.+")
MACHINE = re.compile(
    r"^(\S+) +[█·]+ +(\d+)% busy +([\d.]+) ms an answer(?: +queries (\d+)| +workers (\d+)% held)?$", re.M
)
NEED_MANY_ANSWERS = ("5a", "5b", "6b", "10c")
"""The loads after these changes must count rare answers.  So on a slow computer, they go on for longer."""


class Report:
    """What one load has printed."""

    def __init__(self, text):
        self.text = text
        totals = re.match(r"rate +(\d+) a second \((\d+) answers", text)
        assert totals and "unknown" not in text, text
        self.rate, self.answers = map(int, totals.groups())
        self.medians_ms = {kind: int(ms) for kind, ms in re.findall(r"(?m)^(\w+) +median (\d+) ms", text)}
        complaints = re.findall(r"(\d+) ([^;]+)", re.search(r"(?m)^wrong +(.*)", text)[1])
        self.wrong = Counter({complaint: int(count) for count, complaint in complaints})
        self.machines = {row[0]: row[1:] for row in MACHINE.findall(text)}

    def column(self, index, kind):
        """Return a figure of each machine whose whole name matches the pattern `kind`."""
        return [float(row[index]) for name, row in self.machines.items() if re.fullmatch(kind, name)]

    def busy(self, kind):
        return self.column(0, kind)

    def web_ms(self):
        """Return the work of all web servers for an answer.  It is booked and not measured, so no computer changes it."""
        return sum(self.column(1, "web.*"))

    def queries(self, kind="db.*"):
        return self.column(2, kind)

    def queries_an_answer(self, kind="db.*"):
        return sum(self.queries(kind)) / self.answers

    def share(self, complaint):
        return self.wrong[complaint] / self.answers


class WikiLearner(Learner):
    """A reader of chapter 8.  `reports` has the loads that followed each change, by names such as "4a"."""

    needs_lab = False  # every address in the chapter comes from `mini port`, which fails without a lab

    def __init__(self, folder):
        super().__init__(folder)
        self.program("programs/redis-cli", f'exec {shutil.which("redis-cli")} --no-raw "$@"')  # as on a terminal
        self.folder = folder / "wiki"  # it must be empty, and `folder` has the programs
        self.folder.mkdir()
        self.step = "1"
        self.reports = {}

    def line_of(self, command):
        assert not re.search(r"localhost(?!:\$\(mini port )|-p (?!\$\(mini port )", command), "a port is not the lab's"
        return command.replace("localhost", "127.0.0.1")

    def change(self, step):
        self.follow(f"mini example scaling --step {step}", f"Step {step}, ...")
        self.step = step

    def type(self, command, comment, shown):
        if command.startswith("python load.py"):
            self.load(command, shown)
        elif command == "mini up -d":
            self.succeed("mini up -d --port page=0 --port lb=0 --port rabbit=0")
        elif shown == "...\n":
            self.succeed(command)
        else:
            super().type(command, comment, shown)

    def succeed(self, command):
        """Type a command whose output the chapter leaves out.  Only its exit code can show a failure."""
        where = {"cwd": self.folder, "env": self.environment, "stdin": subprocess.DEVNULL}
        ended = subprocess.run(self.words_of(command), **where, capture_output=True, text=True)
        assert ended.returncode == 0, f"$ {command}\n{ended.stdout}{ended.stderr}"

    def load(self, command, shown):
        if self.step in NEED_MANY_ANSWERS:
            command += " --turns 15"
        report = Report(self.shell(command))
        print(f"$ {command}   # after {self.step}\n{report.text}")
        assert Report(shown).machines.keys() <= report.machines.keys()
        self.reports.setdefault(self.step, []).append(report)

    def work_through(self, text):
        """Make the changes of a part of the chapter, and type its commands."""
        for fence in FENCE.finditer(text):
            if change := CHANGE.fullmatch(fence["mark"] or ""):
                self.change(change[1])
            elif fence["mark"] == "run: scaling":
                for step in steps_of(fence["body"]):
                    self.type(*step)

    def close(self):
        if control.is_held(self.folder / "data"):
            self.shell("mini down")


ROWS = {
    "1. one server": ("1", 0),
    "2. the database apart": ("2", 0),
    "3. three web servers": ("3b", 0),
    "4. two replicas": ("4a", 0),
    "4. faster web servers": ("4c", 0),
    "5. a cache": ("5b", 0),
    "6. far users": ("6a", 0),
    "6. ... with a CDN": ("6b", 0),
    "7. two far users, a second site": ("7a", 2),
    "8. photos": ("7c", 0),
    "8. ... with a queue": ("8a", 0),
    "9. only writes": ("8b", 0),
    "9. ... with three shards": ("9b", 1),
    "9. ... with a hot key": ("9b", 2),
    "10. a slow dependency": ("10a", 1),
    "10. ... with a timeout": ("10b", 0),
    "10. ... with a breaker": ("10c", 0),
    "five web servers": ("11", 0),
}
"""For each row of the picture, the change before its load, and which of the loads after that change it is."""
KINDS = {"web": "web.*", "primary": "db(-[bc])?", "replica": "db-(replica-.|east)"}
BOTTLENECK_PERCENT = 80


def picture_of(reports):
    """Return the table of all steps.  In each row, the busiest machine is red if it is nearly full."""
    rows = []
    for label, (step, index) in ROWS.items():
        report = reports[step][index]
        busiest = [max(report.busy(kind), default=None) for kind in KINDS.values()]
        red_from = max(BOTTLENECK_PERCENT, *report.busy("web.*|db.*"))
        cells = []
        for percent in busiest:
            if percent is None:
                cells.append("")
            else:
                colour = "red" if percent >= red_from else "none"
                cells.append(Cell(round(percent), colour))
        rows.append([label, report.rate, *cells])
    title = "Answers a second, and how busy the busiest machine of each kind was, in %"
    return Table(title, ["step", "rate", *KINDS], rows)


if __name__ == "__main__":
    with TemporaryDirectory() as folder, closing(WikiLearner(Path(folder))) as learner:
        learner.work_through(CHAPTER.read_text())
    PICTURE.write_text(as_svg(picture_of(learner.reports)))
