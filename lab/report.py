"""The report of a server chaos test: what it has lost, its verdict, its figures and its timeline.

With `--report` it is written as JSON, or as one HTML page that needs no other file.  The page holds the same JSON, and the
lab's own style sheets and timeline (dashboard/static).
"""

import json
import re
import tempfile
import time
from pathlib import Path
from typing import Any

from chaos import real
from chaos.frame import ChaosTest, Note, Report
from chaos.hangup import Hangup
from chaos.losses import headlines_of
from chaos.recording import Recording
from chaos.violations import story_of
from lab.events import Logs
from tooling.plurals import count_of

STATIC = Path(__file__).parent / "dashboard" / "static"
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
NO_END = "The chaos test has begun, and has not reported its end.  It still runs, or it was killed with SIGKILL."


def run_and_report(chaos_test: ChaosTest, file: Path | None, *, seed: int, note: Note, **options: Any) -> Report:
    """Run a chaos test as `real.run` does, and write its report to `file`, also if the chaos test breaks off.

    Raises HungUp after SIGHUP or SIGTERM.  By then the servers are stopped, and the temporary folder is deleted.
    """
    recording = Recording()

    def note_and_record(text: str) -> None:
        if text:
            recording.add("note", re.sub(r"^ *[\d.]+ s +", "", text))  # the timeline has its own times
        if not hangup.signal:  # the terminal may be gone
            note(text)

    def save(outcome: dict[str, Any], timeline: dict[str, Any]) -> None:
        if file is not None:
            about = {"drill": chaos_test.name, "doc": chaos_test.doc, "seed": seed, "options": options}
            write(file, {**about, **outcome, "timeline": timeline})

    with Hangup() as hangup, tempfile.TemporaryDirectory(prefix="mini-chaos-") as folder:
        # This report stays after SIGKILL.  It also shows before the chaos test whether the file can be written.
        save(unfinished(NO_END, 0), {"from": time.time(), "to": time.time(), "events": [], "rates": []})
        try:
            with recording:
                report = real.run_in(Path(folder), hangup.ends(chaos_test), seed=seed, note=note_and_record, **options)
            outcome = outcome_of(report, chaos_test.name)
            return report
        except BaseException as error:
            outcome = unfinished(str(error) or type(error).__name__, len(recording.losses))
            raise
        finally:
            save(outcome, timeline_of(recording, Path(folder)) if file else {})


def outcome_of(report: Report, name: str) -> dict[str, Any]:
    """Return the verdict of the finished chaos test `name`, with its losses, its figures and its violations."""
    losses = report.losses()
    headlines = headlines_of(losses, bool(report.violations)) if losses else []
    # A longer test may exist to count permitted losses.  A short one must have examined something that had to survive.
    examined = report.summary().guaranteed if name in (*real.SERVERS, *real.CLUSTERS) else losses
    if report.violations:
        verdict = "broken"
    elif examined and examined.why_inconclusive():
        verdict = "inconclusive"
    else:
        verdict = "kept"
    figures = {label: str(value) for label, value in report.rows().items()}
    outcome = {"headlines": headlines, "verdict": verdict, "figures": figures, "violations": list(report.violations)}
    return {**outcome, "summary": summary_of(report)}


def summary_of(report: Report) -> dict[str, Any]:
    """Return what the terminal shows at the end: the headlines about the guarantee, the figures, and a failure's story."""
    summary = report.summary()
    return {
        "headlines": headlines_of(summary.guaranteed, bool(report.violations)),
        "figures": summary.rows(),
        "story": story_of(report.violations, report.faults_by_round) if report.violations else [],
    }


def unfinished(why: str, lost: int) -> dict[str, Any]:
    """Return the outcome of a chaos test that has not ended.  `lost` counts the lost writes found so far."""
    text = (
        f"At least {count_of(lost, 'acknowledged writes were')} lost"
        if lost
        else "It is not known whether anything was lost"
    )
    headline = {"kind": "lost", "count": lost or None, "text": text}
    return {"headlines": [headline], "verdict": "unfinished", "figures": {}, "violations": [why]}


def timeline_of(recording: Recording, folder: Path) -> dict[str, Any]:
    """Return the timeline of a chaos test, with the events that its servers have logged in `folder`."""
    of_servers = [{**event._asdict(), "fault": False} for event in Logs(folder).new_events()]
    events = sorted(recording.events + of_servers, key=lambda event: event["time"])
    return {"from": recording.began, "to": recording.ended, "events": events, "rates": recording.rates()}


def write(file: Path, report: dict[str, Any]) -> None:
    """Write a report as JSON if the file's name ends in .json, and as an HTML page otherwise."""
    if file.suffix.lower() == ".json":
        file.write_text(json.dumps(report, indent=1) + "\n")
        return
    styles, scripts = ("\n".join((STATIC / name).read_text("utf-8") for name in names) for names in (STYLES, SCRIPTS))
    scripts = re.sub(r"(?m)^import .*\n", "", scripts)  # the modules become one
    data = json.dumps(report).replace("<", "\\u003c")  # so no text can end the element that holds it
    file.write_text(PAGE.format(styles=styles, scripts=scripts, data=data), "utf-8")
