"""Publisher confirms: https://www.rabbitmq.com/docs/confirms."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from minirabbit.connections.confirms import Answer, Confirms


def ack(tag, multiple=False):
    return Answer(True, tag, multiple)


def nack(tag):
    return Answer(False, tag, False)


def test_one_ack_answers_all_that_is_safe():
    confirms = Confirms()
    for _ in range(5):
        confirms.accept()
    assert confirms.take() == [ack(5, multiple=True)]


def test_an_answer_is_given_once():
    confirms = Confirms()
    confirms.accept()
    assert (confirms.take(), confirms.take()) == ([ack(1)], [])


def test_an_ack_never_covers_a_publish_that_is_still_on_its_way_to_the_disk():
    """The example of the module's docstring."""
    confirms = Confirms()
    for persistent in (False, True, False, True, False, False):
        if persistent:
            confirms.wait_for(batch=7)
        else:
            confirms.accept()
    assert confirms.take() == [ack(1), ack(3), ack(5), ack(6)]
    confirms.on_durable(7)
    assert confirms.take() == [ack(4, multiple=True)]


def test_a_batch_confirms_itself_and_the_ones_before_it():
    confirms = Confirms()
    for batch in (3, 3, 4, 5):
        confirms.wait_for(batch)
    confirms.on_durable(4)
    assert (confirms.take(), confirms.waits, confirms.unconfirmed) == ([ack(3, multiple=True)], True, 1)


def test_only_the_first_publish_of_a_batch_has_to_ask_for_the_disk():
    confirms = Confirms()
    assert [confirms.wait_for(3), confirms.wait_for(3), confirms.wait_for(4)] == [True, False, True]


def test_an_ack_does_not_cover_what_a_queue_refused():
    confirms = Confirms()
    confirms.accept()
    confirms.accept()
    confirms.refuse()
    confirms.accept()
    assert confirms.take() == [nack(3), ack(2, multiple=True), ack(4)]


@pytest.mark.heavy
@settings(max_examples=200)
@given(st.lists(st.sampled_from(["accept", "refuse", "wait", "next batch", "durable", "take"]), max_size=40))
def test_each_publish_gets_exactly_the_answer_that_is_true_for_it(steps):
    """A client that settles all tags up to a `multiple` ack ends with the right answer for each of its publishes."""
    confirms, batch, durable = Confirms(), 1, 0
    truth: dict[int, object] = {}  # True, False, or the batch that it waits for
    client: dict[int, bool] = {}

    def answer():
        for accepted, tag, multiple in confirms.take():
            settled = [each for each in range(1, tag + 1) if each not in client] if multiple else [tag]
            for each in settled:
                assert each not in client
                client[each] = accepted

    for step in [*steps, "durable", "take"]:
        if step == "accept":
            confirms.accept()
            truth[len(truth) + 1] = True
        elif step == "refuse":
            confirms.refuse()
            truth[len(truth) + 1] = False
        elif step == "wait":
            confirms.wait_for(batch)
            truth[len(truth) + 1] = ("batch", batch)
        elif step == "next batch":
            batch += 1
        elif step == "durable":
            confirms.on_durable(batch)
            durable, batch = batch, batch + 1
        else:
            answer()
            expected = {tag: fate if isinstance(fate, bool) else True for tag, fate in truth.items()
                        if isinstance(fate, bool) or fate[1] <= durable}  # fmt: skip
            assert client == expected


def test_when_the_disk_is_full_all_that_waits_for_it_is_refused():
    confirms = Confirms()
    confirms.wait_for(1)
    confirms.accept()
    confirms.wait_for(2)
    confirms.give_up()
    assert (confirms.take(), confirms.waits, confirms.unconfirmed) == ([nack(1), nack(3), ack(2)], False, 0)
