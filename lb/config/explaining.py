"""A configuration in words, for `mini lb check`, and the list of all keys, for `mini lb settings`."""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from math import inf
from textwrap import fill

from ..balancing import ALGORITHMS
from ..pool import algorithm_of
from .configuration import Configuration
from .consistency import pools_used
from .declaring import ANY_MODE, REQUIRED, keys_of
from .listeners import CacheSettings, ForwardProxy, Handling, ListenerSettings, Route
from .pools import BackendSettings, BackendTls, PoolSettings, Timeouts
from .values import UnixAddress


def explain(configuration: Configuration) -> Iterator[str]:
    """Yield lines that say what `configuration` does."""
    used: set[str] = set()
    for listener in (each.settings for each in configuration.listeners):
        used |= pools_used(listener, configuration.pools)
        yield f"{listener.listen} accepts {listener.mode.upper()}{' inside TLS' if listener.tls else ''}."
        yield from (f"  {line}" for line in _listener(listener))
    for name, pool in configuration.pools.items():
        backends = (*pool.backends, *configuration.discovered.get(name, ()))
        yield f"The pool {name} has {', '.join(map(_backend, backends)) or 'no backends of its own'}."
        yield from (f"  {line}" for line in _pool(pool, backends))
        if name not in used:
            yield "  No listener uses this pool."


def _listener(listener: ListenerSettings) -> Iterator[str]:
    if isinstance(listener.listen, UnixAddress):
        mode = (
            f"Its permissions are {listener.socket_mode}"
            if listener.socket_mode
            else "The umask decides who may connect"
        )
        yield f"Its clients count as 127.0.0.1.  {mode}."
    yield from _restrictions(listener, listener)
    if listener.http2:
        yield f"Clients may speak HTTP/2, by {'ALPN' if listener.tls else 'prior knowledge'}."
    for tls in listener.tls:
        if tls.alpn:
            yield f"With the certificate in {tls.certificate}, clients may choose {' or '.join(tls.alpn)} by ALPN."
    if listener.accept_proxy:
        yield f"Only {', '.join(each.text for each in listener.accept_proxy)} may connect, with a PROXY header."
    if listener.client_authorities:
        yield f"Clients need a certificate from an authority in {listener.client_authorities}."
    if listener.trusted_proxies:
        yield f"The forwarding fields of {', '.join(each.text for each in listener.trusted_proxies)} are believed."
    if listener.limit:
        yield f"Each client address may send {' and '.join(listener.limit)}."
    if listener.limit_rules:
        yield f"Requests are limited by the rules in {listener.limit_rules}."
    if listener.forward_proxy:
        yield from _forward_proxy(listener.forward_proxy, listener)
        return
    for route in listener.routes:
        yield f"Traffic with {_conditions(route)} {_handling(route, listener)}."
        yield from (f"  {line}" for line in (*_restrictions(route, listener), *_changes(route)))
    yield f"All {'other ' if listener.routes else ''}traffic {_handling(listener, listener)}."


def _forward_proxy(proxy: ForwardProxy, listener: ListenerSettings) -> Iterator[str]:
    yield f"It is a forward proxy to {'; '.join(map(str, proxy.destinations))}."
    yield "All other destinations get 403.  So does a name whose address is neither public nor in this list."
    if listener.cache:
        yield f"Responses over plain HTTP go through a {_cache(listener.cache)}."
    if proxy.timeouts.given():
        yield _timeouts(proxy.timeouts.given())


def _restrictions(handling: Handling, listener: ListenerSettings) -> Iterator[str]:
    refusal = {"http": "get 403", "tcp": "are disconnected", "udp": "are ignored"}[listener.mode]
    if handling.allow:
        yield f"Clients outside {', '.join(each.text for each in handling.allow)} {refusal}."
    if handling.deny:
        yield f"Clients in {', '.join(each.text for each in handling.deny)} {refusal}."
    if handling.max_body:
        yield f"A request with a body of more than {handling.max_body:,} bytes gets 413."


def _changes(route: Route) -> Iterator[str]:
    if route.strip_prefix or route.add_prefix:
        asked = route.strip_prefix or ""
        sent = route.add_prefix or ""
        yield f"For {asked}/x a backend gets {sent}/x.  Its links and redirects are not changed back."
    if route.timeouts and route.timeouts.given():
        yield _timeouts(route.timeouts.given())
        if route.timeouts.first_byte not in (None, inf):
            yield "A backend that misses first_byte here has failed, and may be ejected for all routes."


def _timeouts(seconds_by_name: Mapping[str, float]) -> str:
    words = (f"{name} {seconds:g} s".replace("inf s", "never") for name, seconds in seconds_by_name.items())
    return f"Timeouts: {', '.join(words)}."


def _conditions(route: Route) -> str:
    lists = {"host": route.host, "path": [_path(each) for each in route.path], "method": route.method}
    conditions = [f"the {name} {' or '.join(values)}" for name, values in lists.items() if values]
    conditions += [f"{source} = {value.decode()}" for source, value in route.wanted]
    return " and ".join(conditions) or "any content"


def _path(pattern: str) -> str:
    """Return a pattern of a path with the words that say how much it matches."""
    notes = ["** is any number of segments"] * ("**" in pattern)
    notes += [f"{each} is one segment" for each in dict.fromkeys(re.findall(r"\*|\{\w+\}", pattern.replace("**", "")))]
    return f"{pattern} ({', '.join(notes) or 'exactly'})"


def _handling(handling: Handling, listener: ListenerSettings) -> str:
    if handling.redirect is not None:
        return f"is redirected to {handling.redirect.decode()} with {handling.redirect_status}"
    if handling.answer is not None:
        return f"is answered with {handling.answer.status}"
    if handling.pool is None:
        return "is refused"
    words = f"goes to the pool {handling.pool}"
    if split := handling.split:
        words += f", but {split.percent:g} % by {split.by} to the pool {split.pool}"
    if cache := listener.cache_of(handling):
        whose = "the listener's" if cache is listener.cache else "its own"
        words += f", through {whose} {_cache(cache)}"
    elif listener.cache:
        words += ", past the cache"
    if handling.idempotency or listener.idempotency:
        words += ", once for each Idempotency-Key"
    if any(each.request_headers or each.response_headers or each.backend_host for each in (handling, listener)):
        words += ", with edited header fields"
    return words


def _backend(backend: BackendSettings) -> str:
    notes = [f"weight {backend.weight}"] * (backend.weight != 1) + ["standby"] * backend.standby
    return f"{backend.address} ({', '.join(notes)})" if notes else str(backend.address)


def _pool(pool: PoolSettings, backends: Sequence[BackendSettings]) -> Iterator[str]:
    # How a backend is chosen.
    if pool.backends_file:
        yield f"Changes of {pool.backends_file} are followed."
    if pool.registry:
        yield f"It gets the backends that register at {pool.registry}."
    weights = {backend.weight for backend in backends if backend.weight}
    algorithm = ALGORITHMS[algorithm_of(pool, weights)]
    yield f"{algorithm.__doc__}" + (f"  The key is {pool.hash_by}." if algorithm.keyed else "")
    if len(weights) > 1 and not algorithm.weighted:
        yield f"The weights have no effect with {pool.algorithm}."
    if sticky := pool.sticky:
        yield f"A client keeps its backend by {sticky.by}{'' if sticky.secret else ', until the balancer restarts'}."
        if sticky.by.kind == "cookie":
            yield "The balancer sets that cookie itself, and backends never see a cookie of that name."

    # How a failure is noticed.
    timeouts = {name: getattr(pool.timeouts, name) for name in keys_of(Timeouts)}
    if changed := {name: seconds for name, seconds in timeouts.items() if seconds != getattr(Timeouts(), name)}:
        yield _timeouts(changed)
    if pool.http2:
        yield "Backends are asked in HTTP/2.  Only the timeouts that the file names end an open gRPC call."
    if check := pool.check:
        how = f"GET {check.path}" if check.path else "a TCP connection"
        if check.grpc:
            how = "a call of grpc.health.v1"
        if pool.tls and check.sends_request and not check.port:
            how += " inside TLS"
        yield f"Backends are checked by {how} every {check.interval:g} s (rise {check.rise}, fall {check.fall})."
    if pool.ejection.failures:
        yield f"A backend is ejected for {pool.ejection.time:g} s at failure {pool.ejection.failures} in a row."
    if pool.breaker:
        yield f"Its circuit opens for {pool.breaker.time:g} s at failure or error {pool.breaker.failures} in a row."
    if pool.slow_start:
        yield f"A backend that comes back reaches its share in {pool.slow_start:g} s."
    if pool.panic_below:
        yield f"Health is ignored if fewer than {pool.panic_below:g} % of the backends are healthy."

    # The connections, and what follows a failure.
    if limits := [limit for limit in (pool.max_requests, pool.max_connections) if limit]:
        yield f"A backend serves {min(limits)} at a time; {pool.queue} more may wait for {pool.timeouts.queue:g} s."
    if pool.send_proxy:
        yield f"Each connection to a backend begins with a PROXY header ({pool.send_proxy})."
    if pool.tls:
        yield from _tls(pool.tls)
    if pool.end_tunnels:
        yield "A backend that is disabled or removed loses its TCP connections and WebSockets at once."
    if pool.retry.attempts > 1:
        yield f"What may be repeated is tried on up to {pool.retry.attempts} backends."
    if pool.fallback_pool:
        yield f"If no backend is left, the pool {pool.fallback_pool} is asked."
    if pool.fallback_answer:
        yield f"If no backend is left, a fixed answer with {pool.fallback_answer.status} is given."


def _cache(cache: CacheSettings) -> str:
    words = f"cache of {cache.size / 2**20:g} MB" + " that guesses lifetimes" * cache.guess_lifetimes
    return words + f" (but not with the cookie {' or '.join(cache.bypass_cookies)})" * bool(cache.bypass_cookies)


def _tls(tls: BackendTls) -> Iterator[str]:
    signer = f"an authority in {tls.authorities}" if tls.authorities else "an authority of the system"
    needs = f"a certificate for {tls.server_name or 'its host'} from {signer}" if tls.verify else "any certificate"
    yield f"Connections to backends use TLS.  A backend needs {needs}."
    if tls.alpn:
        yield f"The balancer asks for {tls.alpn} by ALPN."
    if tls.certificate:
        yield f"The balancer shows the certificate in {tls.certificate}."


def reference() -> Iterator[str]:
    """Yield lines that list every key of listeners and pools, with its default and its meaning."""
    yield from _table("listeners", ListenerSettings, "One port that clients come to.", many=True)
    yield from _table("pools.NAME", PoolSettings, "Backends that can stand in for each other.", many=False)


def _table(title: str, table: type, doc: str, many: bool) -> Iterator[str]:
    yield f"[[{title}]]  # {doc}" if many else f"[{title}]  # {doc}"
    keys = keys_of(table)
    if table is Route:
        keys = {name: key for name, key in keys.items() if name not in keys_of(Handling)}
        yield fill(
            f"As in a listener: {', '.join(keys_of(Handling))}.", 100, initial_indent="  ", subsequent_indent="  "
        )
    for name, key in keys.items():
        if key.table is None:
            default = " (required)" if key.default is REQUIRED else f" = {json.dumps(key.default)}"
            modes = "" if key.modes == ANY_MODE else f"  ({', '.join(key.modes)})"
            start = f"  {name}{'' if key.default is None else default}  "
            yield fill(key.doc + modes, 100, initial_indent=start.ljust(30), subsequent_indent=" " * 30)
    yield ""
    for name, key in keys.items():
        if key.table is not None:
            yield from _table(f"{title}.{name}", key.table, key.doc, key.many)
