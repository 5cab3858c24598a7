"""The bindings of a headers exchange, found by the headers of a message.

A binding's arguments are the headers that it asks for, and `x-match` says how:

    all          each of them must be there with the same value; the default
    any          one of them is enough
    all-with-x,  the same two, but arguments whose names begin with `x-` count too; otherwise they are ignored
    any-with-x

An argument without a value (void) asks only for presence.  `all` of no arguments matches every message, `any` of none matches
no message.

RabbitMQ tries every binding on every message.  Here a message is turned into marks, one for each name and one for each
name with its value, and a binding waits under a mark that it needs:

    {"format": "pdf", "type": "report"}   ->   format   (format, pdf)   type   (type, report)

An `any` binding waits under each of its marks and matches as soon as one appears.  An `all` binding waits under one of
them, the one with the fewest others, and asks for the rest when that appears.
"""

from collections.abc import Collection, Hashable, Mapping, Sequence

from minirabbit.errors import PreconditionFailed
from minirabbit.routing.bindings import Binding, Named, comparable
from minirabbit.routing.exchanges import Exchange
from minirabbit.routing.matchers import Destinations, RoutingProperties
from minirabbit.wire.erlang_terms import term, type_name

MODES = ("all", "any", "all-with-x", "any-with-x")


class HeadersMatcher[Q: Named]:
    """A binding matches if the message has the headers that its arguments ask for."""

    depends_only_on_key = False

    def __init__(self, exchange: Exchange) -> None:
        self._waiting: dict[Hashable, dict[Binding[Q], frozenset[Hashable]]] = {}
        """By mark, the bindings that wait under it, each with the other marks that it needs."""
        self._marks: dict[Binding[Q], Collection[Hashable]] = {}
        """The marks under which a binding waits."""
        self._always: Destinations[Exchange | Q] = Destinations()

    def check(self, binding: Binding[Q]) -> None:
        """Refuse a value of `x-match` that means nothing."""
        mode = binding.arguments.get("x-match", "all")
        if not isinstance(mode, str):
            raise PreconditionFailed(
                f"Invalid x-match field type {type_name(mode)} (value {term(mode)}); expected longstr"
            )
        if mode not in MODES:
            expected = "expected all, any, all-with-x, or any-with-x"
            raise PreconditionFailed(f"Invalid x-match field value {term(mode)}; {expected}")

    def add(self, binding: Binding[Q]) -> None:
        """Add a binding, in O(its arguments)."""
        needs_all, marks = wanted(binding.arguments)
        if needs_all and not marks:
            self._always.add(binding.destination)
            return
        others: frozenset[Hashable] = frozenset()
        if needs_all:
            rarest = min(marks, key=lambda mark: len(self._waiting.get(mark, ())))
            others = frozenset(marks) - {rarest}
            marks = [rarest]
        self._marks[binding] = marks
        for mark in marks:
            self._waiting.setdefault(mark, {})[binding] = others

    def remove(self, binding: Binding[Q]) -> None:
        """Remove a binding, in O(its arguments)."""
        if binding not in self._marks:
            self._always.remove(binding.destination)
            return
        for mark in self._marks.pop(binding):
            del self._waiting[mark][binding]
            if not self._waiting[mark]:
                del self._waiting[mark]

    def match(self, keys: Sequence[str], properties: RoutingProperties) -> Collection[Exchange | Q]:
        """The destinations whose arguments the headers fulfil.

        The cost is O(headers, and the bindings that wait under their marks).
        """
        found: dict[Exchange | Q, int] = dict(self._always)
        if self._waiting and properties.headers:
            marks: dict[Hashable, None] = {}
            for name, value in properties.headers.items():
                marks[name] = None
                marks[name, comparable(value)] = None
            for mark in marks:
                for binding, others in self._waiting.get(mark, {}).items():
                    if others <= marks.keys():
                        found[binding.destination] = 1
        return found


def wanted(arguments: Mapping[str, object]) -> tuple[bool, list[Hashable]]:
    """Whether all arguments of a binding must match, and the marks that stand for them."""
    mode = arguments.get("x-match", "all")
    with_x = mode in ("all-with-x", "any-with-x")
    marks: list[Hashable] = [
        name if value is None else (name, comparable(value))
        for name, value in arguments.items()
        if name != "x-match" and (with_x or not name.startswith("x-"))
    ]
    return mode in ("all", "all-with-x"), marks
