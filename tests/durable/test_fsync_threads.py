"""The threads for fsync run each call, report its outcome, and end."""

import asyncio
import threading

from durable.fsync_threads import FSYNC_THREADS, FsyncThreads


def outcome_of(threads, call):
    outcome = asyncio.get_running_loop().create_future()
    threads.run(call, outcome.set_result)
    return outcome


async def test_one_thread_serves_calls_that_follow_each_other_even_if_they_fail():
    threads = FsyncThreads()
    used = set()

    def fail():
        used.add(threading.current_thread())
        raise MemoryError

    for _ in range(20):
        assert isinstance(await outcome_of(threads, fail), MemoryError)
    threads.close()
    assert [thread.is_alive() for thread in used] == [False]


async def test_slow_calls_run_at_the_same_time_up_to_the_limit():
    threads = FsyncThreads()
    all_running = threading.Barrier(FSYNC_THREADS, timeout=10)
    used = set()

    def slow():
        used.add(threading.current_thread())
        all_running.wait()

    outcomes = await asyncio.gather(*(outcome_of(threads, slow) for _ in range(2 * FSYNC_THREADS)))
    threads.close()
    assert set(outcomes) == {None}
    assert len(used) == FSYNC_THREADS


async def test_the_threads_of_a_dropped_pool_end():
    threads = FsyncThreads()
    used = []
    await outcome_of(threads, lambda: used.append(threading.current_thread()))
    del threads
    used[0].join(10)
    assert not used[0].is_alive()


def test_a_thread_outlives_the_loop_of_its_call():
    threads = FsyncThreads()
    go_on = threading.Event()

    async def begin():
        threads.run(go_on.wait, print)

    async def call_again():
        return await asyncio.wait_for(outcome_of(threads, go_on.wait), 10)

    asyncio.run(begin())
    go_on.set()
    assert asyncio.run(call_again()) is None
    threads.close()
