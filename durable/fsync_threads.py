r"""The threads in which fsyncs run, so that the event loop never waits for the disk.

    event loop   run(call, then) ..... serves its clients ..... then(error)
    thread                       \--> call() ---------------->/

`loop.run_in_executor` does the same with two futures, several locks and one more turn of the loop.  That takes twice the
CPU time, and a server that answers after each fsync pays it thousands of times a second.

Next: real_disk.py lets the callers of one file share an fsync.
"""

import asyncio
import threading
import weakref
from collections.abc import Callable
from queue import Empty, SimpleQueue
from typing import NamedTuple

FSYNC_THREADS = 64  # how many files can be synced at the same time; one request may write to a hundred Kafka logs

Then = Callable[[Exception | None], None]
"""A callback that gets the error of a call, or None."""


class _Job(NamedTuple):
    call: Callable[[], None]
    then: Then
    loop: asyncio.AbstractEventLoop


class FsyncThreads:
    """A pool of threads.  Each is created when all others are busy, so most servers have few of them."""

    def __init__(self) -> None:
        self._jobs: SimpleQueue[_Job | None] = SimpleQueue()  # None tells the threads to end
        self._idle: SimpleQueue[None] = SimpleQueue()  # a cheap semaphore: an entry for each thread without a job
        self._threads: list[threading.Thread] = []
        self._end_threads = weakref.finalize(self, self._jobs.put, None)  # also runs if the pool is just dropped

    def run(self, call: Callable[[], None], then: Then) -> None:
        """Run `call` in a thread, and afterwards `then` on the running event loop."""
        try:
            self._idle.get_nowait()
        except Empty:
            self._add_thread()
        self._jobs.put(_Job(call, then, asyncio.get_running_loop()))

    def _add_thread(self) -> None:
        """Start one more thread.  If there are FSYNC_THREADS already, the next job waits for one of them."""
        if len(self._threads) < FSYNC_THREADS:
            thread = threading.Thread(target=_serve, args=(self._jobs, self._idle), name="fsync", daemon=True)
            thread.start()
            self._threads.append(thread)

    def close(self) -> None:
        """Wait for all calls, and end the threads."""
        self._end_threads()
        for thread in self._threads:
            thread.join()


def _serve(jobs: SimpleQueue[_Job | None], idle: SimpleQueue[None]) -> None:
    """Run jobs until the pool ends.  This is the life of one thread."""
    while job := jobs.get():
        _run(job, idle)
        del job  # it refers to the pool, which could otherwise never be dropped
    jobs.put(None)  # for the next thread


def _run(job: _Job, idle: SimpleQueue[None]) -> None:
    """Run one job, and pass its outcome to its event loop."""
    failure = None
    try:
        job.call()
    except Exception as error:
        failure = error
    idle.put(None)  # before `then` can ask for the next fsync, or that would start another thread
    try:
        job.loop.call_soon_threadsafe(job.then, failure)
    except RuntimeError:
        if not job.loop.is_closed():
            raise
