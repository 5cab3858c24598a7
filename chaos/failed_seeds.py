"""What `mini simulate` says about its failed seeds.

    Seed 2, violation: An acknowledged write is lost.     a story, as in a chaos test (violations.py)
      0.7 s  redis acknowledges SET a 1
      0.8 s  that client's keys are as they were before
    Seed 4, violation: key 17 was executed 2 times        the checker's sentence, if it has no story
    Seed 9 ends with an error:                            a crash, which keeps its traceback
    Traceback (most recent call last): ...
    5 more seeds failed.

`SeedResult.failure` has the checker's exact text, and the last packets of the trace.  Only `--replay` prints those.
"""

import re
from collections.abc import Sequence
from textwrap import shorten

from chaos.planted import error_of
from chaos.printing import wrapped
from simulation.runner import TRACE_HEADING, SeedResult
from tooling.plurals import count_of, listed
from tooling.terminal import printable

SEEDS_SHOWN = 3
LINES_SHOWN = 3
LINE_LENGTH_MAX = 400
CHECKERS_EXCEPTION = re.compile(r"[\w.]+\.(Violated|InvariantViolated|NotLinearizable|Fault): ")
UNHANDLED = "also unhandled: "
"""How `World.run` notes an exception that a server has let through.  That is a crash, whatever the checker has noticed."""

_QUOTED = r"'[^']*'|\"[^\"]*\""
_ITEM = rf"{_QUOTED}|-?\d+(?:\.\d+)?"
_MODULE_AND_EXCEPTION = re.compile(rf"^(?:{CHECKERS_EXCEPTION.pattern}|[\w.]+\.HostFailure: )")
_BYTES = re.compile(rf"(?<![^ (\[{{])b({_QUOTED})")  # b'key'
_EXCEPTION_WITH_TEXT = re.compile(rf"\b([A-Z]\w+)\((?:\d+, )?({_QUOTED})\)")  # OSError(5, 'text'), or without a number
_TOPIC_PARTITION = re.compile(r"\('([\w-]+)', (\d)\)")  # ('orders', 0)
_HOST_AND_PORT = re.compile(r"\('([\w.-]+)', (\d\d+)\)")  # ('n1', 5672)
_LIST_OR_SET = rf"[\[{{](?:(?:{_ITEM}), )*(?:{_ITEM})?[\]}}]"  # [1, 2]
_TUPLE = rf"\((?:(?:{_ITEM}), ?)+(?:{_ITEM})?\)"  # (1, 2) or (3,)
_COLLECTION = re.compile(rf"(?<!\S)(?<!, )(?:{_LIST_OR_SET}|{_TUPLE})")  # but none within another


def report_lines(failures: Sequence[SeedResult]) -> list[str]:
    """Return the lines for some failed seeds.  A traceback is long, so nothing but the count follows the first one."""
    lines = []
    not_shown = list(failures)
    crashes_last = sorted(failures[:SEEDS_SHOWN], key=lambda result: not violation_in(result.failure or ""))
    for result in crashes_last:
        not_shown.remove(result)
        failure = result.failure or ""
        if violation_in(failure):
            title, *further = story_lines(result)
            lines += [wrapped(line, indent=4) for line in (f"Seed {result.seed}, violation: {title}", *further)]
        else:
            lines += [f"Seed {result.seed} ends with an error:", failure.partition(TRACE_HEADING)[0].rstrip()]
            break
    if not_shown:
        lines.append(f"{count_of(len(not_shown), 'more seeds')} failed.")
    return lines


def violation_in(failure: str) -> str:
    """Return what the checker says in the failure of a seed, or "" if that is a crash."""
    error = error_of(failure)
    exception = CHECKERS_EXCEPTION.match(error)
    if exception is None or UNHANDLED in error:
        return ""
    return error[exception.end() :]


def story_lines(result: SeedResult) -> list[str]:
    """Return the sentences that tell a failed seed: its story, or else the first lines of its error."""
    error = error_of(result.failure or "")
    lines = _MODULE_AND_EXCEPTION.sub("", error).splitlines()
    if result.story:
        crashes = [line for line in lines if line.startswith(UNHANDLED)]
        lines = "\n".join([*result.story, *crashes[:1]]).splitlines()
    elif len(lines) > LINES_SHOWN:
        lines = [*lines[:LINES_SHOWN], "..."]
    return [_shortened(printable(_in_plain_notation(line))) for line in lines]


def _in_plain_notation(line: str) -> str:
    """Return a checker's sentence with its keys, lists and errors written as in English, and not as in Python."""
    line = _BYTES.sub(r"\1", line)
    line = line.replace(r"\x00", "/")  # it separates the parts of a key of kvstore
    line = _EXCEPTION_WITH_TEXT.sub(r"\1: \2", line)
    line = line.replace("Error()", "Error")
    line = _TOPIC_PARTITION.sub(r"\1-\2", line)
    line = _HOST_AND_PORT.sub(r"\1:\2", line)
    return _COLLECTION.sub(lambda found: listed(re.findall(_ITEM, found[0])) or "none", line)


def _shortened(line: str) -> str:
    """Return at most LINE_LENGTH_MAX characters of a line.  One that fits keeps the spaces that align its time."""
    return line if len(line) <= LINE_LENGTH_MAX else shorten(line, LINE_LENGTH_MAX, placeholder=" ...")
