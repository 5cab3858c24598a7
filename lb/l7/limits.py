"""The step of rate limits.  The package `ratelimit` decides, and this file turns its verdict into a response.

With the store in memory the verdict comes at once.  A task is started only if the request has to wait: for a Redis, or for
its turn in a leaking queue.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from ratelimit.matching.callers import Request
from ratelimit.matching.rules import RuleSet
from ratelimit.matching.verdicts import Verdict
from ratelimit.responses.problem import denial
from ratelimit.stores.failing import GuardedStore

from . import own_responses
from .routes import ambiguous_target, path_of

if TYPE_CHECKING:
    from .exchange import Exchange


def check(exchange: Exchange, rules: RuleSet) -> None:
    """Count a request.  Now or later it is either answered with a denial, or passed to `Exchange.admitted`."""
    head = exchange.head
    shared = exchange.frontend.shared
    headers = {}  # only those that the rules look at
    for raw_name, name in rules.reads_raw.items():
        value = exchange.caller.value_of(head, raw_name)
        if value is not None:
            headers[name] = value.decode("latin-1")
    request = Request(
        head.method.decode(), path_of(head), exchange.client.decode(), headers, target=ambiguous_target(head)
    )

    store = shared.stores.limits
    if isinstance(store, GuardedStore):
        exchange.rate_limit_task = shared.background.start(_ask_redis(exchange, rules, request, store), "rate limit")
        return
    verdict = rules.check(request, store)
    if verdict.delay_ms:
        exchange.rate_limit_task = shared.background.start(_apply_after_delay(exchange, rules, verdict), "rate limit")
    else:
        _apply(exchange, rules, verdict)


async def _ask_redis(exchange: Exchange, rules: RuleSet, request: Request, store: GuardedStore) -> None:
    verdict = await rules.check_async(request, store)
    await _apply_after_delay(exchange, rules, verdict)


async def _apply_after_delay(exchange: Exchange, rules: RuleSet, verdict: Verdict) -> None:
    await asyncio.sleep(verdict.delay_ms / 1000)
    _apply(exchange, rules, verdict)


def _apply(exchange: Exchange, rules: RuleSet, verdict: Verdict) -> None:
    """Let the request go on, with the RateLimit fields for its response, or answer it with a denial."""
    frontend = exchange.frontend
    if verdict.allowed:
        exchange.added_response_fields += tuple(rules.fields(verdict, frontend.shared.wall_ms))
        exchange.admitted()
        return

    denied = denial(rules, verdict, frontend.shared.wall_ms)
    page = frontend.config.error_pages.get(denied.status)
    if page is not None:
        denied = denied._replace(fields=[(b"Content-Type", page.content_type), *denied.limits], body=page.body)
    head, body = own_responses.whole(frontend, denied.status, denied.fields, denied.body)
    exchange.respond(head, body, f"limited by {', '.join(verdict.violated)}")
