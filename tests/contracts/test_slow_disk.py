"""A slow disk costs only time.

There are two conditions: each fsync takes 40 ms, or no fsync of any node ends for three seconds.
A few clusters also meet a stall of one node.

    STORES   While several clients write, no node is given up.  What was acknowledged survives a power failure afterwards.
    FLOODS   In a stall, memory stops growing, although a client goes on sending without waiting for its replies.
    LIMITS   Two limiters that share a Redis admit exactly the limit.  In a stall, each admits what it knew to be left.
    KEYS     No request with an idempotency key is executed twice.

slow_disk/NAME.py has the cases of a server, with the classes of slow_disk/cases.py.
"""

import asyncio
import gc
import logging
import sys
import tracemalloc
from collections import Counter, deque
from contextlib import asynccontextmanager, suppress
from functools import partial
from itertools import count

import pytest

from chaos.frame import LOST, cancel
from chaos.planted import Change
from chaos.slow_disks import STALL_S
from miniredis.gate import Gate, is_health_check
from ratelimit.stores.failing import ON_FAILURE, GuardedStore, Substitute
from tests.contracts.cases import Exempt
from tests.contracts.clients.simulated import DENIED, PASSED, Backend, hello
from tests.contracts.each_server import ROWS, declared, each_server
from tests.contracts.slow_disk.cases import CHUNK, CHUNK_BYTES, FSYNC_S, slow_down, slow_fsyncs, stall, stall_of_one
from tests.contracts.slow_disk.redis import Alone
from tests.contracts.subject import Refused, play

pytestmark = pytest.mark.heavy

WRITERS = 3
REST_S = 0.05
AFTERMATH_S = 3.0
"""How long the clients go on after a condition.  A failover that a stall has begun shows within this time."""
FLOOD_BYTES = 32 * 1024 * 1024
"""More than any server's limit for one client."""
LIMIT = 20


def cases_of(table):
    found = {row.name: declared(row, table, "slow_disk") for row in ROWS}
    tables = {server: cases for server, cases in found.items() if isinstance(cases, dict)}
    return {f"{server}: {name}": case for server, cases in tables.items() for name, case in cases.items()}


def each_case(table, is_chosen=lambda case: True):
    cases = {name: case for name, case in cases_of(table).items() if is_chosen(case)}
    return pytest.mark.parametrize("case", cases.values(), ids=cases)


each_condition = pytest.mark.parametrize("condition", [slow_fsyncs, stall])


@each_server
def test_a_server_has_cases_for_a_slow_disk_or_a_reason_why_not(row):
    for table in ("STORES", "FLOODS"):
        assert declared(row, table, "slow_disk"), f"slow_disk/{row.name}.py must declare {table}"
    if isinstance(declared(row, "STORES", "slow_disk"), Exempt):
        assert declared(row, "LIMITS", "slow_disk")


@asynccontextmanager
async def writers(subject):
    """Let several clients store items until the end of the block.  Yield the list of their errors."""
    numbers = count(1)
    errors = []

    async def write():
        while True:
            try:
                await subject.put([next(numbers)])
            except (Refused, *LOST) as error:
                errors.append(error)
            await asyncio.sleep(REST_S)

    tasks = [asyncio.create_task(write()) for _ in range(WRITERS)]
    try:
        yield errors
    finally:
        crashes = await cancel(tasks)
    assert not crashes


# -- stores ---------------------------------------------------------------------------------------------------------------


def check_store(case, condition):
    async def change(subject, errors):
        if case.change is None:
            return
        await asyncio.sleep(REST_S)
        try:
            await case.change(subject)
        except Refused as error:
            errors.append(error)

    async def scenario(subject):
        await subject.start()
        await subject.put([0])
        await asyncio.sleep(1)
        subject.log.clear()

        async with writers(subject) as errors:
            await asyncio.sleep(0.5)
            await asyncio.gather(condition(subject), change(subject, errors))
            acknowledged = len(subject.owed)
            await asyncio.sleep(AFTERMATH_S)
            failovers = subject.said(case.failover) if case.failover else []
            assert not failovers, f"a failover without a failure: {failovers[0]}"
            assert len(subject.owed) > acknowledged + WRITERS, "the writes do not go on"
            if condition is slow_fsyncs:  # a stall may outlast the timeout of a request
                assert not errors
            for name in subject.hosts:
                subject.world.power_loss(name)

        await subject.start()
        assert await subject.what_is_wrong() == ""

    play(case.subject, scenario, level=logging.INFO)


@each_condition
@each_case("STORES")
def test_a_store_keeps_its_nodes_and_all_that_it_has_acknowledged(case, condition):
    check_store(case, condition)


@each_case("STORES", lambda case: case.also_one_stalls)
def test_a_node_whose_disk_alone_stalls_still_shows_signs_of_life(case):
    check_store(case, stall_of_one)


# -- floods ---------------------------------------------------------------------------------------------------------------


def memory_bytes(subject):
    """Return the traced memory, without the simulated files.  On a real machine, those are in the kernel's page cache."""
    inodes = {inode for name in subject.hosts for inode in subject.world.host(name).disk._names.values()}
    for inode in inodes:  # a file shares the bytes of an append with the server, which may keep them too
        inode.pending = deque(bytes(memoryview(each)) if type(each) is bytes else each for each in inode.pending)
    gc.collect()
    traced, _peak = tracemalloc.get_traced_memory()
    in_files = sum(sys.getsizeof(part) for inode in inodes for part in (inode.written, inode.durable, *inode.pending))
    return traced - in_files


def growth_of(case):
    """Flood twice within one stall, and return by how many bytes the second flood has made the memory grow."""

    async def flood(writer, send):
        with suppress(TimeoutError, ConnectionError):  # a server may stop reading, or hang up
            async with asyncio.timeout(STALL_S / 3):
                for _ in range(FLOOD_BYTES // CHUNK_BYTES):
                    send()
                    await writer.drain()
                await asyncio.sleep(STALL_S)  # the server works on what it has got

    async def scenario(subject):
        await subject.start()
        await subject.put([0])
        writer, send = await case.connect(subject)
        for name in subject.hosts:
            subject.world.stall_disk(name)
        tracemalloc.start()
        try:
            await flood(writer, send)
            after_first = memory_bytes(subject)
            await flood(writer, send)
            after_second = memory_bytes(subject)
        finally:
            tracemalloc.stop()
            writer.transport.abort()
        return after_second - after_first

    return play(case.subject, scenario)


def check_flood(case):
    growth = growth_of(case)
    assert growth < FLOOD_BYTES / 10, f"memory grows with the flood, by {growth} bytes"


@each_case("FLOODS")
def test_memory_is_bounded_while_a_client_floods_in_a_stall(case):
    check_flood(case)


def check_subscriber(kind):
    """The messages are more than a subscriber's output limit of 32 MB, so they must not reach it all at once."""
    messages = 3 * FLOOD_BYTES // 2 // CHUNK_BYTES

    async def scenario(subject):
        await subject.start()
        subscriber = await subject.connect()
        await subscriber.call("SUBSCRIBE", "news")
        publisher = await subject.connect()
        async with writers(subject):
            stalling = asyncio.create_task(stall(subject))
            await asyncio.sleep(0.1)  # by now a write waits for the disk, and each later reply waits with it
            publisher.send([(b"PUBLISH", b"news", CHUNK)] * messages)
            received = 0
            with suppress(*LOST):
                async with asyncio.timeout(2 * STALL_S):
                    while received < messages:
                        assert await subscriber.receive() == [b"message", b"news", CHUNK]
                        received += 1
            assert received == messages, f"the subscriber gets {received} of {messages} messages"
            await stalling
        await subscriber.close()
        await publisher.close()

    play(kind, scenario)


def test_a_redis_subscriber_that_keeps_up_gets_every_message_of_a_stall():
    check_subscriber(Alone)


# -- limits and idempotency keys ------------------------------------------------------------------------------------------


async def two_clients(kind, store, on_execution=lambda: None):
    """Start a Redis, a backend, and two clients of `kind` with the default timeouts and policy.  Return the clients."""

    async def application(scope, receive, send):
        on_execution()
        await asyncio.sleep(Shop.work_s)
        await hello(scope, receive, send)

    class Shop(Backend):
        work_s = REST_S

        def fields_of(self, backend):
            on_execution()
            return {}

    await store.start()
    await Shop(store.world).start()
    clients = [kind(store.world, name, "redis://n1") for name in ("a", "b")]
    for client in clients:
        client.limit = f"{LIMIT}/hour"
        client.on_failure = ON_FAILURE
        client.application = application
        await client.start()
    return clients


async def admitted(client, user, requests):
    """Send so many requests one after the other, and return how many have passed."""
    statuses = Counter()
    for _ in range(requests):
        await asyncio.sleep(client.host.random.uniform(0, FSYNC_S))  # so that most arrive in the middle of an fsync
        statuses[await client.ask_shared(user)] += 1
    assert statuses.keys() <= {PASSED, DENIED}
    return statuses[PASSED]


async def admitted_by_each(clients, user):
    return await asyncio.gather(*(admitted(client, user, LIMIT + 5) for client in clients))


def check_limit_on_slow_fsyncs(case):
    async def scenario(store):
        clients = await two_clients(case, store)
        slow_down(store)
        async with writers(store):
            return sum(await admitted_by_each(clients, "ann"))

    passed = play(Alone, scenario)
    assert passed == LIMIT, f"a limit of {LIMIT} admits {passed}"


@each_case("LIMITS")
def test_a_limit_is_exact_on_slow_fsyncs(case):
    check_limit_on_slow_fsyncs(case)


def check_limit_in_a_stall(case):
    """No limiter can know what the other admits in a stall.  So the bound is one for each (docs/ratelimit.md)."""

    async def scenario(store):
        first, second = clients = await two_clients(case, store)
        await admitted_by_each(clients, "used-up")
        await admitted(first, "nearly-used-up", LIMIT - 4)
        await admitted(second, "nearly-used-up", 1)
        users = ("used-up", "nearly-used-up", "new")
        async with writers(store):
            stalling = asyncio.create_task(stall(store))
            in_stall = await asyncio.gather(*(admitted_by_each(clients, user) for user in users))
            assert not stalling.done()
            await stalling
        await asyncio.sleep(AFTERMATH_S)
        afterwards = [sum(await admitted_by_each(clients, user)) for user in users]
        return in_stall, afterwards

    in_stall, afterwards = play(Alone, scenario)
    assert in_stall == [[0, 0], [4, 3], [LIMIT, LIMIT]], f"in a stall, the limiters admit {in_stall}"
    for passed, left_in_store in zip(afterwards, (0, 3, LIMIT), strict=True):
        assert passed <= left_in_store


@each_case("LIMITS")
def test_in_a_stall_each_limiter_admits_only_what_it_knew_to_be_left(case):
    check_limit_in_a_stall(case)


@each_condition
@each_case("KEYS")
def test_no_request_with_an_idempotency_key_is_executed_twice(case, condition):
    orders = 40
    executions = count()

    async def order(client, number):
        """Send an order, and repeat it until it has been executed, by this client's request or by the other's."""
        await asyncio.sleep(number * REST_S)
        while await client.ask_shared(f"order-{number}") not in (PASSED, DENIED):  # noqa: ASYNC110
            await asyncio.sleep(0.5)

    async def scenario(store):
        clients = await two_clients(case, store, executions.__next__)
        ordering = asyncio.gather(*(order(client, number) for client in clients for number in range(orders)))
        await asyncio.sleep(orders * REST_S / 2)  # the condition meets orders in each of their phases
        await condition(store)
        await ordering
        await asyncio.sleep(AFTERMATH_S)
        await asyncio.gather(*(order(client, number) for client in clients for number in range(orders)))

    play(Alone, scenario)
    assert next(executions) == orders


# -- planted bugs ---------------------------------------------------------------------------------------------------------

GATE_WITHOUT_LIMIT = Change(Gate.hold, "client.gated_bytes > BYTES_MAX", "False")
PLANTED_BUGS = {
    "a sign of life waits for the disk": (
        Change(is_health_check, "return True", "return False"),
        partial(check_store, cases_of("STORES")["redis: sentinels"], stall),
        "a failover without a failure",
    ),
    "no limit counts a queue": (
        GATE_WITHOUT_LIMIT,
        partial(check_flood, cases_of("FLOODS")["redis: reads behind a write"]),
        "memory grows with the flood",
    ),
    "a subscriber gets that queue at once": (
        GATE_WITHOUT_LIMIT,
        partial(check_subscriber, Alone),
        "the subscriber gets",
    ),
    "a hit waits only 50 ms": (
        Change(GuardedStore.__init__, "timeout_ms / 1000", "0.05"),
        partial(check_limit_on_slow_fsyncs, cases_of("LIMITS")["ratelimit: RouteLimit"]),
        f"a limit of {LIMIT} admits",
    ),
    "the local count begins at zero": (
        Change(Substitute._catch_up, "if excess > 0:", "if False:"),
        partial(check_limit_in_a_stall, cases_of("LIMITS")["ratelimit: RouteLimit"]),
        "in a stall, the limiters admit",
    ),
}


@pytest.mark.parametrize(("change", "check", "failure"), PLANTED_BUGS.values(), ids=PLANTED_BUGS)
def test_the_contract_catches_a_planted_bug(change, check, failure):
    with change.applied(), pytest.raises(AssertionError, match=failure):
        check()
