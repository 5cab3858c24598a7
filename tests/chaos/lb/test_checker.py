"""The checker of the balancer's scenario, on made-up calls."""

from chaos.lb.checker import violations
from chaos.lb.clients import Call
from chaos.violations import story_of


def call(number, method, status, backend=""):
    return Call(number, "plain", method, 0, 0, began=1.0, ended=2.0, status=status, backend=backend, whole=True)


def test_the_story_of_a_duplicate_names_both_backends_that_received_it():
    found = list(violations([call(0, "POST", 200, "a")], ["seen 0 a", "seen 0 c"], []))
    assert story_of(found, [])[1:] == [
        "  1.0 s  a client sends POST /0, which must not be repeated; it reaches demo-3",
        "  2.0 s  the client gets 200 from demo-1, which has received it too",
    ]


def test_the_story_of_a_failure_says_that_the_request_was_safe_to_repeat():
    found = list(violations([call(0, "GET", 502)], ["seen 0 a"], []))
    assert story_of(found, [])[1:] == [
        "  1.0 s  a client sends GET /0, which is safe to repeat; it reaches demo-1",
        "  2.0 s  the client gets 502 from the balancer",
    ]


def test_the_calls_that_have_ended_are_judged_without_those_in_flight():
    assert list(violations([call(1, "POST", 200, "a")], ["seen 0 b", "seen 0 c", "seen 1 a"], [])) == []
