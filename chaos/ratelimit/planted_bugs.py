"""The bugs that `mini simulate ratelimit --bug NAME` plants.  chaos/planted.py explains the columns."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from hashlib import sha1
from typing import Any
from unittest.mock import patch

from chaos.planted import ROOT, Bug, Change
from chaos.ratelimit.scenario import Limit, Plan
from chaos.ratelimit.simulated import ratelimit_run
from chaos.redis.host import miniredis
from ratelimit.algorithms import gcra
from ratelimit.algorithms.fixed_window import FixedWindow
from ratelimit.algorithms.leaking_bucket import LeakingBucket
from ratelimit.algorithms.sliding_window_counter import SlidingWindowCounter
from ratelimit.algorithms.sliding_window_log import SlidingWindowLog
from ratelimit.algorithms.token_bucket import TokenBucket
from ratelimit.config.reload import RulesFile
from ratelimit.matching.callers import WhoIsCounted
from ratelimit.stores import redis, redis_script
from ratelimit.stores.failing import GuardedStore, Substitute
from ratelimit.stores.redis_link import RedisLink
from simulation.world import Scenario, World

ALGORITHMS = ROOT / "ratelimit/algorithms"
TOO_MANY = "admitted within"
BUSY = Plan((), timeout_s=1.0, limiters=4, callers=4, faults=(), rounds=1, calm_s=(1.5, 2.0), think_s=0.05)


class LuaChange(Change):
    """A change in the scripts that the limiters send to Redis."""

    @contextmanager
    def applied(self) -> Iterator[None]:
        right_script = vars(redis)["script"]

        def wrong_script(*arguments: Any) -> redis_script.Script:
            text = right_script(*arguments).text.replace(self.right, self.wrong)
            return redis_script.Script(sha1(text.encode()).hexdigest(), text)

        with patch.object(redis, "script", wrong_script):
            yield


def busy(algorithm: str = "gcra", **fields: Any) -> Scenario[object]:
    """Return the scenario with one limit under heavy load, without faults, and with these `fields` in its plan."""

    async def judge(world: World) -> object:
        plan = replace(BUSY, limits=(Limit(algorithm, 10, 1.0, 10),), **fields)
        return await ratelimit_run(world, partial(miniredis, appendfsync="always"), plan)

    return judge


def in_memory(algorithm: str) -> Scenario[object]:
    """Return the busy scenario with one limiter that counts in its own memory, and so runs the algorithm in Python."""
    return busy(algorithm, shared=False, limiters=1)


def narrated(**fields: Any) -> Scenario[object]:
    """Return a scenario that is small enough to be told request by request: one key, and 3 requests in 10 seconds."""
    limits = (Limit("sliding_window_log", 3, 10.0, 3),)
    plan = replace(BUSY, limits=limits, keys=1, narrated=True, **fields)
    return partial(ratelimit_run, store=partial(miniredis, appendfsync="always"), plan=plan)


GCRA = busy()
NO_REDIAL = Change(
    RedisLink._dial,
    "await asyncio.sleep(",
    "if not self.dials:\n    await asyncio.Event().wait()\nawait asyncio.sleep(",
)

# fmt: off
BUGS = [
    # The algorithms in Python, which the memory store runs
    Bug("token-not-taken", "The token bucket admits a request without taking a token.",
        Change(TokenBucket.take, "credit_left = credit - cost * credit_per_token", "credit_left = credit"),
        verdict=TOO_MANY, needs=in_memory("token_bucket"), seed=1),
    Bug("refill-not-capped", "The token bucket is refilled beyond its capacity, so a caller that rests saves up tokens.",
        Change(TokenBucket.take, "if credit > full:", "if False:"),
        verdict=TOO_MANY, needs=in_memory("token_bucket"), seed=2),
    Bug("level-not-raised", "The leaking bucket admits a request without raising its level.",
        Change(LeakingBucket.take, "new_level = level + cost * per", "new_level = level"),
        verdict=TOO_MANY, needs=in_memory("leaking_bucket"), seed=1),
    Bug("arrival-time-not-moved", "GCRA admits a request without moving the theoretical arrival time.",
        Change(gcra.GCRA.take, "return now + spent_after,", "return now + spent,"),
        verdict=TOO_MANY, needs=in_memory("gcra"), seed=1),
    Bug("window-not-counting", "A fixed window counts only the request that has opened it.",
        Change(FixedWindow.take, "state += cost", "state += 0 if count else cost"),
        verdict=TOO_MANY, needs=in_memory("fixed_window"), seed=1),
    Bug("log-expires-early", "The sliding window log looks back only half a period.",
        Change(SlidingWindowLog.take, "window_start = now_ms - period_ms", "window_start = now_ms - period_ms // 2"),
        verdict=TOO_MANY, needs=in_memory("sliding_window_log"), seed=1),
    Bug("hit-not-counted", "The sliding window counter admits a request without counting it.",
        Change(SlidingWindowCounter.take, "current += cost", "pass"),
        verdict=TOO_MANY, needs=in_memory("sliding_window_counter"), seed=1),

    # The algorithms in Lua, which Redis runs
    Bug("key-expires-early", "A limit's key expires while its bucket still holds requests.",
        LuaChange(ALGORITHMS / "leaking_bucket.lua", "ahead_ms + reset_ms + TTL_SLACK_MS", "max(1, floor(reset_ms / 8))"),
        verdict=TOO_MANY, needs=busy("leaking_bucket"), seed=1),
    Bug("window-never-ends", "A window never ends and its key never expires, so a caller is locked out forever.",
        LuaChange(ALGORITHMS / "fixed_window.lua", "if is_over or clock_went_far_back then",
                  "if stored then call('PERSIST', key) else"),
        verdict="when all is well again", needs=busy("fixed_window"), seed=1),
    Bug("full-window-admits", "A fixed window admits requests although it is full.",
        LuaChange(ALGORITHMS / "fixed_window.lua", "if cost > remaining then", "if false then"),
        verdict=TOO_MANY, needs=busy("fixed_window"), seed=1),
    Bug("hit-counts-half", "The sliding window counter counts each hit of the current window as half a hit.",
        LuaChange(ALGORITHMS / "sliding_window_counter.lua", "(capacity - current) * period_ms",
                  "(capacity - current / 2) * period_ms"),
        verdict=TOO_MANY, needs=busy("sliding_window_counter"), seed=2),
    Bug("log-counts-half", "The sliding window log counts only half of its entries.",
        LuaChange(ALGORITHMS / "sliding_window_log.lua", "capacity - (length - expired)", "capacity - length / 2"),
        verdict=TOO_MANY, needs=busy("sliding_window_log"), seed=1),
    Bug("double-refill", "The token bucket is refilled twice as fast as its rate.",
        LuaChange(ALGORITHMS / "token_bucket.lua", "stored_credit + elapsed_ms * rate",
                  "stored_credit + 2 * elapsed_ms * rate"),
        verdict=TOO_MANY, needs=busy("token_bucket"), seed=1),
    Bug("gcra-forgets-arrival-time", "GCRA ignores a theoretical arrival time that lies ahead.",
        LuaChange(ALGORITHMS / "gcra.lua", "beyond_ms > ceil(burst_span / rate)", "beyond_ms > -period_ms / 2"),
        verdict=TOO_MANY, needs=GCRA, seed=1),

    # Several limiters on one store
    Bug("check-then-count", "A limiter checks first and counts afterwards, so others can check between the two steps.",
        Change(GuardedStore.hit, "decisions = await self.store.hit(asks, now_ms)",
               "decisions = await self.store.peek(asks, now_ms)\n"
               "if all(decision.allowed for decision in decisions):\n"
               "    await self.store.hit(asks, now_ms)"),
        verdict=TOO_MANY, needs=narrated(calm_s=(0.05, 0.05), think_s=0.03), seed=2),
    Bug("local-clocks", "Each limiter uses its own clock, which is wrong by minutes, instead of the store's.",
        Change(redis.RedisStore._time_ms, "return self._now_ms() if now_ms is None and self._now_ms is not None else now_ms",
               'off_ms = vars(self).setdefault("off_ms", self.link._random.randrange(8) * 60_000)\n'
               "return 1_700_000_000_000 + round(asyncio.get_running_loop().time() * 1000) + off_ms"),
        verdict=TOO_MANY, needs=GCRA, seed=1),
    Bug("denial-ignored", "A limiter allows every request, whatever the store has decided.",
        Change(redis_script.decisions_of, "decision_of(reply, first)", "Decision(True, 0, 0, 0)"),
        verdict=TOO_MANY, needs=GCRA, seed=1),
    Bug("batch-shares-decision", "All hits that travel in one script get the decision of the first.",
        Change(redis_script.decision_of, "allowed = reply[first]", "first = 0\nallowed = reply[first]"),
        verdict=TOO_MANY, needs=GCRA, seed=1),

    # Without a store
    Bug("always-fails-open", "Without its store, a limiter allows requests although the rule says to deny them.",
        Change(Substitute.hit, 'allowed = policy == "open"', "allowed = True"),
        verdict="the rule fails closed, and yet", seed=6,
        needs=narrated(limiters=1, callers=1, think_s=0.2, timeout_s=0.1, faults=("kill store",), calm_s=(0.8, 0.8),
                       fault_s=(0.8, 0.8))),
    Bug("always-fails-closed", "Without its store, a limiter denies requests although the rule says to decide locally.",
        Change(Substitute.hit, "own or self.on_failure", '"closed"'),
        verdict="no progress during kill store", seed=1,
        needs=busy(on_failure="local", faults=("kill store",), callers=0)),
    Bug("no-second-connect", "If the store is down at the start, the limiter never tries to connect again.",
        NO_REDIAL,
        verdict="nobody asks the store again", needs=busy(store_after_s=3.0), seed=1),

    # Rules
    Bug("empty-rules-accepted", "A file of rules that is empty for a moment removes all limits.",
        Change(RulesFile.reload, "if self.rules.rules and not rules.rules:", "if False:"),
        verdict="no rule counts", needs=busy(faults=("empty rules",), fault_s=(2.0, 4.0)), seed=1),
    Bug("new-rules-ignored", "A limiter reads a changed file of rules, and goes on with the old ones.",
        Change(RulesFile.reload, "self.rules = rules", "pass"),
        verdict=TOO_MANY, needs=busy(operations=("add rule",)), seed=1),
    Bug("no-address-is-one-caller", "All requests without an address share one limit.",
        Change(WhoIsCounted.of, "return None", 'return "ip="'),
        verdict="denied for what others without an address have spent", needs=GCRA, seed=2),
]
# fmt: on
