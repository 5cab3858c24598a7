"""Refuses a request whose regular expressions would stall the broker.

Only the node that gets the request checks this.  What is stored, or in a cluster's log, is never refused.
"""

import re
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from itertools import chain

from minirabbit.definitions.document import Item
from minirabbit.definitions.policies import OPERATOR_POLICY
from minirabbit.management.call import Call, bad_request
from serving.regex.bounded_search import is_quick
from serving.regex.cpu_limit import OutOfTime, can_interrupt, within
from serving.regex.patterns import compiled, finder

COMPILING_S = 1.0
MATCHING_US = 2_000_000
"""The CPU time for matching one pattern against all names.  Each name adds MATCHING_US_PER_NAME."""
MATCHING_US_PER_NAME = 1000


def check_policy(call: Call, vhost: str, policy: object) -> None:
    """Raise Refused if the pattern of a policy is too slow.  An invalid policy is left to the usual checks."""
    pattern = policy.get("pattern") if isinstance(policy, Mapping) else None
    check_compiling(pattern)
    host = call.broker.virtual_hosts.get(vhost)
    if host is not None and isinstance(pattern, str):
        with suppress(re.error):
            check_matching(call, pattern, chain(host.queues, host.routing.exchanges))


def check_import(call: Call, items: Iterable[Item]) -> None:
    """Raise Refused if a pattern among these definitions is too slow."""
    for section, _, value in items:
        if section == "policies":
            check_policy(call, value["vhost"], value)
        elif section == "parameters" and value["component"] == OPERATOR_POLICY:
            check_policy(call, value["vhost"], value["value"])
        elif section in ("permissions", "topic_permissions"):
            check_compiling(value.get("configure"), value["write"], value["read"])


def check_compiling(*patterns: object, compiler: Callable[[str], object] = compiled) -> None:
    """Raise Refused if a pattern is slow to compile.  That happens because `re` visits every character of every range."""
    for pattern in patterns:
        if isinstance(pattern, str) and can_interrupt():
            try:
                with suppress(re.error):  # each caller has its own words for an invalid pattern
                    within(COMPILING_S, partial(compiler, pattern))
            except OutOfTime:
                raise bad_request("the regular expression takes too long to compile") from None


def check_matching(call: Call, pattern: str, names: Iterable[str]) -> None:
    """Raise Refused if a valid pattern is slow on these names together.  Each single name has a limit already."""
    is_found = finder(pattern)
    with suppress(RecursionError):
        if is_quick(compiled(pattern)):
            return
    clock = call.broker.clock
    deadline_us = clock.spent_us() + MATCHING_US
    for name in names:
        is_found(name)
        deadline_us += MATCHING_US_PER_NAME
        if clock.spent_us() > deadline_us:
            raise bad_request("the regular expression takes too long to match the existing names")
