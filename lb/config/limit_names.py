"""Keeps the counts of different listeners apart, although they have one store.

The store knows a count by the name of its rule.  Listeners with the same rules file share their counts, as ports 80 and 443
should, and so do balancers with the same Redis.  But two files may both have a rule `all`, and two listeners on one port both
call their `limit` after that port.  Only such a name is extended by its source: `all@shop.toml`, `port-80@127.0.0.2:80`.
Clients still see the plain name, which belongs to the rule's policy.
"""

import os
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace

from ratelimit.matching.policies import Rule

from .configuration import ListenerConfig
from .listeners import ListenerSettings


def keep_counts_apart(listeners: Sequence[ListenerConfig]) -> None:
    """Rename each rule, and each route in a rule, whose name also occurs in another source of limits."""
    rules: list[tuple[Rule, str]] = []
    for listener in listeners:
        if listener.rules is not None:
            rules += [(rule, _source_of(listener.settings)) for rule in listener.rules.rules]

    sources_by_name: dict[str, set[str]] = defaultdict(set)
    for rule, source in rules:
        sources_by_name[rule.name].add(source)
        for route in rule.routes:
            sources_by_name[route.name].add(source)

    def unique(name: str, source: str) -> str:
        return f"{name}@{source}" if len(sources_by_name[name]) > 1 else name

    for rule, source in rules:
        rule.name = unique(rule.name, source)
        rule.routes = tuple(replace(route, name=unique(route.name, source)) for route in rule.routes)


def _source_of(listener: ListenerSettings) -> str:
    """Return the path of a listener's rules file, or its address if it has the key `limit` instead."""
    if listener.limit_rules is None:
        return str(listener.listen)
    return os.path.normpath(listener.limit_rules)
