"""The means of a request in the cache: its key, the entries that it may get, and the sending of a response.

step.py has the subclass, which decides where the response comes from.
Each response says in Cache-Status what the cache has done (RFC 9211): `hit`, or `fwd=` with the reason for a miss.
"""

from math import floor
from typing import TYPE_CHECKING

from serving.clock import uptime_s

from ..fast.repeated_hits import note_hit
from ..l7.interfaces import Failure, Upstream
from ..wire.heads import Body, Fields, ResponseHead
from ..wire.http1 import encode_fields
from . import ranges, validation
from .caches import Cache, key_of
from .delivery import PIECE_BYTES, Delivery
from .directives import NO_DIRECTIVES, request_directives_of
from .freshness import Freshness
from .personal import credentials_in
from .store import Content, Entry
from .validation import with_fields
from .variants import CONTROL_FIELDS, Names, pick_fields

if TYPE_CHECKING:
    from ..l7.exchange import Exchange
    from .fetch import Fetch


class BaseRequest:
    """One request that a cache may answer.

    exchange         the step before the cache, which has the client's request and takes the response
    url, scope       the cache key; the scope is what else can change a response, such as the route and the pool
    lines            the request's header fields as encoded lines
    control_fields   its Cache-Control, its Range and its conditions, such as If-None-Match; most requests have none
    directives       what its Cache-Control asks for, such as max-age or no-store
    """

    __slots__ = (
        "_delivery", "_upstream", "cache", "control_fields", "directives", "exchange", "fetch", "is_head", "lines",
        "miss_reason", "scope", "store", "times_waited", "url", "vary_seen",
    )  # fmt: skip
    miss_reason: bytes  # for Cache-Status, once the store has not answered

    def __init__(self, exchange: Exchange, cache: Cache) -> None:
        self.exchange = exchange
        self.cache = cache
        self.store = cache.store
        self.is_head = exchange.request.original_head.method == b"HEAD"
        self.url, self.scope, self.lines = key_of(exchange.request, cache)
        self.control_fields = pick_fields(self.lines, CONTROL_FIELDS)
        self.directives = request_directives_of(self.control_fields) if self.control_fields else NO_DIRECTIVES
        self.fetch: Fetch | None = None  # the one that is to bring the response, and must be told if the client leaves
        self._delivery: Delivery | None = None  # sends a large body in pieces
        self._upstream: Upstream | None = None  # the source of a response that is passed on without being stored
        self.times_waited = 0  # for the fetch of another request
        self.vary_seen: Names = ()  # the Vary of the wrong variant, if it has waited for one

    def is_cacheable(self) -> bool:
        """Return whether a cache may answer the request.  A body could change the response, and is not part of the key."""
        request = self.exchange.request.original_head
        is_plain_read = (request.method == b"GET" or self.is_head) and request.length == 0 and not request.upgrade
        fields = self.control_fields
        only_backend_can_decide = b"if-match" in fields or b"if-unmodified-since" in fields  # §4.3.2
        return is_plain_read and not only_backend_can_decide

    # Whose request it is

    def _credentials(self) -> set[bytes]:
        return credentials_in(self.lines, self.cache.edited, self.exchange.request.frontend.sticky_cookies)

    def is_authorized(self) -> bool:
        """Return whether the request has Authorization, or comes from a client whose connection has logged in."""
        return self.exchange.request.caller.logged_in or bool(pick_fields(self.lines, (b"authorization",)))

    def is_personal(self) -> bool:
        """Return whether the request visibly names its user.  Any other one may do so in a field that we do not know."""
        return self.is_authorized() or bool(self._credentials())

    def may_share(self, freshness: Freshness, varies_by: Names) -> bool:
        """Return False if the response may belong to the user of this request, and others would find it (personal.py)."""
        return freshness.is_for_shared_caches or self._credentials().issubset(pick_fields(self.lines, varies_by))

    def can_refresh(self, entry: Entry) -> bool:
        """Return whether the response to this request could take the place of `entry`.  That to a HEAD has no body."""
        return not self.is_head and self.may_share(entry.freshness, entry.varies_by)

    # What the store has for it

    def find_entry(self) -> Entry | None:
        """Return the stored response that this request may get, fresh or not, or None."""
        entry = self.store.find(self.url, self.scope, self.lines)
        return entry if entry is not None and self.may_reuse(entry) else None

    def may_reuse(self, entry: Entry) -> bool:
        """Return False if the lifetime of `entry` is only a guess and this request names its user."""
        return entry.freshness.has_explicit_lifetime or not self.is_personal()

    def note_miss(self, entry: Entry | None, age: float = 0) -> None:
        """Note for Cache-Status why the store has not answered.  `entry` is what it has for this request, if anything."""
        if entry is None:
            has_other_variants = bool(self.store.entries.get(self.url))
            self.miss_reason = b"vary-miss" if has_other_variants else b"uri-miss"
        else:
            is_fresh = age < entry.freshness.lifetime  # then only the request's own directives rule it out
            self.miss_reason = b"request" if is_fresh else b"stale"

    def is_url_shareable(self) -> bool:
        """Return False if an earlier response for this URL could not be shared, so that waiting would be useless."""
        return hash(self.url) not in self.store.unshared

    def age_of(self, entry: Entry) -> float:
        """Return the age of `entry` in seconds, by both the steady clock and the wall clock."""
        return entry.age(uptime_s(), self.exchange.request.frontend.shared.wall_ms() / 1000)

    def stale_on_error(self) -> Entry | None:
        """Return the stored response that may be sent in place of an error, as stale-if-error allows, or None."""
        entry = self.find_entry()
        if entry and entry.freshness.serves_on_error(self.age_of(entry), self.directives):
            return entry
        return None

    # Sending

    def send_stale_on_error(self) -> bool:
        """Send a stored response in place of an error if that is allowed, and return whether it was sent."""
        stale = self.stale_on_error()
        if stale is None:
            return False
        self.send_entry(stale, self.age_of(stale), b"fwd=%b; detail=stale-if-error" % self.miss_reason)
        return True

    def send_entry(self, entry: Entry, age: float, outcome: bytes) -> None:
        """Send a stored response with its Age (§5.1), and with `outcome` in its Cache-Status."""
        lifetime = entry.freshness.lifetime
        content = entry.content
        ttl = floor(lifetime) - int(age)
        cache_status = self.cache.status(b"%b; ttl=%d" % (outcome, ttl))
        head = with_fields(entry.head, (b"Age", b"%d" % age), cache_status)

        # Only for speed: fast/repeated_hits.py gives this head, encoded once, to equal requests in the same second.
        is_plain_hit = outcome == b"hit" and not self.control_fields and len(content.data) <= PIECE_BYTES
        if is_plain_hit and self.exchange.request.frontend.shared.fast_paths:
            # It expects a head with a Date and without a request id.  Every stored head is like that.
            head.block = encode_fields(head.fields)
            note_hit(entry, age, self.lines, head)

        self.cache.counts["hits" if age < lifetime else "stale"] += 1
        self.send(head, content)

    def send_fetched(
        self, head: ResponseHead, content: Content, status: int, stays_stored: bool, is_validated: bool
    ) -> None:
        """Send the response of this request's own fetch.  Its body, `content`, is in the cache or is arriving there.

        status         the backend's own status, such as 304
        stays_stored   False if the backend has confirmed the stored body, but it may not be kept any longer
        is_validated   whether the backend has only confirmed the stored body
        """
        assert self.fetch is not None
        self.fetch.leader = None  # the leader has its response, and at most reads the rest of the body
        self.cache.counts["revalidated" if is_validated else "misses"] += 1
        outcome = b"fwd=%b; fwd-status=%d" % (self.miss_reason, status)
        if stays_stored:
            outcome += b"; stored"
        self.send(with_fields(head, self.cache.status(outcome)), content)

    def send_uncacheable(self, upstream: Upstream, head: ResponseHead, body: Body | None, detail: bytes) -> None:
        """Send a response that the cache does not keep, straight from `upstream`.  `detail` ends its Cache-Status."""
        self.stream_from(upstream)
        self.cache.counts["misses"] += 1
        cache_status = self.cache.status(b"fwd=" + self.miss_reason + detail)
        self.exchange.response_head(with_fields(head, cache_status), body)

    def send_error(self, failure: Failure) -> None:
        """Send an error response, and count the request as a miss."""
        self.cache.counts["misses"] += 1
        self.exchange.response_failed(failure)

    def send(self, head: ResponseHead, content: Content) -> None:
        """Send a response, or as much of it as the conditions and the range of the request ask for."""
        exchange = self.exchange
        control_fields = self.control_fields
        part = None  # the offsets of the bytes to send; None means all
        if control_fields:
            wall_seconds = exchange.request.frontend.shared.wall_ms() / 1000
            if validation.is_not_modified(control_fields, head, wall_seconds):
                head = validation.not_modified(head)
                part = range(0)  # a 304 has no body
            elif content.length is not None and not self.is_head:
                part = ranges.wanted_range(control_fields, head, content.length, wall_seconds)
                if part is not None:
                    head = ranges.partial(head, part, content.length)

        # A small body goes out with its head.  A large one, or one that is still arriving, is streamed.
        size = len(content.data) if part is None else len(part)
        if self.is_head or (part is not None and size == 0):
            self.fetch = None
            exchange.response_head(head, b"")
        elif content.is_whole and size <= PIECE_BYTES:
            self.fetch = None
            body = content.data if part is None else content.data[part.start : part.stop]
            exchange.response_head(head, bytes(body))
        else:
            delivery = Delivery(exchange, self.store, content, part)
            self._delivery = delivery
            if self.fetch is not None:
                self.fetch.readers[self] = delivery  # so that it sends each piece that arrives
            exchange.response_head(head, None)
            delivery.send()

    def stream_from(self, upstream: Upstream) -> None:
        """Let the rest of the response go from `upstream` to the client directly."""
        self.fetch = None
        self._delivery = None
        self._upstream = upstream

    # Calls from the client's side

    def request_abort(self) -> None:
        """Stop all that works for this request, since its client has left.  Its fetch may go on for others."""
        fetch = self.fetch
        self.fetch = None
        if self._upstream is not None:
            self._upstream.request_abort()
        if self._delivery is not None:
            self._delivery.close()
        if fetch is not None:
            fetch.leave(self)

    def pause_response(self) -> None:
        if self._upstream is not None:
            self._upstream.pause_response()
        elif self._delivery is not None:
            self._delivery.pause()

    def resume_response(self) -> None:
        if self._upstream is not None:
            self._upstream.resume_response()
        elif self._delivery is not None:
            self._delivery.resume()

    def request_data(self, data: bytes) -> None:
        raise AssertionError("a request with a body goes past the cache")

    def request_end(self, trailers: Fields) -> None:
        raise AssertionError("a request with a body goes past the cache")
