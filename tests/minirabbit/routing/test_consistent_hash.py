"""Consistent hashing: shares by weight, and keys that stay where they are."""

from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from xxhash import xxh64_intdigest

from minirabbit.errors import PreconditionFailed
from minirabbit.routing.bindings import Binding
from minirabbit.routing.consistent_hash import HashMatcher, jump_hash
from minirabbit.routing.exchanges import Exchange
from tests.minirabbit.routing.messages import PLAIN, NamedQueue, RoutingProperties

KEYS = [f"user.{number}" for number in range(3000)]


class Ring:
    """A matcher, and short ways to change and ask it."""

    def __init__(self, weights: dict[str, int], **arguments: str) -> None:
        self.exchange = Exchange(
            "h", "x-consistent-hash", arguments={k.replace("_", "-"): v for k, v in arguments.items()}
        )
        self.matcher: HashMatcher[NamedQueue] = HashMatcher(self.exchange)
        for name, weight in weights.items():
            self.matcher.add(self.binding(name, weight))

    def binding(self, name: str, weight: int | str) -> Binding[NamedQueue]:
        return Binding(self.exchange, NamedQueue(name), str(weight), {})

    def places(self) -> dict[str, str]:
        return {key: self.place(key) for key in KEYS}

    def place(self, key: str, properties: RoutingProperties = PLAIN) -> str:
        (queue,) = self.matcher.match([key], properties)
        return queue.name


def moved(before: dict[str, str], after: dict[str, str]) -> set[tuple[str, str]]:
    """From where to where keys went."""
    return {(before[key], after[key]) for key in KEYS if before[key] != after[key]}


def test_each_queue_gets_its_share_by_weight():
    """RabbitMQ gave 988 and 2,012 of 3,000 keys to the weights 1 and 2."""
    shares = Counter(Ring({"a": 1, "b": 2}).places().values())
    assert abs(shares["a"] - 1000) < 80


def test_a_new_queue_takes_keys_and_moves_no_others():
    ring = Ring({"a": 1, "b": 2, "c": 1})
    before = ring.places()
    ring.matcher.add(ring.binding("d", 3))
    assert moved(before, ring.places()) == {("a", "d"), ("b", "d"), ("c", "d")}


def test_a_queue_that_goes_gives_its_keys_to_the_others():
    ring = Ring({"a": 1, "b": 2, "c": 1, "d": 3})
    before = ring.places()
    ring.matcher.remove(ring.matcher._bindings[NamedQueue("b")][0])
    assert moved(before, ring.places()) == {("b", "a"), ("b", "c"), ("b", "d")}


def test_a_queue_that_comes_back_gets_its_keys_back():
    ring = Ring({"a": 1, "b": 2, "c": 1, "d": 3})
    before = ring.places()
    ring.matcher.remove(ring.matcher._bindings[NamedQueue("b")][0])
    ring.matcher.add(ring.binding("b", 2))
    assert ring.places() == before


def test_a_row_of_gaps_is_closed_up():
    ring = Ring({str(number): 5 for number in range(100)})
    for number in range(99):
        ring.matcher.remove(ring.matcher._bindings[NamedQueue(str(number))][0])
    assert (set(ring.places().values()), ring.matcher.row.size) == ({"99"}, 10)


def owner_in(buckets: list[str | None], key: str) -> str:
    """Return the queue of a key, from a list with one entry for each bucket.  None is a gap."""
    value = xxh64_intdigest(key.encode())
    while (owner := buckets[jump_hash(value, len(buckets))]) is None:
        value = xxh64_intdigest(value.to_bytes(8, "little"))
    return owner


@pytest.mark.heavy
@settings(max_examples=50, deadline=None)
@given(weights=st.dictionaries(st.sampled_from("abcdefgh"), st.integers(1, 9), min_size=1), data=st.data())
def test_the_row_finds_what_a_list_of_all_buckets_finds(weights, data):
    ring = Ring(weights)
    buckets = [name for name, weight in weights.items() for _ in range(weight)]
    for name in data.draw(st.permutations(list(weights))):
        assert [ring.place(key) for key in KEYS[:50]] == [owner_in(buckets, key) for key in KEYS[:50]]
        ring.matcher.remove(ring.matcher._bindings[NamedQueue(name)][0])
        buckets = [None if owner == name else owner for owner in buckets]
        if 2 * buckets.count(None) > len(buckets):
            buckets = [owner for owner in buckets if owner]


def test_the_oldest_binding_of_a_queue_sets_its_weight():
    ring = Ring({"a": 1, "b": 1})
    before = ring.places()
    second = ring.binding("a", 50)
    ring.matcher.add(second)
    assert ring.places() == before
    ring.matcher.remove(ring.matcher._bindings[NamedQueue("a")][0])
    assert Counter(ring.places().values())["a"] > 2800


def test_an_exchange_without_bindings_matches_nothing():
    assert list(Ring({}).matcher.match(["a"], PLAIN)) == []


@pytest.mark.parametrize(
    ("arguments", "properties"),
    [
        ({"hash_header": "user"}, [RoutingProperties(headers={"user": key}) for key in KEYS]),
        ({"hash_property": "message_id"}, [RoutingProperties(message_id=key) for key in KEYS]),
        ({"hash_property": "correlation_id"}, [RoutingProperties(correlation_id=key) for key in KEYS]),
        ({"hash_property": "timestamp"}, [RoutingProperties(timestamp=number) for number in range(3000)]),
    ],
)
def test_a_header_or_a_property_can_decide_instead_of_the_routing_key(arguments, properties):
    ring = Ring({"a": 1, "b": 1}, **arguments)
    shares = Counter(ring.place("the same key", each) for each in properties)
    assert abs(shares["a"] - 1500) < 100
    assert not ring.matcher.depends_only_on_key


@pytest.mark.parametrize(
    ("key", "text"),
    [
        ("abc", 'The binding key must be an integer: <<"abc">>'),
        ("", "The binding key must be an integer: <<>>"),
        ("1.5", 'The binding key must be an integer: <<"1.5">>'),
        ("0", "The binding key must be greater than 0"),
        ("-3", "The binding key must be greater than 0"),
        ("1000001", "The binding key must not be greater than 1000000"),
    ],
)
def test_a_key_that_is_no_weight_is_refused(key, text):
    ring = Ring({})
    with pytest.raises(PreconditionFailed) as refused:
        ring.matcher.check(ring.binding("a", key))
    assert refused.value.explanation == text


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ({"hash_header": "a", "hash_property": "message_id"}, "hash-header and hash-property are mutually exclusive"),
        ({"hash_property": "priority"}, "Unsupported property: priority"),
    ],
)
def test_an_exchange_that_hashes_something_impossible_is_refused(arguments, text):
    with pytest.raises(PreconditionFailed) as refused:
        Ring({}, **arguments)
    assert refused.value.explanation == text
