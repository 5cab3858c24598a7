"""Which requests go past the cache.  If one may have changed a resource, the responses stored for it are invalidated.

All other requests go to step.py.

Source: RFC 9111 §4.4 (invalidating stored responses).
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING
from urllib.parse import urljoin

from ..config.pools import Timeouts
from ..fast.repeated_hits import repeat_hit
from ..l7.interfaces import Downstream, Failure, Upstream
from ..legs.leg import Leg
from ..wire.heads import Body, Fields, RequestHead, ResponseHead
from ..wire.http1 import ABSOLUTE_TARGET
from .caches import Cache
from .step import CachedRequest
from .validation import with_fields
from .variants import url_of

if TYPE_CHECKING:
    from ..l7.exchange import Exchange

SAFE_METHODS = (b"GET", b"HEAD", b"OPTIONS", b"TRACE")


def cache_step(exchange: Exchange, caches: dict[int, Cache]) -> Upstream | None:
    """Return the next step of `exchange` on a listener with `caches`: its route's cache, or else a Forward past it.

    Returns None if the request has got its response already.
    """
    request = exchange.request
    cache = caches.get(id(request.route_settings))
    if cache is not None and not (cache.bypass_cookies and has_cookie(request.original_head, cache.bypass_cookies)):
        if request.frontend.shared.fast_paths and repeat_hit(exchange, cache):  # only a quicker way to a hit
            return None
        step = CachedRequest(exchange, cache)
        if step.is_cacheable():
            return step

    # The response still passes through `Bypass`, because a write must invalidate stored responses.
    return exchange.new_forward(Bypass(exchange, downstream=exchange, cache=cache))


def has_cookie(head: RequestHead, beginnings: tuple[bytes, ...]) -> bool:
    """Return whether the client has sent a cookie with one of the `beginnings`, such as `sessionid=`."""
    field = head.values.get(b"cookie", b"").translate(None, b" \t")  # without spaces
    if not field:
        return False
    cookies = b";" + field.replace(b",", b";")  # now a semicolon stands before each cookie
    return any(b";" + beginning in cookies for beginning in beginnings)


def changed_urls(authority: bytes, target: bytes, secure: bool, response: dict[bytes, bytes]) -> Iterator[bytes]:
    """Yield the URL of an unsafe request, and those that its response names, unless they belong to another origin."""
    yield url_of(authority, target, secure)

    scheme = b"https" if secure else b"http"
    base = b"%b://%b%b" % (scheme, authority, target)
    for reference in response.get(b"location"), response.get(b"content-location"):
        if not reference:
            continue
        try:
            joined = urljoin(base.decode("latin-1"), reference.decode("latin-1"))
        except ValueError:
            continue
        absolute, _, _fragment = joined.encode("latin-1").partition(b"#")
        match = ABSOLUTE_TARGET.fullmatch(absolute)
        if match is None:
            continue

        named_authority, path = match.groups()
        same_scheme = absolute.lower().startswith(b"https") == secure
        same_host = url_of(named_authority, b"", secure) == url_of(authority, b"", secure)
        if same_scheme and same_host:
            yield url_of(authority, b"/" + path, secure)


class Bypass:
    """The step that passes a response on to `downstream`, uncached.  `cache` is that of the request's route, if any."""

    def __init__(self, exchange: Exchange, downstream: Downstream, cache: Cache | None) -> None:
        self._exchange = exchange
        self._downstream = downstream
        self._cache = cache

    def response_head(self, head: ResponseHead, body: Body | None) -> None:
        """Pass a response on without caching it.  A successful write invalidates the URLs that it may have changed."""
        request = self._exchange.request.original_head
        caller = self._exchange.request.caller
        if request.method not in SAFE_METHODS and head.status < 400:
            secure = caller.value_of(request, b"x-forwarded-proto") == b"https"  # a proxy in front may have ended TLS
            authority = request.authority or caller.own_authority
            for is_https in {secure, caller.secure}:
                for url in changed_urls(authority, request.target, is_https, head.values):
                    self._exchange.request.frontend.shared.caches.invalidate(url)

        if self._cache is not None:
            outcome = b"fwd=bypass" if request.method in (b"GET", b"HEAD") else b"fwd=method"
            head = with_fields(head, self._cache.status(outcome))
        self._downstream.response_head(head, body)

    def response_interim(self, head: ResponseHead) -> None:
        self._downstream.response_interim(head)

    def response_upgrade(self, head: ResponseHead, upstream: Leg, timeouts: Timeouts) -> None:
        self._downstream.response_upgrade(head, upstream, timeouts)

    def response_data(self, data: bytes) -> None:
        self._downstream.response_data(data)

    def response_end(self, trailers: Fields) -> None:
        self._downstream.response_end(trailers)

    def response_failed(self, failure: Failure) -> None:
        self._downstream.response_failed(failure)

    def pause_request(self) -> None:
        self._downstream.pause_request()

    def resume_request(self) -> None:
        self._downstream.resume_request()
