"""The page of a failure: the broken rule, the details, and the sections of the harness.  It has no script."""

from html import escape
from pathlib import Path

from tooling.terminal import printable

from .run import Evidence

DETAIL_MAX = 2000  # characters
FRAME = """<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>A failed run of mini build</title>
<style>{style}</style>
<main>
<h1>{rule}</h1>
<p>This rule was broken.  Beside this page is <a href="log.txt">the whole log</a>.</p>
<dl>{details}</dl>
{sections}
</main>
"""


def page(evidence: Evidence) -> str:
    """Return the text of run.html."""
    details = dict(evidence.details)
    for traceback in evidence.tracebacks():
        details[f"traceback of node {traceback.node}"] = "\n".join(traceback.lines)
    return FRAME.format(
        style=Path(__file__).with_suffix(".css").read_text(encoding="utf-8") + evidence.style,
        rule=as_html(evidence.rule),
        details="".join(f"<dt>{as_html(label)}<dd>{as_html(text[:DETAIL_MAX])}" for label, text in details.items()),
        sections="\n".join(evidence.sections),
    )


def as_html(text: str) -> str:
    """Return any text as harmless HTML."""
    return escape("\n".join(printable(line) for line in text.split("\n")))
