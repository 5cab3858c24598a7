"""Request collapsing: later requests for a response wait for the fetch of the first one, so the backend is asked only once.

A request waits only if the response is likely to suit it.  If it does not after all, the request starts again.

Source: RFC 9111 §4 (collapsing requests).
"""

import asyncio
from itertools import islice
from typing import TYPE_CHECKING

from .store import VARIANTS_MAX, Entry
from .variants import Names, variant_of

if TYPE_CHECKING:
    from .fetch import Fetch
    from .step import CachedRequest

WAITS_MAX = 2
"""A request waits for any fetch of its URL.  If that brings another variant or is given up, it waits once more."""
COLLAPSE_TIMEOUT_SECONDS = 5.0
"""For how long a request waits for a fetch that may be a long poll or an endless stream."""


def fetch_to_wait_for(request: CachedRequest) -> Fetch | None:
    """Return the running fetch that `request` should wait for, or None if it needs one of its own."""
    wants_own_response = request.directives.max_age <= 0  # as with no-cache
    if wants_own_response or not request.is_url_shareable() or request.times_waited >= WAITS_MAX:
        return None

    # Two requests want the same variant if they agree in the fields that Vary names.  The Vary of a coming response is
    # unknown, so take that of the URL's newest entry, or else the one that this request has seen while it waited.
    variants = request.store.entries.get(request.url)
    varies_by = variants[-1].varies_by if variants else request.vary_seen
    return shared_fetch(request, varies_by)


def shared_fetch(request: CachedRequest, varies_by: Names) -> Fetch | None:
    """Return a running fetch that is likely to bring the response for `request`, or None."""
    running = request.store.fetches.get(request.url, ())
    for fetch in islice(running, VARIANTS_MAX):
        # A fetch has its `entry` once the head of its response has arrived.  Until then, the last Vary is a guess.
        vary_names = varies_by if fetch.entry is None else fetch.entry.varies_by
        other = fetch.request
        if other.scope != request.scope:
            continue
        is_same_variant = variant_of(other.lines, vary_names) == variant_of(request.lines, vary_names)
        if fetch.is_shared and is_same_variant and is_worth_waiting(request, fetch):
            return fetch
    return None


def is_worth_waiting(request: CachedRequest, fetch: Fetch) -> bool:
    """Return whether the response of `fetch` may suit `request`.

    The fetch's `evidence` is an entry which shows that its response can be shared: the new one, or the one that it
    refreshes.  Without evidence, neither request may name its user.
    """
    evidence = fetch.evidence
    if evidence is not None:
        return request.may_reuse(evidence) and fetch.request.may_share(evidence.freshness, evidence.varies_by)
    return not request.is_personal() and not fetch.request.is_personal()


class Waiter:
    """A request while it waits for the fetch of another one, the leader."""

    __slots__ = ("_fetch", "_request", "_timer")

    def __init__(self, request: CachedRequest, fetch: Fetch) -> None:
        self._request = request
        self._fetch = fetch
        self._timer: asyncio.TimerHandle | None = None

    def start(self) -> None:
        """Wait for the response.  If a body of known length is arriving already, begin to send it at once."""
        fetch = self._fetch
        self._request.fetch = fetch
        self._request.times_waited += 1
        if fetch.entry is not None and fetch.entry.content.length is not None:
            self.on_leader_done(fetch.entry, has_failed=False)
        else:
            fetch.waiters[self._request] = self
            self._start_timer()

    def on_leader_done(self, entry: Entry | None, has_failed: bool) -> None:
        """Go on after waiting.  `entry` is what the fetch has brought, if that may be shared."""
        request = self._request
        self.stop_timer()
        if entry is not None and not entry.matches(request.scope, request.lines):  # it is another variant
            self.start_again(entry.varies_by)
            return
        if entry is not None and request.may_reuse(entry):
            age = request.age_of(entry)
            if entry.freshness.satisfies(age, request.directives):
                request.send_entry(entry, age, b"fwd=%b; collapsed" % request.miss_reason)
                return

        # The fetch has brought nothing for this request, which now goes on alone.
        request.fetch = None
        request.times_waited = WAITS_MAX  # so that it waits for no other fetch
        if has_failed and request.send_stale_on_error():
            return
        request.start()

    def start_again(self, varies_by: Names = ()) -> None:
        """Stop waiting for a fetch that brings nothing for this request, and look for another one."""
        self.stop_timer()
        self._request.fetch = None
        self._request.vary_seen = varies_by
        self._request.start()

    def _start_timer(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(COLLAPSE_TIMEOUT_SECONDS, self._check_timeout)

    def stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _check_timeout(self) -> None:
        """Stop waiting for a fetch that may never end."""
        fetch = self._fetch
        if fetch.entry is None and fetch.evidence:  # the backend is only slow, and the pool's timeouts bound the wait
            self._start_timer()
        else:
            fetch.leave(self._request)
            self.on_leader_done(None, has_failed=False)
