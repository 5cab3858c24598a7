"""Headers exchanges: the index is compared with a twin that tries every binding."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from minirabbit.errors import PreconditionFailed
from minirabbit.routing.bindings import Binding
from minirabbit.routing.exchanges import Exchange
from minirabbit.routing.headers import HeadersMatcher
from tests.minirabbit.routing.messages import NamedQueue, RoutingProperties

HEADERS = Exchange("h", "headers")


def fits(arguments: dict[str, object], headers: dict[str, object]) -> bool:
    """The definition.  `==` alone would say that True is 1."""
    mode = arguments.get("x-match", "all")
    answers = [
        name in headers
        and (
            wanted is None or (wanted == headers[name] and isinstance(wanted, bool) == isinstance(headers[name], bool))
        )
        for name, wanted in arguments.items()
        if name != "x-match" and (mode.endswith("-with-x") or not name.startswith("x-"))
    ]
    return all(answers) if mode.startswith("all") else any(answers)


def matcher_of(*arguments: dict[str, object]) -> tuple[HeadersMatcher[NamedQueue], list[Binding[NamedQueue]]]:
    """A matcher with a binding for each of the arguments; its queue is called by their number."""
    matcher: HeadersMatcher[NamedQueue] = HeadersMatcher(HEADERS)
    bindings = [Binding(HEADERS, NamedQueue(str(number)), "", each) for number, each in enumerate(arguments)]
    for binding in bindings:
        matcher.check(binding)
        matcher.add(binding)
    return matcher, bindings


def matching(matcher: HeadersMatcher[NamedQueue], headers: dict[str, object]) -> list[int]:
    return sorted(int(queue.name) for queue in matcher.match([""], RoutingProperties(headers)))


VALUES = st.sampled_from([1, 2, 1.0, True, "1", "a", None])
NAMES = st.sampled_from(["k", "l", "x-k", "x-l"])
MODES = st.sampled_from([{}, *({"x-match": mode} for mode in ("all", "any", "all-with-x", "any-with-x"))])
ARGUMENTS = st.tuples(MODES, st.dictionaries(NAMES, VALUES, max_size=3)).map(lambda both: both[0] | both[1])


@pytest.mark.heavy
@settings(max_examples=50, deadline=None)
@given(
    bindings=st.lists(ARGUMENTS, max_size=8),
    removed=st.sets(st.integers(0, 7)),
    messages=st.lists(st.dictionaries(NAMES, VALUES, max_size=4), min_size=1, max_size=4),
)
def test_the_index_finds_what_the_definition_finds(bindings, removed, messages):
    matcher, added = matcher_of(*bindings)
    for number, binding in enumerate(added):
        if number in removed:
            matcher.remove(binding)
    for headers in messages:
        expected = [number for number, each in enumerate(bindings) if number not in removed and fits(each, headers)]
        assert matching(matcher, headers) == expected


def test_an_argument_without_a_value_asks_for_presence_only():
    matcher, _ = matcher_of({"k": None})
    assert [matching(matcher, headers) for headers in ({"k": "anything"}, {"k": None}, {"l": 1})] == [[0], [0], []]


def test_text_and_octets_are_equal_and_text_and_numbers_are_not():
    matcher, _ = matcher_of({"k": "1"})
    assert [matching(matcher, {"k": value}) for value in ("1", b"1", 1)] == [[0], [0], []]


@pytest.mark.parametrize(
    ("mode", "text"),
    [
        ("most", 'Invalid x-match field value <<"most">>; expected all, any, all-with-x, or any-with-x'),
        (5, "Invalid x-match field type signedint (value 5); expected longstr"),
    ],
)
def test_a_wrong_x_match_is_refused_with_rabbitmqs_text(mode, text):
    with pytest.raises(PreconditionFailed) as refused:
        matcher_of({"x-match": mode})
    assert refused.value.explanation == text
