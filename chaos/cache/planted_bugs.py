"""The bugs that `mini simulate cache --bug NAME` plants in the cache.  chaos/planted.py explains the columns."""

from typing import Any

from chaos.cache.scenario import Plan
from chaos.cache.simulated import cache_run
from chaos.planted import Bug, Change
from lb.cache import freshness, storing, validation
from lb.cache.bypass import Bypass
from lb.cache.caches import key_of
from lb.cache.collapsing import Waiter, is_worth_waiting
from lb.cache.delivery import Delivery
from lb.cache.fetch import Fetch
from lb.cache.freshness import Freshness
from lb.cache.personal import credentials_in
from lb.cache.step import CachedRequest
from lb.cache.store import Entry, Store
from lb.fast.repeated_hits import repeat_hit
from serving.clock import uptime_s
from simulation.world import Scenario, World


def under(
    kind: str, event: str, *behaviours: str, tiers: int = 1, size: int | None = None, **more: Any
) -> Scenario[object]:
    """Return the scenario with one kind of page, one event, and visitors who are plain or have one of the `behaviours`."""

    async def judge(world: World) -> None:
        await cache_run(world, Plan(tiers, size, (kind,), ("plain", *behaviours), (event,), **more))

    return judge


# fmt: off
BUGS = [
    # Stale responses
    Bug("age-ignored", "A response from another cache starts its life again.",
        Change(freshness.initial_age, "max(apparent_age, reported_age + delay)", "delay"),
        verdict="a stale response|claims the Age", needs=under("long", "kill cache", tiers=2), seed=2),
    Bug("delay-ignored", "The time that a response has spent on its way does not count as age.",
        Change(freshness.initial_age, "max(apparent_age, reported_age + delay)", "reported_age"),
        verdict="a stale response|claims the Age", needs=under("strict", "slow"), seed=1),
    Bug("wall-clock-only", "The age follows the wall clock, also if that is set back.",
        Change(Entry.age, "steady if steady > by_wall else by_wall", "max(0, by_wall)"),
        verdict="a stale response|claims the Age", needs=under("strict", "clock back"), seed=1),
    Bug("sleep-not-counted", "Only the wall clock knows that the machine has slept.",
        Change(uptime_s, "time.clock_gettime(COUNTS_SLEEP)", "time.monotonic()"),
        verdict="a stale response|claims the Age", needs=under("long", "clock back", clocks="sleep"), seed=1),
    Bug("must-revalidate-ignored", "A client's max-stale outweighs the site's s-maxage.",
        Change(Freshness._allowed_staleness, "self.must_revalidate or ", ""),
        verdict="a stale response", needs=under("strict", "reload", "frugal"), seed=1),
    Bug("stale-without-error", "The window of stale-if-error is used although nothing has failed.",
        Change(Freshness.serves_while_revalidating, "self.while_revalidating", "self.if_error"),
        verdict="a stale response", needs=under("robust", "reload"), seed=1),
    Bug("waiter-takes-stale", "A request that has waited gets the response even if that must be validated.",
        Change(Waiter.on_leader_done, "entry.freshness.satisfies(age, request.directives)", "True"),
        verdict="a stale response", needs=under("validated", "slow"), seed=1),

    # Outdated responses
    Bug("write-not-invalidating", "A successful PUT leaves the stored response in place.",
        Change(Bypass.response_head, "head.status < 400", "head.status < 204"),
        verdict="the outdated version", needs=under("long", "reload", "writes"), seed=1),
    Bug("overtaken-fetch-stored", "A response that was on its way during a write is stored after it.",
        Change(Store.invalidate, "self.fetches.pop(url, None)", "pass"),
        verdict="the outdated version", needs=under("long", "slow", "writes"), seed=1),
    Bug("head-confirms-by-length", "A HEAD without a validator makes the stored body fresh again.",
        Change(validation.confirms, "validator in new.values", "True"),
        verdict="as if it were whole", needs=under("live", "reload", "peeks"), seed=2),
    Bug("route-not-in-key", "A route that has been changed finds the responses of its old settings.",
        Change(key_of, "cache.route, ", ""),
        verdict="the old route", needs=under("long", "change route"), seed=1),

    # The response of another user
    Bug("private-stored", "A private response is stored.",
        Change(storing.may_store, " or is_private", ""),
        verdict="the private page of", needs=under("private", "reload"), seed=1),
    Bug("set-cookie-stored", "A response that sets a cookie is stored.",
        Change(storing.may_store, ' or b"set-cookie" in values', ""),
        verdict="the private page of", needs=under("greeting", "reload"), seed=1),
    Bug("credentials-ignored", "A response with only max-age is stored, although its request had a cookie.",
        Change(CachedRequest.may_share, "freshness.is_for_shared_caches", "True"),
        verdict="the private page of", needs=under("forgetful", "purge"), seed=2),
    Bug("heuristic-for-cookies", "A request with a cookie gets a guessed lifetime.",
        Change(credentials_in, "not is_credential(name)", "True"),
        verdict="the private page of", needs=under("careless", "purge", guesses=True), seed=1),
    Bug("guess-unasked", "A page behind an unknown credential gets a guessed lifetime, although no setting asks for that.",
        Change(freshness.freshness_of, " if may_guess else 0.0", ""),
        verdict="the private page of", needs=under("keyed", "reload"), seed=1),
    Bug("304-shortens-vary", "A 304 that leaves Cookie out of Vary makes one user's page everybody's.",
        Change(validation.updated, 'b"vary" in new.values', "False"),
        verdict="the private page of", needs=under("session", "reload"), seed=1),
    Bug("waiter-ignores-vary", "A request that has waited gets the variant of the request that led the fetch.",
        Change(Waiter.on_leader_done, "not entry.matches(request.scope, request.lines)", "False"),
        verdict="another request", needs=under("translated", "purge"), seed=4),
    Bug("fast-path-ignores-vary", "A repeated hit does not compare the fields of the two requests.",
        Change(repeat_hit, " and names.findall(lines) == sample", ""),
        verdict="another request", needs=under("translated", "reload"), seed=1),

    # Bodies and memory
    Bug("broken-body-stored", "A body that has broken off is stored as far as it has come.",
        Change(Fetch.response_failed, "self._finish()", "if self.entry:\n    return self.response_end(())\nself._finish()"),
        verdict="as if it were whole", needs=under("strict", "break_off", "writes", framings=("chunks",)), seed=1),
    Bug("unframed-body-stored", "A body that ends with its connection is stored.",
        Change(Fetch._receive, "head.length is not None or head.chunked", "True"),
        verdict="as if it were whole", needs=under("long", "break_off", "writes", framings=("close",)), seed=5),
    Bug("departed-reader-counted", "A client that leaves keeps the memory of its response.",
        Change(CachedRequest.request_abort, "self._delivery.close()", "self._delivery.is_open = False"),
        verdict="an idle cache has lost", needs=under("long", "slow", "leaves", "writes"), seed=1),
    Bug("chunks-not-counted", "A body without a length is gathered without being counted.",
        Change(Fetch.response_data, "content.length is None and", "False and"),
        verdict="bytes holds", needs=under("long", "purge", size=12_000, framings=("chunks",)), seed=1),

    # Progress
    Bug("waiters-forgotten", "The requests that wait for a private response are never woken.",
        Change(Fetch._pass_through, "self._wake(None)", "pass"),
        verdict="no progress during a quiet time", needs=under("private", "reload"), seed=1),
    Bug("poll-outlives-client", "A fetch goes on for its waiters, although its response may be its leader's alone.",
        Change(Fetch._check_clients, "self.waiters and self.evidence", "self.waiters"),
        verdict="has outlived its visitor", needs=under("private", "reload"), seed=1),
    Bug("personal-requests-wait", "Requests with cookies wait for each other at a URL of which nothing is known.",
        Change(is_worth_waiting, "not request.is_personal() and not fetch.request.is_personal()", "True"),
        verdict="has waited for that of another", needs=under("private", "reload"), seed=1),
    Bug("reader-not-resumed", "A client that was slow once gets nothing more.",
        Change(Delivery.resume, "self._paused = False", "pass"),
        verdict="no progress during a quiet time", needs=under("long", "reload", "dawdles"), seed=1),
    Bug("no-stale-if-error", "An error is passed on although the site allows a stale response.",
        Change(Freshness.serves_on_error, "window > 0", "False"),
        verdict="no progress during an outage", needs=under("robust", "kill site"), seed=1),
    Bug("nobody-waits", "Each miss has a fetch of its own.",
        Change(CachedRequest._on_miss, "fetch_to_wait_for(self)", "None"),
        verdict="a crowd has caused", needs=under("long", "reload"), seed=1),
]
# fmt: on
