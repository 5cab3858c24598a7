"""A matcher for topic patterns, and the queues that it finds."""

from minirabbit.routing.bindings import Binding
from minirabbit.routing.exchanges import Exchange
from minirabbit.routing.topic_tree import TopicMatcher
from tests.minirabbit.routing.messages import PLAIN, NamedQueue

TOPIC = Exchange("t", "topic")


def tree_of(*patterns: str, kind=TopicMatcher) -> TopicMatcher[NamedQueue]:
    """A matcher in which each pattern leads to a queue of the same name."""
    matcher: TopicMatcher[NamedQueue] = kind(TOPIC)
    for pattern in patterns:
        matcher.add(Binding(TOPIC, NamedQueue(pattern), pattern, {}))
    return matcher


def matching(matcher: TopicMatcher[NamedQueue], key: str) -> set[str]:
    return {queue.name for queue in matcher.match([key], PLAIN)}
