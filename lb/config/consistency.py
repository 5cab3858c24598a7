"""Validation across keys: unknown names, keys that contradict each other, and keys without effect.

A key without effect is a mistake and not a warning.  A user who sets a rate limit on a TCP listener believes that it works.
The settings that come here may lack a required value, which has been reported already.
"""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import fields
from typing import Any

from ratelimit.config.toml_reading import KeyPath, meant

from ..balancing import ALGORITHMS
from ..forward_proxy.destinations import kind_of
from .declaring import keys_of
from .health import Check
from .listeners import ForwardProxy, Handling, ListenerSettings, Route
from .pools import BACKENDS_MAX, PoolSettings
from .values import KeySource, UnixAddress

Mistakes = Iterator[tuple[KeyPath, str]]
"""The key path and the reason of each mistake.  A key path such as ("listeners", 0, "pool") leads to a line of the file."""
Pools = Mapping[str, PoolSettings]
POOL_NAME = r"[A-Za-z0-9_-]{1,64}"
POOLS_COMPARED_MAX = 100
"""With more pools, a misspelled name gets no hint, since each would be compared with them all."""
THIS_MACHINE = {"127.0.0.1", "localhost", "0.0.0.0"}
NOT_IN_A_FORWARD_PROXY = ("pool", "redirect", "answer", "routes", "backend_host", "idempotency", "http2")
IN_OTHER_MODES = {
    "http2": '; mode tcp passes HTTP/2 through, and its tls then needs alpn = "h2"',
    "alpn": "; mode http negotiates h2 by itself, in a listener or a pool with http2 = true",
}
"""What to write in place of a key that has no effect in a mode."""
NOT_WITH_HTTP2 = {
    "send_proxy": "a PROXY header names one client, but with http2 a connection passes from client to client",
    "max_connections": "with http2 a connection carries many requests; limit them with max_requests",
    "end_tunnels": "a pool with http2 carries no WebSockets, and lets its calls finish",
}


def contradictions(listeners: Sequence[ListenerSettings], pools: Pools) -> Mistakes:
    """Yield the key path and the reason of each mistake."""
    if not listeners:
        yield (), "there are no [[listeners]]; `mini lb example` prints a file to start from"

    taken = set()
    for index, listener in enumerate(listeners):
        yield from _listener_errors(("listeners", index), listener, pools)
        socket = listener.listen, listener.mode == "udp"
        # The port 0 lets the kernel choose, so several listeners may have it.
        is_fixed = listener.listen and (listener.listen.port or isinstance(listener.listen, UnixAddress))
        if socket in taken and is_fixed:
            yield ("listeners", index, "listen"), f"another listener has {listener.listen} already"
        taken.add(socket)

    for name, users in users_of_pools(listeners, pools).items():
        yield from _pool_errors(name, pools, users)
        if users:
            yield from _without_effect(("pools", name), pools[name], {listener.mode for listener in users})


def users_of_pools(listeners: Sequence[ListenerSettings], pools: Pools) -> dict[str, list[ListenerSettings]]:
    """Return for each pool the listeners whose traffic can reach it."""
    users: dict[str, list[ListenerSettings]] = {name: [] for name in pools}
    for listener in listeners:
        for name in pools_used(listener, pools):
            users[name].append(listener)
    return users


def pools_used(listener: ListenerSettings, pools: Pools) -> set[str]:
    """Return the names of all pools that the traffic of `listener` can reach."""
    handlings = (listener, *listener.routes)
    named = [each.pool for each in handlings]
    named += [each.split.pool for each in handlings if each.split]
    return {reached for name in named for reached in _with_fallbacks(name, pools)}


def _with_fallbacks(name: str | None, pools: Pools) -> list[str]:
    """Return `name`, its fallback pool, the fallback of that one, and so on.  An unknown or repeated name ends the list."""
    chain = []
    while name is not None and name in pools and name not in chain:
        chain.append(name)
        name = pools[name].fallback_pool
    return chain


def _listener_errors(key_path: KeyPath, listener: ListenerSettings, pools: Pools) -> Mistakes:
    """Yield the mistakes of a listener and of its routes."""
    yield from _without_effect(key_path, listener, {listener.mode})
    yield from _handling_errors(key_path, listener, pools, needed=not listener.routes and not listener.forward_proxy)
    if listener.forward_proxy is not None:
        yield from _forward_proxy_errors(key_path, listener, listener.forward_proxy)

    for index, route in enumerate(listener.routes):
        yield from _handling_errors((*key_path, "routes", index), route, pools, needed=True)
        has_condition = route.host or route.path or route.method or route.wanted
        if not has_condition and route is not listener.routes[-1]:
            yield (*key_path, "routes", index), "this route has no condition, so the routes below it are never reached"

    if listener.limit and listener.limit_rules is not None:
        yield (*key_path, "limit"), "give either limit or limit_rules"
    if listener.limit_on_failure is not None and not listener.limit:
        yield (*key_path, "limit_on_failure"), "this needs limit; in a rules file, each rule has its own on_failure"
    if listener.client_authorities is not None and not listener.tls:
        yield (*key_path, "client_authorities"), "clients can show a certificate only if the listener has tls"
    if isinstance(listener.listen, UnixAddress):
        if listener.mode == "udp":
            yield (*key_path, "listen"), "a Unix socket needs the mode http or tcp"
    elif listener.socket_mode is not None:
        yield (*key_path, "socket_mode"), "only a Unix socket has permissions"


def _forward_proxy_errors(key_path: KeyPath, listener: ListenerSettings, proxy: ForwardProxy) -> Mistakes:
    """Yield the mistakes of a listener that is a forward proxy."""
    for name in NOT_IN_A_FORWARD_PROXY:
        if getattr(listener, name):
            yield (*key_path, name), "a forward proxy cannot have this; use a second listener"
    if proxy.destinations == ():
        yield (*key_path, "forward_proxy"), "there are no destinations, so every request would be refused"

    listen = listener.listen
    if listen is not None and listener.allow is None:
        is_local = listen.host_name == "localhost" or kind_of(listen.host) == "loopback"
        if not is_local or listener.accept_proxy or listener.trusted_proxies:
            reason = 'other machines can reach it; list its clients, as in allow = "10.0.0.0/8"'
            yield (*key_path, "forward_proxy"), reason


def _handling_errors(key_path: KeyPath, handling: Handling, pools: Pools, needed: bool) -> Mistakes:
    """Yield the mistakes in the keys that listeners and routes share.  `needed` says that there must be an action."""
    actions = [each for each in (handling.pool, handling.redirect, handling.answer) if each is not None]
    if len(actions) > 1 or (needed and not actions):
        yield key_path, "give exactly one of pool, redirect and answer"
    if handling.redirect_status in (304, 305, 306):
        yield (*key_path, "redirect_status"), "expected 301, 302, 303, 307 or 308"
    yield from _unknown_pool((*key_path, "pool"), handling.pool, pools)

    if cache := handling.cache:
        if (cache.max_object or 0) > cache.size:
            yield (*key_path, "cache"), "max_object is larger than size"
        if needed and handling.pool is None and actions:
            yield (*key_path, "cache"), "only the answers of a pool are cached"

    if handling.split is not None:
        yield from _unknown_pool((*key_path, "split", "pool"), handling.split.pool, pools)
        if handling.pool is None:
            yield (*key_path, "split"), "a split needs a pool beside it for the other users"

    if isinstance(handling, Route) and handling.pool is None:
        for name in ("strip_prefix", "add_prefix", "timeouts"):
            if getattr(handling, name) is not None:
                yield (*key_path, name), "this has no effect in a route without a pool"


def _unknown_pool(key_path: KeyPath, name: str | None, pools: Pools) -> Mistakes:
    if name is not None and name not in pools:
        hint = meant(name, pools) if len(pools) <= POOLS_COMPARED_MAX else ""
        yield key_path, f"there is no [pools.{name}]{hint}"


def _pool_errors(name: str, pools: Pools, users: Sequence[ListenerSettings]) -> Mistakes:
    """Yield the mistakes of the pool `name`.  `users` are the listeners that can reach it."""
    pool = pools[name]
    key_path = ("pools", name)
    if not re.fullmatch(POOL_NAME, name):
        yield key_path, "a name has 1 to 64 letters, digits, dashes and underscores"

    # The backends.
    has_backends = pool.backends or pool.backends_file is not None or pool.registry
    if not has_backends or len(pool.backends) > BACKENDS_MAX:
        yield key_path, f"give 1 to {BACKENDS_MAX} backends, or a backends_file, or a registry"
    if pool.backends_file is not None and pool.registry is not None:
        yield (*key_path, "registry"), "give either backends_file or registry"
    addresses = Counter(backend.address for backend in pool.backends if backend.address)
    for address, count in addresses.items():
        if count > 1:
            yield (*key_path, "backends"), f"{address} is listed twice; give it a weight instead"
        on_same_port = [user.listen for user in users if user.listen and user.listen.port == address.port]
        for own in on_same_port:
            if own.host == address.host or {own.host, address.host} <= THIS_MACHINE:
                reason = f"{address} is the balancer itself, so traffic would go round in a circle"
                yield (*key_path, "backends"), reason

    # The algorithm and the checks.
    if pool.hash_by.kind != "source" and not ALGORITHMS[pool.algorithm or "round_robin"].keyed:
        yield (*key_path, "hash_by"), "only ip_hash, ring_hash and maglev look at a key"
    if 0 < pool.load_factor < 1:
        yield (*key_path, "load_factor"), "expected 0, or 1 and more: not all backends can stay below the average"
    if pool.check is not None:
        yield from _check_errors((*key_path, "check"), pool.check, pool)

    yield from _http2_errors(key_path, pool, pools)
    yield from _transport_errors(key_path, pool, users)

    # The fallback.
    yield from _unknown_pool((*key_path, "fallback_pool"), pool.fallback_pool, pools)
    if name in _with_fallbacks(pool.fallback_pool, pools):
        yield (*key_path, "fallback_pool"), "the fallbacks lead back to this pool"
    if pool.fallback_pool is not None and pool.fallback_answer is not None:
        yield (*key_path, "fallback_answer"), "give either fallback_pool or fallback_answer"


def _check_errors(key_path: KeyPath, check: Check, pool: PoolSettings) -> Mistakes:
    """Yield the mistakes of a pool's active health check."""
    has_expectations = check.body or check.status != Check().status
    if not check.grpc:
        if check.path is None and (has_expectations or check.host):
            yield key_path, "status, body and host need a path"
        if check.service:
            yield (*key_path, "service"), "a service needs grpc = true"
    elif check.path is not None or has_expectations:
        yield (*key_path, "grpc"), "a gRPC check has no path, status or body"
    elif pool.tls is not None and not (pool.http2 or pool.tls.alpn == "h2" or check.port):
        yield (*key_path, "grpc"), 'inside TLS this needs http2 = true, or in mode tcp alpn = "h2"'


def _http2_errors(key_path: KeyPath, pool: PoolSettings, pools: Pools) -> Mistakes:
    """Yield the keys of a pool that do not fit its version of HTTP."""
    fallback = pools.get(pool.fallback_pool or "")
    if fallback is not None and fallback.http2 != pool.http2:
        yield (*key_path, "fallback_pool"), "a pool and its fallback must both have http2, or neither"
    if not pool.http2:
        return
    for name, reason in NOT_WITH_HTTP2.items():
        if getattr(pool, name):
            yield (*key_path, name), reason
    if pool.tls is not None and pool.tls.alpn not in (None, "h2"):
        yield (*key_path, "tls", "alpn"), "a pool with http2 asks for h2"


def _transport_errors(key_path: KeyPath, pool: PoolSettings, users: Sequence[ListenerSettings]) -> Mistakes:
    """Yield the keys of a pool that do not fit its Unix sockets or its TLS."""
    tls = pool.tls
    has_udp = any(user.mode == "udp" for user in users)
    if any(isinstance(backend.address, UnixAddress) for backend in pool.backends):
        if has_udp:
            yield (*key_path, "backends"), "a Unix socket needs the mode http or tcp"
        if pool.check is not None and pool.check.port:
            yield (*key_path, "check", "port"), "a backend on a Unix socket has no other port"
        if tls is not None and tls.verify and tls.server_name is None:
            yield (*key_path, "tls"), "a Unix socket has no name to verify; give server_name"

    if tls is None:
        return
    if has_udp and any(user.mode != "udp" for user in users):
        yield (*key_path, "tls"), "a listener in mode udp uses this pool too, and would not encrypt"
    if tls.private_key is not None and tls.certificate is None:
        yield (*key_path, "tls", "private_key"), "a key needs a certificate beside it"
    if tls.authorities is not None and not tls.verify:
        yield (*key_path, "tls", "authorities"), "this has no effect with verify = false"

    if tls.alpn not in (None, "http/1.1") and not pool.http2:
        if {"http", "tcp"} <= {user.mode for user in users}:
            yield (*key_path, "tls", "alpn"), "a listener in mode http uses this pool too, and speaks HTTP/1.1 to it"
        if pool.check is not None and pool.check.path is not None and not pool.check.port:
            reason = f"a check speaks HTTP/1.1, not {tls.alpn}; drop the path, or give a port"
            yield (*key_path, "check", "path"), reason


def _without_effect(key_path: KeyPath, table: Any, modes: set[str]) -> Mistakes:
    """Yield the keys of `table` and of the tables inside it that were set, but mean nothing in any of the `modes`."""
    defaults = {each.name: each.default for each in fields(table)}
    for name, key in keys_of(type(table)).items():
        value = getattr(table, name)
        needs_http = isinstance(value, KeySource) and value.kind != "source"
        is_set_for_other_mode = value != defaults[name] and modes.isdisjoint(key.modes)
        if (needs_http and "http" not in modes) or is_set_for_other_mode:
            advice = '; use "source"' if needs_http else IN_OTHER_MODES.get(name, "")
            yield (*key_path, name), f"this has no effect in mode {' or '.join(sorted(modes))}{advice}"
        elif key.table is not None and key.many:
            for index, each in enumerate(value):
                yield from _without_effect((*key_path, name, index), each, modes)
        elif key.table is not None and value:
            yield from _without_effect((*key_path, name), value, modes)
