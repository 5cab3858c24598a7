"""An index that finds the rules that match a page, and within each rule the first route that matches."""

from collections.abc import Sequence

from .paths import Where
from .prefix_index import PrefixIndex


class RuleIndex:
    """Where each rule applies, and where each of its routes does.  Rules and routes are known by their numbers."""

    def __init__(self, rules: Sequence[Where], routes_of_rules: Sequence[Sequence[Where]]) -> None:
        self._rules = rules
        self._routes_of_rules = routes_of_rules
        self._rule_prefixes = PrefixIndex(rule.prefixes() for rule in rules)
        self._route_prefixes = [PrefixIndex(route.prefixes() for route in routes) for routes in routes_of_rules]

    def find(self, method: str, spellings: Sequence[str]) -> dict[int, int | None]:
        """Return each rule that matches a page with these `spellings`, with its first route that does, or with None."""
        found = {}
        for rule in self._rule_prefixes.find(*spellings):
            if self._rules[rule].matches(method, *spellings):
                routes = self._routes_of_rules[rule]
                candidates = self._route_prefixes[rule].find(*spellings)
                found[rule] = next((route for route in candidates if routes[route].matches(method, *spellings)), None)
        return found

    def in_lower_case(self) -> RuleIndex:
        """Return the index for loose readings.  That is this index itself if no pattern has a capital letter."""
        rules = [rule.in_lower_case() for rule in self._rules]
        routes_of_rules = [[route.in_lower_case() for route in routes] for routes in self._routes_of_rules]
        if rules == self._rules and routes_of_rules == self._routes_of_rules:
            return self
        return RuleIndex(rules, routes_of_rules)
