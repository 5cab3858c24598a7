"""The bugs that `mini simulate idempotency --bug NAME` plants.  chaos/planted.py explains the columns."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from hashlib import sha1
from typing import Any
from unittest.mock import patch

from chaos.idempotency.shop import Ledger
from chaos.idempotency.simulated import drawn_plan, idempotency_run
from chaos.planted import ROOT, Bug, Change
from chaos.ratelimit.planted_bugs import NO_REDIAL
from chaos.redis.host import miniredis
from ratelimit.idempotency import field, redis_store
from ratelimit.idempotency.execution import Execution
from ratelimit.idempotency.handler import Handler
from ratelimit.idempotency.store_client import StoreClient
from simulation.world import World

SCRIPT = ROOT / "ratelimit/idempotency/record.lua"


async def four_workers(world: World, **fields: Any) -> object:
    """Run the load of one seed on four workers, with these `fields` in its plan."""
    plan = replace(drawn_plan(world.random("plan")), **fields)
    return await idempotency_run(world, partial(miniredis, appendfsync="always"), plan)


TAKEOVER = partial(four_workers, takeover=True, fenced=False)
NO_FAULTS = partial(TAKEOVER, faults=())
SHORT_LEASES = partial(TAKEOVER, lease_s=0.5)
ONE_ORDER = partial(
    NO_FAULTS, lease_s=2.0, workers=2, shoppers=1, orders=1, duplicates=(2, 2), store_after_s=0, narrated=True
)


class LuaChange(Change):
    """A change in the script that the workers send to Redis."""

    @contextmanager
    def applied(self) -> Iterator[None]:
        script = redis_store.SCRIPT.replace(self.right.encode(), self.wrong.encode())
        with patch.multiple(redis_store, SCRIPT=script, DIGEST=sha1(script).hexdigest().encode()):
            yield


# fmt: off
BUGS = [
    # Leases
    Bug("late-worker-overwrites", "A worker that has lost its lease may still store its response.",
        LuaChange(SCRIPT, "if held or not state then", "if true then"),
        verdict="was replayed in 2 ways", needs=partial(SHORT_LEASES, faults=("pause",)), seed=5),
    Bug("early-takeover", "Another worker takes over when only half of a lease has passed.",
        LuaChange(SCRIPT, "if until_ms > now_ms then", "if until_ms > now_ms + lease_ms / 2 then"),
        verdict="and there was no fault", needs=NO_FAULTS, seed=3),
    Bug("forbidden-takeover", "Another worker takes over although the policy forbids it.",
        LuaChange(SCRIPT, "if ARGV[7] ~= '1' then", "if false then"),
        verdict="was executed 2 times", needs=partial(SHORT_LEASES, takeover=False, faults=("kill",)), seed=3),
    Bug("attempts-not-counted", "Every attempt is told that it is the first.",
        LuaChange(SCRIPT, "last_attempt + 1", "1"),
        verdict="was executed twice by one attempt", needs=partial(SHORT_LEASES, faults=("kill",)), seed=3),
    Bug("lease-not-renewed", "A worker does not renew its lease while it works.",
        Change(Execution._renew_later, "if self._loop.time() < self._held_until:", "if False:"),
        verdict="and there was no fault", needs=ONE_ORDER, seed=3),

    # Responses
    Bug("response-not-stored", "The key is released after every response, so a retry is executed again.",
        Change(Execution.complete, " in self._client.policy.released", ""),
        verdict="and there was no fault", needs=NO_FAULTS, seed=2),
    Bug("stop-forgets-responses", "A worker that is shut down gracefully exits before its responses are stored.",
        Change(StoreClient.finish, "len(self.in_flight) + len(self.backlog)", "0"),
        verdict="and there was no fault", needs=partial(NO_FAULTS, stops="all"), seed=7),
    Bug("response-not-replayed", "A retry is told to wait, although the response is stored.",
        Change(Handler.response_to_duplicate, "if reply.verdict == Verdict.ANSWERED:", "if False:"),
        verdict="have no answer", needs=partial(four_workers, timeout_s=20.0), seed=1),
    Bug("order-not-executed", "The shop confirms an order without executing it.",
        Change(Ledger.carry_out, "key = execution.key.decode()", 'return "order 0"'),
        verdict="never done", needs=four_workers, seed=1),
    Bug("boundary-in-fingerprint", "A form that is sent again with another multipart boundary counts as another request.",
        Change(field.fingerprint_of, "update(content)", "update(request.body)"),
        verdict="status=422", needs=NO_FAULTS, seed=1),

    # Without the store
    Bug("never-fails-open", "Without its store, a worker refuses orders although the policy says to execute them.",
        Change(Handler._decide_without_store, "if self.policy.fail_open:", "if False:"),
        verdict="no progress during kill store", seed=1,
        needs=partial(four_workers, fail_open=True, faults=("kill store",), rounds=1, shoppers=0, demands_progress=True)),
    Bug("no-second-connect", "If the store is down at the start, a worker never tries to connect again.",
        NO_REDIAL,
        verdict="have no answer", needs=partial(NO_FAULTS, store_after_s=5.0, timeout_s=20.0), seed=1),
]
# fmt: on
