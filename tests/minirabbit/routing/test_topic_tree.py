"""Topic patterns: the trie beside the plain rule."""

import string

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from minirabbit.routing.bindings import Binding
from minirabbit.routing.topic_tree import Node, TopicMatcher
from minirabbit.routing.topics import PlainTopicMatcher, fits
from tests.minirabbit.routing.messages import PLAIN, NamedQueue
from tests.minirabbit.routing.rig import TOPIC, matching, tree_of


def split(key: str) -> list[str]:
    return key.split(".") if key else []


@pytest.mark.parametrize(
    ("key", "expected"),
    [
        ("", {"", "#", "#.#"}),
        ("a", {"a", "*", "#", "#.#", "a.#", "#.a"}),
        ("a.", {"a.", "#", "#.#", "a.*", "a.#", "*.*"}),
        (".", {".", "#", "#.#", "*.*"}),
        ("a.b", {"#", "#.#", "a.*", "a.#", "*.*"}),
        ("a*", {"a*", "*", "#", "#.#"}),
        ("a.b.a", {"#", "#.#", "a.#", "#.a"}),
    ],
)
def test_words_stars_and_hashes_match_as_rabbitmq_matches_them(key, expected):
    patterns = "", ".", "a", "a.", "a*", "*", "#", "#.#", "a.*", "a.#", "#.a", "*.*"
    assert matching(tree_of(*patterns), key) == expected
    assert {pattern for pattern in patterns if fits(split(pattern), split(key))} == expected


WORDS = st.lists(st.sampled_from(["a", "b", "", "*", "#"]), max_size=6).map(".".join)


@pytest.mark.parametrize("kind", [TopicMatcher, PlainTopicMatcher])
@settings(max_examples=50, deadline=None)
@given(patterns=st.sets(WORDS, max_size=12), removed=st.sets(WORDS), keys=st.lists(WORDS, min_size=1, max_size=4))
def test_a_matcher_finds_what_the_definition_finds(kind, patterns, removed, keys):
    tree = tree_of(*sorted(patterns), kind=kind)
    for pattern in sorted(patterns & removed):
        tree.remove(Binding(TOPIC, NamedQueue(pattern), pattern, {}))
    for key in keys:
        expected = {pattern for pattern in patterns - removed if fits(split(pattern), split(key))}
        assert matching(tree, key) == expected


@settings(max_examples=50, deadline=None)
@given(patterns=st.lists(WORDS, max_size=12))
def test_nothing_is_left_in_the_tree_when_all_bindings_are_removed(patterns):
    tree = tree_of(*patterns)
    for pattern in patterns:
        tree.remove(Binding(TOPIC, NamedQueue(pattern), pattern, {}))
    assert tree._root.empty


@pytest.mark.parametrize("kind", [TopicMatcher, PlainTopicMatcher])
def test_several_keys_find_each_destination_once(kind):
    matcher = tree_of("a.#", "b", kind=kind)
    assert [queue.name for queue in matcher.match(["a", "a.x", "b"], PLAIN)] == ["a.#", "b"]


@pytest.mark.parametrize("kind", [TopicMatcher, PlainTopicMatcher])
def test_a_destination_with_two_bindings_still_matches_when_one_is_removed(kind):
    matcher = tree_of("a.*", "a.*", kind=kind)
    matcher.remove(Binding(TOPIC, NamedQueue("a.*"), "a.*", {}))
    assert matching(matcher, "a.b") == {"a.*"}


def test_a_short_key_does_not_go_through_all_children_of_a_node():
    class Unlisted(dict):
        __iter__ = None

    tree = tree_of(*string.ascii_lowercase)
    tree._root.children = Unlisted(tree._root.children)
    assert matching(tree, "k") == {"k"}


def test_a_pattern_full_of_hashes_costs_no_more_than_nodes_times_words():
    """RabbitMQ tries all ways to share 120 words out among 60 hashes, which no computer finishes."""
    tree = tree_of(".".join(["#", "x"] * 60), ".".join(["#"] * 120))
    key = ".".join(string.ascii_lowercase[i % 26] for i in range(120))
    assert matching(tree, key) == {".".join(["#"] * 120)}


def test_a_key_visits_each_node_once_however_many_words_it_has(monkeypatch):
    pattern = ".".join(["#", "a"] * 60)
    tree = tree_of(pattern)
    visited, children_of = [], Node.children.__get__
    monkeypatch.setattr(Node, "children", property(lambda node: visited.append(node) or children_of(node)))
    assert matching(tree, ".".join(["a"] * 120)) == {pattern}
    assert len(visited) == len(set(visited)) == 121
