"""Which commands an outbox merges, when it is full, and what the loss of the other side ends."""

from itertools import count

import pytest

from minirabbit.cluster.commands import NodeDown
from minirabbit.cluster.outbox import END_OF_BATCH, FULL_BYTES, MARK_BYTES, PUBLISHES_MAX, RETURNS_MAX, Outbox
from minirabbit.message import Message
from minirabbit.queues.entry import ENTRY_BYTES

ROW = (b"address", b"header", b"body", True)
MESSAGE = Message(*ROW)


class Consumer(list):
    """A receiver that notes its events."""

    receive = list.append

    def cancelled(self):
        self.append("cancelled")


@pytest.fixture
def outbox():
    outbox = Outbox("b", count(1))
    outbox.is_open = True
    return outbox


def costing(size_bytes):
    """Return a message that counts with this size if it goes to one queue."""
    return Message(b"", b"header", bytes(size_bytes - len(b"header") - ENTRY_BYTES))


# -- neighbours -----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(("field", "other"), list(enumerate([b"elsewhere", b"other header", b"other body", False])))
def test_messages_to_the_same_queues_share_a_command_and_each_keeps_its_fields(outbox, field, other):
    rows = [ROW, (*ROW[:field], other, *ROW[field + 1 :]), ROW]
    for row in rows:
        outbox.publish((7,), Message(*row))
    assert outbox.take() == [("publish", 0, (7,), rows)]


@pytest.mark.parametrize("queues", [(8,), (7, 8)])
def test_messages_to_other_queues_share_no_command(outbox, queues):
    for each in ((7,), queues, (7,)):
        outbox.publish(each, MESSAGE)
    assert outbox.take() == [("publish", 0, each, [ROW]) for each in ((7,), queues, (7,))]


def test_each_publisher_gets_the_answer_for_its_own_message_among_messages_that_need_none(outbox):
    a, b, c = [], [], []
    for on_answer in (None, a.append, b.append, None, c.append):
        outbox.publish((7,), MESSAGE, on_answer)
    assert outbox.take() == [
        ("publish", ticket, (7,), [ROW] * copies) for ticket, copies in ((0, 1), (1, 2), (0, 1), (2, 1))
    ]
    outbox.receive([("answer", 2, (True,)), ("answer", 1, (False, True))])
    assert (a, b, c) == ([False], [True], [True])


@pytest.mark.parametrize(
    ("name", "sizes"),
    [("", [PUBLISHES_MAX, PUBLISHES_MAX, 1]), ("b", [2 * PUBLISHES_MAX + 1, 0, 0])],
    ids=["log", "home"],
)
def test_only_a_batch_for_the_log_ends_after_a_number_of_messages(outbox, name, sizes):
    outbox.name = name
    for _ in range(2 * PUBLISHES_MAX + 1):
        outbox.publish((7,), MESSAGE)
    assert [sum(len(each[3]) for each in outbox.take() if each[0] == "publish") for _ in sizes] == sizes


def test_a_message_does_not_join_another_kind_of_command_or_one_that_has_left(outbox):
    outbox.publish((7,), MESSAGE)
    left = outbox.take()
    outbox.publish((7,), MESSAGE)
    outbox.tell("close", (7,))
    outbox.publish((7,), MESSAGE)
    publish = ("publish", 0, (7,), [ROW])
    assert (left, outbox.take()) == ([publish], [publish, ("close", 0, (7,)), publish])


@pytest.mark.parametrize(("channel", "outcome"), [(2, "ack"), (1, "reject"), (1, "requeue"), (1, "lost")])
def test_settlements_share_a_command_only_if_channel_and_outcome_are_equal(outbox, channel, outcome):
    for settlement in ((1, "ack", 1), (1, "ack", 2), (channel, outcome, 3), (channel, outcome, 4), (1, "ack", 5)):
        outbox.settle(*settlement)
    assert outbox.take() == [
        ("settle", 0, 1, "ack", [1, 2]),
        ("settle", 0, channel, outcome, [3, 4]),
        ("settle", 0, 1, "ack", [5]),
    ]


def test_a_settlement_does_not_join_another_kind_of_command(outbox):
    outbox.tell("other", 1, "ack", [1])
    outbox.settle(1, "ack", 2)
    assert outbox.take() == [("other", 0, 1, "ack", [1]), ("settle", 0, 1, "ack", [2])]


# -- thresholds -----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("outcome", ["reject", "requeue", "lost"])
def test_a_batch_ends_after_so_many_returned_deliveries(outbox, outcome):
    deliveries = list(range(2 * RETURNS_MAX + 1))
    for delivery in deliveries:
        outbox.settle(1, outcome, delivery)
    assert [outbox.take() for _ in range(4)] == [
        [("settle", 0, 1, outcome, deliveries[:RETURNS_MAX]), END_OF_BATCH],
        [("settle", 0, 1, outcome, deliveries[RETURNS_MAX:-1]), END_OF_BATCH],
        [("settle", 0, 1, outcome, deliveries[-1:])],
        [],
    ]


def test_acks_do_not_end_a_batch(outbox):
    for delivery in range(RETURNS_MAX + 1):
        outbox.settle(1, "ack", delivery)
    assert outbox.take() == [("settle", 0, 1, "ack", list(range(RETURNS_MAX + 1)))]


@pytest.mark.parametrize(("excess", "marks"), [(-1, []), (0, [("close", 1, ())]), (1, [("close", 1, ())])])
def test_a_mark_follows_when_enough_bytes_were_published_and_a_body_counts_for_each_queue(outbox, excess, marks):
    outbox.publish((7, 8, 9), Message(b"", b"header", bytes(1000)))
    outbox.publish((7,), costing(MARK_BYTES + excess - len(b"header") - 3 * (1000 + ENTRY_BYTES)))
    assert outbox.take()[2:] == marks


def test_the_bytes_for_the_next_mark_are_counted_from_zero(outbox):
    for size_bytes in (MARK_BYTES + 5, MARK_BYTES - 1):
        outbox.publish((7,), costing(size_bytes))
    assert [command[0] for command in outbox.take()] == ["publish", "close", "publish"]


@pytest.mark.parametrize(("excess", "is_full"), [(-1, False), (0, True), (1, True)])
def test_an_outbox_is_full_in_each_round_until_its_oldest_mark_is_answered(outbox, excess, is_full):
    for _ in range(3):
        outbox.publish((7,), costing(MARK_BYTES))
        outbox.publish((7,), costing(FULL_BYTES - MARK_BYTES + excess))
        room = outbox.wait_for_room()
        assert (room is not None) == is_full
        first, second = (("answer", command[1], True) for command in outbox.take() if command[0] == "close")
        outbox.receive([first])
        assert (room is None or room.done, outbox.wait_for_room()) == (True, None)
        outbox.receive([second])


# -- events, and the loss of the other side -------------------------------------------------------------------------------


def test_an_event_reaches_only_the_one_who_waits_for_it_and_only_while_it_waits(outbox):
    one, other = outbox.consumers[1], outbox.consumers[2] = Consumer(), Consumer()
    answer = outbox.ask("count", 7)
    assert outbox.take() == [("count", 1, 7)]
    outbox.receive([("deliver", 1, "a"), ("answer", 1, "b"), ("cancelled", 1), ("deliver", 2, "c")] * 2)
    outbox.receive([("answer", 1, "late")])
    assert (one, other, answer.value) == ([("deliver", 1, "a"), "cancelled"], [("deliver", 2, "c")] * 2, "b")


def test_a_new_outbox_refuses_all_and_keeps_nothing():
    outbox, answers = Outbox("b", count(1)), []
    outbox.tell("pause", 1)
    outbox.publish((7,), MESSAGE)
    outbox.publish((7,), MESSAGE, answers.append)
    for delivery in range(RETURNS_MAX):
        outbox.settle(1, "requeue", delivery)
    assert (type(outbox.ask("count", 7).value), answers, outbox.commands) == (NodeDown, [False], [])


def test_each_loss_ends_all_that_was_expected_and_no_event_or_number_of_an_earlier_link_counts(outbox):
    late, numbers, error = [], [], NodeDown()
    for _ in range(3):
        outbox.is_open, consumer, confirms = True, Consumer(), []
        numbers += [outbox.number_of("channel"), outbox.number_of("channel")]
        outbox.consumers[number := next(outbox.numbers)] = consumer
        answer = outbox.ask("count", 7)
        outbox.publish((7,), MESSAGE, confirms.append)
        outbox.publish((7,), costing(FULL_BYTES), confirms.append)
        room = outbox.wait_for_room()
        outbox.receive(late)
        assert (answer.done, room.done, confirms, consumer) == (False, False, [], [])
        late += [("deliver", number), *(("answer", command[1], (True, True)) for command in outbox.commands)]
        outbox.close(error)
        outbox.receive(late)
        assert (answer.value, room.value, confirms, consumer) == (error, error, [error, error], ["cancelled"])
        assert (outbox.is_open, outbox.take(), outbox.wait_for_room()) == (False, [], None)
    assert numbers == [1, 1, 6, 6, 11, 11]
