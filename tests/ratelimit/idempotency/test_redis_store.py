"""record.lua decides as record.py does, on miniredis and on Redis.  RedisStore handles a server's failures."""

import asyncio
from contextlib import asynccontextmanager
from random import Random

import pytest

from ratelimit.idempotency import Answer, Handler, Request, header
from ratelimit.idempotency import record as states
from ratelimit.idempotency.record import Claim, Record, State, Verdict
from ratelimit.idempotency.redis_store import RedisStore
from ratelimit.idempotency.store import StoreUnavailable
from ratelimit.stores.redis_link import RedisLink

TTL_MS = 60_000
CLAIM = Claim(b"holder", b"fingerprint", 10_000)
TRACES, STEPS = 40, 40


@asynccontextmanager
async def linked(port):
    link = RedisLink(f"redis://127.0.0.1:{port}", timeout_ms=5000)
    yield link
    await link.close()


class Model:
    """The acts of record.py on one record."""

    def __init__(self):
        self.record = None

    def act(self, name, *arguments):
        self.record, outcome = getattr(states, name)(self.record, *arguments)
        return outcome


async def stored(link, name):
    """Return the record as it is stored in Redis."""
    flat = await link.call("HGETALL", f"idempotency:{name}")
    fields = dict(zip(flat[::2], flat[1::2], strict=True))
    if not fields:
        return None
    holder, _, host = fields[b"holder"].partition(b"@")
    return Record(
        State(int(fields[b"state"])),
        holder,
        int(fields[b"fence"]),
        int(fields[b"attempt"]),
        fields[b"fingerprint"],
        int(fields[b"lease_ms"]),
        int(fields[b"until_ms"]),
        host,
        fields.get(b"answer", b""),
    )


def next_claim(random, claims):
    """Return a claim, usually an earlier one.  It may lack its fence, as after a `begin` whose reply was lost."""
    if claims and random.random() < 0.7:
        claim = random.choice(claims)
        return claim if random.random() < 0.8 else claim._replace(fence=0, attempt=0)
    fingerprint = random.choices((b"\x00same", b"other"), (9, 1))[0]
    host = random.choices((b"acme", b"bolt", b""), (8, 1, 1))[0]
    return Claim(b"%x" % random.getrandbits(32), fingerprint, random.choice((1000, 10_000)), host)


@pytest.mark.heavy
async def test_lua_decides_as_python_on_random_traces(redis_port):
    async with linked(redis_port) as link:
        now_ms = 0
        store = RedisStore(link, TTL_MS, now_ms=lambda: now_ms)
        for trace in range(TRACES):
            random, model, name, claims = Random(trace), Model(), str(trace), []
            now_ms = random.choice((0, 1_700_000_000_000, 2**52))
            for _ in range(STEPS):
                now_ms = max(0, now_ms + random.choice((0, 0, 1, 333, 999, 1000, 3000, 10_000, -5000)))
                claim = next_claim(random, claims)
                act = random.choice(("begin", "begin", "begin", "peek", "renew", "renew", "complete", "release"))
                answer, takeover = random.randbytes(random.choice((0, 5, 300))), random.random() < 0.8
                if act == "begin":
                    expected = model.act("begin", claim, takeover, now_ms)
                    outcome = await store.begin(name, claim, takeover)
                    if outcome.verdict == Verdict.TO_EXECUTE:
                        claims.append(claim._replace(fence=outcome.fence, attempt=outcome.attempt))
                elif act == "peek":
                    expected, outcome = model.act("peek", claim, now_ms), await store.peek(name, claim)
                elif act == "renew":
                    expected, outcome = model.act("renew", claim, now_ms), await store.renew(name, claim)
                elif act == "complete" and random.random() < 0.3:
                    expected = model.act("complete", claim, answer, now_ms)
                    outcome = await store.complete(name, claim, answer)
                else:
                    expected, outcome = model.act("release", claim), await store.release(name, claim)
                assert outcome == expected, (trace, act)
                assert await stored(link, name) == model.record, (trace, act)


async def test_by_the_servers_clock_a_lease_ends_and_a_fence_grows(redis_port):
    async with linked(redis_port) as link:
        store = RedisStore(link)
        short = CLAIM._replace(lease_ms=20)
        first = await store.begin("a", short, True)
        while (second := await store.begin("a", CLAIM, True)).verdict == Verdict.IN_PROGRESS:
            assert 1 <= second.wait_ms <= 20
        assert (second.verdict, second.attempt) == (Verdict.TO_EXECUTE, 2)
        assert second.fence >= first.fence + 20
        seconds, _ = await link.call("TIME")
        assert abs(second.fence // 1000 - int(seconds)) <= 1


async def test_every_record_has_a_time_to_live_after_every_act(redis_port):
    async with linked(redis_port) as link:
        store = RedisStore(link, TTL_MS)
        for act in (
            store.begin("a", CLAIM, True),
            store.renew("a", CLAIM),
            store.release("a", CLAIM),
            store.begin("a", CLAIM, True),
            store.complete("a", CLAIM, b"answer"),
        ):
            await link.call("PERSIST", "idempotency:a")
            await act
            assert TTL_MS - 5000 < await link.call("PTTL", "idempotency:a") <= TTL_MS


async def test_the_script_is_sent_again_to_a_server_that_lost_it(redis_port):
    async with linked(redis_port) as link:
        store = RedisStore(link)
        await store.begin("a", CLAIM, True)
        await link.call("SCRIPT", "FLUSH")
        assert (await store.begin("a", CLAIM, True)).verdict == Verdict.IN_PROGRESS


async def test_an_error_of_the_server_is_a_store_that_does_not_answer(redis_port):
    async with linked(redis_port) as link:
        await link.call("SET", "idempotency:a", "not a record")
        with pytest.raises(StoreUnavailable, match="WRONGTYPE"):
            await RedisStore(link).begin("a", CLAIM, True)


async def test_a_server_that_is_gone_is_a_store_that_does_not_answer():
    link = RedisLink("redis://127.0.0.1:1", timeout_ms=50)
    with pytest.raises(StoreUnavailable):
        await RedisStore(link).begin("a", CLAIM, True)
    await link.close()


async def test_an_operator_may_have_a_key_forgotten(redis_port):
    async with linked(redis_port) as link:
        store = RedisStore(link)
        await store.begin("a", CLAIM, True)
        assert [await store.forget("a"), await store.forget("a")] == [True, False]


async def test_of_a_hundred_that_begin_at_once_one_holds_the_key(redis_port):
    async with linked(redis_port) as link:
        store = RedisStore(link)
        claims = [CLAIM._replace(holder=b"%d" % number) for number in range(100)]
        outcomes = await asyncio.gather(*(store.begin("a", claim, True) for claim in claims))
        verdicts = sorted(outcome.verdict for outcome in outcomes)
        assert verdicts == [Verdict.TO_EXECUTE] + [Verdict.IN_PROGRESS] * 99


ORDER = Request(
    "POST", b"/orders", [(b"host", b"shop"), (b"authorization", b"anna"), (b"idempotency-key", b"k")], b"book"
)
NAME = "0a283c38c021cf329ed3aa10cb9708e08a221a35535f98aa226b8d58231e217b"
WITHOUT_HOST = {
    "state": "2",
    "holder": "b46ab89136e4ab2f",
    "fence": "1700000000000",
    "attempt": "1",
    "fingerprint": b"\xde&\xdeZh,\x8b%5W/\xe4\x1fW\xb3\x94",
    "lease_ms": "10000",
    "until_ms": "1700000000000",
    "answer": b"\x93\xcc\xc9\x90\xc4\x07order 7",
}
"""The record of ORDER, as 0.16.0 stores it."""


async def test_a_record_without_a_host_is_replayed(redis_port):
    async with linked(redis_port) as link:
        for name, value in WITHOUT_HOST.items():
            await link.call("HSET", f"idempotency:{NAME}", name, value)
        replay = await Handler(RedisStore(link), header("authorization")).begin(ORDER)
    assert (replay.status, replay.body) == (201, b"order 7")


async def test_a_worker_that_knows_no_hosts_finds_what_it_needs_for_a_replay(redis_port):
    async with linked(redis_port) as link:
        execution = await Handler(RedisStore(link), header("authorization")).begin(ORDER)
        await execution.complete(Answer(201, [], b"order 7"))
        record = await stored(link, NAME)
    assert (record.fingerprint, record.answer) == (WITHOUT_HOST["fingerprint"], WITHOUT_HOST["answer"])
