"""Rate limits for a listener's requests.  The package `ratelimit` decides, and this file turns its verdict into HTTP.

With the store in memory the verdict comes at once.  A task is started only if the request has to wait: for a Redis, or for
its turn in a leaking queue.
"""

import asyncio
from collections.abc import Callable

from ratelimit.matching import callers
from ratelimit.matching.rules import RuleSet
from ratelimit.matching.verdicts import Verdict
from ratelimit.responses import problem
from ratelimit.stores.failing import GuardedStore

from ..wire.heads import Fields
from . import own_responses
from .own_responses import OwnResponse
from .request import Request
from .routes import ambiguous_target, path_of

OnVerdict = Callable[[Verdict], None]


def check(request: Request, on_verdict: OnVerdict) -> asyncio.Task[None] | None:
    """Count a request, and call `on_verdict`.  Returns None if that has been called, or else the task that will call it."""
    head = request.head
    shared = request.frontend.shared
    rules = request.frontend.rate_limits
    assert rules is not None
    headers = {}  # only those that the rules look at
    for raw_name, name in rules.reads_raw.items():
        value = request.caller.value_of(head, raw_name)
        if value is not None:
            headers[name] = value.decode("latin-1")
    hit = callers.Request(
        head.method.decode(), path_of(head), request.client.decode(), headers, target=ambiguous_target(head)
    )

    store = shared.stores.limits
    if isinstance(store, GuardedStore):
        return shared.background.start(_ask_redis(rules, hit, store, on_verdict), "rate limit")
    verdict = rules.check(hit, store)
    if verdict.delay_ms:
        return shared.background.start(_report_after_delay(verdict, on_verdict), "rate limit")
    on_verdict(verdict)
    return None


async def _ask_redis(rules: RuleSet, hit: callers.Request, store: GuardedStore, on_verdict: OnVerdict) -> None:
    verdict = await rules.check_async(hit, store)
    await _report_after_delay(verdict, on_verdict)


async def _report_after_delay(verdict: Verdict, on_verdict: OnVerdict) -> None:
    await asyncio.sleep(verdict.delay_ms / 1000)
    on_verdict(verdict)


def quota_fields(request: Request, verdict: Verdict) -> Fields:
    """Return the RateLimit fields, which tell the client of an allowed request how much of its quota is left."""
    frontend = request.frontend
    assert frontend.rate_limits is not None
    return tuple(frontend.rate_limits.fields(verdict, frontend.shared.wall_ms))


def denial(request: Request, verdict: Verdict) -> OwnResponse:
    """Return the response to a request that is not allowed."""
    frontend = request.frontend
    assert frontend.rate_limits is not None
    denied = problem.denial(frontend.rate_limits, verdict, frontend.shared.wall_ms)
    page = frontend.config.error_pages.get(denied.status)
    if page is not None:
        denied = denied._replace(fields=[(b"Content-Type", page.content_type), *denied.limits], body=page.body)
    reason = f"limited by {', '.join(verdict.violated)}"
    return own_responses.whole(frontend, denied.status, denied.fields, denied.body, reason)
