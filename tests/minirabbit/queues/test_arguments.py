"""The x-arguments that are refused, with the texts that RabbitMQ 3.10.8 gave."""

import pytest

from minirabbit.errors import PreconditionFailed
from minirabbit.queues.arguments import check_consumer, check_declaration, check_equivalence
from minirabbit.queues.expiration import parse_expiration
from minirabbit.versions import DEFAULT_VERSION

REFUSED = {
    "x-queue-type='stream'": "{arg}: \"unsupported queue type 'stream'\"",
    "x-queue-type=5": "{arg}: {unacceptable_type,signedint}",
    "x-queue-type=None": "{arg}: {unacceptable_type,void}",
    "x-message-ttl='5'": '{arg}: "expected integer, got longstr"',
    "x-message-ttl=-1": "{arg}: {value_negative,-1}",
    "x-message-ttl=1.5": '{arg}: "expected integer, got double"',
    "x-message-ttl=True": '{arg}: "expected integer, got bool"',
    "x-message-ttl=315360000001": "{arg}: {value_too_large,315360000001}",
    "x-expires=0": "{arg}: {value_zero,0}",
    "x-expires=-5": "{arg}: {value_negative,-5}",
    "x-max-length=-1": "{arg}: {value_negative,-1}",
    "x-max-length=b'1'": '{arg}: "expected integer, got binary"',
    "x-max-priority=256": "{arg}: {max_value_exceeded,256}",
    "x-overflow='bad'": "{arg}: invalid_overflow",
    "x-overflow=1": "{arg}: {unacceptable_type,signedint}",
    "x-dead-letter-routing-key='a'": "{arg}: routing_key_but_no_dlx_defined",
    "x-dead-letter-routing-key=1": "{arg}: {unacceptable_type,signedint}",
    "x-single-active-consumer='true'": "{arg}: {unacceptable_type,longstr}",
    "x-queue-mode='bad'": "{arg}: \"unsupported queue mode 'bad'\"",
    "x-queue-version=3": "{arg}: \"unsupported queue version '3'\"",
    "x-queue-version=-2": "{arg}: {value_negative,-2}",
    "x-delivery-limit=3": "{arg} of queue type rabbit_classic_queue",
    "x-queue-leader-locator='client-local'": "{arg} of queue type rabbit_classic_queue",
    "x-max-age='1D'": "{arg} of queue type rabbit_classic_queue",
}
REFUSED_BY_QUORUM_QUEUES = {
    "x-max-priority=1": "{arg} of queue type rabbit_quorum_queue",
    "x-queue-mode='lazy'": "{arg} of queue type rabbit_quorum_queue",
    "x-dead-letter-strategy='bad'": "{arg}: invalid_dlx_strategy",
    "x-quorum-initial-group-size=0": "{arg}: {value_zero,0}",
    "x-queue-leader-locator='bad'": "{arg}: invalid_queue_locator_arg",
}


def refusal(arguments: dict, **settings) -> str:
    with pytest.raises(PreconditionFailed) as caught:
        check_declaration("jobs", "/", arguments, version=DEFAULT_VERSION, **settings)
    return caught.value.text


def argument(line: str) -> tuple[str, object]:
    """The name and the value in `x-max-length=-1`."""
    name, _, value = line.partition("=")
    return name, eval(value)


@pytest.mark.parametrize("line", REFUSED)
def test_a_classic_queue_refuses(line):
    name, value = argument(line)
    text = REFUSED[line].replace("{arg}", f"PRECONDITION_FAILED - invalid arg '{name}' for queue 'jobs' in vhost '/'")
    assert refusal({name: value}) == text


@pytest.mark.parametrize("line", REFUSED_BY_QUORUM_QUEUES)
def test_a_quorum_queue_refuses(line):
    name, value = argument(line)
    prefix = f"PRECONDITION_FAILED - invalid arg '{name}' for queue 'jobs' in vhost '/'"
    text = REFUSED_BY_QUORUM_QUEUES[line].replace("{arg}", prefix)
    assert refusal({"x-queue-type": "quorum", name: value}, durable=True) == text


@pytest.mark.parametrize(
    "settings, name",
    [
        ({"durable": False}, "non-durable"),
        ({"durable": True, "exclusive": True}, "exclusive-owner"),
        ({"durable": True, "auto_delete": True}, "auto-delete"),
    ],
)
def test_a_quorum_queue_is_durable_and_belongs_to_nobody(settings, name):
    text = refusal({"x-queue-type": "quorum"}, **settings)
    assert text == f"PRECONDITION_FAILED - invalid property '{name}' for queue 'jobs' in vhost '/'"


def test_a_dead_letter_exchange_that_is_no_text_has_a_refusal_of_its_own():
    assert refusal({"x-dead-letter-exchange": 1}) == (
        "PRECONDITION_FAILED - invalid type 'signedint' for arg 'x-dead-letter-exchange' in queue 'jobs' in vhost '/'"
    )


@pytest.mark.parametrize(
    "arguments",
    [
        {"x-message-ttl": 315_360_000_000, "x-max-priority": 0, "x-queue-mode": "lazy", "x-queue-version": 2},
        {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "", "x-overflow": "reject-publish-dlx"},
        {"x-ha-policy": "all", "x-anything": [1, 2], "x-queue-master-locator": 1, "own": None},
    ],
)
def test_what_rabbitmq_takes_is_taken(arguments):
    check_declaration("jobs", "/", arguments, version=DEFAULT_VERSION)


CURRENT = {"x-message-ttl": 5000, "x-max-length": 3, "x-dead-letter-exchange": "d", "x-single-active-consumer": False}


@pytest.mark.parametrize(
    "changes, text",
    [
        ({"x-message-ttl": 5001}, "'x-message-ttl' {queue}: received '5001' but current is '5000'"),
        (
            {"x-message-ttl": ...},
            "'x-message-ttl' {queue}: received none but current is the value '5000' of type 'signedint'",
        ),
        ({"x-dead-letter-exchange": "e"}, "'x-dead-letter-exchange' {queue}: received 'e' but current is 'd'"),
        (
            {"x-single-active-consumer": True},
            "'x-single-active-consumer' {queue}: received 'true' but current is 'false'",
        ),
        (
            {"x-queue-type": "quorum"},
            "'x-queue-type' {queue}: received the value 'quorum' of type 'longstr' but current is none",
        ),
        (
            {"x-message-ttl": 5001, "x-max-length": 5, "x-expires": 7},
            "'x-expires' {queue}: received the value '7' of type 'signedint' but current is none",
        ),
    ],
)
def test_a_second_declaration_with_another_value_is_refused(changes, text):
    received = {name: value for name, value in (CURRENT | changes).items() if value is not ...}
    with pytest.raises(PreconditionFailed) as caught:
        check_equivalence("jobs", "/", CURRENT, received)
    expected = "PRECONDITION_FAILED - inequivalent arg " + text.replace("{queue}", "for queue 'jobs' in vhost '/'")
    assert caught.value.text == expected


@pytest.mark.parametrize("changes", [{}, {"x-queue-type": "classic"}, {"x-own": 1}, {"x-delivery-limit": 2}])
def test_what_makes_no_difference_is_not_compared(changes):
    check_equivalence("jobs", "/", CURRENT, CURRENT | changes)


def test_a_consumer_may_have_a_priority_and_it_is_a_number():
    with pytest.raises(PreconditionFailed) as caught:
        check_consumer("jobs", "/", "classic", {"x-priority": "a"}, DEFAULT_VERSION)
    assert (check_consumer("jobs", "/", "classic", {"x-priority": -5}, DEFAULT_VERSION), caught.value.text) == (
        -5,
        "PRECONDITION_FAILED - invalid arg 'x-priority' for queue 'jobs' in vhost '/': \"expected integer, got longstr\"",
    )


@pytest.mark.parametrize(
    "text, fault",
    [
        ("a", "no_integer"),
        ("", "no_integer"),
        (" 5", "no_integer"),
        ("-1", "{value_negative,-1}"),
        ("315360000001", "{value_too_large,315360000001}"),
        ("1.5", '{leftover_string,".5"}'),
        ("5 ", '{leftover_string," "}'),
    ],
)
def test_an_expiration_that_is_no_time_is_refused(text, fault):
    with pytest.raises(PreconditionFailed) as caught:
        parse_expiration(text)
    assert caught.value.text == f"PRECONDITION_FAILED - invalid expiration '{text}': {fault}"


@pytest.mark.parametrize("text, milliseconds", [("0", 0), ("+5", 5), ("0005", 5)])
def test_an_expiration_is_a_number_written_as_text(text, milliseconds):
    assert parse_expiration(text) == milliseconds
