"""When the lanes send, how long they wait, and what the figures say about it."""

import asyncio

import pytest

from lab.traffic.client import Failed, Limited
from lab.traffic.flow import reason
from tests.lab.traffic.scripted import NEVER, after, now, play, sleep_until


def test_the_lanes_take_fixed_turns_even_after_a_slow_answer():
    seen = after(3.2, {"send": [0.3, 1.2]}, lanes=2, rate=2)
    sends = [(time, lane) for time, method, lane in seen.calls if method == "send"]
    assert sends == [(0.5, 1), (1, 0), (1.5, 1), (2.5, 1), (3, 0)]


def test_the_usual_figures_count_each_whole_second():
    assert after(3.5).status == {
        "acknowledged": 3,
        "failed": 0,
        "limited": 0,
        "doubled": 0,
        "lost": 0,
        "outage_s": 0,
        "longest_outage_s": 0,
        "error": "",
        "rate": [[0, 0, 0], [1, 1, 0], [2, 1, 0]],
        "lost_at": [],
        "counts": {},
        "check": None,
        "withdrawn": False,
    }


def test_the_rate_has_the_last_five_minutes_with_the_seconds_in_which_nothing_was_sent():
    rate = after(400.2, rate=0.001).status["rate"]
    assert rate == [[second, 0, 0] for second in range(100, 400)]


def test_a_failed_order_is_sent_again_by_a_new_client_after_a_pause():
    seen = after(1.3, {"send": [Failed("no")]})
    assert seen.sent == [(1, 0), (1.2, 0)]
    calls = [call[:2] for call in seen.calls[:5]]  # a check follows
    assert calls == [(0, "open"), (1, "send"), (1, "close"), (1.2, "open"), (1.2, "send")]


def test_each_failed_attempt_is_counted_in_its_second():
    status = after(3.5, {"send": [Failed("no")] * 2}).status
    assert (status["acknowledged"], status["failed"], status["rate"]) == (3, 2, [[0, 0, 0], [1, 1, 2], [2, 1, 0]])


@pytest.mark.parametrize(
    ("answers", "waited"),
    [
        ([NEVER, NEVER], [4, 4.25]),
        ([0, NEVER, NEVER, NEVER], [1, 1.25, 1.5]),
        ([0, Failed("no"), NEVER], [0, 1]),
        ([1.5, NEVER], [3]),
        ([1.5, 0.4, NEVER], [1]),
    ],
    ids=["the first order", "later orders", "an error adds nothing", "a slow answer", "a quick answer after it"],
)
def test_the_timeout_backs_off_and_adapts_to_the_last_answer(answers, waited):
    async def story(server):
        await asyncio.sleep(15)
        return [
            round(time - server.calls[index - 1][0], 2)
            for index, (time, method, _) in enumerate(server.calls)
            if method == "close" and server.calls[index - 1][1] == "send"
        ]

    assert play(story, {"send": answers}) == waited


def test_a_client_that_cannot_open_is_an_outage_before_any_order():
    seen = after(5, {"open": [NEVER, NEVER]})
    figures = [seen.status[name] for name in ("failed", "outage_s", "longest_outage_s", "error")]
    assert (figures, seen.sent) == ([1, 5, 5, "no answer in time"], [])


def test_an_outage_lasts_from_the_first_attempt_to_the_acknowledgement_and_has_the_newest_reason():
    async def story(server):
        seen = []
        for moment in 2.5, 3.1, 3.3, 3.5, 20:
            await sleep_until(moment)
            seen.append(server.figures("outage_s", "longest_outage_s", "error"))
        return seen

    assert play(story, {"send": [0, NEVER, Failed("no"), 0, 0, Failed("a shorter one")]}) == [
        (0, 0, ""),
        (1.1, 1.1, "no answer in time"),
        (1.3, 1.3, "no"),
        (0, 1.4, ""),
        (0, 1.4, ""),
    ]


def test_the_outage_of_one_lane_is_shown_while_the_others_succeed_or_fail_later():
    async def story(server):
        server.stalled = {1}
        await sleep_until(8.5)
        first = server.figures("outage_s", "acknowledged")
        server.stalled = {0, 1}
        await sleep_until(20)
        return first, server.figures("outage_s", "acknowledged")

    assert play(story, lanes=2) == ((7.5, 4), (19, 4))


def test_a_flow_that_is_stopped_ends_its_outages():
    async def story(server):
        await sleep_until(7)
        await server.stop()
        await asyncio.sleep(10)
        return server.figures("outage_s", "longest_outage_s", "error")

    assert play(story, {"send": [NEVER] * 2}) == (0, 6, "")


def test_a_limited_request_is_no_failure_and_is_not_repeated():
    seen = after(2.5, {"send": [Limited()]}, stores=False)
    assert seen.sent == [(1, 0), (2, 1)]
    assert [seen.status[name] for name in ("acknowledged", "limited", "failed")] == [2, 1, 0]


def test_a_server_that_stores_nothing_is_never_read_back_and_never_waited_for():
    async def story(server):
        await sleep_until(30.5)
        verdict, text = await server.checked("verdict", "text")
        assert verdict == "stateless" and text.endswith("It has answered 30 requests, and 0 attempts have failed.")
        return server.figures("acknowledged", "doubled", "lost"), server.times_of("read_back")

    assert play(story, stores=False, kept=3, kept_max=9) == ((30, None, None), [])


def test_a_consumer_is_begun_again_after_a_pause_and_its_failures_are_not_counted():
    seen = after(5, {"consume": [Failed("no"), 2, NEVER]}, consumes=True, rate=0.001)
    assert [time for time, method, _ in seen.calls if method == "consume"] == [0, 1, 4]
    assert [time for time, method, _ in seen.calls if method == "open"] == [0, 0, 1, 4]
    assert seen.status["failed"] == 0


@pytest.mark.parametrize(
    ("answers", "outcome"),
    [
        ([], ("", 0)),
        ([Failed("busy"), Failed("busy")], ("", 0.4)),
        ([Failed("busy"), ConnectionRefusedError("it does not run")], ("it does not run", 0.2)),
        ([Failed("busy"), NEVER], ("busy", 6)),
        ([NEVER], ("no answer in time", 6)),
    ],
)
def test_removing_is_tried_for_a_while_unless_the_server_does_not_run(answers, outcome):
    async def story(server):
        return await server.flow.remove(), now(), server.times_of("remove")[0]

    assert play(story, {"remove": answers}) == (*outcome, 0)


def test_every_error_has_a_reason_in_words():
    errors = [TimeoutError("x"), asyncio.IncompleteReadError(b"", 1), ConnectionResetError(), Failed("no"), KeyError()]
    closed = "the connection was closed"
    assert list(map(reason, errors)) == ["no answer in time", closed, closed, "no", "KeyError()"]
