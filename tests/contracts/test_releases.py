"""Nodes of the last release and of this tree run side by side, as they do during a rolling upgrade.

The quick tests compare the kinds of log entry and peer message with those that were recorded for the release.  The slow
tests run mixed clusters.  releases/NAME.py has the cases of a server, with the classes of releases/cases.py.
"""

import re
from fnmatch import fnmatchcase
from types import SimpleNamespace

import pytest

from kvstore.wire import peer
from minikafka.controller.image import APPLY
from minikafka.records.metadata import NoOpRecord
from miniredis.rdb import format as rdb_format
from raft.messages import MESSAGE_NUMBERS, HardState
from ratelimit.limit import VARIANTS
from tests.contracts.cases import Exempt
from tests.contracts.each_server import ROWS, declared, each_server
from tests.contracts.releases.cases import Guard
from tests.released import kinds
from tests.released.sources import COMMITS, LAST_RELEASE, Source, released, with_bug
from tests.waiting import until
from tooling.processes.child import ROOT, our_program

COMMIT = COMMITS[LAST_RELEASE]


def of_part(part, name):
    """Return what releases/PART.py has under `name`, or nothing if the part is exempt."""
    found = declared(SimpleNamespace(name=part), name, "releases")
    return {} if found is None or isinstance(found, Exempt) else found


def each(name):
    cases = {
        f"{row.name}: {title}": (row.name, case) for row in ROWS for title, case in of_part(row.name, name).items()
    }
    return pytest.mark.parametrize(("part", "case"), cases.values(), ids=cases)


def matches(kind, patterns):
    return any(fnmatchcase(kind, pattern) for pattern in patterns)


@each_server
def test_a_server_has_histories_kinds_and_a_planted_bug_or_a_reason_why_not(row):
    if not isinstance(declared(row, "HISTORIES", "releases"), Exempt):
        assert of_part(row.name, "HISTORIES"), f"tests/contracts/releases/{row.name}.py must declare HISTORIES"
        assert of_part(row.name, "PLANTED_BUGS"), f"tests/contracts/releases/{row.name}.py must declare PLANTED_BUGS"
        assert row.name in kinds.PARTS, f"tests/released/kinds/{row.name}.py must read the server's kinds"


# The kinds


RENAMED = {}
"""For a kind: {Python name in the release: today's}.  Only the positions are sent or stored, and those must stay."""


def with_todays_names(kind, details):
    names = RENAMED.get(kind, {})
    return {re.sub(r"\w+", lambda word: names.get(word[0], word[0]), detail) for detail in details}


def check_kinds(part, guards):
    today = kinds.of_today(part)
    then = {kind: with_todays_names(kind, details) for kind, details in kinds.recorded(part, COMMIT).items()}
    patterns = [pattern for guard in guards for pattern in guard.kinds]
    new, gone = kinds.lacking(today, then), kinds.lacking(then, today)
    faults = [f"{LAST_RELEASE} does not know `{kind}`" for kind in new if not matches(kind, patterns)]
    faults += [f"{LAST_RELEASE} may send `{kind}`, which is gone" for kind in gone if not matches(kind, patterns)]
    assert not faults, (
        f"{'; '.join(faults)}.  Write a new kind only when all nodes know it, and keep reading the old ones.  "
        f"Then name that version check in GUARDS of tests/contracts/releases/{part}.py."
    )
    needless = [pattern for pattern in patterns if not any(fnmatchcase(kind, pattern) for kind in new + gone)]
    assert not needless, f"{LAST_RELEASE} needs no guard for {needless}"


@pytest.mark.parametrize("part", kinds.PARTS)
def test_each_kind_that_differs_from_the_release_has_a_version_check(part):
    guards = of_part(part, "GUARDS")
    assert all(callable(guard.check) or isinstance(guard.check, property) for guard in guards)
    check_kinds(part, guards)


NEW_KINDS = {
    "raft": (MESSAGE_NUMBERS, HardState, 14, "message HardState"),
    "kafka": (APPLY, NoOpRecord, print, "metadata NoOpRecord"),
    "kv": (vars(peer), "SCAN", peer.Message("scan", peer.BULK, ""), "message scan"),
    "redis": (vars(rdb_format), "NEW_TYPE", 99, "snapshot types and opcodes: 99"),
    "ratelimit": (VARIANTS, "fixed_window", ("aligned", "burst"), "algorithm fixed_window: *:7"),
}
"""For a part: one of its tables, the key and the value of a new row, and a pattern for the kind that results."""


@pytest.mark.parametrize("part", NEW_KINDS)
def test_a_new_kind_fails_until_a_guard_names_it(part, monkeypatch):
    table, key, value, pattern = NEW_KINDS[part]
    monkeypatch.setitem(table, key, value)
    guards = list(of_part(part, "GUARDS"))
    with pytest.raises(AssertionError, match=f"does not know `{pattern.partition('*')[0]}.*GUARDS"):
        check_kinds(part, guards)
    check_kinds(part, [*guards, Guard((pattern,), print)])


def test_a_kind_with_another_number_fails(monkeypatch):
    monkeypatch.setitem(MESSAGE_NUMBERS, next(iter(MESSAGE_NUMBERS)), 14)
    with pytest.raises(AssertionError, match=r"not know `message RequestPreVote: number=14`.*number=1`, which is gone"):
        check_kinds("raft", [])


# Mixed clusters


def play(history, old, new, folder):
    """Run a history, and return the kinds that it has seen."""
    try:
        seen = history.run(old, new, folder)
    finally:
        for child in old.children + new.children:
            child.kill()
    assert all(any(child.pid for child in source.children) for source in (old, new)), "a release has not taken part"
    return set(seen or ())


@pytest.mark.processes
@each("HISTORIES")
def test_old_and_new_nodes_agree_and_lose_nothing(part, case, tmp_path, tmp_path_factory):
    seen = play(case, released(COMMIT, tmp_path_factory), Source(ROOT, varies_hashes=True), tmp_path)
    shared = kinds.of_today(part).keys() & kinds.recorded(part, COMMIT).keys()
    missed = sorted(kind for kind in shared - seen if matches(kind, case.covers) and not matches(kind, case.left_out))
    assert not missed, f"the history must also cause {missed}"


@pytest.mark.processes
@each("PLANTED_BUGS")
def test_a_history_fails_if_new_nodes_write_what_old_ones_misread(part, case, tmp_path, tmp_path_factory):
    old = released(COMMIT, tmp_path_factory)
    new = with_bug(case.changes, tmp_path_factory.mktemp("planted"))
    with pytest.raises(AssertionError, match=case.verdict):
        play(of_part(part, "HISTORIES")[case.history], old, new, tmp_path)


@pytest.mark.processes
def test_a_node_refuses_to_start_with_the_code_of_another_source(tmp_path, tmp_path_factory):
    old = released(COMMIT, tmp_path_factory)
    child = old.child("old", our_program("cli.main", "--version"), tmp_path / "log")
    child._env["PYTHONPATH"] = str(ROOT)
    child.start()
    until(lambda: not child.running)
    assert (child.exit_code, f"and not from {old.folder}" in child.last_lines()) == (1, True)
