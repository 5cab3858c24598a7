"""Settings that are valid, but probably do not do what was meant.  Most of them are habits from another proxy.

A pitfall is a warning.  It is a mistake only in a route that is meant to close something and certainly does not.
The settings that come here may lack a required value, which has been reported already.
"""

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Any
from urllib.parse import unquote

from mini_former import keep_former_names
from ratelimit.config.literal_index import LiteralIndex
from ratelimit.config.pitfalls import covers, path_habit, sample, samples
from ratelimit.config.toml_reading import Place
from ratelimit.matching.client_address import Network, pack
from ratelimit.matching.paths import Where

from ..forward_proxy.destinations import Rule, may_dial
from ..wire.heads import CLAIMS, BadMessage
from ..wire.http1 import parse_request
from .consistency import Pools, users_of_pools
from .listeners import Handling, ListenerSettings, Route
from .pools import PoolSettings
from .values import VARIABLES, KeySource, duration, duration_or_off, host_matches, timeout

Pitfalls = Iterator[tuple[Place, str, bool]]
"""The key path of each pitfall, the reason, and whether it leaves open what a route is meant to close."""

UNSUPPORTED = {
    "client_max_body_size": "unknown; a listener or a route limits bodies with max_body",
    "rewrite": "unknown; only the beginning of a path can be changed, by strip_prefix and add_prefix in a route",
    "replace_prefix": "unknown; a route replaces a prefix if it has both strip_prefix and add_prefix",
    "ssl": "unknown; write tls, in a listener for its clients, or in a pool for its backends",
    "alpn": "unknown; it belongs in the tls table of a listener or a pool",
    "http2": "unknown; it belongs in [[listeners]] for clients, and in [pools.NAME] for backends",
    "backup": "unknown; a backend that serves only when the others fail has standby = true",
}
"""Keys that people look for, and what they are told."""

VARIABLE = re.compile(
    rb"(?<![\w$])\$\{?[a-z][a-z_]{2,}\b(?!=)|\$(host|request_uri|uri)|%\[\w+|\{(http\.|remote|host\})"
)
"""Finds a variable of nginx, haproxy or Caddy."""
OUR_VARIABLE = re.compile(rb"(?<!\$)\{(%b)\}" % "|".join(VARIABLES).encode())
APPLICATION_COOKIE = re.compile(rb"session(_?id)?|sid|jsessionid|phpsessid|connect\.sid|asp\.net_sessionid|.*_session")
TIME_READERS = (duration, duration_or_off, timeout)


def of_time(value: Any) -> str | None:
    """Return a warning if `value` is a time without a unit that looks like milliseconds, and otherwise None."""
    if str(value).isdecimal() and int(value) > 0 and int(value) % 250 == 0:
        return f'a number alone is seconds, not milliseconds; write "{value}ms" or "{value}s"'
    return None


def pitfalls(listeners: Sequence[ListenerSettings], pools: Pools) -> Pitfalls:
    """Yield the pitfalls of all listeners and pools."""
    for index, listener in enumerate(listeners):
        key_path = ("listeners", index)
        yield from _handling_pitfalls(key_path, listener, listener)
        if listener.forward_proxy is not None:
            yield from _destination_pitfalls((*key_path, "forward_proxy"), listener.forward_proxy.destinations or ())
        earlier = LiteralIndex()
        for number, route in enumerate(listener.routes):
            yield from _handling_pitfalls((*key_path, "routes", number), route, listener)
            yield from _route_pitfalls((*key_path, "routes", number), number, listener, earlier)
            yield from _prefix_pitfalls((*key_path, "routes", number, "strip_prefix"), route)
        if any(route.strip_prefix for route in listener.routes):
            yield from _detours((*key_path, "routes"), listener)
    for name, users in users_of_pools(listeners, pools).items():
        yield from _pool_pitfalls(("pools", name), pools[name], users)


def _handling_pitfalls(key_path: Place, handling: Handling, listener: ListenerSettings) -> Pitfalls:
    if handling.redirect is not None and VARIABLE.search(handling.redirect.replace(b"{host}", b"")):
        yield (
            (*key_path, "redirect"),
            "this is sent as it is written; the only variables are {host} and {target}",
            False,
        )
    for key, edits in ("request_headers", handling.request_headers), ("response_headers", handling.response_headers):
        for name, value in (*edits.set, *edits.add, *edits.fill) if edits else ():
            is_filled = edits is not None and (name, value) in edits.fill
            if VARIABLE.search(OUR_VARIABLE.sub(b"" if is_filled else b"$host", value)):
                reason = f"{name.decode()} is sent as it is written; variables need the key fill"
                yield (*key_path, key), f'{reason}, as in fill.X-Real-IP = "{{client}}"', False
    for allowed in handling.allow or ():
        if any(_is_within(allowed, denied) for denied in (*(handling.deny or ()), *(listener.deny or ()))):
            yield (
                (*key_path, "allow"),
                f"deny wins, so {allowed.text} is refused; allow alone refuses all others",
                False,
            )
        elif listener.allow and not any(
            _is_within(allowed, each) or _is_within(each, allowed) for each in listener.allow
        ):
            yield (*key_path, "allow"), f"{allowed.text} is refused, since the listener's allow comes first", False
    for source, _ in handling.wanted if isinstance(handling, Route) else ():
        yield from _source_pitfalls((*key_path, "header"), source, [listener])
    if handling.split is not None:
        yield from _source_pitfalls((*key_path, "split"), handling.split.by, [listener])
    if handling.idempotency is not None:
        yield from _source_pitfalls((*key_path, "idempotency"), handling.idempotency.who, [listener])


def _destination_pitfalls(key_path: Place, rules: Sequence[Rule]) -> Pitfalls:
    for rule in rules:
        if isinstance(rule.hosts, Network) and rule.hosts.text.endswith("/0"):
            yield (
                key_path,
                f'{rule.hosts.text} also opens this machine and its network; "*" is every public host',
                False,
            )
        port = rule.ports[0] if rule.ports else 80
        if rule.hosts == "localhost" and not any(may_dial(rules, each, port) for each in ("127.0.0.1", "::1")):
            yield key_path, f'localhost is refused unless its address is listed too, as in "127.0.0.1:{port}"', False


def _is_within(inner: Network, outer: Network) -> bool:
    (first, bits), (_, outer_bits) = inner.text.split("/"), outer.text.split("/")
    return int(bits) >= int(outer_bits) and (pack(first) or b"") in outer


def _source_pitfalls(key_path: Place, source: KeySource | None, listeners: Sequence[ListenerSettings]) -> Pitfalls:
    is_claim = source is not None and source.kind == "header" and CLAIMS.match(b"\n" + source.name)
    if is_claim and not all(listener.trusted_proxies for listener in listeners):
        reason = f"without trusted_proxies, {source} of a request is dropped, and only the balancer's own value counts"
        yield key_path, f"{reason}; if a proxy stands in front, name it in trusted_proxies", False


def _denies_access(route: Route) -> bool:
    return bool(route.allow or route.deny or (route.answer is not None and route.answer.status >= 400))


def _prefix_pitfalls(key_path: Place, route: Route) -> Pitfalls:
    """Yield a pitfall if `strip_prefix` never applies."""
    if not (prefix := unquote(route.strip_prefix or "")):
        return
    is_below = Where([prefix + "/**"]).matches
    if route.path and not any(
        is_below("GET", each) or each.startswith(("/*", "/{", "*")) or Where([each]).matches("GET", prefix)
        for each in route.path
    ):
        yield key_path, f"no path of this route begins with {prefix}, so nothing is stripped", False


def _detours(key_path: Place, listener: ListenerSettings) -> Pitfalls:
    """Yield a pitfall for each `strip_prefix` that leads to a path that another route closes."""
    wheres = [Where(route.path) for route in listener.routes]
    by_path = LiteralIndex()
    closed_below = defaultdict(list)  # by the pool, and by each beginning of the path that a slash follows
    for number, route in enumerate(listener.routes):
        by_path.add(number, wheres[number].literals())
        for path in route.path if _denies_access(route) else ():
            for slash in re.finditer("/", path):
                closed_below[route.pool or listener.pool, path[: slash.start()]].append((number + 1, path))

    for number, route in enumerate(listener.routes):
        if not route.strip_prefix or _denies_access(route):
            continue
        prefix = unquote(route.strip_prefix)
        added = unquote(route.add_prefix or "")
        for closer, closed in closed_below[route.pool, added]:
            path = sample(detour := prefix + closed.removeprefix(added), 1)
            if number == next((each for each in by_path.find(path) if wheres[each].matches("GET", path)), None):
                reason = f"route {closer} closes {closed}, but {detour} leads there; close that too"
                yield (*key_path, number, "strip_prefix"), reason, False


def _route_pitfalls(key_path: Place, index: int, listener: ListenerSettings, earlier: LiteralIndex) -> Pitfalls:
    """Yield the pitfalls of a route's conditions.  Add the route to the `earlier` ones if it can hide a later one."""
    route = listener.routes[index]
    closes = _denies_access(route)
    for path in route.path:
        if habit := path_habit(path):
            yield (*key_path, "path"), habit[1], closes and habit[0]
    for method in route.method:
        if not _is_known(method):
            reason = (
                f"no request with the method {method} is accepted; without the key method, a route takes all methods"
            )
            yield (*key_path, "method"), reason, closes and method in ("ANY", "ALL")
    hosts = [host.lstrip("*") for host in route.host] or [""]
    wanted = [repr(each) for each in route.wanted]
    for number in earlier.find(" ".join([hosts[0], samples(route.where)[0], *wanted])):
        if _covers(other := listener.routes[number], route):
            reason = f"this route is never reached, since route {number + 1} takes all its traffic"
            yield key_path, f"{reason}; move it above that one", closes and other.pool is not None
            return
    if route.host or route.path or route.method or route.wanted:  # consistency.py reports a route without any
        earlier.add(index, ([*literals, host, *wanted] for literals in route.where.literals() for host in hosts))


def _is_known(method: str) -> bool:
    try:
        parse_request(b"%b / HTTP/1.0\r\n\r\n" % method.encode())
    except BadMessage:
        return False
    return True


def _covers(first: Route, second: Route) -> bool:
    """Return whether `first` matches every request that `second` matches."""
    hosts = not first.host or (second.host and all(host_matches(first.host, host) for host in second.host))
    return bool(hosts and set(first.wanted) <= set(second.wanted) and covers(first.where, second.where))


def _pool_pitfalls(key_path: Place, pool: PoolSettings, users: Sequence[ListenerSettings]) -> Pitfalls:
    for host in (backend.address.host for backend in pool.backends if backend.address):
        if re.fullmatch(r"\d+(\.\d+){3,}", host) and pack(host) is None:
            yield (*key_path, "backends"), f"{host} is not an IP address, so it is looked up as a name", False
    if pool.check and not pool.check.port and any(user.mode == "udp" for user in users):
        reason = "checks use TCP, so a backend that has only UDP is always down; drop the check, or name its TCP port"
        yield (*key_path, "check"), reason, False
    if pool.tls is not None and not pool.tls.verify:
        reason = "anybody on the way can pose as a backend; for a certificate of your own, name its file in authorities"
        yield (*key_path, "tls", "verify"), reason, False
    yield from _source_pitfalls((*key_path, "hash_by"), pool.hash_by, users)
    if pool.sticky is not None:
        yield from _source_pitfalls((*key_path, "sticky"), by := pool.sticky.by, users)
        if by.kind == "cookie" and APPLICATION_COOKIE.fullmatch(by.name.lower()):
            reason = f"the balancer sets {by} itself and hides it from backends, which breaks a login that uses it"
            yield (*key_path, "sticky"), f'{reason}; write by = "cookie"', False


keep_former_names(globals())
