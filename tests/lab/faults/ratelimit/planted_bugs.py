"""Limiters that are wrong in one place: to show that the simulation would have noticed.

Most bugs change lines of the scripts that Redis is sent.  The rest replace one function while a seed runs.
"""

import asyncio
from collections.abc import Callable
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from hashlib import sha1
from typing import Any
from unittest.mock import patch

from lab.faults.ratelimit import scenario
from lab.faults.ratelimit.simulated import drawn_plan, ratelimit_run
from lab.faults.redis.simulated import miniredis
from ratelimit.config.reload import RulesFile
from ratelimit.config.rules_file import RulesError, read_rules
from ratelimit.decision import Decision
from ratelimit.matching.rules import WhoIsCounted
from ratelimit.stores import redis as redis_store
from ratelimit.stores.failing import Substitute
from ratelimit.stores.redis import RedisStore
from ratelimit.stores.redis_link import RedisLink
from ratelimit.stores.redis_script import Script

SEEDS = range(1, 6)
"""At least one of these seeds catches each bug."""
TOO_MANY, LOCKED_OUT = "admitted within", "when all is well again"


@dataclass(frozen=True)
class Bug:
    """Either `owner.name` is replaced by `wrong`, or the scripts are changed by the (right, wrong) pairs in `lines`.

    algorithm  the algorithm of the run's only limit
    pushed     further fields of the plan that are fixed instead of drawn
    told       words that the failure must contain, to show that it comes from this bug
    """

    algorithm: str
    told: str
    lines: tuple[tuple[str, str], ...] = ()
    owner: Any = None
    name: str = ""
    wrong: Callable[..., object] | None = None
    pushed: dict[str, Any] = field(default_factory=dict)


BUGS: dict[str, Bug] = {
    "a_key_expires_too_early": Bug(
        "leaking_bucket",
        TOO_MANY,
        (("return expires - asked_at + TTL_SLACK_MS", "return max(1, floor((expires - asked_at) / 8))"),),
    ),
    "a_window_never_ends_and_its_key_never_expires": Bug(
        "fixed_window",
        LOCKED_OUT,
        (
            (", 'PX', time_to_live(expires)", ""),
            ("if elapsed < -per or elapsed >= per then began = nil end", ""),
        ),
    ),
    "a_full_window_admits": Bug(
        "fixed_window", TOO_MANY, (("if left < 0 then return 0, capacity", "if false then return 0, capacity"),)
    ),
    "a_hit_counts_half": Bug(
        "sliding_window_counter", TOO_MANY, (("(capacity - current) * per", "(capacity - current / 2) * per"),)
    ),
    "the_log_remembers_half": Bug(
        "sliding_window_log", TOO_MANY, (("capacity - (length - old)", "capacity - length / 2"),)
    ),
    "tokens_come_in_twice": Bug(
        "token_bucket", TOO_MANY, (("stored + elapsed * rate", "stored + 2 * elapsed * rate"),)
    ),
    "gcra_forgets_what_lies_ahead": Bug("gcra", TOO_MANY, (("if beyond <= horizon and", "if beyond <= -per / 2 and"),)),
}


def bug(owner, name, *, told, **pushed):
    """Return a decorator that registers a replacement for `owner.name`.  The function's name becomes the bug's."""

    def plant(wrong):
        BUGS[wrong.__name__] = Bug("gcra", told, (), owner, name, wrong, pushed)
        return wrong

    return plant


honest_hit = RedisStore.hit
honest_substitute = Substitute.hit
links: dict[RedisLink, int] = {}


@bug(RedisStore, "_at", told=TOO_MANY)
def each_limiter_has_its_own_clock(self, now_ms):
    """Return a time that is wrong by minutes, and by a different amount on each node."""
    off_by_ms = links.setdefault(self.link, len(links)) % 8 * 60_000
    return 1_700_000_000_000 + round(asyncio.get_running_loop().time() * 1000) + off_by_ms


@bug(RedisStore, "hit", told=TOO_MANY)
async def look_first_and_take_then(self, asks, now_ms=None):
    """Check first and count afterwards.  This is the textbook race: others can check between the two steps."""
    decisions = await self.peek(asks, now_ms)
    if all(decision.allowed for decision in decisions):
        await honest_hit(self, asks, now_ms)
    return decisions


@bug(Substitute, "hit", told="and yet Hit")
def whoever_cannot_ask_lets_pass(self, asks, now_ms, policies, retry_after_ms):
    return honest_substitute(self, asks, now_ms, ["open"] * len(asks), retry_after_ms)


@bug(redis_store, "decisions_of", told=TOO_MANY)
def everything_is_allowed(reply):
    return [Decision(True, 0, 0, 0) for _ in range(0, len(reply), 5)]


honest_decision_of = redis_store.decision_of


@bug(redis_store, "decision_of", told=TOO_MANY)
def all_who_share_a_script_hear_the_first_answer(reply, first=0):
    return honest_decision_of(reply, 0)


@bug(RulesFile, "reload", told="no rule counts", faults=scenario.RULES_FAULTS, rounds=6, fault_s=(2.0, 4.0))
def an_emptied_file_takes_all_limits_away(self):
    try:
        self.rules = read_rules(self._read(self.path))
    except RulesError:
        return False
    self._signature = self._sign(self.path)
    return True


honest_of = WhoIsCounted.of


@bug(WhoIsCounted, "of", told="denied for what others without an address have spent")
def all_without_an_address_are_one_caller(self, request):
    return honest_of(self, request) or "ip="


honest_dial = RedisLink._dial


@bug(RedisLink, "_dial", told="nobody asks the store again", store_after_s=3.0, faults=())
async def a_store_that_is_not_there_at_the_start_is_given_up(self):
    if self.dials:
        await honest_dial(self)
        return
    try:
        self._connection = await self._connected()
        self.dials += 1
    except OSError:
        self._dialling = asyncio.get_running_loop().create_future()  # as if it went on dialling
    self._first_is_over()


honest_script = redis_store.script


def with_lines(lines):
    """Return a replacement for `script` that has the wrong lines in place of the right ones."""

    def script(algorithms, mode, client_time):
        text = honest_script(algorithms, mode, client_time).text
        for right, wrong in lines:
            text = text.replace(right, wrong)
        return Script(sha1(text.encode()).hexdigest(), text)

    return script


@contextmanager
def planted(name):
    """Plant this bug in the limiter, until the end of the block."""
    entry = BUGS[name]
    links.clear()
    if entry.owner is not None:
        with patch.object(entry.owner, entry.name, entry.wrong):
            yield
        return
    everything = honest_script(frozenset([entry.algorithm]), "hit", False).text
    assert all(right in everything for right, _ in entry.lines), name
    with patch.object(redis_store, "script", with_lines(entry.lines)):
        yield


async def judge_planted(world, name):
    """Run `judge_ratelimit` with one bug, and with one limit under heavy load."""
    limit = scenario.Limit(BUGS[name].algorithm, 10, 1.0, 10)
    plan = replace(drawn_plan(world.random("plan"), "always"), limits=(limit,), on_failure="closed", think_s=0.02)
    plan = replace(plan, **BUGS[name].pushed)
    with planted(name):
        return await ratelimit_run(world, partial(miniredis, appendfsync="always"), plan)
