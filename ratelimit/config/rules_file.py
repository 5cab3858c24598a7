"""From the text of a rules file to a RuleSet.  rules_schema.py says what the file may contain.

A mistake does not stop the reading, so all mistakes are reported at once.  Each report has the line, the key path and, for a
misspelling, the likely name:

    rules.toml, line 9: rules.per-address.limt: unknown; do you mean limit?
"""

import logging
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from ..limit import Limit, LimitError
from ..matching.allow_list import AllowList
from ..matching.callers import WhoIsCounted, header_of
from ..matching.client_address import Prefixes, Proxies
from ..matching.paths import METHODS, Where
from ..matching.policies import Policy, Route, Rule
from ..matching.rules import RuleSet
from ..responses.headers import HeaderWriter
from .literal_index import LiteralIndex
from .pitfalls import (
    ADDRESS_HEADERS,
    METHOD_MISTAKES,
    covers,
    ineffective_keys,
    may_overlap,
    names_a_caller,
    path_mistake,
    samples,
)
from .rules_schema import (
    ALLOW,
    CLIENT,
    DEFAULTS,
    FILE,
    HEADER,
    HEADERS,
    HOMES,
    HOW_MUCH,
    LIMIT,
    ROUTE,
    RULE,
    as_received,
)
from .toml_reading import KeyPath, Reading, lines_of, parse_toml, reason_in

logger = logging.getLogger("ratelimit")


class RulesError(Exception):
    """A file that cannot be used: `errors` has a line for each mistake, `str()` all of them."""

    def __init__(self, errors: Sequence[str]) -> None:
        super().__init__("\n".join(errors))
        self.errors = list(errors)

    def __reduce__(self) -> tuple[object, ...]:
        """Tell pickle the arguments of the constructor, which are not `args`."""
        return type(self), (self.errors,), vars(self)


def _section_hint(key: str) -> str:
    """Return a hint that names the right sections for a misplaced key, or ""."""
    sections = [title for title, keys in HOMES.items() if key in keys]
    return f"; it belongs in {' or '.join(sections)}" if sections else ""


def read_rules(content: str, file: str = "rules.toml", warn: Callable[[str], object] = logger.warning) -> RuleSet:
    """Parse the text of a rules file, and call `warn` for each pitfall.  Raises RulesError with every mistake in it."""
    try:
        document = parse_toml(content)
    except ValueError as error:
        raise RulesError([f"{file}: {error}"]) from None
    reading = _Reading(file, lines_of(content))
    rules = reading.file(document)
    if reading.errors:
        raise RulesError(reading.messages())
    assert rules is not None
    for key_path, reason in reading.warnings:
        warn(f"{reading.where(key_path)}: {reason}")
    return rules


@dataclass
class _Reading(Reading):
    """The state of reading one rules file.  A method with the name of a table reads that table.

    In these methods, `key_path` is the table's key path, `value` is the table as TOML gave it, and `found` holds only its
    valid keys, with converted values.  So a key that is in `value` but not in `found` has been reported already.
    """

    client: dict[str, Any] = field(default_factory=dict)
    defaults: dict[str, Any] = field(default_factory=dict)
    warnings: list[tuple[KeyPath, str]] = field(default_factory=list)

    def no_effect(self, key_path: KeyPath, reason: str) -> None:
        self.warnings.append((key_path, f"has no effect, since {reason}"))

    def hint(self, key: str, known: Iterable[str]) -> str:
        return _section_hint(key)

    # From the top to the bottom of a file

    def file(self, document: Mapping[str, Any]) -> RuleSet | None:
        """Return the rules of a whole document, or None if it has mistakes."""
        sections = self.section((), document, FILE)
        self.client = self.section(("client",), sections.get("client", {}), CLIENT)
        self.defaults = self.section(("defaults",), sections.get("defaults", {}), DEFAULTS)
        headers = self.section(("headers",), sections.get("headers", {}), HEADERS)
        allow = self.allow(("allow",), sections["allow"]) if "allow" in sections else None

        # Messages call a rule by its name, if it has one.
        raw = self.tables(("rules",), sections.get("rules", []))
        for index, value in enumerate(raw):
            if isinstance(value, dict) and isinstance(value.get("name"), str):
                self.titles["rules", index] = value["name"]
        rules = [self.rule(("rules", index), value) for index, value in enumerate(raw)]
        self.check_names(rules)
        if self.errors:
            return None

        proxies = Proxies((), self.client.get("forwarded", "x-forwarded-for"))
        proxies.trusted = self.client.get("trusted_proxies", ())
        rule_set = RuleSet(
            [rule for rule in rules if rule is not None],
            allow=allow,
            proxies=proxies,
            headers=HeaderWriter(
                headers.get("send", "always"), headers.get("legacy", "none"), headers.get("draft", 11)
            ),
            given=[*sections, *self.client],
        )
        self.check_headers(rule_set, headers)
        return rule_set

    def check_headers(self, rules: RuleSet, headers: Mapping[str, Any]) -> None:
        """Warn of header fields that are configured, but never read or never sent."""
        for kind in ("user", "api_key"):
            key = f"{kind}_header"
            if name := self.client.get(key):
                if not HEADER.fullmatch(f"header:{name}"):
                    self.no_effect(("client", key), f"{name!r} is not the name of a header")
                elif not names_a_caller(rules, kind):
                    self.no_effect(("client", key), f"nobody is counted or allowed by {kind}")
        if rules.proxies.trusted and rules.proxies.field == "none":
            self.no_effect(("client", "trusted_proxies"), 'forwarded is "none"')
        for key in ("legacy", "draft"):
            if key in headers and rules.headers.when == "never":
                self.no_effect(("headers", key), 'send is "never"')

    def paths_and_methods(self, key_path: KeyPath, found: Mapping[str, Any]) -> Where:
        """Return where a table applies, and report paths and methods that miss the requests that they mean."""
        where = Where(found.get("path", ()), found.get("method", ()))
        for path in where.paths:
            if mistake := path_mistake(path):
                is_certain, advice = mistake
                if is_certain:
                    self.error((*key_path, "path"), f"{advice}.  To mean such a character itself, escape it, as in %3A")
                else:
                    self.warnings.append(((*key_path, "path"), advice))
        for method in sorted(where.methods - METHODS):
            advice = f"{method} is not a known method; omit the key to match all"
            if method in METHOD_MISTAKES:
                self.error((*key_path, "method"), advice)
            else:
                self.warnings.append(((*key_path, "method"), advice))
        return where

    def check_names(self, rules: Sequence[Rule | None]) -> None:
        """Report each name that is used twice.  State is kept by name, so two such rules would share it."""
        taken: set[str] = set()
        for index, rule in enumerate(rules):
            if rule is None:
                continue
            names: dict[KeyPath, str] = {("rules", index): rule.name}
            for route_index, route in enumerate(rule.routes):
                if route.policies:  # any other route counts under the name of its rule
                    names["rules", index, "routes", route_index] = route.name
            for key_path, name in names.items():
                if name in taken:
                    self.error((*key_path, "name"), f"the name {name!r} is taken; give another one")
                taken.add(name)

    def allow(self, key_path: KeyPath, value: Any) -> AllowList:
        found = self.section(key_path, value, ALLOW)
        where = self.paths_and_methods(key_path, found)
        return AllowList(
            networks=found.get("ip", ()),
            users=as_received(found.get("user", ())),
            api_keys=as_received(found.get("api_key", ())),
            where=where if where.paths or where.methods else None,
            user_header=self.client.get("user_header", ""),
            api_key_header=self.client.get("api_key_header", "x-api-key"),
        )

    def address_header(self) -> str:
        """Return the field in which trusted proxies write the client's address, or "" if there is none."""
        field = Proxies((), self.client.get("forwarded", "x-forwarded-for")).field
        return field if self.client.get("trusted_proxies") and field != "none" else ""

    def rule(self, key_path: KeyPath, value: Any) -> Rule | None:
        """Return one rule with its policies and routes, or None if it is not a table with a valid name."""
        found = self.section(key_path, value, RULE)
        if not isinstance(value, dict):
            return None
        values = self.defaults | found
        for needed in ("name", "limit"):
            if needed not in value:
                self.error(key_path, f"has no {needed}")
        if "name" not in found:
            return None

        # Whom the rule counts.
        counted = WhoIsCounted(
            values.get("who", ()),
            Prefixes(values.get("ipv4_prefix", 32), values.get("ipv6_prefix", 64)),
            values.get("absent", "ip"),
            user_header=self.client.get("user_header", ""),
            api_key_header=self.client.get("api_key_header", "x-api-key"),
            address_header=self.address_header(),
        )
        address_headers = ADDRESS_HEADERS.intersection(map(header_of, counted.names))
        for claimed in sorted(address_headers - {self.address_header()}):
            reason = f"counts by the field {claimed}, which any client can write unless a proxy replaces it"
            self.warnings.append(((*key_path, "who"), f'{reason}: use who = "ip" with trusted_proxies'))

        # The rule comes first, because its policies refer to it.
        rule = Rule(
            values["name"],
            counted,
            self.paths_and_methods(key_path, found),
            values.get("cost", 1),
            values.get("shadow", False),
            values.get("on_failure"),
            self.allow((*key_path, "allow"), values["allow"]) if "allow" in values else None,
        )
        if "limit" in found:
            rule.policies = self.policies(key_path, rule.name, rule, values)
        raw = self.tables((*key_path, "routes"), values["routes"]) if "routes" in values else []
        routes = [self.route((*key_path, "routes", index), one, rule, values) for index, one in enumerate(raw)]
        rule.routes = tuple(route for route in routes if route is not None)
        self.check_costs(key_path, rule)
        self.check_effects(key_path, rule, found)
        return rule

    def check_effects(self, key_path: KeyPath, rule: Rule, found: Mapping[str, Any]) -> None:
        """Warn of the keys and routes of a rule that can change no decision."""
        for key, reason in ineffective_keys(rule):
            if key in found:
                self.no_effect((*key_path, key), reason)

        # The first route that matches takes a request.  The index finds the earlier routes that may cover a route.
        earlier = LiteralIndex()
        for index, route in enumerate(rule.routes):
            sample_path = samples(route.where)[0]
            candidates = [rule.routes[number] for number in earlier.find(sample_path)]
            is_covered = any(covers(candidate.where, route.where) for candidate in candidates)
            if not is_covered:
                earlier.add(index, route.where.literals())
            if not may_overlap(rule.where, route.where):
                self.no_effect((*key_path, "routes", index), "it is outside the paths or methods of its rule")
            elif is_covered:
                self.no_effect((*key_path, "routes", index), "an earlier route takes all its requests")

    def route(self, key_path: KeyPath, value: Any, rule: Rule, of_rule: Mapping[str, Any]) -> Route | None:
        """Return one route of `rule`, or None if it is not a table.  Its limit inherits options from `of_rule`."""
        found = self.section(key_path, value, ROUTE)
        if not isinstance(value, dict):
            return None
        if not {"path", "method"} & set(value):
            self.error(key_path, "has neither path nor method: it would match everywhere")
        if not {"limit", "cost", "exempt"} & set(value):
            self.error(key_path, "changes nothing: give it a limit, a cost, or exempt = true")
        if found.get("exempt") and {"limit", "cost"} & set(found):
            self.error(key_path, "an exempt route has neither limit nor cost")
        where = self.paths_and_methods(key_path, found)
        methods_and_paths = (*found.get("method", ()), *where.paths)
        route_name = found.get("name") or f"{rule.name}.{_slug(methods_and_paths)}"
        policies: tuple[Policy, ...] = ()
        if "limit" in found:
            # HOW_MUCH names the options of a limit, such as its algorithm.
            inherited = {key: value for key, value in of_rule.items() if key in HOW_MUCH and key != "burst"}
            policies = self.policies(key_path, route_name, rule, inherited | found)
        else:
            for key in sorted(found.keys() & HOW_MUCH):
                self.no_effect((*key_path, key), "the route has no limit")
        return Route(where, route_name, policies, found.get("cost"), found.get("exempt", False))

    def policies(self, key_path: KeyPath, base: str, rule: Rule, values: Mapping[str, Any]) -> tuple[Policy, ...]:
        """Return a policy for each limit.  Its default name is `base`, followed by a number if there are several."""
        # `limit` may be a text, several texts joined by `;`, a table, or a list of texts and tables.
        raw = values["limit"]
        if isinstance(raw, str) and ";" in raw:
            raw = [one.strip() for one in raw.rstrip("; ").split(";")]
        entries = raw if isinstance(raw, list) else [raw]
        several = len(entries) > 1
        options = {key: values[key] for key in HOW_MUCH if key in values}

        found: list[Policy] = []
        for index, value in enumerate(entries):
            limit_path = (*key_path, "limit", index) if several else (*key_path, "limit")
            table = value if isinstance(value, dict) else {"limit": value}
            own = self.section(limit_path, table, LIMIT)
            if "limit" not in own:
                if "limit" not in table:  # an invalid limit has been reported already
                    self.error(limit_path, "has no limit")
                continue
            default_name = f"{base}.{index + 1}" if several else base
            name = own.pop("name", None) or default_name
            try:
                policy = self.policy(name, own, options, rule)
            except ValueError as error:
                self.error(limit_path, reason_in(error))
                continue
            if any(policy.limit == other.limit for other in found):
                self.error(limit_path, f"{policy.limit} is listed twice")
            elif any(policy.name == other.name for other in found):
                self.error(limit_path, f"the name {policy.name!r} is listed twice")
            found.append(policy)
        if not entries:
            self.error((*key_path, "limit"), "is empty")
        return tuple(found)

    def policy(self, name: str, own: Mapping[str, Any], options: Mapping[str, Any], rule: Rule) -> Policy:
        """Return the policy for one limit, whose own options override the rule's.  Raises LimitError."""
        options = {**options, **own}
        text = options.pop("limit")
        inherits_burst = "burst" in options and "burst" not in own
        if inherits_burst and re.search(r"\bburst\b", text, re.IGNORECASE):
            raise LimitError(f"{text!r} has a burst, and `burst` is given as well")
        return Policy(name, Limit.parse(text, **options), rule)

    def check_costs(self, key_path: KeyPath, rule: Rule) -> None:
        """Report each cost that exceeds a policy's capacity, since such a request could never pass."""
        self.check_cost(key_path, rule.cost, rule.policies)
        for index, route in enumerate(rule.routes):
            cost = rule.cost if route.cost is None else route.cost
            self.check_cost((*key_path, "routes", index), cost, route.policies or rule.policies)

    def check_cost(self, key_path: KeyPath, cost: int, policies: Sequence[Policy]) -> None:
        for policy in policies:
            if policy.limit.rate and cost > policy.limit.capacity:
                reason = f"{cost} can never pass: {policy.name} admits {policy.limit.capacity} at most"
                self.error((*key_path, "cost"), reason)


def _slug(words: Iterable[str]) -> str:
    """Return a short name for a route, made from its methods and paths."""
    return re.sub(r"[^A-Za-z0-9_.*]+", "-", " ".join(words)).strip("-")[:40] or "all"
