"""The report of a failure, which fits one screen."""

from textwrap import wrap

from tooling.terminal import WIDTH, printable

from .run import Evidence

REPORT_LINES = 19
DETAIL_LINES = 4
OUTPUT_LINES = 3


def report(evidence: Evidence) -> str:
    """Return the broken rule and the details.  Then comes any node's traceback, or else the failed node's output."""
    heading, output = printed(evidence)
    needed = len(output) if evidence.tracebacks() else min(len(output), OUTPUT_LINES)
    # Shorten the details until the output has room.
    for detail_lines in range(DETAIL_LINES, 0, -1):
        lines = [*wrap(f"Rule: {evidence.rule}", WIDTH), ""]
        for label, text in evidence.details.items():
            lines += wrap(printable(text[:1000]), WIDTH, initial_indent=f"  {label:10}", subsequent_indent=" " * 12,
                          max_lines=detail_lines, break_on_hyphens=False)  # fmt: skip
        if heading:
            lines += ["", heading]
        if len(lines) + needed <= REPORT_LINES:
            break
    return "\n".join(lines + output[-max(1, REPORT_LINES - len(lines)) :])


def printed(evidence: Evidence) -> tuple[str, list[str]]:
    """Return a heading, and the printed lines that are most likely to show the cause."""
    if evidence.tracebacks():
        first, *others = evidence.tracebacks()
        heading = f"Node {first.node} has printed a traceback at {first.time_s:.2f} s"
        if others:
            heading += f" (and node {'+'.join(str(each.node) for each in others)} later)"
        return f"{heading}:", wrap_output(first.lines)
    if evidence.node is None:
        return "", []
    output = wrap_output(list(evidence.outputs[evidence.node].last_lines))
    return f"Node {evidence.node} has printed{':' if output else ' nothing.'}", output


def wrap_output(lines: list[str]) -> list[str]:
    wrapped = (wrap(f"  {printable(line)}", WIDTH, subsequent_indent="    ", max_lines=2) for line in lines)
    return [part for parts in wrapped for part in parts]
