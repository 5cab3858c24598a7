"""The decision over a request, and a lease while the application runs: in virtual time."""

import asyncio
import json
from random import Random

import pytest

from ratelimit.idempotency.answer import Answer
from ratelimit.idempotency.execution import Execution
from ratelimit.idempotency.field import Request, anyone, header
from ratelimit.idempotency.handler import Handler
from ratelimit.idempotency.policy import Policy
from ratelimit.idempotency.redis_store import RedisStore
from ratelimit.idempotency.store import StoreUnavailable, unavailable_error
from ratelimit.stores import redis_link
from ratelimit.stores.outage import CALM_MS
from tests.ratelimit.idempotency.virtual import BreakableStore, in_virtual_time

CREATED = Answer(201, [(b"location", b"/orders/7")], b"order 7")
LATER = Answer(201, [(b"location", b"/orders/8")], b"order 8")


def order(key=b'"k"', body=b"book", user=b"anna", method="POST", target=b"/orders"):
    headers = [(b"authorization", user)] + ([(b"idempotency-key", key)] if key is not None else [])
    return Request(method, target, headers, body)


def a_handler(store=None, random=1, **options):
    return Handler(store or BreakableStore(), header("authorization"), Policy(**options), Random(random))


def delay_replies(store, act, seconds):
    """Let the store carry out `act` at once, and reply `seconds` later."""
    carry_out = getattr(store.inner, act)

    async def delayed(*arguments):
        outcome = await carry_out(*arguments)
        await asyncio.sleep(seconds)
        return outcome

    setattr(store.inner, act, delayed)


def said(answer):
    """Return (status, the first sentence, Retry-After) of a problem."""
    return answer.status, json.loads(answer.body)["detail"].partition(". ")[0], dict(answer.headers).get(b"retry-after")


IN_PROGRESS = (409, "A request with this Idempotency-Key is in progress", b"1")
MISMATCH = (422, "Idempotency-Key is already used", None)
UNKNOWN = (409, "The outcome of this Idempotency-Key is not known", None)
UNAVAILABLE = (503, "Idempotency keys cannot be checked", b"1")
REPLAYED = CREATED.replayed(None)


@in_virtual_time
async def test_the_first_executes_and_its_duplicates_are_given_its_answer():
    handler = a_handler()
    execution = await handler.begin(order())
    assert (execution.key, execution.attempt, execution.lost) == (b"k", 1, False)
    assert said(await handler.begin(order())) == IN_PROGRESS
    assert await execution.complete(CREATED) == CREATED
    assert await handler.begin(order()) == REPLAYED
    assert handler.counts["executed"] == handler.counts["replayed"] == 1


@in_virtual_time
async def test_a_policy_can_replay_a_201_as_a_200():
    handler = a_handler(replay_status=200)
    assert (await (await handler.begin(order())).complete(CREATED)).status == 201
    assert (await handler.begin(order())).status == 200


@in_virtual_time
async def test_a_key_is_required_where_the_policy_says_so():
    handler = a_handler(required=("/orders",), documentation="https://example.com/keys")
    answer = await handler.begin(order(key=None))
    assert (answer.status, json.loads(answer.body)["title"]) == (400, "Idempotency-Key is missing")
    assert dict(answer.headers)[b"link"] == b'<https://example.com/keys>; rel="describedby"'
    assert (await handler.begin(order(key=None, target=b"/%6Frders?x=/"))).status == 400
    assert await handler.begin(order(key=None, target=b"/search?x=/orders")) is None


@in_virtual_time
async def test_a_key_is_required_however_the_path_is_spelled():
    handler = a_handler(required=("/orders",))
    request = order(key=None)._replace(root="/api")
    for target in (b"/orders", b"//orders/?x", b"/%6Frders", b"/api/orders"):
        assert (await handler.begin(request._replace(target=target))).status == 400
    assert await handler.begin(request._replace(target=b"/carts")) is None


@in_virtual_time
async def test_a_malformed_key_is_told_why():
    answer = await a_handler().begin(order(key=b'"open'))
    assert said(answer) == (400, "Idempotency-Key is malformed", None)
    assert "quoted string" in json.loads(answer.body)["detail"]


@in_virtual_time
async def test_methods_that_are_idempotent_pass_by():
    handler = a_handler()
    for method in ("GET", "HEAD", "PUT", "DELETE", "OPTIONS"):
        assert await handler.begin(order(method=method)) is None


@in_virtual_time
async def test_another_request_under_the_same_key_is_refused():
    handler = a_handler()
    await handler.begin(order())
    for other in (order(body=b"car"), order(target=b"/orders?now"), order(method="PATCH")):
        assert said(await handler.begin(other)) == MISMATCH


@in_virtual_time
async def test_users_neither_see_nor_block_each_other():
    handler = a_handler()
    await (await handler.begin(order(user=b"anna"))).complete(CREATED)
    assert isinstance(await handler.begin(order(user=b"ben")), Execution)


@in_virtual_time
async def test_a_request_without_an_owner_is_refused_unless_anyone_may_ask():
    anonymous = order(user=b"")
    assert said(await a_handler().begin(anonymous)) == (400, "Idempotency-Key has no owner", None)
    assert isinstance(await Handler(BreakableStore(), anyone).begin(anonymous), Execution)


@in_virtual_time
async def test_an_async_function_may_name_the_owner():
    async def who(request):
        return b"anna"

    store = BreakableStore()
    await (await a_handler(store).begin(order(user=b"anna"))).complete(CREATED)
    assert await Handler(store, who).begin(order()) == REPLAYED


@in_virtual_time
async def test_a_handler_needs_a_store_and_a_function_that_names_the_owner():
    with pytest.raises(TypeError, match="expected a MemoryStore or RedisStore"):
        Handler("redis://127.0.0.1", anyone)
    with pytest.raises(TypeError, match="expected a function of the request"):
        Handler(BreakableStore(), "authorization")


@in_virtual_time
async def test_a_client_may_follow_a_redirect_with_its_key_and_a_retry_may_begin_at_either_target():
    handler = a_handler()
    redirect = Answer(307, [(b"location", b"/orders/")], b"")
    await (await handler.begin(order(target=b"/orders"))).complete(redirect)
    await (await handler.begin(order(target=b"/orders/"))).complete(CREATED)
    assert await handler.begin(order(target=b"/orders")) == redirect.replayed(None)
    assert await handler.begin(order(target=b"/orders/")) == REPLAYED


@in_virtual_time
async def test_a_redirect_to_the_same_target_lets_the_next_one_execute():
    handler = a_handler()
    to_https = Answer(308, [(b"location", b"https://example.com/orders")], b"")
    assert await (await handler.begin(order())).complete(to_https) == to_https
    assert isinstance(await handler.begin(order()), Execution)


@in_virtual_time
async def test_a_request_longer_than_the_bound_is_refused():
    handler = a_handler(request_bytes=4)
    assert (await handler.begin(order(body=b"books"))).status == 413
    assert isinstance(await handler.begin(order(body=b"book")), Execution)


@in_virtual_time
async def test_an_answer_that_is_released_lets_the_next_one_execute():
    handler = a_handler()
    for status in (408, 503, 429):
        answer = CREATED._replace(status=status)
        assert await (await handler.begin(order())).complete(answer) == answer
    assert (await handler.begin(order())).attempt == 4


@in_virtual_time
async def test_a_refusal_by_the_application_is_replayed_like_any_response():
    handler = a_handler()
    await (await handler.begin(order())).complete(Answer(404, [], b"no such book"))
    assert (await handler.begin(order()))[::2] == (404, b"no such book")


@in_virtual_time
async def test_an_answer_that_is_too_long_is_passed_on_and_not_kept():
    handler = a_handler(answer_bytes=len(CREATED.encode()))
    await (await handler.begin(order(key=b"fits"))).complete(CREATED)
    assert await handler.begin(order(key=b"fits")) == REPLAYED
    long = CREATED._replace(body=CREATED.body + b"!")
    assert await (await handler.begin(order())).complete(long) == long
    assert said(await handler.begin(order())) == (409, "The answer for this Idempotency-Key was not kept", None)


@in_virtual_time
async def test_an_answer_that_another_program_kept_is_not_replayed_and_not_executed_again():
    store = BreakableStore()
    handler = a_handler(store)
    execution = await handler.begin(order())
    await store.inner.complete(execution.name, execution._claim, b"pickled")
    assert said(await handler.begin(order())) == (409, "The answer for this Idempotency-Key cannot be read", None)


# -- leases ------------------------------------------------------------------------------------------------------------


@in_virtual_time
async def test_a_lease_is_renewed_while_the_application_runs():
    handler = a_handler(lease_ms=3000)
    execution = await handler.begin(order())
    for _ in range(60):
        await asyncio.sleep(1)
        assert said(await handler.begin(order())) == IN_PROGRESS
        assert not execution.lost
    assert await execution.complete(CREATED) == CREATED


@in_virtual_time
async def test_a_short_request_renews_nothing_and_leaves_no_task():
    store = BreakableStore()
    execution = await a_handler(store).begin(order())
    await asyncio.sleep(3)
    await execution.complete(CREATED)
    await asyncio.sleep(100)
    assert store.acts == ["begin", "complete"]
    assert len(asyncio.all_tasks()) == 1


@in_virtual_time
async def test_a_duplicate_is_told_when_to_ask_again():
    handler = a_handler(lease_ms=10_000, poll_ms=60_000)
    (await handler.begin(order())).abandon()
    await asyncio.sleep(2.5)
    assert said(await handler.begin(order()))[2] == b"8"


@in_virtual_time
async def test_a_retry_takes_over_from_a_dead_worker_when_its_lease_has_expired():
    store = BreakableStore()
    (await a_handler(store).begin(order())).abandon()
    other = a_handler(store, random=2, takeover=True)
    await asyncio.sleep(9.9)
    assert said(await other.begin(order())) == IN_PROGRESS
    await asyncio.sleep(0.2)
    assert (await other.begin(order())).attempt == 2


@in_virtual_time
async def test_a_worker_that_hangs_is_given_up():
    handler = a_handler(lease_ms=3000, hold_ms=30_000, takeover=True)
    hanging = await handler.begin(order())
    await asyncio.sleep(29)
    assert not hanging.lost
    await asyncio.sleep(5)
    assert hanging.lost
    assert (await handler.begin(order())).attempt == 2


@in_virtual_time
async def test_a_lease_need_not_be_renewed():
    store = BreakableStore()
    handler = a_handler(store, lease_ms=3000, hold_ms=0, takeover=True)
    await handler.begin(order())
    await asyncio.sleep(3)
    assert store.acts == ["begin"]
    assert (await handler.begin(order())).attempt == 2


@in_virtual_time
async def test_a_lease_that_ran_out_under_its_worker_executes_twice_and_answers_once():
    """A lease cannot tell a slow worker from a dead one.  This shows which guarantees remain."""
    store = BreakableStore()
    slow = await a_handler(store).begin(order())
    slow.abandon()  # the process is paused: its timers do not run
    await asyncio.sleep(11)
    assert slow.lost
    successor = await a_handler(store, random=2, takeover=True).begin(order())
    assert successor.fence > slow.fence
    assert not await slow.still_holds()
    assert said(await slow.complete(LATER)) == IN_PROGRESS
    assert await successor.complete(CREATED) == CREATED
    assert await slow.complete(LATER) == REPLAYED
    assert await a_handler(store).begin(order()) == REPLAYED


@in_virtual_time
async def test_a_holder_ends_its_lease_a_little_before_the_store_does():
    handler = a_handler(lease_ms=10_000, hold_ms=0)
    execution = await handler.begin(order())
    await asyncio.sleep(9.4)
    assert not execution.lost
    await asyncio.sleep(0.2)
    assert execution.lost
    assert said(await handler.begin(order())) == IN_PROGRESS


@in_virtual_time
async def test_a_renewal_whose_reply_takes_as_long_as_the_lease_proves_nothing():
    store = BreakableStore()
    execution = await a_handler(store, lease_ms=1000, hold_ms=0).begin(order())
    delay_replies(store, "renew", 1)
    assert not await execution.still_holds()


@in_virtual_time
async def test_a_holder_whose_renewal_is_refused_has_lost_at_once_and_renews_no_more():
    store = BreakableStore()
    execution = await a_handler(store, lease_ms=3000).begin(order())
    await store.inner.forget(execution.name)
    await asyncio.sleep(1.5)
    assert execution.lost
    await asyncio.sleep(10)
    assert store.acts == ["begin", "renew"]


@in_virtual_time
async def test_a_worker_that_comes_back_before_anybody_asked_has_lost_nothing():
    handler = a_handler()
    slow = await handler.begin(order())
    slow.abandon()
    await asyncio.sleep(1000)
    assert slow.lost
    assert await slow.still_holds()
    assert not slow.lost
    assert await slow.complete(CREATED) == CREATED


@in_virtual_time
async def test_without_takeover_an_expired_lease_leaves_the_outcome_unknown():
    handler = a_handler(takeover=False)
    slow = await handler.begin(order())
    slow.abandon()
    await asyncio.sleep(11)
    assert said(await handler.begin(order())) == UNKNOWN
    assert await slow.complete(CREATED) == CREATED
    assert await handler.begin(order()) == REPLAYED


# -- a store that fails ------------------------------------------------------------------------------------------------


@in_virtual_time
async def test_without_its_store_nothing_is_executed():
    store = BreakableStore()
    store.down = True
    assert said(await a_handler(store).begin(order())) == UNAVAILABLE


@in_virtual_time
async def test_fail_open_executes_requests_without_the_store():
    store = BreakableStore()
    store.down = True
    handler = a_handler(store, fail_open=True)
    assert await handler.begin(order()) is None
    assert handler.counts["unguarded"] == 1


@in_virtual_time
async def test_an_outage_is_logged_when_it_begins_and_when_it_ends(caplog):
    store = BreakableStore()
    handler = a_handler(store)
    store.down = True
    for _ in range(3):
        await handler.begin(order())
    store.down = False
    await asyncio.sleep(2 * CALM_MS / 1000)
    await handler.begin(order())
    assert caplog.messages == [
        "The store does not answer: down.  Until it does, requests with a key are answered 503.",
        "The store answers again.  Requests decided without it: 3.",
    ]


@in_virtual_time
async def test_a_timeout_while_the_store_answers_others_is_an_overload_and_no_outage(caplog):
    store = BreakableStore()
    handler = a_handler(store)

    async def time_out_behind_another_call(*_):
        del store.begin
        await handler.begin(order(user=b"ben"))
        raise unavailable_error("no reply", sent=False, cause="timeout")

    store.begin = time_out_behind_another_call
    assert said(await handler.begin(order())) == UNAVAILABLE
    assert [message.partition(":")[0] for message in caplog.messages] == ["Too many calls wait for the store"]


@in_virtual_time
async def test_a_key_that_was_acquired_without_a_reply_is_let_go():
    store = BreakableStore()
    handler = a_handler(store, takeover=False)
    store.drops_replies = True
    assert said(await handler.begin(order())) == UNAVAILABLE
    store.drops_replies = False
    await asyncio.sleep(1)
    assert isinstance(await handler.begin(order()), Execution)


@in_virtual_time
async def test_a_key_that_was_acquired_for_a_client_that_left_is_let_go():
    store = BreakableStore()
    handler, reply = a_handler(store, takeover=False), asyncio.Event()
    begin = store.inner.begin

    async def slow_begin(*arguments):
        outcome = await begin(*arguments)
        await reply.wait()
        return outcome

    store.inner.begin = slow_begin
    asking = asyncio.create_task(handler.begin(order()))
    await asyncio.sleep(1)
    asking.cancel()
    await asyncio.sleep(1)
    reply.set()
    assert isinstance(await handler.begin(order()), Execution)


@in_virtual_time
async def test_a_lease_that_expired_before_its_reply_does_not_allow_execution():
    store = BreakableStore()
    handler = a_handler(store, lease_ms=1000)
    delay_replies(store, "begin", 1)
    assert said(await handler.begin(order())) == UNAVAILABLE
    assert store.acts == ["begin", "release"]


@pytest.mark.parametrize("hold_ms", [600_000, 0], ids=["with renewal", "without renewal"])
@in_virtual_time
async def test_an_answer_that_could_not_be_stored_is_given_and_stored_later(hold_ms):
    store = BreakableStore()
    handler = a_handler(store, lease_ms=3000, hold_ms=hold_ms)
    execution = await handler.begin(order())
    store.down = True
    assert await execution.complete(CREATED) == CREATED
    await asyncio.sleep(2)
    store.down = False
    await asyncio.sleep(1)
    assert await handler.begin(order()) == REPLAYED
    await asyncio.sleep(100)
    assert (store.acts[-1], len(handler.store_client.backlog), len(asyncio.all_tasks())) == ("begin", 0, 1)


@in_virtual_time
async def test_the_lease_is_renewed_until_the_answer_is_stored():
    store = BreakableStore()
    handler = a_handler(store, lease_ms=3000)
    execution = await handler.begin(order())
    complete = store.inner.complete

    async def failing(*_):
        raise StoreUnavailable("down")

    store.inner.complete = failing
    await execution.complete(CREATED)
    for _ in range(20):
        await asyncio.sleep(1)
        assert said(await handler.begin(order())) == IN_PROGRESS
    store.inner.complete = complete
    await asyncio.sleep(1)
    assert await handler.begin(order()) == REPLAYED


@in_virtual_time
async def test_an_answer_whose_storing_had_no_reply_is_stored_once():
    store = BreakableStore()
    handler = a_handler(store)
    execution = await handler.begin(order())
    store.drops_replies = True
    assert await execution.complete(CREATED) == CREATED
    store.drops_replies = False
    await asyncio.sleep(1)
    assert (store.acts, handler.counts["lost"]) == (["begin", "complete", "complete"], 0)


@in_virtual_time
async def test_a_key_that_could_not_be_released_is_released_later():
    store = BreakableStore()
    handler = a_handler(store)
    execution = await handler.begin(order())
    store.down = True
    await execution.fail()
    store.down = False
    await asyncio.sleep(1)
    assert (await handler.begin(order())).attempt == 2


@in_virtual_time
async def test_what_the_store_does_not_take_in_time_is_given_up():
    store = BreakableStore()
    handler = a_handler(store, hold_ms=20_000)
    execution = await handler.begin(order())
    store.down = True
    await execution.complete(CREATED)
    await asyncio.sleep(30)
    assert (len(handler.store_client.backlog), len(asyncio.all_tasks())) == (0, 1)


@in_virtual_time
async def test_a_worker_that_cannot_reach_the_store_does_not_believe_that_it_holds():
    store = BreakableStore()
    execution = await a_handler(store).begin(order())
    store.down = True
    assert not await execution.still_holds()
    assert not execution.lost
    await asyncio.sleep(10)
    assert execution.lost


@pytest.mark.parametrize(("sent", "releases"), [(True, 1), (False, 0)])
async def test_only_a_claim_that_may_have_reached_the_store_is_released_later(sent, releases):
    """Needless releases would delay those that free a key."""

    class Link:
        async def call(self, *words):
            raise redis_link.StoreUnavailable("no reply", sent=sent)

    handler = Handler(RedisStore(Link()), lambda request: b"ann")
    answer = await handler.begin(Request("POST", b"/", [(b"idempotency-key", b"one")]))
    assert (answer.status, len(handler.store_client.backlog)) == (503, releases)


@in_virtual_time
async def test_a_graceful_shutdown_waits_for_a_running_request_up_to_its_timeout():
    handler = a_handler()
    execution = await handler.begin(order())
    await handler.finish(5)
    assert round(asyncio.get_running_loop().time()) == 5
    await execution.complete(CREATED)
    await handler.finish(5)
    assert round(asyncio.get_running_loop().time()) == 5


@in_virtual_time
async def test_a_graceful_shutdown_waits_for_a_claim_that_the_store_has_not_answered():
    store = BreakableStore()
    store.begin = lambda *_: asyncio.Future()
    handler = a_handler(store)
    claiming = asyncio.create_task(handler.begin(order()))
    await asyncio.sleep(0.01)
    await handler.finish(5)
    assert (round(asyncio.get_running_loop().time()), claiming.done()) == (5, False)


@in_virtual_time
async def test_a_graceful_shutdown_waits_until_the_store_has_taken_a_response():
    store = BreakableStore()
    handler = a_handler(store)
    execution = await handler.begin(order())
    store.down = True
    await execution.complete(CREATED)
    asyncio.get_running_loop().call_later(2, setattr, store, "down", False)
    await handler.finish(5)
    assert await a_handler(store.inner).begin(order()) == REPLAYED


@in_virtual_time
async def test_a_graceful_shutdown_does_not_wait_for_a_claim_that_was_cancelled_and_released():
    store = BreakableStore()
    handler = a_handler(store)
    delay_replies(store, "begin", 10)
    claiming = asyncio.create_task(handler.begin(order()))
    await asyncio.sleep(1)
    claiming.cancel()
    await handler.finish(5)
    assert (round(asyncio.get_running_loop().time()), store.acts) == (1, ["begin", "release"])


OUTCOME_UNKNOWN = (409, "The outcome of this Idempotency-Key is not known", None)


@pytest.mark.parametrize("status", [500, 502, 504])
@in_virtual_time
async def test_after_a_server_error_a_retry_is_told_that_the_outcome_is_unknown(status):
    handler = a_handler()
    error = Answer(status, [], b"charged, and then failed")
    assert await (await handler.begin(order())).complete(error) == error
    assert said(await handler.begin(order())) == OUTCOME_UNKNOWN


@in_virtual_time
async def test_by_default_nobody_takes_over_from_a_dead_worker():
    handler = a_handler()
    (await handler.begin(order())).abandon()
    await asyncio.sleep(11)
    assert said(await handler.begin(order())) == OUTCOME_UNKNOWN


@in_virtual_time
async def test_a_retry_whose_response_was_evicted_is_not_executed():
    handler = a_handler(BreakableStore(keys=1))
    for key in (b"k", b"newer"):
        await (await handler.begin(order(key))).complete(CREATED)
    assert said(await handler.begin(order())) == (409, "The answer for this Idempotency-Key was not kept", None)


def order_at(host, forwarded=b""):
    request = order()
    return request._replace(headers=[*request.headers, (b"host", host), (b"x-forwarded-host", forwarded)])


@pytest.mark.parametrize(
    ("first", "other"),
    [
        (order_at(b"acme.example"), order_at(b"bolt.example")),
        (order_at(b"[::1]"), order_at(b"[::2]")),
        (order_at(b"acme.example"), order()),
        (order(), order_at(b"acme.example")),
        (order_at(b"app", b"acme.example"), order_at(b"app", b"bolt.example")),
    ],
)
@in_virtual_time
async def test_the_response_of_one_host_is_not_replayed_for_another(first, other):
    handler = a_handler()
    execution = await handler.begin(first)
    assert said(await handler.begin(other)) == MISMATCH
    await execution.complete(CREATED)
    assert said(await handler.begin(other)) == MISMATCH
    assert await handler.begin(first) == REPLAYED


@pytest.mark.parametrize(
    ("first", "retry"),
    [
        (order_at(b"shop:80"), order_at(b"SHOP")),
        (order_at(b"shop:8001"), order_at(b"shop.:8002")),
        (order_at(b"[::1]:8001"), order_at(b"[::1]")),
        (order_at(b"10.0.0.1:8000", b"shop"), order_at(b"10.0.0.2:8000", b"shop:443, inner")),
    ],
)
@in_virtual_time
async def test_a_host_is_the_same_in_any_case_at_any_port_and_through_a_proxy(first, retry):
    handler = a_handler()
    await (await handler.begin(first)).complete(CREATED)
    assert await handler.begin(retry) == REPLAYED


@in_virtual_time
async def test_a_client_may_follow_a_redirect_to_another_host_with_its_key():
    handler = a_handler()
    redirect = Answer(308, [(b"location", b"https://www.shop/orders")], b"")
    await (await handler.begin(order_at(b"shop"))).complete(redirect)
    await (await handler.begin(order_at(b"www.shop"))).complete(CREATED)
    assert await handler.begin(order_at(b"www.shop")) == REPLAYED
