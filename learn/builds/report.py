"""The report of a failure, which fits one screen."""

from textwrap import wrap

from lab.terminal import WIDTH, printable

from .cluster import Cluster
from .failure import Failure
from .output import Traceback

REPORT_LINES, DETAIL_LINES, OUTPUT_LINES, EVENTS_SHOWN = 19, 4, 3, 6


def details(cluster: Cluster, failure: Failure) -> dict[str, str]:
    """Return the lost write, the last events, and what the check has said."""
    found = {}
    if write := cluster.log.find_write(failure.write):
        found["write"] = f"at {write.time_s:.2f} s to {write.who}: {write.text}"
    events = ["...", *cluster.events[-EVENTS_SHOWN:]] if len(cluster.events) > EVENTS_SHOWN else cluster.events
    return {label: text for label, text in (found | {"before": ", ".join(events)} | failure.details).items() if text}


def tracebacks(cluster: Cluster) -> list[Traceback]:
    """Return the one traceback of each node that has any.  The likeliest cause comes first."""
    firsts = (min(node.output.tracebacks, key=Traceback.rank) for node in cluster.nodes if node.output.tracebacks)
    return sorted(firsts, key=Traceback.rank)


def report(cluster: Cluster, failure: Failure) -> str:
    """Return the broken rule and the details.  Then comes any node's traceback, or else the failed node's output."""
    heading, output = "", []
    if found := tracebacks(cluster):
        others = f" (and node {'+'.join(str(each.node) for each in found[1:])} later)" * (len(found) > 1)
        heading = f"Node {found[0].node} has printed a traceback at {found[0].time_s:.2f} s{others}:"
        output = wrap_output(found[0].lines)
    elif failure.node is not None:
        output = wrap_output(list(cluster.nodes[failure.node].output.last_lines))
        heading = f"Node {failure.node} has printed{':' if output else ' nothing.'}"
    # Shorten the details until the output has room.
    needed = len(output) if found else min(len(output), OUTPUT_LINES)
    for detail_lines in range(DETAIL_LINES, 0, -1):
        lines = [*wrap(f"Rule: {cluster.rule}", WIDTH), ""]
        for label, text in details(cluster, failure).items():
            lines += wrap(printable(text[:1000]), WIDTH, initial_indent=f"  {label:10}", subsequent_indent=" " * 12,
                          max_lines=detail_lines, break_on_hyphens=False)  # fmt: skip
        lines += ["", heading] if heading else []
        if len(lines) + needed <= REPORT_LINES:
            break
    return "\n".join(lines + output[-max(1, REPORT_LINES - len(lines)) :])


def wrap_output(lines: list[str]) -> list[str]:
    wrapped = (wrap(f"  {printable(line)}", WIDTH, subsequent_indent="    ", max_lines=2) for line in lines)
    return [part for parts in wrapped for part in parts]
