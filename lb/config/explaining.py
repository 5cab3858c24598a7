"""A configuration in words, for `mini lb check`, and the list of all keys, for `mini lb settings`."""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from math import inf
from textwrap import fill

from ratelimit.matching.client_address import Network

from ..balancing import ALGORITHMS
from ..pool import algorithm_of
from .configuration import Configuration
from .consistency import pools_used
from .declaring import ANY_MODE, REQUIRED, Key, keys_of
from .listeners import CacheSettings, ForwardProxy, Handling, ListenerSettings, Route
from .members import members_of
from .pools import BackendSettings, BackendTls, PoolSettings, Timeouts
from .values import UnixAddress

WIDTH = 100
DOC_COLUMN = 30
"""In the list of all keys, the meaning of a key begins in this column."""


def explain(configuration: Configuration) -> Iterator[str]:
    """Yield lines that say what `configuration` does."""
    used: set[str] = set()
    for listener in (each.settings for each in configuration.listeners):
        used |= pools_used(listener, configuration.pools)
        inside_tls = " inside TLS" if listener.tls else ""
        yield f"{listener.listen} accepts {listener.mode.upper()}{inside_tls}."
        yield from (f"  {line}" for line in _listener(listener))

    for name, pool in configuration.pools.items():
        backends = members_of(pool, configuration.discovered.get(name, ()))
        names = ", ".join(map(_backend, backends)) or "no backends of its own"
        yield f"The pool {name} has {names}."
        yield from (f"  {line}" for line in _pool(pool, backends))
        if pool.registry and any(each.standby or not each.weight for each in backends):
            yield "  If one of these backends registers, its entry overrides `standby` and a weight of 0."
        if name not in used:
            yield "  No listener uses this pool."


def _listener(listener: ListenerSettings) -> Iterator[str]:
    """Yield the sentences about a listener and its routes."""
    # Who may connect, and how.
    if isinstance(listener.listen, UnixAddress):
        mode = "The umask decides who may connect"
        if listener.socket_mode:
            mode = f"Its permissions are {listener.socket_mode}"
        yield f"Its clients count as 127.0.0.1.  {mode}."
    yield from _restrictions(listener, listener)
    if listener.http2:
        yield f"Clients may speak HTTP/2, by {'ALPN' if listener.tls else 'prior knowledge'}."
    for tls in listener.tls:
        if tls.alpn:
            yield f"With the certificate in {tls.certificate}, clients may choose {' or '.join(tls.alpn)} by ALPN."
    if listener.accept_proxy:
        yield f"Only {_networks(listener.accept_proxy)} may connect, with a PROXY header."
    if listener.client_authorities:
        yield f"Clients need a certificate from an authority in {listener.client_authorities}."
    if listener.trusted_proxies:
        yield f"The forwarding fields of {_networks(listener.trusted_proxies)} are believed."
    if listener.limit:
        yield f"Each client address may send {' and '.join(listener.limit)}."
    if listener.limit_rules:
        yield f"Requests are limited by the rules in {listener.limit_rules}."

    # Where the traffic goes.
    if listener.forward_proxy:
        yield from _forward_proxy(listener.forward_proxy, listener)
        return
    for route in listener.routes:
        yield f"Traffic with {_conditions(route)} {_handling(route, listener)}."
        yield from (f"  {line}" for line in (*_restrictions(route, listener), *_changes(route)))
    rest = "All other traffic" if listener.routes else "All traffic"
    yield f"{rest} {_handling(listener, listener)}."


def _networks(networks: Sequence[Network]) -> str:
    return ", ".join(network.text for network in networks)


def _forward_proxy(proxy: ForwardProxy, listener: ListenerSettings) -> Iterator[str]:
    yield f"It is a forward proxy to {'; '.join(map(str, proxy.destinations))}."
    yield "All other destinations get 403.  So does a name whose address is neither public nor in this list."
    if listener.cache:
        yield f"Responses over plain HTTP go through a {_cache(listener.cache)}."
    if proxy.timeouts.given():
        yield _timeouts(proxy.timeouts.given())


def _restrictions(handling: Handling, listener: ListenerSettings) -> Iterator[str]:
    """Yield the sentences about what a listener or a route refuses."""
    refusal = {"http": "get 403", "tcp": "are disconnected", "udp": "are ignored"}[listener.mode]
    if handling.allow:
        yield f"Clients outside {_networks(handling.allow)} {refusal}."
    if handling.deny:
        yield f"Clients in {_networks(handling.deny)} {refusal}."
    if handling.max_body:
        yield f"A request with a body of more than {handling.max_body:,} bytes gets 413."


def _changes(route: Route) -> Iterator[str]:
    """Yield the sentences about a route's own prefixes and timeouts."""
    if route.strip_prefix or route.add_prefix:
        prefix = route.strip_prefix or ""
        sent = route.add_prefix or ""
        yield f"For {prefix}/x a backend gets {sent}/x.  Its links and redirects are not changed back."
    if route.timeouts and route.timeouts.given():
        yield _timeouts(route.timeouts.given())
        if route.timeouts.first_byte not in (None, inf):
            yield "A backend that misses first_byte here has failed, and may be ejected for all routes."


def _timeouts(seconds_by_name: Mapping[str, float]) -> str:
    words = []
    for name, seconds in seconds_by_name.items():
        words.append(f"{name} never" if seconds == inf else f"{name} {seconds:g} s")
    return f"Timeouts: {', '.join(words)}."


def _conditions(route: Route) -> str:
    """Return what a route matches, such as "the host example.org and the method GET or PUT"."""
    lists = {"host": route.host, "path": [_path(each) for each in route.path], "method": route.method}
    conditions = [f"the {name} {' or '.join(values)}" for name, values in lists.items() if values]
    conditions += [f"{source} = {value.decode()}" for source, value in route.wanted]
    return " and ".join(conditions) or "any content"


def _path(pattern: str) -> str:
    """Return a pattern of a path with the words that say how much it matches."""
    notes = []
    if "**" in pattern:
        notes.append("** is any number of segments")
    wildcards = re.findall(r"\*|\{\w+\}", pattern.replace("**", ""))
    for wildcard in dict.fromkeys(wildcards):  # each only once
        notes.append(f"{wildcard} is one segment")
    return f"{pattern} ({', '.join(notes) or 'exactly'})"


def _handling(handling: Handling, listener: ListenerSettings) -> str:
    """Return what happens to the traffic of a listener or a route, such as "goes to the pool web"."""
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
    notes = []
    if backend.weight != 1:
        notes.append(f"weight {backend.weight}")
    if backend.standby:
        notes.append("standby")
    return f"{backend.address} ({', '.join(notes)})" if notes else str(backend.address)


def _pool(pool: PoolSettings, backends: Sequence[BackendSettings]) -> Iterator[str]:
    """Yield the sentences about a pool."""
    # How a backend is chosen.
    if pool.backends_file:
        yield f"Changes of {pool.backends_file} are followed."
    if pool.registry:
        yield f"It gets the backends that register at {pool.registry}."
    weights = {backend.weight for backend in backends if backend.weight}
    algorithm = ALGORITHMS[algorithm_of(pool, weights)]
    about_key = f"  The key is {pool.hash_by}." if algorithm.keyed else ""
    yield f"{algorithm.__doc__}{about_key}"
    if sticky := pool.sticky:
        until = "" if sticky.secret else ", until the balancer restarts"
        yield f"A client keeps its backend by {sticky.by}{until}."
        if sticky.by.kind == "cookie":
            yield "The balancer sets that cookie itself, and backends never see a cookie of that name."

    # How a failure is noticed.
    timeouts = {name: getattr(pool.timeouts, name) for name in keys_of(Timeouts)}
    defaults = Timeouts()
    changed = {name: seconds for name, seconds in timeouts.items() if seconds != getattr(defaults, name)}
    if changed:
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
    limits = [limit for limit in (pool.max_requests, pool.max_connections) if limit]
    if limits:
        yield f"A backend serves {min(limits)} at a time; {pool.queue} more may wait for {pool.timeouts.queue:g} s."
    if pool.reuse_after_body:
        yield "Connections are shared after a body or a HEAD too, so the backends must read or drop each body."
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
    words = f"cache of {cache.size / 2**20:g} MB"
    if cache.guess_lifetimes:
        words += " that guesses lifetimes"
    if cache.bypass_cookies:
        words += f" (but not with the cookie {' or '.join(cache.bypass_cookies)})"
    return words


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
    """Yield the heading and the plain keys of a table, and then the tables inside it."""
    yield f"[[{title}]]  # {doc}" if many else f"[{title}]  # {doc}"
    keys = keys_of(table)
    if table is Route:
        keys = {name: key for name, key in keys.items() if name not in keys_of(Handling)}
        shared_keys = ", ".join(keys_of(Handling))
        yield _wrapped(f"As in a listener: {shared_keys}.", "  ", "  ")

    for name, key in keys.items():
        if key.table is None:
            yield _key(name, key)
    yield ""

    for name, key in keys.items():
        if key.table is not None:
            yield from _table(f"{title}.{name}", key.table, key.doc, key.many)


def _key(name: str, key: Key) -> str:
    """Return the entry of one key: its name and default on the left, and its meaning on the right."""
    if key.default is REQUIRED:
        left = f"  {name} (required)  "
    elif key.default is None:
        left = f"  {name}  "
    else:
        left = f"  {name} = {json.dumps(key.default)}  "
    modes = "" if key.modes == ANY_MODE else f"  ({', '.join(key.modes)})"
    indent = " " * DOC_COLUMN
    if len(left) > DOC_COLUMN:  # the meaning begins on the next line
        return f"{left.rstrip()}\n{_wrapped(key.doc + modes, indent, indent)}"
    return _wrapped(key.doc + modes, left.ljust(DOC_COLUMN), indent)


def _wrapped(text: str, first_indent: str, indent: str) -> str:
    """Return `text` in lines that break only between words."""
    return fill(
        text,
        WIDTH,
        initial_indent=first_indent,
        subsequent_indent=indent,
        break_long_words=False,
        break_on_hyphens=False,
    )
