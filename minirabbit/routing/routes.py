"""The exchanges and bindings of one virtual host, and the path of a message through them.

    publish to "orders" with key eu.42

    orders (topic) ──── eu.* ───> queue europe
       └─────────────── # ──────> archive (fanout) ──> queue all
       ┊
       ┊ alternate-exchange, used only if no binding of "orders" matches
       v
    unrouted (fanout) ──────────> queue lost

A route visits each exchange at most once, so a cycle of exchanges does no harm, and a queue takes one copy however
many paths lead to it.  An exchange whose binding leads to another exchange has matched: its alternate is not asked, even
if the other one finds no queue (then the other one's alternate is).

Source: https://www.rabbitmq.com/docs/ae, https://www.rabbitmq.com/docs/e2e, https://www.rabbitmq.com/docs/sender-selected.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from minirabbit.errors import PreconditionFailed
from minirabbit.routing.bindings import Binding, Named, identity
from minirabbit.routing.consistent_hash import HashMatcher
from minirabbit.routing.exchanges import PREDECLARED, Exchange
from minirabbit.routing.headers import HeadersMatcher
from minirabbit.routing.matchers import DirectMatcher, FanoutMatcher, Matcher, RoutingProperties
from minirabbit.routing.topic_tree import TopicMatcher
from minirabbit.routing.topics import PlainTopicMatcher
from minirabbit.wire.erlang_terms import type_name

KINDS: dict[str, Callable[[Exchange], Matcher[Any]]] = {
    "direct": DirectMatcher,
    "fanout": FanoutMatcher,
    "headers": HeadersMatcher,
    "topic": TopicMatcher,
    "x-consistent-hash": HashMatcher,
}
"""The types of exchanges that a client may declare, each with the class that finds matching bindings."""
PLAIN_KINDS = KINDS | {"topic": PlainTopicMatcher}
"""The same types in a broker whose fast paths are off."""


class Route[Q: Named](NamedTuple):
    """The queues that take a message, each once.

    depends_only_on_key   if True, the caller may keep the route for the next message with the same exchange and routing
                          key, as long as `Routing.version` stays the same
    """

    queues: tuple[Q, ...]
    depends_only_on_key: bool


class Removed[Q: Named](NamedTuple):
    """Everything that a removal deleted: bindings and exchanges, including auto-delete ones that lost their last binding."""

    exchanges: list[Exchange]
    bindings: list[Binding[Q]]


class Routing[Q: Named]:
    """All exchanges and bindings of one virtual host.  `Q` is the class of the queues; they are hashable and have a `name`.

    exchanges   by name; RabbitMQ's predeclared ones are there from the beginning
    version     grows with every change that may alter a route

    The caller checks first that an operation is allowed: the objects exist, no name is reserved, the user has the right.
    """

    def __init__(self, fast_paths: bool = True) -> None:
        self._kinds = KINDS if fast_paths else PLAIN_KINDS
        self.version = 0
        self.exchanges: dict[str, Exchange] = {}
        self._matchers: dict[Exchange, Matcher[Q]] = {}
        self._from: dict[Exchange, dict[Binding[Q], None]] = {}
        """The bindings of each exchange; a dict for a set that keeps its order."""
        self._to: dict[Exchange | Q, dict[Hashable, Binding[Q]]] = {}
        """The bindings that lead to each queue or exchange, by their identity."""
        for name, kind in PREDECLARED.items():
            self.add_exchange(Exchange(name, kind, durable=True, internal=name == "amq.rabbitmq.trace"))
        self._default = self.exchanges[""]

    # -- exchanges and queues -----------------------------------------------------------------------------------------

    def check_exchange(self, exchange: Exchange) -> None:
        """Raise PreconditionFailed if `add_exchange` would.  A matcher checks the arguments when it is created."""
        self._kinds[exchange.kind](exchange)

    def add_exchange(self, exchange: Exchange) -> None:
        """Add an exchange whose name is free.  Raises PreconditionFailed if its arguments are wrong for its kind."""
        self._matchers[exchange] = self._kinds[exchange.kind](exchange)
        self._from[exchange] = {}
        self._to[exchange] = {}
        self.exchanges[exchange.name] = exchange
        self.version += 1  # it may be the alternate of another exchange

    def remove_exchange(self, name: str) -> Removed[Q]:
        """Remove an exchange with all bindings from it and to it."""
        return self._remove([], self.exchanges[name])

    def hash_matcher(self, exchange: Exchange) -> HashMatcher[Q] | None:
        """Return the matcher of a consistent-hash exchange.  Return None for another kind, or a removed exchange."""
        matcher = self._matchers.get(exchange)
        return matcher if isinstance(matcher, HashMatcher) else None

    def add_queue(self, queue: Q) -> None:
        """From now on the default exchange reaches the queue by its name."""
        self._to[queue] = {}
        self.add_binding(Binding(self._default, queue, queue.name, {}))

    def remove_queue(self, queue: Q) -> Removed[Q]:
        """Forget the queue and its bindings.  The cost depends on their number only."""
        removed = self._remove(self._to[queue].values())
        del self._to[queue]
        return removed

    def use_policy(self, exchange: Exchange, definition: Mapping[str, object]) -> None:
        """Apply the definition of a policy, empty for none, to an exchange."""
        exchange.use_policy(definition)
        self.version += 1

    # -- bindings -----------------------------------------------------------------------------------------------------

    def bind(
        self, source: str, destination: Exchange | Q, key: str, arguments: Mapping[str, object]
    ) -> Binding[Q] | None:
        """Add a binding; return it, or None if the same one is there.  Raises PreconditionFailed if the kind refuses it."""
        binding = self.new_binding(source, destination, key, arguments)
        if binding is not None:
            self.add_binding(binding)
        return binding

    def new_binding(
        self, source: str, destination: Exchange | Q, key: str, arguments: Mapping[str, object]
    ) -> Binding[Q] | None:
        """Return a binding without adding it, or None if the same one is there.  Raises PreconditionFailed."""
        binding = Binding(self.exchanges[source], destination, key, arguments)
        self._matchers[binding.source].check(binding)
        return None if binding.identity in self._to[destination] else binding

    def unbind(self, source: str, destination: Exchange | Q, key: str, arguments: Mapping[str, object]) -> Removed[Q]:
        """Remove a binding.  Nothing is removed, and nothing is wrong, if there is none."""
        binding = self._to[destination].get(identity(self.exchanges[source], key, arguments))
        return self._remove([binding]) if binding else Removed([], [])

    def bindings(self) -> Iterator[Binding[Q]]:
        """All bindings, those of the default exchange first."""
        for bindings in self._from.values():
            yield from bindings

    def bindings_from(self, source: Exchange) -> list[Binding[Q]]:
        """The bindings whose source is this exchange."""
        return list(self._from[source])

    def bindings_to(self, destination: Exchange | Q) -> list[Binding[Q]]:
        """The bindings whose destination is this queue or exchange; a queue's begin with that of the default exchange."""
        return list(self._to[destination].values())

    def add_binding(self, binding: Binding[Q]) -> None:
        """Add a binding that does not exist yet, and that the kind of its exchange accepts."""
        self._matchers[binding.source].add(binding)
        self._from[binding.source][binding] = None
        self._to[binding.destination][binding.identity] = binding
        self.version += 1

    def _remove(self, bindings: Iterable[Binding[Q]], exchange: Exchange | None = None) -> Removed[Q]:
        """Remove these bindings, and the exchange (if one is given) with all its bindings.

        An auto-delete exchange is removed with its last outgoing binding.  Its incoming bindings are then removed too,
        which may remove the next exchange.
        """
        removed: Removed[Q] = Removed([], [])
        waiting = list(bindings)
        if exchange is not None:
            removed.exchanges.append(self.exchanges.pop(exchange.name))
            waiting += [*self._from[exchange], *self._to[exchange].values()]

        for binding in waiting:  # the list grows meanwhile
            source = binding.source
            if binding not in self._from[source]:
                continue  # an exchange bound to itself has its binding at both ends
            if source is not exchange:  # its matcher goes as a whole
                self._matchers[source].remove(binding)
            del self._from[source][binding]
            del self._to[binding.destination][binding.identity]
            if source is not self._default:
                removed.bindings.append(binding)
            if source.auto_delete and not self._from[source] and source.name in self.exchanges:
                removed.exchanges.append(self.exchanges.pop(source.name))
                waiting += self._to[source].values()

        for gone in removed.exchanges:
            del self._matchers[gone], self._from[gone], self._to[gone]
        self.version += 1
        return removed

    # -- messages -----------------------------------------------------------------------------------------------------

    def route(
        self, exchange: Exchange, key: str, properties: RoutingProperties, extra_keys: Sequence[str] = ()
    ) -> Route[Q]:
        """Return the queues that a message reaches from `exchange`.  `extra_keys` come from its headers CC and BCC."""
        keys = (key, *extra_keys)
        depends_only_on_key = not extra_keys
        queues: dict[Q, None] = {}

        # A binding may lead to another exchange, so this is a breadth-first search.
        to_visit = [exchange]
        seen = {exchange}
        for current in to_visit:  # the list grows meanwhile
            matcher = self._matchers[current]
            depends_only_on_key = depends_only_on_key and matcher.depends_only_on_key
            destinations = matcher.match(keys, properties)
            if not destinations and current.alternate in self.exchanges:
                destinations = (self.exchanges[current.alternate],)
            for destination in destinations:
                if not isinstance(destination, Exchange):
                    queues[destination] = None
                elif destination not in seen:
                    seen.add(destination)
                    to_visit.append(destination)
        return Route(tuple(queues), depends_only_on_key)


def extra_keys(headers: Mapping[str, object]) -> list[str]:
    """The routing keys that a message has beside its own: the texts in the arrays of its headers CC and BCC.

    Raises PreconditionFailed if one of the headers is not an array.
    """
    keys: list[str] = []
    for name in ("CC", "BCC"):
        values = headers.get(name, [])
        if not isinstance(values, list):
            reason = f'{{unacceptable_type_in_header,"{name}",{type_name(values)}}}'
            raise PreconditionFailed(f"invalid message: {reason}")
        keys += (value for value in values if isinstance(value, str))
    return keys
