"""The checker of RabbitMQ's scenario on made-up histories: it accepts what is allowed, and reports the rest."""

import pytest

from chaos.frame import Violated
from chaos.printing import headlines
from chaos.rabbit.checker import History, Windows
from chaos.rabbit.queues import QUEUES, ROUTES, TOPICS
from chaos.rabbit.records import Delivery, Message, Reader, Strike
from chaos.rabbit.scenario import Report
from chaos.timeline import Moment
from chaos.violations import story_of
from minirabbit.routing.topics import fits, words_of


class Story:
    """A history, told in steps of a tenth of a second.  Messages are confirmed unless the story says otherwise."""

    def __init__(self):
        self.history = History(Windows(power_failure=2.0))
        self.now = 0.0
        self.readers = {}

    def later(self, seconds=0.1):
        self.now += seconds
        return self.now

    def publish(self, route, answer="ack", persistent=True, priority=0, ttl_s=None):
        serial = len(self.history.messages) + 1
        message = Message(
            name=b"%d" % serial,
            stream="p",
            serial=serial,
            route=ROUTES[route],
            body=b"",
            persistent=persistent,
            priority=priority,
            ttl_s=ttl_s,
            incarnation=self.history.incarnation,
            sent_at=self.later(),
        )
        message.answer, message.answered_at = answer, self.later()
        self.history.messages[message.name] = message
        return message

    def reader(self, queue):
        key = queue, self.history.incarnation
        if key not in self.readers:
            alone = QUEUES[queue].readers in ("alone", "nobody")
            self.readers[key] = Reader(QUEUES[queue], self.history.incarnation, alone, 1, self.later())
            self.history.readers.append(self.readers[key])
        return self.readers[key]

    def deliver(self, message, queue, settled="", flagged=False, certain=True, returns=0, death=""):
        reader = self.reader(queue)
        delivery = Delivery(
            message=message,
            queue=QUEUES[queue],
            reader=reader,
            at=self.later(),
            asked_at=reader.asked_at(),
            sequence=int(self.now * 10),
            flagged=flagged,
            returns=returns,
            death=death,
        )
        self.history.deliver(delivery)
        if settled:
            reader.settle([delivery], settled, self.later())
        if settled and certain:
            reader.answered(int(self.later() * 10), self.now)
        return delivery

    def strike(self, how):
        self.history.strikes.append(Strike(how, self.later()))


def verdict(story):
    """Return the checker's complaint, if any, about the history that the function `story` builds."""
    told = Story()
    try:
        story(told)
        told.history.verify()
    except Violated as violated:
        return str(violated).splitlines()[0]
    return ""


# What a server may do


def read_in_order(story):
    messages = [story.publish("ranks") for _ in range(3)]
    for message in messages:
        story.deliver(message, "ranks", "ack")


def given_back_and_delivered_again(story):
    message = story.publish("trials")
    story.deliver(message, "trials", "requeue")
    story.deliver(message, "trials", "ack", flagged=True, returns=1)


def an_acknowledgement_that_a_power_failure_undid(story):
    message = story.publish("ranks")
    story.deliver(message, "ranks", "ack")
    story.strike("power_failure")
    story.deliver(message, "ranks", "ack", flagged=True)


def an_acknowledgement_that_a_kill_may_have_overtaken(story):
    message = story.publish("ranks")
    story.deliver(message, "ranks", "ack", certain=False)
    story.strike("kill")
    story.deliver(message, "ranks", "ack", flagged=True)


def a_transient_message_that_died_with_the_server(story):
    story.publish("ranks", persistent=False)
    story.strike("stop")


def a_message_without_an_answer_that_is_not_there(story):
    story.publish("ranks", answer="")


def a_dead_letter_in_both_queues(story):
    message = story.publish("fresh", ttl_s=0.1)
    story.later()
    for queue in ("dead", "archive"):
        story.deliver(message, queue, "ack", death="expired")


def a_more_urgent_message_first(story):
    slow, urgent = story.publish("ranks", priority=1), story.publish("ranks", priority=4)
    story.deliver(urgent, "ranks", "ack")
    story.deliver(slow, "ranks", "ack")


ALLOWED = (
    read_in_order,
    given_back_and_delivered_again,
    an_acknowledgement_that_a_power_failure_undid,
    an_acknowledgement_that_a_kill_may_have_overtaken,
    a_transient_message_that_died_with_the_server,
    a_message_without_an_answer_that_is_not_there,
    a_dead_letter_in_both_queues,
    a_more_urgent_message_first,
)


@pytest.mark.parametrize("story", ALLOWED, ids=lambda story: story.__name__)
def test_a_correct_history_has_no_violation(story):
    assert verdict(story) == ""


# What it may not


def a_confirmed_message_is_gone(story):
    story.publish("ranks")
    story.strike("power_failure")


def a_held_message_does_not_come_back(story):
    story.deliver(story.publish("ranks"), "ranks")


def a_dead_letter_is_in_one_of_two_queues(story):
    message = story.publish("fresh", ttl_s=0.1)
    story.later()
    story.deliver(message, "dead", "ack", death="expired")


def delivered_twice_as_if_it_were_new(story):
    message = story.publish("ranks")
    story.deliver(message, "ranks", "requeue")
    story.deliver(message, "ranks", "ack")


def recovered_as_if_it_were_new(story):
    message = story.publish("ranks")
    story.strike("kill")
    story.deliver(message, "ranks", "ack")


def never_read_and_yet_redelivered(story):
    message = story.publish("ranks")
    story.strike("stop")
    story.deliver(message, "ranks", "ack", flagged=True)


def an_acknowledged_message_reappears(story):
    message = story.publish("ranks")
    story.deliver(message, "ranks", "ack")
    story.later(3.0)
    story.strike("power_failure")
    story.deliver(message, "ranks", "ack", flagged=True)


def an_acknowledged_message_reappears_after_a_kill(story):
    message = story.publish("ranks")
    story.deliver(message, "ranks", "ack")
    story.strike("kill")
    story.deliver(message, "ranks", "ack", flagged=True)


def a_message_is_in_its_queue_and_in_that_for_dead_letters(story):
    message = story.publish("news")
    story.deliver(message, "jobs", "reject", certain=False)
    story.deliver(message, "dead", "ack", death="rejected")
    story.deliver(message, "jobs", "ack", flagged=True)


def a_later_message_comes_first(story):
    first, second = story.publish("ranks"), story.publish("ranks")
    story.deliver(second, "ranks", "ack")
    story.deliver(first, "ranks", "ack")


def what_was_given_back_goes_to_the_tail(story):
    first, second = story.publish("ranks"), story.publish("ranks")
    story.deliver(first, "ranks", "requeue")
    story.deliver(second, "ranks", "ack")
    story.deliver(first, "ranks", "ack", flagged=True)


def a_more_urgent_message_waits(story):
    slow = story.publish("ranks", priority=1)
    story.publish("ranks", priority=4)
    story.deliver(slow, "ranks", "ack")


def an_expired_message_is_delivered(story):
    message = story.publish("fresh", ttl_s=0.1)
    story.later(1.0)
    story.deliver(message, "fresh", "ack")


def a_message_expires_too_early(story):
    message = story.publish("fresh", ttl_s=30.0)
    story.deliver(message, "dead", "ack", death="expired")


def a_message_is_dead_lettered_before_its_limit(story):
    message = story.publish("trials")
    story.deliver(message, "trials", "requeue")
    story.deliver(message, "dead", "ack", death="delivery_limit")


def a_return_is_not_counted(story):
    message = story.publish("trials")
    story.deliver(message, "trials", "requeue")
    story.deliver(message, "trials", "ack", flagged=True)


def a_refused_message_is_delivered(story):
    story.deliver(story.publish("strict", answer="nack"), "strict", "ack")


def a_message_of_no_transaction_is_delivered(story):
    story.deliver(story.publish("ranks", answer="rollback"), "ranks", "ack")


def a_transient_message_outlives_the_server(story):
    message = story.publish("ranks", persistent=False)
    story.strike("stop")
    story.deliver(message, "ranks", "ack")


FORBIDDEN = {
    a_confirmed_message_is_gone: "b'1' is lost: it never came from 'ranks'",
    a_held_message_does_not_come_back: "b'1' is lost: it was never settled in 'ranks'",
    a_dead_letter_is_in_one_of_two_queues: "it came neither from 'fresh' nor, as a dead letter, from ['archive']",
    delivered_twice_as_if_it_were_new: "it was delivered before, and does not say `redelivered`",
    recovered_as_if_it_were_new: "it was recovered after a crash, and does not say `redelivered`",
    never_read_and_yet_redelivered: "nobody had read that queue, all stops were clean, and it says `redelivered`",
    an_acknowledged_message_reappears: "it had been settled there (ack)",
    an_acknowledged_message_reappears_after_a_kill: "it had been settled there (ack)",
    a_message_is_in_its_queue_and_in_that_for_dead_letters: "it is in two places",
    a_later_message_comes_first: "b'2' came before it",
    what_was_given_back_goes_to_the_tail: "it had been given back, and b'2' came before it all the same",
    a_more_urgent_message_waits: "b'2' waits, and has priority 4 over 1",
    an_expired_message_is_delivered: "its time to live had ended",
    a_message_expires_too_early: "s too early",
    a_message_is_dead_lettered_before_its_limit: "it was dead-lettered after 1 delivery, and the limit is 2",
    a_return_is_not_counted: "x-delivery-count is 0, after it was given back with 0",
    a_refused_message_is_delivered: "the queue had refused it",
    a_message_of_no_transaction_is_delivered: "its transaction was rolled back",
    a_transient_message_outlives_the_server: "a transient message outlived the server",
}


@pytest.mark.parametrize("story", FORBIDDEN, ids=lambda story: story.__name__)
def test_a_broken_guarantee_is_named(story):
    assert FORBIDDEN[story] in verdict(story)


@pytest.mark.parametrize(("pause_s", "clean", "is_lost"), [(0, False, False), (2, False, True), (0, True, True)])
def test_a_consumer_without_acks_may_take_a_message_with_it_just_after_it_has_hung_up(pause_s, clean, is_lost):
    def story(told):
        reader = told.reader("gifts")
        reader.ended_at, reader.clean = told.later(), clean
        told.later(pause_s)
        told.publish("gifts")

    assert ("it never came from 'gifts'" in verdict(story)) is is_lost


def test_a_transient_message_that_a_kill_has_taken_breaks_no_guarantee_but_is_counted_as_lost():
    story = Story()
    taken, kept = story.publish("ranks", persistent=False), story.publish("ranks")
    story.strike("kill")
    story.deliver(kept, "ranks", "ack", flagged=True)
    story.history.verify()
    assert story.history.lost == [taken]


# What a chaos test tells


def test_the_headline_counts_only_the_messages_that_had_to_survive():
    told = Story()
    persistent = told.publish("ranks")
    told.publish("ranks", persistent=False)
    told.strike("kill")
    told.deliver(persistent, "ranks", "ack", flagged=True)
    told.history.verify()
    report = Report(faults={"kill": 1})
    report.tally(told.history)
    assert headlines(report) == ["None lost: 0 of 1 message that had to survive"]
    assert report.summary().rows()["permitted"].startswith("1 lost, as RabbitMQ allows for transient messages")


def test_a_loss_is_told_rather_than_the_wrong_delivery_that_it_has_caused():
    told = Story()
    told.history.wrong_deliveries = []
    told.publish("ranks", priority=5)
    told.deliver(told.publish("ranks"), "ranks", "ack")
    told.history.read_at = 9.0
    with pytest.raises(Violated) as raised:
        told.history.verify()
    [overtaken] = told.history.wrong_deliveries
    assert story_of([overtaken, str(raised.value)], []) == [
        "A confirmed message is lost.",
        "  0.2 s  rabbit confirms the persistent message 1",
        "  9.0 s  all queues are empty, and the message never came out of 'ranks'",
    ]


def story_told(story, *faults):
    """Return the lines that tell the violation in the history that the function `story` builds."""
    told = Story()
    told.history.read_at = 9.0
    with pytest.raises(Violated) as raised:
        story(told)
        told.history.verify()
    return story_of([str(raised.value)], [[fault] for fault in faults])


def test_the_story_of_a_message_that_is_back_shows_its_ack():
    def story(told):
        message = told.publish("news")
        told.deliver(message, "jobs", "requeue")
        told.deliver(message, "jobs", "ack", flagged=True)
        told.strike("kill")
        told.history.wrong_deliveries = []
        for _ in range(3):
            told.deliver(message, "jobs", "requeue", flagged=True)
        raise Violated(told.history.wrong_deliveries[-1])

    assert story_told(story, Moment(1.0, "kill -9")) == [
        "A message is back after it had left its queue.",
        "  0.7 s  a consumer gets 1 from 'jobs', and acknowledges it",
        "  1.0 s  kill -9",
        "  1.8 s  the queue 'jobs' delivers it again",
    ]


def test_the_story_of_a_wrong_route_shows_the_key_and_the_pattern_and_no_fault():
    def story(told):
        told.deliver(told.publish("stock.eu"), "europe")

    assert story_told(story, Moment(0.3, "kill -9")) == [
        "A message was routed wrongly.",
        "  0.2 s  rabbit confirms the persistent message 1 with the key 'stock.eu'",
        "  0.4 s  the queue 'europe' (bound with 'stock.eu.*') delivers it",
    ]


def test_the_story_of_a_route_that_had_worked_shows_the_fault():
    def story(told):
        told.deliver(told.publish("stock.eu"), "stocks", "ack")
        told.strike("kill")
        told.deliver(told.publish("stock.eu"), "europe")

    assert story_told(story, Moment(0.7, "kill -9"))[:3] == [
        "A route that had worked does not work any more.",
        "  0.2 s  rabbit routes 1 with the key 'stock.eu' as it should",
        "  0.7 s  kill -9",
    ]


@pytest.mark.parametrize("is_also_lost_afterwards", [False, True])
def test_a_missing_dead_letter_is_named_and_shows_a_fault_only_if_it_needs_one(is_also_lost_afterwards):
    def story(told):
        told.publish("delay")
        told.history.first_fault_at = told.later()
        told.history.calm_at = told.later()
        if is_also_lost_afterwards:
            told.publish("delay")

    lines = story_told(story, Moment(0.3, "kill -9"))
    assert "should have become a dead letter in 'due' after its time to live of 1.5 s in 'delay'" in lines[-1]
    assert ("  0.3 s  kill -9" in lines) is not is_also_lost_afterwards


@pytest.mark.parametrize(("key", "queues"), TOPICS.items())
def test_the_queues_of_a_topic_are_those_whose_patterns_fit(key, queues):
    bound = [queue for queue in QUEUES.values() if queue.pattern]
    assert queues == tuple(queue.name for queue in bound if fits(words_of(queue.pattern), words_of(key)))
