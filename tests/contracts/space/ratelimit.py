"""The space of the rate limiter.  Its hits drop the expired keys, so an idle table keeps up to `max_keys` of them."""

import asyncio

from chaos.planted import Change
from ratelimit.service.metrics import memory_metrics
from ratelimit.stores.shards import SWEPT_AT_ONCE, Cleaner
from tests.contracts.cases import Exempt
from tests.contracts.servers.ratelimit.fairness import Limiter
from tests.contracts.space.cases import Backlog, Shrinking

KEYS_MAX, EXPIRY_S = 2000, 2.0


class OneLimit(Limiter):
    rules = '[[rules]]\nname = "all"\nwho = "user"\nlimit = "10/s"\n'

    def build(self, host, request_stop):
        server = super().build(host, request_stop)
        server.store.max_keys = KEYS_MAX
        return server

    def hit(self, keys):
        (policy,) = self.server.rules_file.rules.policies()
        for key in keys:
            self.server.store.table(policy.limit).hit(str(key))


async def keys_held(subject):
    (keys,) = memory_metrics(subject.server, subject.server.store)
    return sum(keys.read().values())


async def serve_a_crowd(subject):
    subject.hit(range(KEYS_MAX - 1))


async def serve_one_caller(subject):
    await asyncio.sleep(EXPIRY_S)
    subject.hit(["one"] * (KEYS_MAX // SWEPT_AT_ONCE + 1))


async def serve_too_many(subject):
    subject.hit(range(3 * KEYS_MAX))
    highest = await keys_held(subject)
    await serve_one_caller(subject)
    return highest


BACKLOGS = {"expired keys": Backlog(OneLimit, serve_too_many, keys_held, 280 * KEYS_MAX, figure_left=1)}
SLOW_PEERS = Exempt("it sends nothing from a file")
SHRINKING = {"a crowd has left": Shrinking(OneLimit, serve_a_crowd, serve_one_caller, prepare=serve_one_caller)}
PLANTED_BUGS = {
    "BACKLOGS": ("expired keys", Change(Cleaner.make_room_for, "self._evict(shard, now_ms)", "pass")),
    "SHRINKING": ("a crowd has left", Change(Cleaner.drop_expired, "dict(shard.states)", "shard.states")),
}
