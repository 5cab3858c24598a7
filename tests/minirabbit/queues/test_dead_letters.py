"""The headers of a dead letter, as RabbitMQ writes them, and the rule that ends a cycle."""

import pytest

from minirabbit.lost_letters import is_too_long
from minirabbit.message import Message, address_of
from minirabbit.queues import death_history
from minirabbit.queues.dead_letters import dead_letter_of, is_cycle
from minirabbit.queues.death_history import deaths_of, marked_as_published
from minirabbit.queues.letter_encoding import addressed
from minirabbit.versions import VERSIONS
from minirabbit.wire.properties import make_header, properties_of
from minirabbit.wire.types import Timestamp

NOW_MS = 1_700_000_000_123
NOW = Timestamp(1_700_000_000)


def a_message(**properties) -> Message:
    return Message(address_of("work", "jobs.mail"), make_header(4, **properties), b"body", persistent=True)


def die(message: Message, *deaths: tuple[str, str], key: str | None = None) -> Message:
    """Let a message die in these queues, for these reasons, one after the other."""
    for second, (queue, reason) in enumerate(deaths):
        message = dead_letter_of(message, queue, reason, NOW_MS + 1000 * second, "dead", key)
    return message


def headers(message: Message) -> dict:
    return properties_of(message.header).headers


def test_the_first_death_writes_a_whole_history():
    letter = die(a_message(headers={"own": 1}), ("jobs", "rejected"))
    assert headers(letter) == {
        "own": 1,
        "x-death": [
            {
                "count": 1,
                "reason": "rejected",
                "queue": "jobs",
                "time": NOW,
                "exchange": "work",
                "routing-keys": ["jobs.mail"],
            }
        ],
        "x-first-death-reason": "rejected",
        "x-first-death-queue": "jobs",
        "x-first-death-exchange": "work",
        "x-last-death-reason": "rejected",
        "x-last-death-queue": "jobs",
        "x-last-death-exchange": "work",
    }


def test_only_the_time_to_live_is_taken_from_the_properties():
    """With its time to live, the dead letter would expire again in the dead-letter queue."""
    letter = die(a_message(expiration="500", priority=3, delivery_mode=2, message_id="m"), ("jobs", "expired"))
    rest = properties_of(letter.header).present()
    death = rest.pop("headers")["x-death"][0]
    assert (death["original-expiration"], rest) == ("500", {"priority": 3, "delivery_mode": 2, "message_id": "m"})


def test_a_letter_shares_the_body_and_keeps_its_key():
    message = a_message()
    message.number = 7
    letter = die(message, ("jobs", "maxlen"))
    found = (letter.body, letter.persistent, letter.exchange, letter.routing_key, letter.number, letter.body_of)
    assert found == (b"body", True, "dead", "jobs.mail", 0, 7)


def test_a_second_death_shares_the_body_of_the_first_message():
    message = a_message()
    message.number = 7
    letter = die(message, ("jobs", "rejected"))
    letter.number = 8
    assert die(letter, ("retry", "expired")).body_of == 7


@pytest.mark.parametrize("key", ["failed", ""])
def test_a_new_key_replaces_all_keys(key):
    letter = die(a_message(headers={"CC": ["copy"]}), ("jobs", "rejected"), key=key)
    found = headers(letter)
    assert (letter.routing_key, "CC" in found) == (key, False)
    assert found["x-death"][0]["routing-keys"] == ["jobs.mail", "copy"]


def test_a_new_key_replaces_all_keys_of_a_held_letter_too():
    held = die(a_message(headers={"CC": ["copy"]}), ("jobs", "rejected"))
    letters = [addressed(held, "dead", key) for key in (None, "failed")]
    keys = [(letter.routing_key, headers(letter).get("CC")) for letter in letters]
    assert keys == [("jobs.mail", ["copy"]), ("failed", None)]


def test_deaths_in_one_queue_for_one_reason_are_counted_and_the_latest_comes_first():
    letter = die(a_message(), ("jobs", "rejected"), ("retry", "expired"), ("jobs", "rejected"), ("retry", "expired"))
    found = headers(letter)
    history = [(death["queue"], death["reason"], death["count"], death["time"] - NOW) for death in found["x-death"]]
    assert (history, found["x-first-death-queue"], found["x-last-death-queue"]) == (
        [("retry", "expired", 2, 1), ("jobs", "rejected", 2, 0)],
        "jobs",
        "retry",
    )


def test_a_further_death_does_not_change_the_history_of_the_earlier_letter():
    """Other queues may still hold that letter."""
    letter = die(a_message(), ("jobs", "rejected"))
    die(letter, ("jobs", "rejected"))
    assert [death["count"] for death in deaths_of(letter)] == [1]


@pytest.mark.parametrize("version", VERSIONS)
def test_the_count_goes_on_while_a_message_stays_in_the_broker(version):
    message = a_message()
    for _ in range(3):
        message = dead_letter_of(message, "jobs", "rejected", NOW_MS, "dead", version=VERSIONS[version])
    assert headers(message)["x-death"][0]["count"] == 3


@pytest.mark.parametrize(("version", "expected"), [("3.13", [1, 2, 3]), ("4.2", [1, 1, 1])])
def test_the_count_goes_on_when_a_client_publishes_a_dead_letter_again_but_not_in_rabbitmq_4(version, expected):
    message = a_message()
    counts = []
    for _ in range(3):
        found = headers(dead_letter_of(message, "jobs", "rejected", NOW_MS, "dead", version=VERSIONS[version]))
        counts.append(found["x-death"][0]["count"])
        message = a_message(headers=found)
        message.header = marked_as_published(message)
    assert counts == expected


def test_a_published_history_that_is_no_array_does_not_count():
    assert deaths_of(a_message(headers={"x-death": 7})) == []


def test_a_published_history_may_hold_anything():
    (death,) = headers(die(a_message(), ("jobs", "rejected")))["x-death"]
    history = [7, death | {"count": "many"}, death | {"count": 2**63 - 1}]
    found = headers(die(a_message(headers={"x-death": history}), ("jobs", "rejected")))
    assert found["x-death"] == history[2:]


def test_an_incomplete_history_does_not_count():
    forged = {"x-death": [{"queue": "jobs", "reason": "rejected", "count": 7}], "x-first-death-queue": "forged"}
    found = headers(die(a_message(headers=forged), ("jobs", "rejected")))
    assert (found["x-death"][0]["count"], len(found["x-death"]), found["x-first-death-queue"]) == (1, 1, "jobs")


def test_a_dead_letter_does_not_inherit_the_count_of_failed_deliveries():
    assert "x-delivery-count" not in headers(
        die(a_message(headers={"x-delivery-count": 3}), ("jobs", "delivery_limit"))
    )


class TestCycles:
    def test_a_message_does_not_expire_back_into_its_queue(self):
        assert is_cycle(deaths_of(die(a_message(), ("jobs", "expired"))), "jobs")

    def test_a_dead_letter_cycle_over_two_queues_is_ended(self):
        assert is_cycle(deaths_of(die(a_message(), ("one", "expired"), ("two", "maxlen"))), "one")

    def test_a_dead_letter_may_enter_a_queue_in_which_it_has_never_died(self):
        assert not is_cycle(deaths_of(die(a_message(), ("jobs", "expired"))), "other")

    def test_a_retry_loop_with_a_rejection_goes_on(self):
        """Work queue, rejected; waiting queue, expired; work queue again."""
        assert not is_cycle(deaths_of(die(a_message(), ("work", "rejected"), ("wait", "expired"))), "work")

    def test_a_rejection_before_a_cycle_does_not_keep_that_cycle_going(self):
        letter = die(a_message(), ("work", "rejected"), ("one", "expired"), ("two", "expired"))
        assert is_cycle(deaths_of(letter), "one")

    def test_an_incomplete_history_is_no_cycle(self):
        forged = {"x-death": [{"queue": "jobs", "reason": "expired", "count": 1}]}
        assert not is_cycle(deaths_of(a_message(headers=forged)), "jobs")


def test_the_routing_key_of_a_dead_letter_has_at_most_255_bytes():
    assert [is_too_long(key) for key in (None, "k" * 255, "ä" * 128)] == [False, False, True]


def test_the_cache_of_histories_is_bounded(monkeypatch):
    monkeypatch.setattr(death_history, "CACHED_HISTORIES_MAX", 3)
    monkeypatch.setattr(death_history, "_histories", {})
    for number in range(10):
        die(a_message(), (f"queue-{number}", "expired"))
    assert 0 < len(death_history._histories) <= 3


def test_deaths_are_counted_apart_by_their_queue_and_their_reason():
    deaths = headers(die(a_message(), ("jobs", "rejected"), ("jobs", "expired"), ("retry", "expired")))["x-death"]
    history = [(death["queue"], death["reason"], death["count"]) for death in deaths]
    assert history == [("retry", "expired", 1), ("jobs", "expired", 1), ("jobs", "rejected", 1)]
