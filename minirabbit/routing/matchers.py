"""How an exchange routes a message: the interface of all exchange types, and the direct and the fanout exchange.

A publisher sends a message to an exchange, with a routing key.  A *binding* connects the exchange to a queue, and has a key
too.  Each exchange has one *matcher*, which holds its bindings and finds those that match a message:

    Matcher            the methods that all types have
    DirectMatcher      the routing key equals the binding's key       one dict lookup
    FanoutMatcher      every message goes everywhere
    TopicMatcher       topic_tree.py, which is the fast path of topics.py
    HeadersMatcher     headers.py
    HashMatcher        consistent_hash.py

A *destination* is what a binding leads to: a queue (the type `Q`), or another exchange.  A message usually has one routing
key, but its headers CC and BCC can add more.

A destination may have several bindings that match the same messages (they differ in their arguments).  It takes a
message once, and must still take it when one of them is removed.  So the matchers count bindings for each destination.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Protocol

from minirabbit.routing.bindings import Binding, Named
from minirabbit.routing.exchanges import Exchange


class RoutingProperties(Protocol):
    """The properties of a message that a matcher may read.  `wire.properties.Properties` has them."""

    @property
    def headers(self) -> Mapping[str, object]: ...
    @property
    def message_id(self) -> str | None: ...
    @property
    def correlation_id(self) -> str | None: ...
    @property
    def timestamp(self) -> int | None: ...


class Matcher[Q: Named](Protocol):
    """An index of the bindings of one exchange.  It finds the matching bindings without testing each of them.

    depends_only_on_key   if True, `match` ignores the properties, so its result can be cached for each routing key
    """

    depends_only_on_key: bool

    def check(self, binding: Binding[Q]) -> None:
        """Raise PreconditionFailed if this kind of exchange cannot have such a binding."""

    def add(self, binding: Binding[Q]) -> None:
        """Add a binding that passed `check`."""

    def remove(self, binding: Binding[Q]) -> None:
        """Remove a binding that was added."""

    def match(self, keys: Sequence[str], properties: RoutingProperties) -> Collection[Exchange | Q]:
        """Return the destinations that take a message with these routing keys, each once."""


class Destinations[D](dict[D, int]):
    """Destinations, and for each of them the number of its bindings."""

    __slots__ = ()

    def add(self, destination: D) -> None:
        """Count one more binding."""
        self[destination] = self.get(destination, 0) + 1

    def remove(self, destination: D) -> None:
        """Count one binding less, and remove the destination if that was its last one."""
        count = self[destination] - 1
        if count:
            self[destination] = count
        else:
            del self[destination]


class DirectMatcher[Q: Named]:
    """A binding matches if its key equals the routing key."""

    depends_only_on_key = True

    def __init__(self, exchange: Exchange) -> None:
        self._destinations_of_key: dict[str, Destinations[Exchange | Q]] = {}

    def check(self, binding: Binding[Q]) -> None:
        """Accept the binding: any key is allowed."""

    def add(self, binding: Binding[Q]) -> None:
        """Add a binding, in O(1)."""
        self._destinations_of_key.setdefault(binding.key, Destinations()).add(binding.destination)

    def remove(self, binding: Binding[Q]) -> None:
        """Remove a binding, in O(1)."""
        destinations = self._destinations_of_key[binding.key]
        destinations.remove(binding.destination)
        if not destinations:
            del self._destinations_of_key[binding.key]

    def match(self, keys: Sequence[str], properties: RoutingProperties) -> Collection[Exchange | Q]:
        """Return the destinations bound with one of the keys: one dict lookup for each key."""
        if len(keys) == 1:
            return self._destinations_of_key.get(keys[0], ())
        matched: dict[Exchange | Q, int] = {}  # a dict has each destination once, even if two keys lead to it
        for key in keys:
            matched.update(self._destinations_of_key.get(key, ()))
        return matched


class FanoutMatcher[Q: Named]:
    """Every binding matches every message."""

    depends_only_on_key = True

    def __init__(self, exchange: Exchange) -> None:
        self._destinations: Destinations[Exchange | Q] = Destinations()

    def check(self, binding: Binding[Q]) -> None:
        """Accept the binding: any key is allowed."""

    def add(self, binding: Binding[Q]) -> None:
        """Add a binding, in O(1)."""
        self._destinations.add(binding.destination)

    def remove(self, binding: Binding[Q]) -> None:
        """Remove a binding, in O(1)."""
        self._destinations.remove(binding.destination)

    def match(self, keys: Sequence[str], properties: RoutingProperties) -> Collection[Exchange | Q]:
        """Return all destinations of the exchange."""
        return self._destinations
