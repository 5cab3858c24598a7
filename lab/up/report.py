"""The file of `mini chaos run --report`: a drill's verdict, figures and time line, as JSON or as one HTML page.

The page needs no other file.  It holds the same JSON, and the lab's own style sheets and time line (page/static).
"""

import json
import re
import tempfile
from pathlib import Path
from typing import Any

from lab.faults import real
from lab.faults.frame import Drill, Note, Report
from lab.faults.recording import Recording
from lab.up.events import Logs

STATIC = Path(__file__).parent / "page" / "static"
STYLES = ("base.css", "timeline.css", "report.css")
SCRIPTS = ("dom.js", "timeline.js", "report.js")
PAGE = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'unsafe-inline'">
<title>mini chaos</title>
<style>{styles}</style>
<body>
<script type="application/json" id="report">{data}</script>
<script type="module">{scripts}</script>
"""


def run_and_report(drill: Drill, file: Path, *, seed: int, note: Note, **options: Any) -> Report:
    """Run a drill as `real.run` does, and write its report to `file`, also if the drill breaks off."""
    file.write_text("")  # a file that cannot be written is noticed before the drill, and not after it
    recording = Recording()
    outcome: dict[str, Any]

    def note_and_record(text: str) -> None:
        recording.add("note", re.sub(r"^ *[\d.]+ s +", "", text))  # the time line has its own times
        note(text)

    with tempfile.TemporaryDirectory(prefix="mini-chaos-") as folder:
        try:
            with recording:
                report = real.run_in(Path(folder), drill, seed=seed, note=note_and_record, **options)
            figures = {label: str(value) for label, value in report.rows().items()}
            outcome = {"verdict": "broken" if report.violations else "kept", "figures": figures}
            outcome["violations"] = list(report.violations)
            return report
        except BaseException as error:
            outcome = {"verdict": "unfinished", "figures": {}, "violations": [str(error) or type(error).__name__]}
            raise
        finally:
            of_servers = [{**event._asdict(), "fault": False} for event in Logs(Path(folder)).new_events()]
            timeline = {
                "from": recording.began,
                "to": recording.ended,
                "events": sorted(recording.events + of_servers, key=lambda event: event["time"]),
                "rates": recording.rates(),
            }
            about = {"drill": drill.name, "doc": drill.doc, "seed": seed, "options": options}
            write(file, {**about, **outcome, "timeline": timeline})


def write(file: Path, report: dict[str, Any]) -> None:
    """Write a report as JSON if the file's name ends in .json, and as an HTML page otherwise."""
    if file.suffix.lower() == ".json":
        file.write_text(json.dumps(report, indent=1) + "\n")
        return
    styles, scripts = ("\n".join((STATIC / name).read_text("utf-8") for name in names) for names in (STYLES, SCRIPTS))
    scripts = re.sub(r"(?m)^import .*\n", "", scripts)  # the modules become one
    data = json.dumps(report).replace("<", "\\u003c")  # so no text can end the element that holds it
    file.write_text(PAGE.format(styles=styles, scripts=scripts, data=data), "utf-8")
