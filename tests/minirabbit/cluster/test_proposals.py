"""An entry is sent again until this node has applied it."""

import pytest

from minirabbit.cluster.log_entries import ENTRY_HEADER
from minirabbit.cluster.proposals import Proposals


def entry(number, batch):
    return ENTRY_HEADER.pack(2, 77, number) + batch


@pytest.fixture
def sent():
    return []


@pytest.fixture
def proposals(sent):
    return Proposals(2, 77, sent.append)


def test_entries_are_numbered_without_gaps_even_after_all_were_applied(proposals, sent):
    proposals.propose([b"a", b"b"], 0)
    proposals.on_applied(1, 0)
    proposals.propose([b"c"], 0)
    assert sent == [entry(0, b"a"), entry(1, b"b"), entry(2, b"c")]


def test_two_open_entries_leave_no_room(proposals):
    rooms = []
    for _ in range(3):
        proposals.propose([b""], 0)
        rooms.append(proposals.has_room)
    for number in range(3):
        proposals.on_applied(number, 0)
        rooms.append(proposals.has_room)
    assert rooms == [True, False, False, False, True, True]


def test_each_new_leader_gets_only_the_entries_that_are_still_open(proposals, sent):
    proposals.propose([b"a", b"b", b"c"], 0)
    sent.clear()
    for applied in (0, 1, 0, 2):
        proposals.on_applied(applied, 0)
        proposals.send_again(0)
    assert sent == [entry(1, b"b"), entry(2, b"c"), entry(2, b"c"), entry(2, b"c")]


@pytest.mark.parametrize(("size_bytes", "wait_ms"), [(3999, 1000), (4000, 1001), (400_000, 1100)])
def test_entries_are_sent_again_each_second_and_large_ones_later(proposals, sent, size_bytes, wait_ms):
    proposals.propose([b"", bytes(size_bytes - 2 * ENTRY_HEADER.size)], 5000)
    counts = []
    for later_ms in (wait_ms - 1, wait_ms, 2 * wait_ms - 1, 2 * wait_ms):
        proposals.tick(5000 + later_ms)
        counts.append(len(sent))
    assert counts == [2, 4, 4, 6]


@pytest.mark.parametrize(
    ("event", "due_ms"),
    [
        (lambda proposals: proposals.on_applied(1, 500), 1500),
        (lambda proposals: proposals.on_applied(0, 500), 1000),
        (lambda proposals: proposals.propose([b"d"], 500), 1000),
    ],
    ids=["an open entry is applied", "an old entry is reported again", "a further entry is proposed"],
)
def test_only_progress_puts_off_the_next_attempt(proposals, sent, event, due_ms):
    proposals.propose([b"a", b"b", b"c"], 0)
    proposals.on_applied(0, 0)
    event(proposals)
    sent.clear()
    proposals.tick(due_ms - 1)
    assert sent == []
    proposals.tick(due_ms)
    assert entry(2, b"c") in sent
