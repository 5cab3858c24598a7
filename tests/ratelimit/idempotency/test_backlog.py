"""Failed acts are retried in order, but not forever."""

import asyncio
from unittest.mock import patch

from ratelimit.idempotency import backlog
from ratelimit.idempotency.backlog import Backlog
from ratelimit.idempotency.store import StoreUnavailable
from tests.ratelimit.idempotency.virtual import in_virtual_time


class Operations:
    """Operations by name, which fail while `down`."""

    def __init__(self):
        self.down, self.tried, self.done = True, 0, []

    def __call__(self, name):
        async def act():
            self.tried += 1
            if self.down:
                raise StoreUnavailable("down")
            self.done.append(name)

        return act


@in_virtual_time
async def test_operations_are_retried_in_order_when_the_store_is_back():
    acts, waiting = Operations(), Backlog()
    for name in "abc":
        waiting.add(acts(name), until=100)
    await asyncio.sleep(3.1)
    assert (acts.done, acts.tried, len(waiting)) == ([], 7, 3)
    acts.down = False
    await asyncio.sleep(0.5)
    assert (acts.done, len(waiting)) == (["a", "b", "c"], 0)


@in_virtual_time
async def test_the_first_retry_is_immediate():
    acts, waiting = Operations(), Backlog()
    acts.down = False
    waiting.add(acts("a"), until=100)
    await asyncio.sleep(0)
    assert acts.done == ["a"]


@in_virtual_time
async def test_an_operation_past_its_deadline_is_dropped():
    acts, waiting = Operations(), Backlog()
    waiting.add(acts("a"), until=10)
    waiting.add(acts("b"), until=20)
    await asyncio.sleep(15)
    acts.down = False
    await asyncio.sleep(1)
    assert acts.done == ["b"]


@in_virtual_time
async def test_it_works_again_after_it_was_empty():
    acts, waiting = Operations(), Backlog()
    acts.down = False
    for name in "ab":
        waiting.add(acts(name), until=100)
        await asyncio.sleep(1)
        assert len(asyncio.all_tasks()) == 1
    assert acts.done == ["a", "b"]


@in_virtual_time
async def test_the_backlog_is_bounded():
    acts, waiting = Operations(), Backlog()
    for number in range(backlog.OPERATIONS_MAX + 5):
        waiting.add(acts(number), until=100)
    assert len(waiting) == backlog.OPERATIONS_MAX


@in_virtual_time
async def test_an_operation_that_raises_is_logged_once_and_holds_up_no_other():
    async def broken():
        raise ValueError("a bug")

    acts, waiting = Operations(), Backlog()
    acts.down = False
    for act in (broken, acts("a")):
        waiting.add(act, until=60)
    with patch.object(backlog.logger, "exception") as logged:
        await asyncio.sleep(5)
    assert (acts.done, len(waiting), logged.call_count) == (["a"], 0, 1)
