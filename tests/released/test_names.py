"""Programs that were written against a release find every module and name of it, and can call them as they did.

Each folder names_COMMIT/ was recorded from that release by names.py.  Never change its recorded files.
"""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.released.names import broken, parsed, takes_every_call
from tests.released.sources import COMMITS

HERE = Path(__file__).parent
RELEASES = [str(HERE / f"names_{commit}") for commit in COMMITS.values()]


@pytest.mark.smoke
def test_all_that_the_releases_offered_is_still_there():
    """This takes a process of its own, since other tests patch modules, and Kafka's structs change on first use."""
    command = [sys.executable, "-m", "tests.released.names", "check", *RELEASES]
    done = subprocess.run(command, cwd=HERE.parent.parent, capture_output=True, text=True)
    assert (done.stdout, done.returncode) == ("", 0), done.stderr


def test_a_lost_name_and_a_changed_signature_are_reported(tmp_path):
    (tmp_path / "serving.txt").write_text("serving.logs\n    LEVELS\n    stop_logging()\n    start_logging(level)\n")
    gone, changed = broken(tmp_path)
    assert gone == "serving.logs.stop_logging is gone"
    assert changed.startswith("serving.logs.start_logging(level) has become (level, log_format")


@pytest.mark.parametrize(
    ("line", "checked", "reported"),
    [
        ("Ring(points, weights)", "all", 1),
        ("Ring(points, weights)", "keywords", 0),
        ("Ring(members)", "keywords", 1),
        ("Ring(members)", "name", 0),
        ("Circle", "name", 1),
        ("Circle", "nothing", 0),
    ],
)
def test_an_exception_excuses_only_what_it_says(line, checked, reported, tmp_path):
    (tmp_path / "hashring.txt").write_text(f"hashring.ring\n    {line}\n")
    (tmp_path / "exceptions").write_text(f"# why\n\nhashring.ring.{line.partition('(')[0]}  {checked}\n")
    assert len(list(broken(tmp_path))) == reported


@pytest.mark.parametrize(
    ("then", "now", "fits"),
    [
        ("(a, b)", "(a, b, c=...)", True),
        ("(a, b)", "(a, b=..., *, c=...)", True),
        ("(a, /)", "(b)", True),
        ("(*, a, b)", "(b, a)", True),
        ("(a, b)", "(b, a)", False),
        ("(a, b)", "(a, b, c)", False),
        ("(a, b=...)", "(a, b)", False),
        ("(a, b=...)", "(a, c=..., b=...)", False),
        ("(a, b)", "(a, *, b)", False),
        ("(a)", "(a, /)", False),
        ("(a, *more)", "(a)", False),
        ("(a, *, b=...)", "(a)", False),
    ],
)
def test_a_signature_may_only_grow(then, now, fits):
    assert takes_every_call(parsed(then), parsed(now)) is fits
