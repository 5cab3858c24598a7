"""Whole routes: alternates, exchanges bound to exchanges, auto-delete; beside a twin that looks at every binding."""

from unittest.mock import Mock

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from minirabbit.errors import PreconditionFailed
from minirabbit.routing.exchanges import PREDECLARED, Exchange
from minirabbit.routing.matchers import DirectMatcher
from minirabbit.routing.routes import Routing, extra_keys
from tests.minirabbit.routing.messages import PLAIN, NamedQueue, RoutingProperties


def routing_of(*exchanges: Exchange, queues: str = "") -> tuple[Routing[NamedQueue], dict[str, NamedQueue]]:
    """A virtual host with these exchanges, and queues whose names are single letters."""
    routing: Routing[NamedQueue] = Routing()
    for exchange in exchanges:
        routing.add_exchange(exchange)
    by_name = {name: NamedQueue(name) for name in queues}
    for queue in by_name.values():
        routing.add_queue(queue)
    return routing, by_name


def names(routing: Routing[NamedQueue], exchange: str, key: str = "", *extra: str, **headers: object) -> str:
    """The queues that a message reaches, as one text."""
    route = routing.route(routing.exchanges[exchange], key, RoutingProperties(headers), extra)
    return "".join(sorted(queue.name for queue in route.queues))


# -- the default exchange, and what is there from the beginning


def test_a_new_virtual_host_has_the_predeclared_exchanges():
    routing, _ = routing_of()
    assert {exchange.name: exchange.kind for exchange in routing.exchanges.values()} == PREDECLARED


def test_the_default_exchange_reaches_each_queue_by_its_name():
    routing, queues = routing_of(queues="ab")
    assert [names(routing, "", key) for key in ("a", "b", "c")] == ["a", "b", ""]
    routing.remove_queue(queues["a"])
    assert names(routing, "", "a") == ""


# -- direct and fanout exchanges


def test_a_direct_exchange_routes_only_to_the_bindings_with_an_equal_key():
    routing, queues = routing_of(queues="abc")
    for queue, key in (("a", "urgent"), ("b", "Urgent"), ("c", "")):
        routing.bind("amq.direct", queues[queue], key, {})
    assert [names(routing, "amq.direct", key) for key in ("urgent", "Urgent", "", "urgent.mail")] == ["a", "b", "c", ""]


def test_a_fanout_exchange_routes_to_each_queue_that_has_a_binding_left_whatever_the_keys():
    routing, queues = routing_of(queues="abc")
    for queue, key in (("a", "1"), ("b", "1"), ("b", "2"), ("c", "1")):
        routing.bind("amq.fanout", queues[queue], key, {})
    for queue in "bc":
        routing.unbind("amq.fanout", queues[queue], "1", {})
    assert names(routing, "amq.fanout", "other") == "ab"


# -- alternate exchanges


def test_an_alternate_exchange_takes_what_no_binding_matches():
    first = Exchange("first", "direct", arguments={"alternate-exchange": "second"})
    second = Exchange("second", "direct", arguments={"alternate-exchange": "third"})
    routing, queues = routing_of(first, second, Exchange("third", "fanout"), queues="abc")
    routing.bind("first", queues["a"], "1", {})
    routing.bind("second", queues["b"], "2", {})
    routing.bind("third", queues["c"], "", {})
    assert [names(routing, "first", key) for key in "123"] == ["a", "b", "c"]


def test_an_alternate_is_not_asked_when_a_binding_to_an_exchange_matched():
    first = Exchange("first", "fanout", arguments={"alternate-exchange": "lost"})
    routing, queues = routing_of(first, Exchange("empty", "fanout"), Exchange("lost", "fanout"), queues="a")
    routing.bind("lost", queues["a"], "", {})
    routing.bind("first", routing.exchanges["empty"], "", {})
    assert names(routing, "first") == ""


def test_an_alternate_exchange_that_does_not_exist_is_ignored():
    routing, _ = routing_of(Exchange("first", "fanout", arguments={"alternate-exchange": "gone"}))
    assert names(routing, "first") == ""


def test_a_policy_sets_an_alternate_and_an_argument_is_stronger():
    told = Exchange("told", "fanout", arguments={"alternate-exchange": "amq.fanout"})
    free = Exchange("free", "fanout")
    routing, _ = routing_of(told, free)
    version = routing.version
    for exchange in (told, free, routing.exchanges[""]):
        routing.use_policy(exchange, {"alternate-exchange": "amq.direct"})
    assert [told.alternate, free.alternate, routing.exchanges[""].alternate] == ["amq.fanout", "amq.direct", None]
    routing.use_policy(free, {})
    assert free.alternate is None
    assert routing.version > version


# -- several keys


def test_a_message_goes_to_the_queues_of_all_its_keys_once():
    routing, queues = routing_of(queues="abc")
    for queue, key in (("a", "1"), ("b", "1"), ("b", "2"), ("c", "3")):
        routing.bind("amq.direct", queues[queue], key, {})
    assert [names(routing, "amq.direct", "1", "2"), names(routing, "", "a", "c", "a")] == ["ab", "ac"]


def test_a_direct_matcher_returns_a_destination_once_although_two_keys_lead_to_it():
    matcher = DirectMatcher(Mock())
    for key in "12":
        matcher.add(Mock(key=key, destination="queue"))
    assert list(matcher.match(["1", "2"], PLAIN)) == ["queue"]


def test_cc_and_bcc_are_extra_keys():
    assert extra_keys({"CC": ["a", 5, "b"], "BCC": ["c"], "other": ["d"]}) == ["a", "b", "c"]


def test_a_cc_that_is_no_array_is_refused():
    with pytest.raises(PreconditionFailed) as refused:
        extra_keys({"CC": "a"})
    assert refused.value.text == ('PRECONDITION_FAILED - invalid message: {unacceptable_type_in_header,"CC",longstr}')


# -- what may be remembered


@pytest.mark.parametrize(
    ("exchange", "depends_only_on_key"), [("", True), ("amq.direct", True), ("amq.topic", True), ("amq.match", False)]
)
def test_a_route_says_whether_the_key_alone_decided_it(exchange, depends_only_on_key):
    routing, _ = routing_of()
    assert routing.route(routing.exchanges[exchange], "a", PLAIN).depends_only_on_key is depends_only_on_key


def test_a_headers_exchange_on_the_way_makes_a_route_depend_on_more_than_the_key():
    routing, _ = routing_of()
    routing.bind("amq.fanout", routing.exchanges["amq.match"], "", {})
    assert not routing.route(routing.exchanges["amq.fanout"], "a", PLAIN).depends_only_on_key
    assert not routing.route(routing.exchanges["amq.direct"], "a", PLAIN, ["b"]).depends_only_on_key


# -- bindings


def test_the_same_binding_twice_is_one_and_other_arguments_make_another():
    routing, queues = routing_of(queues="a")
    answers = [routing.bind("amq.direct", queues["a"], "k", arguments) for arguments in ({}, {}, {"n": 1}, {"n": True})]
    assert [answer is not None for answer in answers] == [True, False, True, True]
    routing.unbind("amq.direct", queues["a"], "k", {})
    assert names(routing, "amq.direct", "k") == "a"
    assert [binding.arguments for binding in routing.bindings_to(queues["a"])] == [{}, {"n": 1}, {"n": True}]
    assert routing.bindings_to(queues["a"])[0].source.name == ""


def test_to_unbind_what_is_not_bound_changes_nothing():
    routing, queues = routing_of(queues="a")
    version = routing.version
    assert (routing.unbind("amq.direct", queues["a"], "k", {}), routing.version) == (([], []), version)


# -- what goes along


def test_an_auto_delete_exchange_goes_with_its_last_binding_and_takes_others_along():
    first, second = (Exchange(name, "fanout", auto_delete=True) for name in ("first", "second"))
    routing, queues = routing_of(first, second, queues="ab")
    routing.bind("first", second, "", {})
    routing.bind("second", queues["a"], "", {})
    routing.bind("second", queues["b"], "", {})
    assert routing.remove_queue(queues["a"]).exchanges == []
    removed = routing.remove_queue(queues["b"])
    assert removed.exchanges == [second, first]
    assert [(binding.source.name, binding.destination.name) for binding in removed.bindings] == [
        ("second", "b"),
        ("first", "second"),
    ]
    assert set(routing.exchanges) == set(PREDECLARED)


def test_a_chain_of_a_thousand_auto_delete_exchanges_goes_at_once():
    chain = [Exchange(str(number), "fanout", auto_delete=True) for number in range(1000)]
    routing, queues = routing_of(*chain, queues="a")
    for number in range(999):
        routing.bind(str(number), chain[number + 1], "", {})
    routing.bind("999", queues["a"], "", {})
    assert names(routing, "0") == "a"
    assert len(routing.remove_queue(queues["a"]).exchanges) == 1000


def test_an_exchange_bound_to_itself_can_be_deleted():
    routing, _ = routing_of(Exchange("x", "fanout", auto_delete=True))
    routing.bind("x", routing.exchanges["x"], "", {})
    removed = routing.remove_exchange("x")
    assert ([exchange.name for exchange in removed.exchanges], len(removed.bindings)) == (["x"], 1)


# -- the twin

KINDS = {"d": "direct", "e": "direct", "f": "fanout", "t": "topic", "h": "headers"}
Bound = tuple[str, str, str, dict[str, object]]
"""Source, destination, key and arguments of a binding."""


class Twin:
    """The rules, applied to a plain list of bindings, each of which is tried for each message."""

    def __init__(self, alternates: dict[str, str | None], auto_delete: set[str]) -> None:
        self.alternates = dict(alternates)  # of the exchanges that exist
        self.auto_delete = auto_delete
        self.bound: list[Bound] = []

    def remove(self, gone: list[Bound]) -> None:
        """Remove bindings, and then each auto-delete exchange that lost its last one."""
        self.bound = [binding for binding in self.bound if binding not in gone]
        for name in sorted({source for source, *_ in gone} & self.auto_delete & set(self.alternates)):
            if name in self.alternates and not any(source == name for source, *_ in self.bound):
                del self.alternates[name]
                self.remove([binding for binding in self.bound if binding[1] == name])

    def delete(self, name: str) -> None:
        self.alternates.pop(name, None)
        self.remove([binding for binding in self.bound if name in binding[:2]])

    def reach(self, exchange: str, key: str, headers: dict[str, object], seen: set[str]) -> set[str]:
        """The queues of a message, by following each binding that matches."""
        seen.add(exchange)
        found = {
            to for source, to, *how in self.bound if source == exchange and self.fits(exchange, *how, key, headers)
        }
        if not found and self.alternates[exchange] in self.alternates:
            found = {self.alternates[exchange]}
        queues = found - set(KINDS)
        for other in sorted(found - queues):
            if other not in seen:
                queues |= self.reach(other, key, headers, seen)
        return queues

    def fits(
        self, exchange: str, pattern: str, arguments: dict[str, object], key: str, headers: dict[str, object]
    ) -> bool:
        match KINDS[exchange]:
            case "direct":
                return pattern == key
            case "topic":
                return pattern in ("#", key)
            case "headers":
                return not arguments or arguments == headers
        return True


BINDINGS = st.tuples(
    st.sampled_from("deftth"),
    st.sampled_from("defthpqr"),
    st.sampled_from(["a", "a", "b", "#"]),
    st.sampled_from([{}, {"n": 1}]),
)


@settings(max_examples=50, deadline=None)
@given(
    alternates=st.lists(st.sampled_from(["d", "f", None]), min_size=5, max_size=5),
    auto_delete=st.sets(st.sampled_from("defth")),
    bindings=st.lists(BINDINGS, min_size=5, max_size=15),
    unbound=st.lists(BINDINGS, max_size=5),
    deleted=st.lists(st.sampled_from("defthpqr"), max_size=3),
)
def test_routing_does_what_a_list_of_bindings_does(alternates, auto_delete, bindings, unbound, deleted):
    twin = Twin(dict(zip(KINDS, alternates, strict=True)), auto_delete)
    routing, queues = routing_of(
        *(
            Exchange(
                name, kind, auto_delete=name in auto_delete, arguments={"alternate-exchange": twin.alternates[name]}
            )
            for name, kind in KINDS.items()
        ),
        queues="pqr",
    )
    ends = routing.exchanges | queues

    def compare() -> None:
        assert set(routing.exchanges) - set(PREDECLARED) == set(twin.alternates)
        listed = [(b.source.name, b.destination.name, b.key, b.arguments) for b in routing.bindings() if b.source.name]
        assert sorted(map(repr, listed)) == sorted(map(repr, twin.bound))
        for exchange in twin.alternates:
            for headers in ({}, {"n": 1}):
                expected = "".join(sorted(twin.reach(exchange, "a", headers, set())))
                assert names(routing, exchange, "a", **headers) == expected

    for binding in bindings:
        source, destination, key, arguments = binding
        assert (routing.bind(source, ends[destination], key, arguments) is None) == (binding in twin.bound)
        twin.bound += [binding] if binding not in twin.bound else []
    compare()
    for binding in [*bindings[:2], *unbound]:
        source, destination, key, arguments = binding
        if {source, destination} <= set(routing.exchanges) | set("pqr"):
            routing.unbind(source, ends[destination], key, arguments)
            twin.remove([binding] if binding in twin.bound else [])
    compare()
    for name in deleted:
        if name in routing.exchanges:
            routing.remove_exchange(name)
        elif name in queues:
            routing.remove_queue(queues.pop(name))
        twin.delete(name)
    compare()


def test_a_direct_exchange_forgets_a_key_with_its_last_binding():
    matcher = DirectMatcher(Mock())
    bindings = [Mock(key="k", destination="queue") for _ in range(2)]
    for binding in bindings:
        matcher.add(binding)
    for binding in bindings:
        assert list(matcher.match(["k"], PLAIN)) == ["queue"]
        matcher.remove(binding)
    assert matcher._destinations_of_key == {}
