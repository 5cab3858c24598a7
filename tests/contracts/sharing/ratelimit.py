"""What the callers of a limiter share: a limit for all of them, the connections to Redis, and a store's memory."""

import asyncio
import threading

from chaos.planted import Change
from ratelimit import Ask, Limit, MemoryStore, RedisStore
from ratelimit.stores.call_queue import CallQueue
from tests.contracts.cases import Exempt, Scenario
from tests.contracts.overload.bursts import burst
from tests.contracts.overload.ratelimit import DEADLINE_S, link_to_a_store
from tests.contracts.scenarios import within
from tests.contracts.servers.ratelimit.lifecycle import InMemory, Shared
from tests.waiting import until

FOR_EACH = Limit.parse("5 per hour")
FOR_ALL = Limit.parse("20 per hour")


def asks_of(user):
    return [Ask(FOR_ALL, "everybody"), Ask(FOR_EACH, user)]


def passes(decisions):
    return all(decision.allowed for decision in decisions)


async def denied_hits_spend_nothing_of_a_common_limit(_):
    store = MemoryStore()
    for _ in range(100):
        store.hit(asks_of("greedy"))
    assert passes(store.hit(asks_of("modest")))


async def a_hit_passes_beside_endless_bursts(subject):
    async def hit(user):
        return passes(await store.hit(asks_of(user)))

    async def flood():
        while not has_passed:
            await burst(lambda _: hit("greedy"))
            has_begun.set()

    store = RedisStore(await link_to_a_store(subject, timeout_ms=1000))
    has_passed = False
    has_begun = asyncio.Event()
    flooding = asyncio.create_task(flood())
    async with within(1, "a hit"):
        await has_begun.wait()
        has_passed = await hit("modest")
    assert has_passed
    await flooding
    await store.close()


async def many_new_keys_do_not_shut_a_caller_out(_):
    store = MemoryStore(max_keys=100)
    for number in range(1000):
        store.hit([Ask(FOR_EACH, f"greedy {number}")])
    assert passes(store.hit([Ask(FOR_EACH, "modest")]))


def threads_get_a_connection_in_order():
    def call_redis(name):
        call = queue.new_call()
        queue.enter(call)
        order.append(name)
        queue.leave(call)

    order = []
    queue = CallQueue(limit=1, silence_s=DEADLINE_S)
    running = queue.new_call()
    queue.enter(running)
    threads = [threading.Thread(target=call_redis, args=[name]) for name in ("modest", "greedy", "greedy")]
    for waiting, thread in enumerate(threads, 1):
        thread.start()
        until(lambda waiting=waiting: len(queue._waiting) == waiting)
    queue.leave(running)
    for thread in threads:
        thread.join()
    assert order == ["modest", "greedy", "greedy"]


SHARED = {
    "a limit for all callers": Scenario(InMemory, denied_hits_spend_nothing_of_a_common_limit),
    "the link to Redis": Scenario(Shared, a_hit_passes_beside_endless_bursts),
    "the keys of a MemoryStore": Scenario(InMemory, many_new_keys_do_not_shut_a_caller_out),
    "the connections of a SyncRedisStore": threads_get_a_connection_in_order,
    "one key": Exempt("a limiter tells callers apart only by their keys, so whoever asks first passes"),
    "waiting_max, and idempotency's leased keys": Exempt(
        "beyond these stated limits everybody gets an answer at once, which test_overload.py checks"
    ),
}
PLANTED_BUGS = [("the connections of a SyncRedisStore", Change(CallQueue._start_oldest, "pop(0)", "pop()"))]
