"""A copy of the source with a planted bug written into its files, as a reader would edit them."""

import os
import shutil
import subprocess
import sys

from chaos.planted import ROOT


def copy_source(folder):
    """Copy all packages but the tests into `folder`.  The bytecode comes along, so only edited files are compiled."""
    for marker in ROOT.glob("*/__init__.py"):
        if marker.parent.name != "tests":
            shutil.copytree(marker.parent, folder / marker.parent.name)


def write_changes(folder, changes):
    """Make the changes of a planted bug in a copy of the source."""
    # The last change of a file is made first, so that the earlier ones keep their positions.
    for start, end, wrong, path in sorted(map(_replacement, changes), reverse=True):
        file = folder / path.relative_to(ROOT)
        text = file.read_text()
        file.write_text(text[:start] + wrong + text[end:])


def _replacement(change):
    """Return where the changed text of a file starts and ends, what replaces it, and the file."""
    path, _, before, after = change.texts()
    start = _same_at_start(before, after)
    same_at_end = _same_at_start(before[start:][::-1], after[start:][::-1])
    return start, len(before) - same_at_end, after[start : len(after) - same_at_end], path


def _same_at_start(one, other):
    """Return with how many equal characters two texts begin."""
    differing = (index for index, (left, right) in enumerate(zip(one, other, strict=False)) if left != right)
    return next(differing, min(len(one), len(other)))


def run_mini(folder, words):
    """Run `mini` from the source in `folder`.  Standard error is part of the result's `stdout`."""
    return subprocess.run(
        [sys.executable, "-m", "cli.main", *words],
        cwd=folder,
        env=os.environ | {"PYTHONPATH": str(folder)},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
