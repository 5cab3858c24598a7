"""Idempotency handlers that are wrong in one place: to show that the simulation would have noticed.

Each bug replaces one function of the honest handler, or lines of its script, while a seed runs.
"""

import asyncio
from collections.abc import Callable
from contextlib import contextmanager
from dataclasses import dataclass
from hashlib import sha1
from unittest.mock import patch

from lab.faults.idempotency.shop import Ledger
from lab.faults.idempotency.simulated import judge_idempotency
from ratelimit.idempotency import field, redis_store
from ratelimit.idempotency.handler import Execution, Handler
from ratelimit.idempotency.record import Verdict
from ratelimit.stores.redis_link import RedisLink


@dataclass(frozen=True)
class Bug:
    """Either `owner.name` is replaced by `wrong`, or the first of `lines` by the second in the script.

    seeds    how many of the first seeds are enough to catch it
    told     words that the failure must contain, to show that it comes from this bug
    pushed   fields of the plan that are fixed instead of drawn, so that the broken promise applies
    """

    seeds: int
    told: str
    pushed: dict[str, object]
    owner: type | None = None
    name: str = ""
    wrong: Callable[..., object] | None = None
    lines: tuple[str, str] = ("", "")


PLAIN = {"takeover": True, "fenced": False}
ONLY_ONE = {"takeover": False, "fenced": False}

BUGS: dict[str, Bug] = {
    "anybody_may_store_an_answer": Bug(
        10,
        "was replayed in 2 ways",
        PLAIN | {"faults": ("pause",), "lease_s": 0.5},
        lines=("if held or not state then", "if true then"),
    ),
    "a_lease_is_taken_over_while_it_runs": Bug(
        10,
        "and there was no fault",
        PLAIN | {"faults": ()},
        lines=("if until_ms > now_ms then", "if until_ms > now_ms + lease_ms / 2 then"),
    ),
    "takeover_is_never_refused": Bug(
        10,
        "was executed 2 times",
        ONLY_ONE | {"faults": ("kill",), "lease_s": 0.5},
        lines=("if ARGV[7] ~= '1' then", "if false then"),
    ),
    "every_attempt_is_the_first": Bug(
        10,
        "was executed twice by one attempt",
        PLAIN | {"faults": ("kill",), "lease_s": 0.5},
        lines=("last_attempt + 1", "1"),
    ),
}


def bug(owner, name, *, seeds, told, **pushed):
    """Return a decorator that registers a replacement for `owner.name`.  The function's name becomes the bug's."""

    def plant(wrong):
        BUGS[wrong.__name__] = Bug(seeds, told, pushed, owner, name, wrong)
        return wrong

    return plant


@bug(Execution, "_renew_later", seeds=10, told="and there was no fault", faults=(), lease_s=0.5, **PLAIN)
def a_lease_is_never_renewed(self):
    pass


@bug(Execution, "complete", seeds=5, told="and there was no fault", faults=(), **PLAIN)
async def an_answer_is_never_stored(self, answer):
    await self.fail()
    return answer


duplicate = Handler.duplicate


@bug(Handler, "duplicate", seeds=5, told="have no answer", patience_s=20.0)
def a_duplicate_is_never_told(self, outcome):
    return duplicate(self, outcome._replace(verdict=Verdict.IN_PROGRESS))


@bug(Ledger, "carry_out", seeds=5, told="never done")
def the_shop_does_nothing(self, execution, worker):
    return "order 0"


honest_fingerprint = field.fingerprint_of


@bug(field, "fingerprint_of", seeds=5, told="was answered Answer(status=422", faults=(), **PLAIN)
def a_new_boundary_makes_a_new_order(request, content):
    return honest_fingerprint(request, lambda request: request.body)


honest_dial = RedisLink._dial


@bug(RedisLink, "_dial", seeds=5, told="have no answer", faults=(), store_after_s=5.0, patience_s=20.0, **PLAIN)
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


@contextmanager
def planted(name):
    """Plant this bug in the handler, until the end of the block."""
    entry = BUGS[name]
    if entry.owner is not None:
        with patch.object(entry.owner, entry.name, entry.wrong):
            yield
        return
    right, wrong = (text.encode() for text in entry.lines)
    assert right in redis_store.SCRIPT, name
    script = redis_store.SCRIPT.replace(right, wrong)
    with patch.multiple(redis_store, SCRIPT=script, DIGEST=sha1(script).hexdigest().encode()):
        yield


async def judge_planted(world, name):
    """Run `judge_idempotency` with one bug."""
    with planted(name):
        return await judge_idempotency(world, **BUGS[name].pushed)
