"""When a flow checks, what it says, and that it sees a loss in each phase of its bookkeeping."""

import asyncio

import pytest

from lab.traffic.client import Failed
from tests.lab.traffic.scripted import NEVER, now, play, sleep_until
from tooling.plurals import count_of

ON_OTHER_NODES = "cannot be read now: they are on nodes that have not handed them over yet."


@pytest.mark.parametrize(
    ("lost", "hidden", "verdict", "text"),
    [
        ([], [], "ok", "Nothing was lost.  5 of 5 acknowledged orders were read back."),
        ([1, 3], [], "lost", "2 acknowledged orders are lost.  3 of 5 acknowledged orders were read back."),
        ([], [2], "unreadable", f"1 order {ON_OTHER_NODES}  4 of 5 acknowledged orders were read back."),
        (
            [1, 3],
            [2],
            "lost",
            f"2 acknowledged orders are lost.  1 order {ON_OTHER_NODES}  2 of 5 acknowledged orders were read back.",
        ),
    ],
)
def test_the_result_of_a_check_keeps_lost_and_unreadable_orders_apart(lost, hidden, verdict, text):
    async def story(server):
        await sleep_until(5.5)
        for number in lost:
            del server.orders[number]
        server.hidden, server.orders[4], server.orders[99] = set(hidden), 2, 1
        return await server.checked(), server.figures("lost", "doubled")

    result = {"time": pytest.approx(5.5), "verdict": verdict, "text": text, "found": 5 - len(lost + hidden)}
    result |= {"lost": len(lost), "lost_numbers": lost, "doubled": 1, "unreadable": len(hidden)}
    result |= {"acknowledged": 5, "retired": 0, "newer": 0}
    assert play(story) == (result, (len(lost), 1))


def test_a_check_shows_the_numbers_of_the_first_twenty_lost_orders():
    async def story(server):
        await sleep_until(25.5)
        server.orders.clear()
        return await server.checked("lost", "lost_numbers")

    assert play(story) == (25, list(range(20)))


@pytest.mark.parametrize(("method", "unreadable"), [("open", "3 orders"), ("read_back", "1 order")])
def test_a_check_that_fails_halfway_keeps_what_it_has_read_and_calls_nothing_lost(method, unreadable):
    async def story(server):
        await sleep_until(3.5)
        del server.orders[1]
        server.script[method] = [Failed("it broke")]
        return await server.checked("verdict", "text")

    verdict, text = play(story)
    assert (verdict, text.split("  ")[0]) == ("unreadable", f"{unreadable} cannot be read now: it broke.")


def test_an_order_that_is_known_to_be_lost_is_not_also_called_unreadable():
    async def story(server):
        await sleep_until(3.5)
        del server.orders[1]
        await server.checked()
        server.hidden = {0, 1}
        return await server.checked("lost", "unreadable")

    assert play(story) == (1, 1)


@pytest.mark.parametrize(("orders", "seconds"), [(1, 6), (4, 6), (6, 9), (8, 12)])
def test_a_check_of_more_than_twice_the_kept_orders_gets_more_time(orders, seconds):
    async def story(server):
        server.hidden = set(range(orders))
        await sleep_until(orders + 0.5)
        await server.stop()
        server.script["read_back"], began = [NEVER], now()
        return await server.checked("text"), now() - began

    assert play(story, kept=2) == ((f"{count_of(orders, 'orders')} cannot be read now: no answer in time.",), seconds)


def test_checks_run_one_after_the_other():
    async def story(server):
        await sleep_until(1.5)
        server.script["read_back"] = [2, 2]
        await asyncio.gather(server.flow.check(), server.flow.check())
        return server.times_of("read_back")[-2:]

    assert play(story) == [1.5, 3.5]


@pytest.mark.parametrize(
    ("script", "times"), [({}, [1.2, 6.2, 11.2]), ({"send": [0, 0, Failed("no")]}, [1.2, 3.4, 6.2, 11.2])]
)
def test_the_flow_checks_by_itself_after_every_few_orders_and_after_an_outage(script, times):
    async def story(server):
        await sleep_until(12)
        return server.times_of("read_back")

    assert play(story, script, kept=5) == times


# -- losses in each phase ---------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("moment", "number"),
    [(10.5, 9), (10.5, 7), (12.5, 11), (15.3, 11), (15.3, 14)],
    ids=[
        "before any check has read it",
        "after one check has read it, and before the one that retires it",
        "during the check in which it was acknowledged",
        "after that check, and older than the kept orders",
        "after that check, and among the kept orders",
    ],
)
def test_a_loss_is_counted_whenever_it_happens_before_the_order_was_read_for_the_last_time(moment, number):
    """The check that begins at 11.2 s reads the orders up to 10, and ends at 15.2 s.  Two orders are kept."""

    async def story(server):
        await sleep_until(10.4)
        server.script["read_back"] = [4]
        await sleep_until(moment)
        assert server.orders.pop(number) == 1
        await sleep_until(40.5)
        return await server.checked("lost", "unreadable"), number < min(server.orders)

    assert play(story, kept=2) == ((1, 0), True)


@pytest.mark.parametrize("gone", [0, 1])
def test_the_order_of_a_stalled_lane_is_neither_deleted_nor_forgotten_while_the_others_go_on(gone):
    async def story(server):
        server.stalled = {1}
        await sleep_until(30.5)
        assert await server.checked("verdict", "found") == ("ok", 20) and sorted(server.orders) == list(range(21))
        if gone:
            del server.orders[0]
        server.stalled = set()
        await sleep_until(60.5)
        return await server.checked("lost", "unreadable"), min(server.orders) > 40

    assert play(story, lanes=3, kept=2, first_timeout_s=NEVER) == ((gone, 0), True)


def test_the_other_lanes_wait_when_a_stalled_lane_has_filled_the_ledger():
    async def story(server):
        server.stalled = {1}
        await sleep_until(100)
        full = sorted(server.orders), server.figures("error", "outage_s")
        server.stalled = set()
        await sleep_until(130)
        return full, server.figures("error", "lost"), max(server.orders) > 25

    full = list(range(10)), ("waits until its old orders can be read back", 80)
    assert play(story, lanes=2, kept=2, kept_max=10, first_timeout_s=NEVER) == (full, ("", 0), True)


def test_an_order_that_was_pending_at_a_stop_is_not_lost_and_does_not_hold_back_the_next_run():
    async def story(server):
        await sleep_until(2.5)
        await server.stop()
        server.start()
        await sleep_until(30.5)
        return await server.checked("verdict"), server.figures("acknowledged"), min(server.orders) > 20

    assert play(story, {"send": [0, NEVER]}, kept=2, kept_max=10) == (("ok",), (29,), True)
