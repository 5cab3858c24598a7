"""An asyncio event loop on virtual time: one thread, one seed, and no real I/O.

    ready   callbacks to run now, in the order they were scheduled
    timers  a heap of (when, number, callback); the number keeps equal times in the order they were scheduled

When nothing is ready the clock jumps to the first timer, so an hour of idling costs nothing, and computing takes no
time at all.  All of asyncio is built on `call_soon`, `call_at` and futures, so streams, tasks, timeouts, locks
and queues work as they are.

Some calls that would touch the machine are simulated.  create_server and create_connection go to network.py,
run_in_executor runs inline after a short delay, and signals come from the world.  The others raise NotImplementedError,
because a simulation that silently ignored TLS would seem to test it.

Source: asyncio/base_events.py of CPython 3.11, whose run_forever is kept and whose `_run_once` is replaced.
"""

import asyncio
import heapq
import socket
import threading
import weakref
from collections import defaultdict, deque
from collections.abc import AsyncGenerator, Callable, Coroutine
from contextvars import Context, copy_context
from dataclasses import dataclass
from itertools import count
from random import Random
from typing import TYPE_CHECKING, Any, Final, NoReturn

from serving.resolver import Resolver
from simulation.process import OUTSIDE, RUNNING, Process, running_host
from simulation.tasks import Callback, SimulatedFuture, SimulatedTask, Timer, where

if TYPE_CHECKING:
    from simulation.network import Network

WHEN: Final = 0
HANDLE: Final = 2
"""Where an entry of the timers' heap has its time and its handle."""
CANCELLED_TIMERS_MIN = 100  # below this, cancelled timers wait in the heap until their time comes
EXECUTOR_SECONDS = (0.00005, 0.002)  # how long a function handed to a thread seems to take
CLOSED = "Event loop is closed"

Wait = Callable[[], Coroutine[Any, Any, None]]
"""What a blocking call waits for.  No callback can stop midway, so the call returns at once, and the wait follows it."""

UNSUPPORTED = """
    add_reader remove_reader add_writer remove_writer
    sock_recv sock_recv_into sock_recvfrom sock_recvfrom_into sock_sendall sock_sendto sock_connect sock_accept
    sock_sendfile sendfile start_tls connect_accepted_socket create_unix_server create_unix_connection
    create_datagram_endpoint connect_read_pipe connect_write_pipe subprocess_shell subprocess_exec
"""


class Stuck(Exception):
    """The simulation cannot or must not go on."""


class Deadlock(Stuck):
    """Nothing is ready and no timer is set.  The text lists each waiting task and its line."""


class OutOfEvents(Stuck):
    """More callbacks ran than the budget allows: usually a loop that retries without waiting."""


class OutOfTime(Stuck):
    """Virtual time passed the end of the run."""


@dataclass(frozen=True)
class HostError:
    """An exception that nobody handled, as the loop's exception handler got it."""

    host: str
    time: float
    message: str
    exception: BaseException | None

    def __str__(self) -> str:
        return f"{self.host} at {self.time:.6f} s: {self.message}: {self.exception!r}"


class SimulatedLoop(asyncio.BaseEventLoop):
    """An event loop for any number of simulated hosts.

    random        for the delays of run_in_executor
    event_budget  the total number of callbacks that may run
    end_time      seconds of virtual time; it starts at 0
    """

    network: Network
    _closed: bool  # BaseEventLoop sets these two
    _stopping: bool

    def __init__(self, random: Random, *, event_budget: int = 20_000_000, end_time: float = float("inf")) -> None:
        super().__init__()
        self.set_debug(False)
        self.get_debug = bool  # type: ignore[method-assign]  # each callback and future asks; this is False, and quick
        self.event_budget = event_budget
        self.end_time = end_time
        self.events = 0
        self.errors: list[HostError] = []
        self.tasks: weakref.WeakSet[SimulatedTask[Any]] = weakref.WeakSet()

        # What dead processes left behind.  It must stay reachable: a collected coroutine runs its `finally` blocks, and
        # a process killed with -9 does not.
        self.remains: list[object] = []
        self.process_exited: Callable[[Process, SystemExit], None] | None = None
        self.thread_waits: list[Wait] | None = None  # while a function of the executor runs: what it has blocked for
        self._random = random
        self._resolvers: dict[Process | None, Resolver] = defaultdict(lambda: Resolver(self.look_up))
        self._time = 0.0
        self._runnable: deque[Callback | Timer] = deque()
        self._timers: list[tuple[float, int, Timer]] = []
        self._cancelled_timers = 0
        self._timer_numbers = count()
        self._future_numbers = count(1)
        self._owner = threading.get_ident()

    # Time

    @property
    def now(self) -> float:
        """Seconds since the world began.  This is the same on every host."""
        return self._time

    def time(self) -> float:
        """Return the seconds since the world began, by the clock of the machine whose code is running."""
        process = RUNNING.get()
        if process is None or process.oscillator is None:
            return self._time
        return process.oscillator.read(self._time)

    def spend(self, seconds: float) -> None:
        """Let time pass while a callback runs, as if computing took time.  All hosts then share one processor."""
        self._time += seconds

    def _run_once(self) -> None:
        """Run one turn.  If nothing is ready, the clock first jumps to the next timer."""
        runnable = self._runnable
        timers = self._timers

        # Rebuild the heap if most of its timers are cancelled.
        if self._cancelled_timers > CANCELLED_TIMERS_MIN and self._cancelled_timers * 2 > len(timers):
            timers[:] = [entry for entry in timers if not entry[HANDLE]._cancelled]
            heapq.heapify(timers)
            self._cancelled_timers = 0
        if not runnable and not self._stopping:
            self._jump()
        now = self._time
        while timers and timers[0][WHEN] <= now:
            runnable.append(heapq.heappop(timers)[HANDLE])

        # Run what is ready now.  A paused process's callbacks are held back, and a dead one's are dropped.
        for _ in range(len(runnable)):
            handle = runnable.popleft()
            if handle._cancelled:
                continue
            process = handle.process
            if process is not None and (process.paused or not process.alive):
                if process.alive:
                    process.held.append(handle)
                continue
            self.events += 1
            try:
                handle._run()
            except SystemExit as leaving:
                if process is None or self.process_exited is None:
                    raise
                self.process_exited(process, leaving)
        if self.events > self.event_budget:
            raise OutOfEvents(f"{self.events} callbacks within {self._time:.3f} s")

    def _jump(self) -> None:
        timers = self._timers
        while timers and timers[0][HANDLE]._cancelled:
            heapq.heappop(timers)
            self._cancelled_timers -= 1
        if not timers:
            raise Deadlock("nothing can happen any more; waiting:\n" + "\n".join(self.waiting()))
        when = timers[0][WHEN]
        if when > self.end_time:
            self._time = max(self._time, self.end_time)
            raise OutOfTime(f"not done after {self.end_time} s of virtual time; waiting:\n" + "\n".join(self.waiting()))
        if when > self._time:
            self._time = when

    # Callbacks

    def call_soon(self, callback: Callable[..., object], *args: Any, context: Context | None = None) -> Callback:  # type: ignore[override]
        if self._closed:
            raise RuntimeError(CLOSED)
        handle = Callback(callback, args, self, copy_context() if context is None else context)
        process = handle.process
        if process is None or process.alive:
            self._runnable.append(handle)
        return handle

    def call_later(  # type: ignore[override]
        self, delay: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Timer:
        process = RUNNING.get() if context is None else context.get(RUNNING)
        now = self._time if process is None or process.oscillator is None else process.oscillator.read(self._time)
        return self.set_timer(now + delay, callback, args, context)

    def call_at(  # type: ignore[override]
        self, when: float, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Timer:
        return self.set_timer(when, callback, args, context)

    def set_timer(
        self, when: float, callback: Callable[..., object], args: tuple[Any, ...], context: Context | None
    ) -> Timer:
        """Schedule `callback` for `when`, by the clock of the machine on which it will run."""
        if self._closed:
            raise RuntimeError(CLOSED)
        handle = Timer(when, callback, args, self, copy_context() if context is None else context)
        process = handle.process
        if process is not None and process.oscillator is not None:
            when = process.oscillator.when(when)
        if process is None or process.alive:
            heapq.heappush(self._timers, (when, next(self._timer_numbers), handle))
        return handle

    def _timer_handle_cancelled(self, handle: asyncio.TimerHandle) -> None:
        self._cancelled_timers += 1

    def call_soon_threadsafe(  # type: ignore[override]
        self, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> Callback:
        if threading.get_ident() != self._owner:
            raise RuntimeError("a thread called into the simulation, and the seed cannot control its timing")
        return self.call_soon(callback, *args, context=context)

    def run_in_executor[T](self, executor: Any, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:  # type: ignore[override]
        """Run `func` on this thread, in one go, a little later."""
        future: asyncio.Future[T] = self.create_future()
        self.call_later(self._random.uniform(*EXECUTOR_SECONDS), self._work_in_thread, future, func, args)
        return future

    def _work_in_thread[T](self, future: asyncio.Future[T], func: Callable[..., T], args: tuple[Any, ...]) -> None:
        """Run `func`, and give `future` its outcome.  If `func` has blocked, the outcome comes when those waits are over."""
        if future.cancelled():
            return
        outcome: asyncio.Future[T] = asyncio.Future(loop=self)
        waits = self.thread_waits = []
        try:
            _work(outcome, func, args)
        finally:
            self.thread_waits = None
        if waits:
            self.create_task(_pass_on_after(waits, outcome, future))
        else:
            _pass_on(outcome, future)

    def set_default_executor(self, executor: Any) -> None:
        """Do nothing: there are no threads."""

    async def shutdown_default_executor(self, timeout: float | None = None) -> None:
        """Do nothing: there are no threads."""

    # Tasks and futures

    def create_future(self) -> SimulatedFuture[Any]:
        future: SimulatedFuture[Any] = SimulatedFuture(loop=self)
        future.number = next(self._future_numbers)
        future.process = RUNNING.get()
        return future

    def create_task[T](  # type: ignore[override]
        self,
        coro: Coroutine[Any, Any, T],
        *,
        name: str | None = None,
        context: Context | None = None,
        **options: Any,  # such as eager_start
    ) -> SimulatedTask[T]:
        if self._closed:
            raise RuntimeError(CLOSED)
        number = next(self._future_numbers)
        task = SimulatedTask(coro, loop=self, name=name or f"task-{number}", context=context, number=number, **options)
        self.tasks.add(task)
        return task

    def pending_tasks(self) -> list[SimulatedTask[Any]]:
        """Return the unfinished tasks of all hosts, in the order of their creation."""
        return sorted((task for task in self.tasks if not task.done()), key=hash)

    def waiting(self) -> list[str]:
        """Return a line for each waiting task: its host, its name, and where it waits."""
        return [
            f"  {task.process.host if task.process else OUTSIDE}: {task.get_name()} {where(task)}"
            for task in self.pending_tasks()
            if task.process is None or task.process.alive
        ]

    # Processes

    def forget(self, process: Process) -> None:
        """Drop the callbacks, timers and tasks of a dead process, but keep them reachable (see `remains`)."""
        timers = [entry for entry in self._timers if entry[HANDLE].process is process]
        self.remains += [handle for *_, handle in timers]
        self.remains += process.held
        self.remains += [handle for handle in self._runnable if handle.process is process]
        self.remains += [task for task in self.pending_tasks() if task.process is process]
        process.held = []
        if timers:
            # In place: this may run within a turn of the loop, which holds on to the list.
            self._timers[:] = [entry for entry in self._timers if entry[HANDLE].process is not process]
            heapq.heapify(self._timers)

    def release(self, process: Process) -> None:
        """Schedule the callbacks that became due while `process` was paused."""
        self._runnable += process.held
        process.held = []

    def reschedule(self, process: Process) -> None:
        """Compute again when the timers of `process` are due, because its machine has gone to sleep or has woken up."""
        assert process.oscillator is not None
        self._timers[:] = [
            (process.oscillator.when(timer.when()) if timer.process is process else when, number, timer)
            for when, number, timer in self._timers
        ]
        heapq.heapify(self._timers)

    def add_signal_handler(  # type: ignore[override]
        self, sig: int, callback: Callable[..., object], *args: Any
    ) -> None:
        """Store a handler for the running process.  `World.signal` calls it."""
        process = RUNNING.get()
        if process is None:
            raise RuntimeError("only a process of a simulated host can be sent a signal")
        process.signal_handlers[int(sig)] = (callback, args, copy_context())

    def remove_signal_handler(self, sig: int) -> bool:
        process = RUNNING.get()
        return process is not None and process.signal_handlers.pop(int(sig), None) is not None

    # Errors

    def set_exception_handler(self, handler: Any) -> None:
        """Set the handler of the running process only.  Its errors are still collected in `errors`."""
        process = RUNNING.get()
        if process is None:
            super().set_exception_handler(handler)
        else:
            process.exception_handler = handler

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        culprit = next((context[key] for key in ("task", "future", "handle") if key in context), None)
        process: Process | None = getattr(culprit, "process", None) or RUNNING.get()
        if process is not None and not process.alive:
            return
        host = process.host if process else running_host()
        self.errors.append(HostError(host, self._time, context.get("message", ""), context.get("exception")))
        if process is not None and process.exception_handler is not None:
            process.exception_handler(self, context)

    # Network

    @property
    def resolver(self) -> Resolver:
        """The resolver of the running process, which serving/resolver.py uses in place of a real one."""
        return self._resolvers[RUNNING.get()]

    def look_up(self, name: str) -> asyncio.Future[list[str]]:
        """Return a lookup of `name` that has already ended; see Network.resolve."""
        lookup: asyncio.Future[list[str]] = asyncio.Future(loop=self)
        _work(lookup, lambda: [self.network.resolve(name)], ())
        return lookup

    async def getaddrinfo(self, host: Any, port: Any, **_: Any) -> list[Any]:
        """Return the address of `host`; see Network.resolve."""
        return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", (self.network.resolve(host), port))]

    async def getnameinfo(self, sockaddr: Any, flags: int = 0) -> tuple[str, str]:
        return str(sockaddr[0]), str(sockaddr[1])

    async def create_server(  # type: ignore[override]
        self,
        protocol_factory: Callable[[], asyncio.BaseProtocol],
        host: Any = None,
        port: int | None = None,
        *,
        start_serving: bool = True,
        **options: Any,
    ) -> asyncio.AbstractServer:
        """Listen on the running host; see Network.listen."""
        _refuse(options, "sock", "ssl")
        server = self.network.listen(protocol_factory, host, port or 0)
        if start_serving:
            await server.start_serving()
        return server

    async def create_connection(  # type: ignore[override]
        self,
        protocol_factory: Callable[[], asyncio.BaseProtocol],
        host: str | None = None,
        port: int | None = None,
        **options: Any,
    ) -> tuple[asyncio.Transport, asyncio.BaseProtocol]:
        """Connect from the running host; see Network.connect."""
        _refuse(options, "sock", "ssl", "local_addr")
        if host is None or port is None:
            raise ValueError("host and port was not specified and no sock specified")
        return await self.network.connect(protocol_factory, host, port)

    def _asyncgen_finalizer_hook(self, generator: AsyncGenerator[Any, Any]) -> None:
        """Close a dropped generator in a later turn.  asyncio calls `aclose` at once, which warns if no turn follows."""
        if not self._closed:
            self.call_soon_threadsafe(lambda: self.create_task(generator.aclose()))

    def close(self) -> None:
        self._runnable.clear()
        self._timers.clear()
        super().close()


def _work[T](future: asyncio.Future[T], func: Callable[..., T], args: tuple[Any, ...]) -> None:
    try:
        result = func(*args)
    except SystemExit, KeyboardInterrupt:
        raise
    except BaseException as error:
        future.set_exception(error)
    else:
        future.set_result(result)


def _pass_on[T](outcome: asyncio.Future[T], future: asyncio.Future[T]) -> None:
    """Give `future` the result or the exception of `outcome`, unless it was cancelled."""
    error = outcome.exception()
    if future.cancelled():
        return
    if error is None:
        future.set_result(outcome.result())
    else:
        future.set_exception(error)


async def _pass_on_after[T](waits: list[Wait], outcome: asyncio.Future[T], future: asyncio.Future[T]) -> None:
    for wait in waits:
        await wait()
    _pass_on(outcome, future)


def _refuse(options: dict[str, Any], *names: str) -> None:
    for name in names:
        if options.get(name):
            raise NotImplementedError(f"{name}= has no counterpart in the simulation")


def _unsupported(name: str) -> Callable[..., NoReturn]:
    def method(self: SimulatedLoop, *args: Any, **options: Any) -> NoReturn:
        raise NotImplementedError(f"{name} has no counterpart in the simulation")

    method.__name__ = name
    return method


for _name in UNSUPPORTED.split():
    setattr(SimulatedLoop, _name, _unsupported(_name))
