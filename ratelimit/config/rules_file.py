"""Rules as TOML: what a file may contain.  All its mistakes are reported at once.

    [client]
    trusted_proxies = ["10.0.0.0/8"]        # whose X-Forwarded-For is believed

    [allow]
    ip = ["127.0.0.1"]
    path = ["/health"]

    [[rules]]
    name = "per-address"
    who = "ip"                              # ip user api_key method path header:NAME, or a list of them
    limit = ["10/s", "1000 per hour"]       # the strictest decides

      [[rules.routes]]                      # a different limit or cost for some paths
      path = "/search/**"
      limit = "1/s burst 3"

    [[rules]]
    name = "sign-in"
    who = "ip"
    path = "/login"
    method = "POST"
    limit = "5 per 15 minutes"
    algorithm = "sliding_window_log"
    shadow = true                           # count and report, deny nobody

Each table below names the keys a section may have and how each is read.  A mistake does not stop the reading: a file with
five of them is answered with five lines, each with its place and, for a misspelling, the likely name.

    rules.toml, line 9: rules.per-address.limt: unknown; do you mean limit?
"""

from __future__ import annotations

import logging
import re
import tomllib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, get_args
from unicodedata import normalize

from ..limit import VARIANTS, Limit, LimitError
from ..matching.allow_list import AllowList
from ..matching.callers import Absent, WhoIsCounted, header_of
from ..matching.paths import Where
from ..matching.rules import Policy, Route, Rule, RuleSet
from ..matching.who import ForwardedBy, Network, Prefixes, Proxies
from ..responses.headers import Draft, HeaderWriter, Legacy, When
from ..stores.failing import OnFailure
from .toml_reading import Place, Reader, Reading, anything, choice, lines_of, meant, number, one_or_more, text, truth

COST_MOST = 1_000_000
NAME = re.compile(r"[A-Za-z0-9_.*-]{1,64}")
HEADER = re.compile(r"header:(?!NAME$)[A-Za-z0-9!#$%&'*+.^_`|~-]+")
WHO = ("ip", "user", "api_key", "method", "path", "header:NAME")
ADDRESS_HEADERS = frozenset({"x-forwarded-for", "forwarded", "x-real-ip", "cf-connecting-ip", "true-client-ip"})

logger = logging.getLogger("ratelimit")


class RulesError(Exception):
    """A file that cannot be used: `errors` has a line for each mistake, `str()` all of them."""

    def __init__(self, errors: Sequence[str]) -> None:
        super().__init__("\n".join(errors))
        self.errors = list(errors)


# How values are read


def who(value: Any) -> str:
    if text(value) not in WHO[:-1] and not HEADER.fullmatch(value):
        raise ValueError(f"expected {', '.join(WHO[:-1])} or {WHO[-1]}, not {value!r}{meant(value, WHO)}")
    return f"header:{header_of(value)}" if header_of(value) else str(value)


def forwarded(value: Any) -> str:
    """Read the field in which proxies give the client's address: X-Forwarded-For, Forwarded, or a single-address header."""
    if HEADER.fullmatch(text(value)):
        return str(value)
    if value == "header:NAME":
        raise ValueError("expected the name of a header, as in header:CF-Connecting-IP")
    return str(choice(*get_args(ForwardedBy), "header:NAME")(value))


def name(value: Any) -> str:
    if not NAME.fullmatch(text(value)):
        raise ValueError(f"expected 1 to 64 letters, digits and any of _.*-, not {value!r}")
    return str(value)


def method(value: Any) -> str:
    if not re.fullmatch(r"[A-Za-z-]+", text(value)):
        raise ValueError(f"expected a method like GET, not {value!r}")
    return str(value).upper()


def path(value: Any) -> str:
    Where([text(value)])
    return str(value)


def header(value: Any) -> str:
    return text(value).lower()


def network(value: Any) -> Network:
    return Network(text(value))


def as_received(texts: Iterable[str]) -> frozenset[str]:
    """Return every form in which `texts` may arrive.

    An accented letter may be one character or two.  In a header field, UTF-8 is read as Latin-1.
    """
    forms = {normalize(form, text) for text in texts for form in ("NFC", "NFD")}
    return frozenset(forms | {form.encode().decode("latin-1") for form in forms})


# What may be written: for each section the keys, and how each is read

HOW_MUCH: dict[str, Reader] = {
    "burst": number(1, 2**53),
    "algorithm": choice(*VARIANTS),
    "aligned": truth,
    "log_denied": truth,
    "rounding": choice("ceil", "floor"),
    "queue": truth,
    "start_full": truth,
}
LIMIT: dict[str, Reader] = {"limit": text, "name": name, **HOW_MUCH}
ALLOW: dict[str, Reader] = {
    "ip": one_or_more(network),
    "user": one_or_more(text),
    "api_key": one_or_more(text),
    "path": one_or_more(path),
    "method": one_or_more(method),
}
ROUTE: dict[str, Reader] = {
    "name": name,
    "path": one_or_more(path),
    "method": one_or_more(method),
    "limit": anything,
    "cost": number(1, COST_MOST),
    "exempt": truth,
    **HOW_MUCH,
}
DEFAULTS: dict[str, Reader] = {
    "algorithm": choice(*VARIANTS),
    "on_failure": choice(*get_args(OnFailure)),
    "absent": choice(*get_args(Absent)),
    "ipv4_prefix": number(0, 32),
    "ipv6_prefix": number(0, 128),
}
RULE: dict[str, Reader] = {
    **ROUTE,
    **DEFAULTS,
    "who": one_or_more(who),
    "shadow": truth,
    "allow": anything,
    "routes": anything,
}
del RULE["exempt"]
CLIENT: dict[str, Reader] = {
    "trusted_proxies": one_or_more(network),
    "forwarded": forwarded,
    "user_header": header,
    "api_key_header": header,
}
HEADERS: dict[str, Reader] = {
    "send": choice(*get_args(When)),
    "legacy": choice(*get_args(Legacy)),
    "draft": number(min(get_args(Draft)), max(get_args(Draft))),
}
FILE: dict[str, Reader] = {
    "client": anything, "defaults": anything, "headers": anything, "allow": anything, "rules": anything,
    "server": anything,  # options.py reads it
}  # fmt: skip


HOMES = {"[client]": CLIENT, "[headers]": HEADERS, "[[rules]]": RULE, "[defaults]": DEFAULTS}


def _home(key: str) -> str:
    """Return a hint that names the right sections for a misplaced key, or ""."""
    homes = [title for title, keys in HOMES.items() if key in keys]
    return f"; it belongs in {' or '.join(homes)}" if homes else ""


def read_rules(content: str, file: str = "rules.toml") -> RuleSet:
    """Parse the text of a rules file.  Raises RulesError with every mistake in it."""
    try:
        document = tomllib.loads(content)
    except tomllib.TOMLDecodeError as error:
        raise RulesError([f"{file}: {error}"]) from None
    reading = _Reading(file, lines_of(content))
    rules = reading.file(document)
    if reading.errors:
        raise RulesError(reading.messages())
    assert rules is not None
    return rules


@dataclass
class _Reading(Reading):
    """One file on its way to a RuleSet."""

    client: dict[str, Any] = field(default_factory=dict)
    defaults: dict[str, Any] = field(default_factory=dict)

    def hint(self, key: str) -> str:
        return _home(key)

    # From the top to the bottom of a file

    def file(self, document: Mapping[str, Any]) -> RuleSet | None:
        sections = self.section((), document, FILE)
        self.client = self.section(("client",), sections.get("client", {}), CLIENT)
        self.defaults = self.section(("defaults",), sections.get("defaults", {}), DEFAULTS)
        headers = self.section(("headers",), sections.get("headers", {}), HEADERS)
        allow = self.allow(("allow",), sections["allow"]) if "allow" in sections else None
        raw = self.tables(("rules",), sections.get("rules", []))
        for index, value in enumerate(raw):
            if isinstance(value, dict) and isinstance(value.get("name"), str):
                self.titles["rules", index] = value["name"]
        rules = [self.rule(("rules", index), value) for index, value in enumerate(raw)]
        self.unique(rules)
        if self.errors:
            return None
        proxies = Proxies((), self.client.get("forwarded", "x-forwarded-for"))
        proxies.trusted = self.client.get("trusted_proxies", ())
        return RuleSet(
            [rule for rule in rules if rule is not None],
            allow=allow,
            proxies=proxies,
            headers=HeaderWriter(
                headers.get("send", "always"), headers.get("legacy", "none"), headers.get("draft", 11)
            ),
        )

    def unique(self, rules: Sequence[Rule | None]) -> None:
        """Report each name that is used twice.  State is kept by name, so two such rules would share it."""
        taken: set[str] = set()
        for index, rule in enumerate(rules):
            if rule is None:
                continue
            for place, its_name in (
                (("rules", index), rule.name),
                *((("rules", index, "routes", i), route.name) for i, route in enumerate(rule.routes) if route.policies),
            ):
                if its_name in taken:
                    self.error((*place, "name"), f"the name {its_name!r} is taken; give another one")
                taken.add(its_name)

    def allow(self, place: Place, value: Any) -> AllowList:
        found = self.section(place, value, ALLOW)
        paths, methods = found.get("path", ()), found.get("method", ())
        return AllowList(
            networks=found.get("ip", ()),
            users=as_received(found.get("user", ())),
            api_keys=as_received(found.get("api_key", ())),
            where=Where(paths, methods) if paths or methods else None,
            user_header=self.client.get("user_header", ""),
            api_key_header=self.client.get("api_key_header", "x-api-key"),
        )

    def address_header(self) -> str:
        """Return the field in which trusted proxies write the client's address, or "" if there is none."""
        field = Proxies((), self.client.get("forwarded", "x-forwarded-for")).field
        return field if self.client.get("trusted_proxies") and field != "none" else ""

    def rule(self, place: Place, value: Any) -> Rule | None:
        found = self.section(place, value, RULE)
        if not isinstance(value, dict):
            return None
        said = self.defaults | found
        for needed in ("name", "limit"):
            if needed not in value:
                self.error(place, f"has no {needed}")
        if "name" not in found:
            return None
        counted = WhoIsCounted(
            said.get("who", ()),
            Prefixes(said.get("ipv4_prefix", 32), said.get("ipv6_prefix", 64)),
            said.get("absent", "ip"),
            user_header=self.client.get("user_header", ""),
            api_key_header=self.client.get("api_key_header", "x-api-key"),
            address_header=self.address_header(),
        )
        for claimed in sorted(ADDRESS_HEADERS.intersection(map(header_of, counted.names)) - {self.address_header()}):
            logger.warning(
                'rule %s counts by the field %s, which any client can write unless a proxy replaces it: use who = "ip" '
                "with trusted_proxies", said["name"], claimed,
            )  # fmt: skip
        rule = Rule(
            said["name"],
            counted,
            Where(said.get("path", ()), said.get("method", ())),
            said.get("cost", 1),
            said.get("shadow", False),
            said.get("on_failure", "open"),
            self.allow((*place, "allow"), said["allow"]) if "allow" in said else None,
        )
        if "limit" in found:
            rule.policies = self.policies(place, rule.name, rule, said)
        raw = self.tables((*place, "routes"), said["routes"]) if "routes" in said else []
        routes = [self.route((*place, "routes", index), one, rule, said) for index, one in enumerate(raw)]
        rule.routes = tuple(route for route in routes if route is not None)
        self.costs(place, rule)
        return rule

    def route(self, place: Place, value: Any, rule: Rule, of_rule: Mapping[str, Any]) -> Route | None:
        found = self.section(place, value, ROUTE)
        if not isinstance(value, dict):
            return None
        if not {"path", "method"} & set(value):
            self.error(place, "has neither path nor method: it would match everywhere")
        if not {"limit", "cost", "exempt"} & set(value):
            self.error(place, "changes nothing: give it a limit, a cost, or exempt = true")
        if found.get("exempt") and {"limit", "cost"} & set(found):
            self.error(place, "an exempt route has neither limit nor cost")
        where = Where(found.get("path", ()), found.get("method", ()))
        route_name = found.get("name") or f"{rule.name}.{_slug((*found.get('method', ()), *where.paths))}"
        policies: tuple[Policy, ...] = ()
        if "limit" in found:
            inherited = {key: value for key, value in of_rule.items() if key in HOW_MUCH and key != "burst"}
            policies = self.policies(place, route_name, rule, inherited | found)
        return Route(where, route_name, policies, found.get("cost"), found.get("exempt", False))

    def policies(self, place: Place, base: str, rule: Rule, said: Mapping[str, Any]) -> tuple[Policy, ...]:
        """Return a policy for each limit.  Its default name is `base`, followed by a number if there are several."""
        # `limit` may be a text, several texts joined by `;`, a table, or a list of texts and tables.
        raw = said["limit"]
        if isinstance(raw, str) and ";" in raw:
            raw = [one.strip() for one in raw.rstrip("; ").split(";")]
        several = isinstance(raw, list) and len(raw) > 1
        options = {key: said[key] for key in HOW_MUCH if key in said}
        found: list[Policy] = []
        for index, value in enumerate(raw if isinstance(raw, list) else [raw]):
            its_place = (*place, "limit", index) if several else (*place, "limit")
            its = self.section(its_place, value if isinstance(value, dict) else {"limit": value}, LIMIT)
            if "limit" not in its:
                if isinstance(value, dict) and "limit" not in value:
                    self.error(its_place, "has no limit")
                continue
            its_name = its.pop("name", None) or (f"{base}.{index + 1}" if several else base)
            try:
                policy = self.policy(its_name, its, options, rule)
            except LimitError as error:
                self.error(its_place, str(error))
                continue
            if any(policy.limit == other.limit for other in found):
                self.error(its_place, f"{policy.limit} is listed twice")
            elif any(policy.name == other.name for other in found):
                self.error(its_place, f"the name {policy.name!r} is listed twice")
            found.append(policy)
        if raw == []:
            self.error((*place, "limit"), "is empty")
        return tuple(found)

    def policy(self, its_name: str, its: Mapping[str, Any], options: Mapping[str, Any], rule: Rule) -> Policy:
        """Return the policy for one limit, whose own options override the rule's.  Raises LimitError."""
        options = {**options, **{key: value for key, value in its.items() if key != "limit"}}
        if "burst" in options and "burst" not in its and re.search(r"\bburst\b", its["limit"], re.IGNORECASE):
            raise LimitError(f"{its['limit']!r} has a burst, and `burst` is given as well")
        return Policy(its_name, Limit.parse(its["limit"], **options), rule)

    def costs(self, place: Place, rule: Rule) -> None:
        """Report each cost that exceeds a policy's capacity, since such a request could never pass."""
        for at, cost, policies in [
            (place, rule.cost, rule.policies),
            *(
                (
                    (*place, "routes", index),
                    rule.cost if route.cost is None else route.cost,
                    route.policies or rule.policies,
                )
                for index, route in enumerate(rule.routes)
            ),
        ]:
            for policy in policies:
                if policy.limit.rate and cost > policy.limit.capacity:
                    reason = f"{cost} can never pass: {policy.name} admits {policy.limit.capacity} at most"
                    self.error((*at, "cost"), reason)


def _slug(words: Iterable[str]) -> str:
    return re.sub(r"[^A-Za-z0-9_.*]+", "-", " ".join(words)).strip("-")[:40] or "all"
