"""Programs that were written against a release find every module and name of it, and can call them as they did.

names.py has recorded each release in public_names/.  Never change those records.
"""

import subprocess
import sys
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path

import pytest

from tests.released.names import RECORDS, broken, parsed, record_of, syntax_of, takes_every_call
from tests.released.sources import COMMITS

HERE = Path(__file__).parent


@pytest.mark.smoke
def test_all_that_the_releases_offered_is_still_there():
    """This takes a process of its own, since other tests patch modules, and Kafka's structs change on first use."""
    command = [sys.executable, "-m", "tests.released.names", "check"]
    done = subprocess.run(command, cwd=HERE.parent.parent, capture_output=True, text=True)
    assert (done.stdout, done.returncode) == ("", 0), done.stdout + done.stderr


def test_each_release_has_a_record():
    assert {path.stem for path in RECORDS.glob("*.xz")} == COMMITS.keys()


def test_a_lost_name_and_a_changed_signature_are_reported():
    gone, changed = broken({"0.1.0": "serving.logs\n    LEVELS\n    stop_logging()\n    start_logging(level)\n"}, {})
    assert gone == "serving.logs.stop_logging is gone [0.1.0]"
    assert changed.startswith("serving.logs.start_logging took (level), and now takes (level, log_format")


RELEASED = """
from abc import ABC, abstractmethod
from dataclasses import dataclass, field
from typing import NamedTuple

def undocumented(key, count): ...
def _private(): ...

class Store(ABC):
    def __init__(self):
        self.size = 0
    def __len__(self): ...
    def flush(self): ...

class Point(NamedTuple):
    node: str

@dataclass
class Plan:
    rounds: list = field(init=False, default_factory=list)
    _story: tuple = ()
"""


@pytest.mark.parametrize(
    ("old", "new", "report"),
    [
        ("def undocumented(key, count): ...", "", "undocumented is gone"),
        ("key, count", "count, key", "undocumented took (key, count), and now takes (count, key)"),
        ("self.size = 0", "pass", "Store.size is gone"),
        ("def __len__(self): ...", "", "Store.__len__ is gone"),
        ("def flush", "@abstractmethod\n    def flush", "Store has the new abstract methods ['flush']"),
        ("node: str", "node: str; port: int = 0", "Point had the fields ('node',), and now has ('node', 'port')"),
        ("rounds", "turns", "Plan.rounds is gone"),
        ("class Store", "class Shop", "Store is gone"),
        ("def _private(): ...", "", None),
        ("_story", "story", None),
        ("self.size = 0", "pass\n    size = property(len)", None),
    ],
)
def test_an_edit_is_reported_if_it_could_break_a_program(old, new, report, tmp_path, monkeypatch):
    def install(text, file):
        file.write_text(text)
        module = module_from_spec(spec_from_file_location("serving.sample", file))
        monkeypatch.setitem(sys.modules, "serving.sample", module)
        module.__loader__.exec_module(module)
        syntax_of.cache_clear()

    install(RELEASED, tmp_path / "then.py")
    record = record_of(["serving.sample"])
    install(RELEASED.replace(old, new), tmp_path / "now.py")
    assert broken({"0.9.0": record}, {}) == ([f"serving.sample.{report} [0.9.0]"] if report else [])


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
def test_an_exception_excuses_only_what_it_says(line, checked, reported):
    exceptions = {(f"hashring.ring.{line.partition('(')[0]}", "0.1.0"): checked}
    assert len(broken({"0.1.0": f"hashring.ring\n    {line}\n"}, exceptions)) == reported


def test_an_exception_holds_only_for_its_release_and_must_be_needed():
    records = {"0.1.0": "hashring.ring\n    Ring\n", "0.2.0": "hashring.ring\n    Circle\n"}
    assert broken(records, {("hashring.ring.Circle", "0.1.0"): "nothing"}) == [
        "hashring.ring.Circle is gone [0.2.0]",
        "hashring.ring.Circle is listed, but does not differ [0.1.0]",
    ]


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
