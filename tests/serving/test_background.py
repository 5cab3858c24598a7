import asyncio
import logging
from types import SimpleNamespace

import pytest

from serving.background import QUIET_S, Background, FailureLog, aligned, isolated
from tests.serving.peers import within
from tests.waiting import eventually


@pytest.fixture
def reports():
    return []


@pytest.fixture(autouse=True)
async def listen(reports):
    asyncio.get_running_loop().set_exception_handler(lambda _, context: reports.append(context))


async def test_a_failure_is_reported_with_the_name_of_the_task(reports):
    async def fail():
        raise ValueError("no")

    background = Background()
    background.start(fail(), "compaction")
    await eventually(lambda: reports)
    assert (reports[0]["message"], str(reports[0]["exception"])) == ("compaction failed", "no")
    assert len(background) == 0


async def test_the_failure_of_a_vital_task_is_told():
    failures = []

    async def fail():
        raise ValueError("no")

    background = Background(on_vital_failure=failures.append)
    background.start(fail(), "side", vital=False)
    background.start(fail(), "heart", vital=True)
    await eventually(lambda: failures)
    assert [str(error) for error in failures] == ["no"]


async def test_stop_ends_tasks_and_what_they_start_meanwhile(reports):
    background = Background()
    ends = []

    async def stubborn(name):
        try:
            await asyncio.Event().wait()
        finally:
            ends.append(name)
            if name == "first":
                background.start(stubborn("second"), "second")

    background.start(stubborn("first"), "first")
    await asyncio.sleep(0)
    await within(background.stop())
    assert (ends[:1], len(background), reports) == (["first"], 0, [])


async def test_a_task_may_stop_the_background_it_belongs_to():
    background = Background()
    task = background.start(background.stop(), "stop")
    await within(task)
    assert len(background) == 0


async def test_a_tick_goes_on_after_a_failure_at_an_interval_that_may_change(reports):
    background = Background()
    calls, asked = [], []

    def interval():
        asked.append(len(calls))
        return 0.001

    def work():
        calls.append(None)
        if len(calls) == 2:
            raise ValueError("once")

    tick = background.every(interval, work, "cron")
    await eventually(lambda: len(calls) >= 4)
    await background.stop()
    count = len(calls)
    assert tick.stopped and asked[:4] == [0, 1, 2, 3]
    assert [report["message"] for report in reports] == ["cron failed"]
    assert tick._timer.cancelled() and len(calls) == count


@pytest.mark.parametrize(
    ("interval_s", "now_s", "delay_s"),
    [(0.5, 7.2, 0.3), (0.1, 7.2, 0.1), (0.1, 7.19999, 0.1), (0.1, 7.299, 0.001), (0.0004, 7.2, 0.0004), (0, 7.2, 0)],
)
def test_an_aligned_delay_ends_at_the_next_multiple_of_its_interval(interval_s, now_s, delay_s):
    assert aligned(interval_s, now_s) == delay_s


async def test_an_isolated_block_reports_its_exception_and_the_loop_goes_on(reports):
    inverses = []
    for number in (1, 0, 2):
        with isolated("an inverse"):
            inverses.append(1 / number)
    assert (inverses, [each["message"] for each in reports]) == ([1, 0.5], ["an inverse failed"])


async def test_an_isolated_block_lets_a_cancellation_through(reports):
    with pytest.raises(asyncio.CancelledError), isolated("a wait"):
        raise asyncio.CancelledError
    assert reports == []


async def test_an_isolated_block_raises_where_no_loop_runs():
    def divide():
        with isolated("an inverse"):
            return 1 / 0

    with pytest.raises(ZeroDivisionError):
        await asyncio.to_thread(divide)


async def test_a_failure_is_logged_once_until_it_has_been_quiet_for_an_hour(caplog):
    handler = FailureLog(logging.getLogger("server"))

    def fail(at_s, error):
        try:
            raise error
        except Exception:
            handler(SimpleNamespace(time=lambda: at_s), {"message": str(error), "exception": error})

    fail(0, ValueError("the first"))
    fail(1, ValueError("the same with another text"))
    fail(2, TypeError("another type"))
    fail(QUIET_S, ValueError("it goes on"))
    fail(3 * QUIET_S, ValueError("it is back"))
    errors = [record.message for record in caplog.records if record.levelno == logging.ERROR]
    assert errors == ["the first", "another type", "it is back"]
