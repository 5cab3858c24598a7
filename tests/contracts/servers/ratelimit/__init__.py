"""The cases of the rate limiter for the contracts."""

from chaos.planted import Change
from ratelimit.clock import steady_ms
from ratelimit.server import Server
from ratelimit.service.http_api import HttpApi
from ratelimit.stores.failing import GuardedStore
from ratelimit.stores.redis_link import RedisLink
from tests.contracts.cases import Exempt
from tests.contracts.servers.lb.lifecycle import RESOLVES_ONCE
from tests.contracts.servers.ratelimit import fairness, lifecycle

FAIRNESS = fairness.FAIRNESS
STOPS, CLOCKS, NAMES, READY = lifecycle.STOPS, lifecycle.CLOCKS, lifecycle.NAMES, lifecycle.READY
FOLDERS = LOST_DISK = POWER = FULL_DISK = Exempt("it writes no files; its state is in memory or in a Redis")
MEMORY_LIMIT = Exempt(
    "at max-keys it evicts a key and refuses nothing, and no key outlives a restart; "
    "tests/ratelimit/stores/test_memory.py has test_a_full_table_serves_new_keys_and_empties_by_itself"
)
PLANTED_BUGS = {
    "FAIRNESS": ("batches", Change(HttpApi._post_batch, "await asyncio.sleep(0)", "pass")),
    "STOPS": ("a store that lags", Change(Server.stop, "await self._site.stop()", "pass")),
    "CLOCKS": ("pauses", Change(RedisLink._set_timer, "loop.time() + step_s", "inf")),
    "CLOCKS, guard": ("pauses", Change(GuardedStore.hit, "with PauseAwareTimeout(", "async with asyncio.timeout(")),
    "CLOCKS, sleep": ("a night", Change(steady_ms, "_CLOCK is None", "True")),
    "NAMES": ("the store", RESOLVES_ONCE),
    "NAMES, log": ("a name that vanishes", Change(GuardedStore.hit, "self._with_reason(error, asks)", "error")),
    "READY": ("a distant store", Change(GuardedStore.connect, "if connect is not None:", "if False:")),
}
