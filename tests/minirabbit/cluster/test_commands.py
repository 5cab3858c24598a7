"""Commands and events come out of their batches as they went in."""

import pytest

from minirabbit.cluster.commands import BATCH_BYTES, DiskFull, NodeDown, QueueGone, batches, pack, unpack
from minirabbit.errors import AccessRefused, InternalError, NotImplemented_, PreconditionFailed


def command_of(size_bytes, letter):
    """Return a command whose encoding has exactly this size."""
    command = ("change", 0, letter * (size_bytes - 14))
    assert len(pack(command)) == size_bytes
    return command


@pytest.mark.parametrize(("excess", "lengths"), [(-1, [3, 2]), (0, [2, 3]), (1, [2, 3])])
def test_a_batch_is_closed_when_it_has_reached_its_size(excess, lengths):
    half = BATCH_BYTES // 2
    commands = [command_of(half, b"a"), command_of(half + excess, b"b"), *(("count", 0, queue) for queue in (1, 2, 3))]
    decoded = [unpack(batch) for batch in batches(commands)]
    assert ([len(batch) for batch in decoded], sum(decoded, ())) == (lengths, tuple(commands))


def test_each_batch_is_measured_anew_and_none_is_empty():
    sizes = {b"a": BATCH_BYTES, b"b": BATCH_BYTES - 1, b"c": BATCH_BYTES}
    a, b, c = (command_of(size_bytes, letter) for letter, size_bytes in sizes.items())
    assert [unpack(batch) for batch in batches([a, b, c])] == [(a,), (b, c)]
    assert list(batches([])) == []


@pytest.mark.parametrize(
    ("number", "kind"), list(enumerate([InternalError, AccessRefused, PreconditionFailed, QueueGone, NodeDown]))
)
def test_an_error_crosses_a_link_with_its_kind_and_its_text(number, kind):
    data = pack(kind("q\udcff"))
    assert data == b"\xd5%cq\xff" % number
    assert (type(unpack(data)), unpack(data).explanation) == (kind, "q\udcff")


def test_a_full_disk_crosses_a_link_as_an_error_that_earlier_releases_know():
    assert pack([True, DiskFull()]) == pack([True, NodeDown()])


def test_any_other_error_arrives_as_an_internal_one():
    assert type(unpack(pack(NotImplemented_("no")))) is InternalError


def test_a_name_that_is_no_utf_8_survives():
    assert unpack(pack(["q\udcff", b"\xff"])) == ("q\udcff", b"\xff")
