"""Every algorithm against the oracle, at the edges, and over long times."""

from math import ceil
from random import Random

import pytest

from ratelimit import Ask, CostTooHigh, Decision, Limit, MemoryStore
from ratelimit.algorithms import ALGORITHMS, algorithm, plain
from ratelimit.algorithms.sliding_window_log import EXPIRED_KEPT_MAX
from ratelimit.limit import BUCKETS, REMEMBERED_MS
from tests.effort import THOROUGH
from tests.ratelimit.oracle import ORACLES
from tests.ratelimit.traces import START_MS, random_limit, random_trace

NOW = START_MS


def every(*, rate: int = 3, per_ms: int = 1000) -> list[Limit]:
    return [Limit(rate, per_ms, algorithm=name) for name in ALGORITHMS]


def drive(limit, trace):
    """Return the decisions for a trace of (now_ms, cost), as tuples."""
    decides, state, answers = algorithm(limit), None, []
    for now, cost in trace:
        state, decision = decides.take(state, now, cost)
        answers.append(tuple(decision))
    return answers


@pytest.mark.parametrize("name", ALGORITHMS)
def test_each_algorithm_decides_random_hits_as_its_definition_does(name):
    for seed in range(1000 if THOROUGH else 150):
        dice = Random(seed)
        limit = random_limit(name, dice)
        trace = list(random_trace(limit, dice))
        oracle = ORACLES[name](limit)
        assert drive(limit, trace) == [oracle.take(now, cost) for now, cost in trace], (seed, limit)


PLAIN = {
    "token_bucket": plain.TokenBucket,
    "leaking_bucket": plain.LeakingBucket,
    "gcra": plain.GCRA,
    "fixed_window": plain.FixedWindow,
    "sliding_window_log": plain.SlidingWindowLog,
    "sliding_window_counter": plain.SlidingWindowCounter,
}


@pytest.mark.parametrize("name", ALGORITHMS)
def test_the_plain_and_the_fast_version_admit_the_same_hits(name):
    for seed in range(100):
        dice = Random(seed)
        drawn = random_limit(name, dice)
        limit = Limit(drawn.rate, drawn.per_ms, drawn.burst, name)
        trace = [(now, 1) for now, _ in random_trace(limit, dice)]
        twin = PLAIN[name](limit.rate, limit.per_ms, *([limit.capacity] if name in BUCKETS else []))
        assert [twin.admits(now) for now, _ in trace] == [allowed for allowed, *_ in drive(limit, trace)], (seed, limit)


def test_the_plain_and_the_fast_queue_delay_the_same_and_admit_what_a_token_bucket_admits():
    for seed in range(100):
        dice = Random(seed)
        drawn = random_limit("leaking_bucket", dice)
        limit = Limit(drawn.rate, drawn.per_ms, drawn.burst, "leaking_bucket", queue=True)
        trace = [(now, 1) for now, _ in random_trace(limit, dice)]
        sizes = limit.rate, limit.per_ms, limit.capacity
        queue, tokens = plain.LeakingBucket(*sizes), plain.TokenBucket(*sizes)
        for (now, _), (allowed, *_, delay_ms) in zip(trace, drive(limit, trace), strict=True):
            assert queue.admits(now) == tokens.admits(now) == allowed, (seed, limit)
            assert not allowed or ceil(queue.delay_ms) == delay_ms, (seed, limit)


@pytest.mark.parametrize("name", ALGORITHMS)
def test_retry_after_is_the_first_moment_at_which_the_same_hit_passes(name):
    for seed in range(100):
        dice = Random(seed)
        limit = random_limit(name, dice)
        decides, state = algorithm(limit), None
        for now, cost in random_trace(limit, dice, hits=40):
            state, decision = decides.take(state, now, cost)
            if not decision.allowed:
                assert decision.retry_after_ms > 0
                assert decides.peek(state, now + decision.retry_after_ms, cost).allowed
                assert not decides.peek(state, now + decision.retry_after_ms - 1, cost).allowed


@pytest.mark.parametrize("name", ALGORITHMS)
def test_an_expired_state_decides_like_a_new_key(name):
    for seed in range(100):
        dice = Random(seed)
        limit = random_limit(name, dice)
        decides, state = algorithm(limit), None
        for now, cost in random_trace(limit, dice, hits=20):
            state, _ = decides.take(state, now, cost)
            expires = decides.expires_ms(state)
            assert expires <= now + decides.horizon_ms + limit.per_ms
            if limit.start_full:
                for later in (expires, expires + 1, expires + limit.per_ms):
                    assert decides.peek(state, later, cost) == decides.peek(None, later, cost)


@pytest.mark.parametrize("name", ALGORITHMS)
def test_peek_reports_what_remains_and_consumes_nothing(name):
    for seed in range(50):
        dice = Random(seed)
        limit = random_limit(name, dice)
        decides, state = algorithm(limit), None
        for now, cost in random_trace(limit, dice):
            peeked = decides.peek(state, now, cost)
            assert decides.peek(state, now, cost) == peeked
            state, decision = decides.take(state, now, cost)
            assert peeked.allowed == decision.allowed
            if decision.allowed:
                assert peeked.remaining == decision.remaining + cost
            elif not limit.log_denied:
                assert peeked == decision


@pytest.mark.parametrize("limit", every(), ids=lambda limit: limit.algorithm)
def test_a_new_key_has_its_whole_limit_left(limit):
    assert algorithm(limit).peek(None, NOW) == Decision(True, 3, 0, 0, 0)


def test_three_views_of_one_bucket_admit_the_same_hits():
    for seed in range(300):
        dice = Random(seed)
        first = random_limit("gcra", dice)
        trace = list(random_trace(first, dice))
        limits = [
            Limit(first.rate, first.per_ms, first.burst, name, start_full=first.start_full)
            for name in ("gcra", "token_bucket", "leaking_bucket")
        ]
        gcra, tokens, leaking = (drive(limit, trace) for limit in limits)
        assert gcra == tokens == leaking


@pytest.mark.parametrize("name", ["gcra", "token_bucket", "leaking_bucket"])
def test_a_steady_caller_at_exactly_the_rate_is_never_denied_however_long(name):
    """R hits that are T apart lead to the same state, P later.  By induction, so do a billion."""
    limit = Limit(3, 1000, 2, algorithm=name)
    decides, state = algorithm(limit), None
    states = []
    for hit in range(30):
        state, decision = decides.take(state, NOW + -(-hit * 1000 // 3), 1)
        assert decision.allowed
        states.append(decides.expires_ms(state) - NOW)
    assert [after - before for before, after in zip(states, states[3:], strict=False)] == [1000] * 27
    jumped = NOW + 1000 * 10**9
    assert drive(limit, [(jumped + now, 1) for now in range(0, 3000, 100)]) == drive(
        limit, [(NOW + now, 1) for now in range(0, 3000, 100)]
    )


@pytest.mark.heavy
def test_the_log_admits_exactly_r_in_any_window_and_the_others_their_documented_bound():
    bounds = {"fixed_window": 2, "sliding_window_counter": 2, "sliding_window_log": 1}
    for name in ALGORITHMS:
        worst = 0
        for seed in range(200):
            dice = Random(seed)
            limit = Limit(10, 100, algorithm=name)
            times = sorted(NOW + dice.randrange(400) for _ in range(300))
            passed = [
                now for now, answer in zip(times, drive(limit, [(t, 1) for t in times]), strict=True) if answer[0]
            ]
            for start in passed:
                worst = max(worst, sum(1 for now in passed if start <= now < start + 100))
        assert worst <= 10 * bounds.get(name, 2), name
        if name == "sliding_window_log":
            assert worst == 10


def test_the_fixed_window_lets_a_double_burst_through_at_its_edge():
    limit = Limit(5, 1000, algorithm="fixed_window")
    edge = NOW // 1000 * 1000 + 1000
    answers = drive(limit, [(edge - 1, 1)] * 6 + [(edge, 1)] * 6)
    assert [answer[0] for answer in answers] == ([True] * 5 + [False]) * 2


def test_a_burst_at_the_end_of_a_window_and_a_trickle_fool_the_sliding_counter():
    limit = Limit(10, 1000, algorithm="sliding_window_counter")
    edge = NOW // 1000 * 1000 + 1000
    answers = drive(limit, [(edge - 1, 1)] * 10 + [(edge + 100 * step, 1) for step in range(1, 10)])
    assert sum(answer[0] for answer in answers) == 19  # 2·R − 1 in less than P


def test_a_queue_sends_its_hits_out_one_by_one():
    limit = Limit(10, 1000, 4, algorithm="leaking_bucket", queue=True)
    assert drive(limit, [(NOW, 1)] * 5) == [
        (True, 3, 0, 100, 0),
        (True, 2, 0, 200, 100),
        (True, 1, 0, 300, 200),
        (True, 0, 0, 400, 300),
        (False, 0, 100, 400, 0),
    ]


def test_if_denied_hits_are_logged_a_caller_that_keeps_trying_stays_denied():
    limit = Limit(3, 1000, algorithm="sliding_window_log", log_denied=True)
    hammering = [(NOW + step * 100, 1) for step in range(40)]
    assert [answer[0] for answer in drive(limit, hammering)] == [True] * 3 + [False] * 37
    unlogged = Limit(3, 1000, algorithm="sliding_window_log")
    assert sum(answer[0] for answer in drive(unlogged, hammering)) == 12


@pytest.mark.parametrize("log_denied", [False, True])
def test_a_log_never_holds_more_than_twice_its_rate(log_denied):
    limit = Limit(50, 1000, algorithm="sliding_window_log", log_denied=log_denied)
    decides, state = algorithm(limit), None
    for step in range(5000):
        state, _ = decides.take(state, NOW + step * 3, 1)
        assert len(state) <= 100


@pytest.mark.parametrize(
    ("expired", "counting", "kept"), [(EXPIRED_KEPT_MAX, 1, EXPIRED_KEPT_MAX + 1), (20, 30, 50), (30, 20, 20)]
)
def test_expired_entries_are_cut_off_only_if_they_are_many_and_most_of_the_log(expired, counting, kept):
    log = algorithm(Limit(100, 1000, algorithm="sliding_window_log"))
    state, _ = log.take(None, NOW, expired)
    state, _ = log.take(state, NOW + 500, counting)
    state, _ = log.take(state, NOW + 1000)
    assert len(state) == kept + 1


@pytest.mark.parametrize("limit", every(rate=0), ids=lambda limit: limit.algorithm)
def test_a_rate_of_zero_lets_nothing_pass_and_remembers_nothing(limit):
    assert algorithm(limit).take(None, NOW, 5) == (None, Decision(False, 0, 1000, 1000))


@pytest.mark.parametrize("limit", every(), ids=lambda limit: limit.algorithm)
@pytest.mark.parametrize("cost", [4, 0, -1])
def test_a_cost_that_can_never_pass_is_an_error(limit, cost):
    with pytest.raises(CostTooHigh):
        algorithm(limit).take(None, NOW, cost)


@pytest.mark.parametrize("limit", every(), ids=lambda limit: limit.algorithm)
def test_a_clock_that_goes_back_up_to_a_period_gives_nothing_away(limit):
    decides, state = algorithm(limit), None
    for _ in range(3):
        state, _ = decides.take(state, NOW, 1)
    for back in (1, 500, 999, 1000):
        state, decision = decides.take(state, NOW - back, 1)
        assert not decision.allowed
    assert decides.take(state, NOW + 2000, 1)[1].allowed


@pytest.mark.parametrize("name", ["token_bucket", "fixed_window", "sliding_window_log"])
def test_a_clock_that_goes_back_is_held_for_up_to_a_period_and_beyond_that_the_key_is_new(name):
    limit = Limit(2, 1000, algorithm=name)
    assert drive(limit, [(NOW, 1), (NOW - 1000, 1), (NOW, 1)]) == drive(limit, [(NOW, 1)] * 3)
    assert drive(limit, [(NOW, 2), (NOW - 1001, 1)])[1:] == drive(limit, [(NOW - 1001, 1)])


@pytest.mark.parametrize("limit", every(), ids=lambda limit: limit.algorithm)
def test_a_clock_that_was_a_year_ahead_locks_nobody_out(limit):
    decides, state = algorithm(limit), None
    year_ms = 365 * 86_400_000
    for _ in range(3):
        state, _ = decides.take(state, NOW + year_ms, 1)
    state, decision = decides.take(state, NOW, 1)
    assert decision.allowed
    assert not drive(limit, [(NOW, 1)] * 4)[3][0]


@pytest.mark.parametrize("limit", every(), ids=lambda limit: limit.algorithm)
def test_after_a_huge_gap_a_key_is_new(limit):
    decides, state = algorithm(limit), None
    for _ in range(3):
        state, _ = decides.take(state, NOW, 1)
    later = NOW + 10**15
    assert decides.take(state, later, 1)[1] == decides.take(None, later, 1)[1]


@pytest.mark.parametrize("limit", every(), ids=lambda limit: limit.algorithm)
def test_a_hit_that_is_given_back_makes_room_for_exactly_one_more(limit):
    decides = algorithm(limit)
    state, _ = decides.take(None, NOW, limit.capacity)
    state, first = decides.take(decides.give_back(state, 1), NOW)
    _, second = decides.take(state, NOW)
    assert (first.allowed, second.allowed) == (True, False)


def test_the_horizon_of_a_bucket_is_the_life_of_an_empty_one():
    bucket = algorithm(Limit(3, 1000, 2, algorithm="token_bucket"))
    state, _ = bucket.take(None, NOW, 2)
    assert bucket.horizon_ms == bucket.expires_ms(state) - NOW == 667


def test_a_bucket_that_starts_empty_begins_to_fill_at_a_denied_hit_also_beside_another_limit():
    asks = [Ask(Limit(1, 1000, algorithm="token_bucket", start_full=False), "a"), Ask(Limit(9, 1000), "a")]
    store = MemoryStore(now_ms=lambda: NOW)
    assert [store.hit(asks, NOW + ms)[0].allowed for ms in (0, 1000)] == [False, True]


def test_a_bucket_that_starts_empty_is_remembered_after_it_is_full():
    bucket = algorithm(Limit(3, 1000, algorithm="token_bucket", start_full=False))
    state, _ = bucket.take(None, NOW)
    assert bucket.expires_ms(state) == NOW + 1000 + REMEMBERED_MS


def test_a_bucket_that_starts_empty_fills_again_after_the_clock_has_gone_far_back():
    limit = Limit(3, 1000, algorithm="token_bucket", start_full=False)
    decisions = drive(limit, [(NOW + 60_000, 1), (NOW, 1), (NOW + 1000, 1)])
    assert [allowed for allowed, *_ in decisions] == [False, False, True]


def test_a_bucket_takes_back_no_more_tokens_than_fit():
    bucket = algorithm(Limit(3, 1000, algorithm="token_bucket"))
    state, _ = bucket.take(None, NOW)
    assert bucket.give_back(state, 2) == bucket.give_back(state, 1)


def test_a_fixed_window_gives_back_no_more_hits_than_it_has_counted():
    window = algorithm(Limit(3, 1000, algorithm="fixed_window"))
    state, _ = window.take(None, NOW)
    assert window.give_back(state, 2) == window.give_back(state, 1)


def test_a_log_gives_back_its_newest_entries_and_is_forgotten_when_it_is_empty():
    log = algorithm(Limit(3, 1000, algorithm="sliding_window_log"))
    state, _ = log.take(None, NOW)
    state, _ = log.take(state, NOW + 1)
    state = log.give_back(state, 1)
    assert list(state) == [NOW]
    assert log.give_back(state, 1) is None
