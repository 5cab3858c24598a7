"""A topic exchange: each binding has a pattern, and a message goes to the bindings whose patterns fit its routing key.

A routing key is a list of words between dots.  In a pattern, `*` stands for exactly one word, and `#` for any number of
words, none included.

A `#` could end at any word.  So `fits` goes through the pattern with a set of counts: how many words of the key the pattern
can have matched so far.  It fits if it can match all of them.  For the key `stock.eu.bonds`:

    the pattern so far    counts
    (nothing)             {0}
    stock                 {1}          a word adds one to each count at which the key goes on with that word
    stock.#               {1, 2, 3}    `#` gives all counts from the lowest on
    stock.#.bonds         {3}          all three words are matched, so this pattern fits

Source: AMQP 0-9-1, section 3.1.3.3, "The Topic Exchange Type".
Next: topic_tree.py tries all patterns at once.  The broker uses that, unless `fast_paths = false`.
"""

from collections.abc import Collection, Sequence

from minirabbit.routing.bindings import Binding, Named
from minirabbit.routing.exchanges import Exchange
from minirabbit.routing.matchers import Destinations, RoutingProperties


def words_of(key: str) -> list[str]:
    """Return the words of a routing key or a pattern.  An empty key has no words; `a.` has two, the second one empty."""
    return key.split(".") if key else []


def fits(pattern: list[str], words: list[str]) -> bool:
    """Return whether a pattern matches the words of a key."""
    counts = {0}  # how many words of the key the pattern can have matched so far
    for part in pattern:
        next_counts: set[int] = set()
        for count in counts:
            if part == "#":
                next_counts.update(range(count, len(words) + 1))
            elif count < len(words) and part in ("*", words[count]):
                next_counts.add(count + 1)
        counts = next_counts
    return len(words) in counts


class PlainTopicMatcher[Q: Named]:
    """The bindings of one exchange, each of which leads to a *destination*: a queue (the type `Q`), or another exchange."""

    depends_only_on_key = True

    def __init__(self, exchange: Exchange) -> None:
        # `Destinations` is a dict that counts the bindings of each destination.
        self._destinations_of_pattern: dict[str, Destinations[Exchange | Q]] = {}

    def check(self, binding: Binding[Q]) -> None:
        """Accept the binding: any text is a pattern."""

    def add(self, binding: Binding[Q]) -> None:
        """Add a binding, in O(1)."""
        self._destinations_of_pattern.setdefault(binding.key, Destinations()).add(binding.destination)

    def remove(self, binding: Binding[Q]) -> None:
        """Remove a binding, in O(1)."""
        destinations = self._destinations_of_pattern[binding.key]
        destinations.remove(binding.destination)
        if not destinations:
            del self._destinations_of_pattern[binding.key]

    def match(self, keys: Sequence[str], properties: RoutingProperties) -> Collection[Exchange | Q]:
        """Return the destinations whose patterns fit one of the keys."""
        matched: dict[Exchange | Q, int] = {}
        for key in keys:
            words = words_of(key)
            for pattern, destinations in self._destinations_of_pattern.items():
                if fits(words_of(pattern), words):
                    matched.update(destinations)
        return matched
