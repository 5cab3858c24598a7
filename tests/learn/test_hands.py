"""The console sessions of the chapters, typed word by word.  Each chapter starts a lab of its own, on free ports.

A session is a `console` block under `<!-- run: own lab -->`.  It is read as in tests/manual/test_tours.py.
"""

import re

import pytest

from lab import control
from tests.manual.readers import Learner
from tests.manual.rig import FENCE, ROOT

CHAPTERS = sorted(ROOT.glob("learn/[0-9]-*.md"))


def steps_of(chapter):
    """Return each command of a chapter's sessions with its comment and its output."""
    sessions = [fence["body"] for fence in FENCE.finditer(chapter.read_text()) if fence["mark"] == "run: own lab"]
    steps = [step.replace("\\\n", "").partition("\n") for step in re.split(r"^\$ ", "".join(sessions), flags=re.M)[1:]]
    return [(line.partition("  # ")[0].strip(), line.partition("  # ")[2], shown) for line, _, shown in steps]


@pytest.mark.processes
@pytest.mark.parametrize("chapter", list(filter(steps_of, CHAPTERS)), ids=lambda path: path.name)
def test_the_sessions_of_a_chapter_go_as_shown(chapter, tmp_path):
    learner = Learner(tmp_path)
    try:
        for step in steps_of(chapter):
            learner.type(*step)
        assert not control.is_held(tmp_path / "data"), "the last command is `mini down`"
    finally:
        learner.shell("mini down")
