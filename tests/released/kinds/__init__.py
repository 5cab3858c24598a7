"""The kinds of log entry and peer message that each part has, in this tree and in the last release.

NAME.py reads them from the tables of the source.  Its function `kinds` returns {kind: details}.  A detail is one word, such
as a version or a field.  The file must work with that release too, so it imports nothing from the tests.

kinds_COMMIT/NAME.txt has a line for each kind, and record.py writes it:

    message TimeoutNow: number=11 sender,to,term
"""

from importlib import import_module
from pathlib import Path

HERE = Path(__file__).parent
PARTS = sorted(path.stem for path in HERE.glob("*.py") if path.stem not in ("__init__", "record"))


def of_today(part):
    """Return the kinds of this tree, as {kind: set of details}."""
    return {kind: set(details) for kind, details in import_module(f"{__name__}.{part}").kinds().items()}


def recorded(part, commit):
    """Return the kinds of a release, as {kind: set of details}."""
    lines = (HERE.parent / f"kinds_{commit}/{part}.txt").read_text().splitlines()
    return {kind: set(details.split()) for kind, _, details in (line.partition(":") for line in lines)}


def lacking(these, those):
    """Return what `these` kinds have and `those` lack: "KIND" for a whole kind, and "KIND: DETAIL" for a detail."""
    details = [f"{kind}: {detail}" for kind in these if kind in those for detail in these[kind] - those[kind]]
    return sorted([*(these.keys() - those.keys()), *details])
