"""The fast path of a topic exchange: a trie over the words of its patterns.

Read topics.py first.  Its `fits` is the rule for one pattern, and the trie applies that to all patterns in one walk.

Patterns that begin alike share the beginning of their path:

    stock.eu.*      -> a              (root)
    stock.eu.bonds  -> b              ├── stock
    stock.#         -> c              │   ├── eu
    #.bonds         -> d              │   │   ├── *        a
                                      │   │   └── bonds    b
                                      │   └── #            c
                                      └── #
                                          └── bonds        d

A key walks down the trie and visits each node at most once.  It takes along a set of counts: how many of its words the
pattern up to this node can match.  A pattern fits if it can match all words.  For the key `stock.eu.bonds`:

    (root)        {0}
    stock         {1}                 a word adds one to each count at which the key goes on with that word
    stock.eu      {2}
    stock.eu.*    {3}          fits   `*` adds one to each count
    stock.#       {1, 2, 3}    fits   `#` gives all counts from the lowest on

A set is an integer with one bit for each count, so a step costs about the same for a long key as for a short one.  RabbitMQ
follows each path on its own instead.  Where `#.#.#.#` meets a key of 60 words there are some 40,000 ways to divide the
words, and it tries them all.
"""

from collections.abc import Collection, Sequence

from minirabbit.routing.bindings import Binding, Named
from minirabbit.routing.exchanges import Exchange
from minirabbit.routing.matchers import Destinations, RoutingProperties
from minirabbit.routing.topics import words_of

NO_WORDS = 0b1
"""The set of counts {0}, as bits: no word of the key is matched yet."""


class Node[Q: Named]:
    """A node of the trie.

    children       by the word that follows
    one_word       the child for a `*` that follows
    any_words      the child for a `#` that follows
    destinations   of the patterns that end here
    """

    __slots__ = ("any_words", "children", "destinations", "one_word")

    def __init__(self) -> None:
        self.children: dict[str, Node[Q]] = {}
        self.one_word: Node[Q] | None = None
        self.any_words: Node[Q] | None = None
        self.destinations: Destinations[Exchange | Q] = Destinations()

    @property
    def empty(self) -> bool:
        """Whether no pattern needs this node."""
        return not (self.destinations or self.children or self.one_word or self.any_words)

    def get_child(self, word: str) -> Node[Q] | None:
        """Return the child for the next word of a pattern, or None."""
        if word == "*":
            return self.one_word
        if word == "#":
            return self.any_words
        return self.children.get(word)

    def get_or_add_child(self, word: str) -> Node[Q]:
        """Return the child for the next word of a pattern; create it if there is none."""
        if word == "*":
            self.one_word = self.one_word or Node()
            return self.one_word
        if word == "#":
            self.any_words = self.any_words or Node()
            return self.any_words
        child = self.children.get(word)
        if child is None:
            child = Node()
            self.children[word] = child
        return child

    def remove_child(self, word: str) -> None:
        """Remove the child for the next word of a pattern."""
        if word == "*":
            self.one_word = None
        elif word == "#":
            self.any_words = None
        else:
            del self.children[word]


class TopicMatcher[Q: Named]:
    """A binding matches if its key, read as a pattern, fits the routing key."""

    depends_only_on_key = True

    def __init__(self, exchange: Exchange) -> None:
        self._root: Node[Q] = Node()

    def check(self, binding: Binding[Q]) -> None:
        """Accept the binding: any text is a pattern."""

    def add(self, binding: Binding[Q]) -> None:
        """Add a binding, in O(words of its pattern)."""
        node = self._root
        for word in words_of(binding.key):
            node = node.get_or_add_child(word)
        node.destinations.add(binding.destination)

    def remove(self, binding: Binding[Q]) -> None:
        """Remove a binding, in O(words of its pattern), with the nodes that no other pattern needs."""
        node = self._root
        path = []  # each node on the way, with the word that leads on from it
        for word in words_of(binding.key):
            path.append((node, word))
            child = node.get_child(word)
            assert child is not None, "the binding was added"
            node = child
        node.destinations.remove(binding.destination)

        # Walk back towards the root, and remove the nodes that are empty now.
        for parent, word in reversed(path):
            if not node.empty:
                break
            parent.remove_child(word)
            node = parent

    def match(self, keys: Sequence[str], properties: RoutingProperties) -> Collection[Exchange | Q]:
        """Return the destinations whose patterns fit one of the keys.

        Each key costs at most O(its words + nodes); usually its words lead to a few nodes only.
        """
        matched: dict[Exchange | Q, int] = {}
        for key in keys:
            for node in self._matching_nodes(words_of(key)):
                if node.destinations:
                    matched.update(node.destinations)
        return matched

    def _matching_nodes(self, words: list[str]) -> Collection[Node[Q]]:
        """Return the nodes whose patterns match all these words.  This is `fits`, for all patterns at once.

        A set of counts is an integer whose bit n means "n words are matched", so {1, 3} is 0b1010.  Then `a & b` is the
        intersection of two sets, and `a << 1` adds one to each count.
        """
        # For each word, collect the counts at which the key goes on with it.  In a.b.a, they are {0, 2} for a.
        counts_before_word: dict[str, int] = {}
        count_bit = NO_WORDS
        for word in words:
            counts_before_word[word] = counts_before_word.get(word, 0) | count_bit
            count_bit <<= 1
        end_bit = count_bit  # the set {len(words)}: the whole key is matched

        matching = []
        to_visit = [(self._root, NO_WORDS)]
        while to_visit:
            node, counts = to_visit.pop()
            if counts & end_bit:
                matching.append(node)

            # A plain word matches at the counts where the key goes on with it.  It must be in both the trie and the key,
            # so it is enough to go through the smaller of the two tables.
            if children := node.children:
                candidates = children if len(children) < len(counts_before_word) else counts_before_word
                for word in candidates:
                    if word in children:
                        continuing = counts & counts_before_word.get(word, 0)
                        if continuing:
                            to_visit.append((children[word], continuing << 1))

            # `*` matches the next word, if one is left.
            if node.one_word is not None:
                continuing = counts & ~end_bit
                if continuing:
                    to_visit.append((node.one_word, continuing << 1))

            # `#` matches any number of words, even none.  So every count from the lowest one on is possible.
            if node.any_words is not None:
                lowest = counts & -counts  # this keeps only the lowest bit: {1, 3} becomes {1}
                from_lowest_on = (end_bit << 1) - lowest  # with 3 words, {1} becomes {1, 2, 3}: 0b10000 - 0b10 = 0b1110
                to_visit.append((node.any_words, from_lowest_on))
        return matching
