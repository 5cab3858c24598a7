"""Rules that are valid, but do not do what was meant.  A certain mistake is refused, and any other gets a warning.

A rule that never matches looks the same as a limit that nobody reaches.  The load balancer's routes have the same
patterns for paths, and share these checks.
"""

import re
from collections.abc import Iterator
from functools import lru_cache

from ..matching.paths import PART, Where, normal_path, path_of
from ..matching.policies import Rule
from ..matching.rules import RuleSet

ADDRESS_HEADERS = frozenset({"x-forwarded-for", "forwarded", "x-real-ip", "cf-connecting-ip", "true-client-ip"})
"""The header fields in which proxies pass on a client's address."""
PATH_MISTAKES = (
    # Ways to write a path that mean something else here.  Each row has an expression that finds the mistake, whether the
    # path is certainly a mistake, and the advice.
    (r"/:\w|/<[\w:]+>|\{[^}]*[^\w}][^}]*\}", True,  # /:id  /<int:id>  /{id:int}
     "this matches only these very characters; one segment is {name} or *, and any number is **"),
    (r"\?", True, "a path has no query; use query = { name = \"value\" } in lb.toml, or %3F for a question mark in the path"),
    (r"[\\^|]|\[.*\]|\.\+|\$$", True, "regular expressions are not supported; * is one segment and ** any number"),
    (r"/\.\*", False, "this matches only names that begin with a dot; write /** for all below, or /.{name} for those"),
    (r"<.*>|\{\}|\(\.\*\)|[, ]/|\s$", False, "brackets, commas and spaces match only themselves; use *, ** or a list"),
    (r"//", False, "this never matches, since double slashes are removed from each request"),
    (r"[^*]/$", False, "this matches one path and nothing below it; end it with /**, or drop the last slash"),
    (r"/\*$", False, "the * is one segment, and nothing below it; end the path with /**, or with /{name} for one segment"),
)  # fmt: skip
METHOD_MISTAKES = frozenset({"ALL", "ANY", "*"})
"""How other programs write "every method".  No request has such a method."""

_UNNAMED = "\0"
"""A segment or a method that no rule names, so that only a wildcard matches it."""


def path_mistake(path: str) -> tuple[bool, str] | None:
    """Return whether `path` certainly misses what was meant, and advice.  Return None if it looks right."""
    for pattern, is_certain, advice in PATH_MISTAKES:
        if re.search(pattern, path):
            return is_certain, f"{path}: {advice}"
    return None


def sample(pattern: str, depth: int) -> str:
    """Return a path that `pattern` matches, with `depth` segments for each `**`."""

    def fill(wildcard: re.Match[str]) -> str:
        return f"/{_UNNAMED}" * depth if wildcard.group().endswith("**") else _UNNAMED

    return normal_path(PART.sub(fill, pattern))


def samples(where: Where) -> list[str]:
    """Return a short and a deep path for each pattern.

    Their wildcards are filled with _UNNAMED.  So another pattern matches them only if it has wildcards there too.
    """
    patterns = where.paths or ("/**",)
    return [sample(pattern, depth) for pattern in patterns for depth in (0, 9)]


def covers(first: Where, second: Where) -> bool:
    """Return whether `first` matches every request that `second` matches."""
    methods = second.methods or (_UNNAMED,)
    return all(first.matches(method, path) for method in methods for path in samples(second))


def may_overlap(first: Where, second: Where) -> bool:
    """Return whether a request may match both.  Paths are compared only up to their first wildcard."""
    if first.methods and second.methods and not first.methods & second.methods:
        return False

    # Two patterns may overlap if the start of one is a prefix of the start of the other.
    first_starts, first_prefixes = _starts_of(first)
    second_starts, second_prefixes = _starts_of(second)
    return bool(first_starts & second_prefixes or second_starts & first_prefixes)


@lru_cache(maxsize=2)  # one rule is compared with each of its routes
def _starts_of(where: Where) -> tuple[set[str], set[str]]:
    """Return each pattern up to its first wildcard, and all texts with which one of those begins."""
    starts = set()
    for pattern in where.paths or ("/",):
        before_wildcard = PART.split(pattern)[0]
        starts.add(normal_path(path_of(before_wildcard)))
    prefixes = {start[:end] for start in starts for end in range(len(start) + 1)}
    return starts, prefixes


def ineffective_keys(rule: Rule) -> Iterator[tuple[str, str]]:
    """Yield each key that would have no effect in `rule`, and the reason."""
    who = rule.who
    may_be_absent = bool(set(who.names) - {"method", "path"})
    if not may_be_absent:
        yield "absent", "no request lacks what the rule counts by"

    counts_addresses = "ip" in who.names or who.reads & ADDRESS_HEADERS
    falls_back_to_address = may_be_absent and who.absent == "ip"
    if not counts_addresses and not falls_back_to_address:
        for key in ("ipv4_prefix", "ipv6_prefix"):
            yield key, "the rule counts no addresses"

    if rule.shadow:
        for key in ("on_failure", "queue"):
            yield key, "a shadow rule denies and delays nobody"


def outside_the_service(rules: RuleSet, knows_users: bool) -> Iterator[str]:
    """Yield a warning for each part of `rules` that works in the service, but not in a middleware or the balancer."""
    if "server" in rules.given:
        yield "[server] has no effect here, since only `mini ratelimit start` reads it"
    if "forwarded" in rules.given and rules.proxies.field != "none" and not rules.proxies.trusted:
        yield "forwarded has no effect here without trusted_proxies"
    if names_a_caller(rules, "user") and not knows_users and "user_header" not in rules.given:
        yield "the rules name users, but no request has one: set user_header in [client], or give the middleware `user`"


def names_a_caller(rules: RuleSet, kind: str) -> bool:
    """Return whether the rules count or allow callers by `kind`, which is "user" or "api_key"."""
    allows = filter(None, (rules.allow, *(rule.allow for rule in rules.rules)))
    counts = any(kind in rule.who.names for rule in rules.rules)
    return counts or any(allow.users if kind == "user" else allow.api_keys for allow in allows)
