"""A world: hosts with software, clock, disk and random generator, a network between them, and faults.

    world = World(seed=7)
    world.start("redis-1", software)        software(host) -> coroutine; called again at each restart
    world.run(scenario, until=60)           scenario(world) -> coroutine; it injects faults, and raises on a violation

What happens follows from the seed alone.  Each concern has its own random generator, derived from the seed and a name.
So one more draw in the network does not change what the workload does.

    what             process          page cache, disk             its peers see
    kill             gone at once     kept                         the end of the stream, or a reset
    power_loss       gone at once     only what is durable         nothing, until their own timeouts
    pause            stands still     kept                         nothing; bytes wait
    suspend          as pause, and its monotonic clock and its timers stand still too, as on a sleeping laptop
    exiting by itself (its coroutine ends, or raises)              as kill
    clock_rate, slow_disk: the machine goes on, a little faster or slower than its neighbours, or much slower
    stall_disk: no fsync ends, and a process that makes a blocking one stands still

A failed run raises the scenario's exception, or `HostFailure` if a host left an unexpected exception unhandled.  A run
that does not end raises Deadlock, OutOfEvents or OutOfTime.  Next: runner.py runs a scenario over many seeds.
"""

import asyncio
import gc
import signal as signals
import warnings
from collections.abc import Callable, Coroutine, Iterable, Sequence
from contextlib import suppress
from contextvars import Context
from functools import partial
from random import Random
from typing import Any

from simulation.disk import DiskOptions, SimulatedDisk
from simulation.loop import HostError, SimulatedLoop
from simulation.machine import SimulatedClock, hidden_machine
from simulation.network import Network, NetworkOptions
from simulation.process import RUNNING, Oscillator, Process, running_host
from simulation.tasks import SimulatedTask
from simulation.trace import Trace

Software = Callable[["Host"], Coroutine[Any, Any, object]]
type Scenario[T] = Callable[["World"], Coroutine[Any, Any, T]]
Met = dict[str, dict[str, bool]]
"""For each part of a shape, and each kind of fault: its possible values, and whether one run has met them."""
CLOSE_ATTEMPTS = 10
UNRETRIEVED = "Task exception was never retrieved"


class HostFailure(Exception):
    """Hosts let exceptions through that nobody handled and the scenario did not expect."""

    def __init__(self, errors: list[HostError]) -> None:
        super().__init__("\n".join(map(str, errors)))
        self.errors = errors

    def __reduce__(self) -> tuple[object, ...]:
        """Tell pickle the arguments of the constructor, which are not `args`."""
        return type(self), (self.errors,), vars(self)


class Host:
    """One machine: what survives the death of its processes."""

    def __init__(self, world: World, name: str) -> None:
        self.world = world
        self.name = name
        self.oscillator = Oscillator()
        self.clock = SimulatedClock(lambda: self.oscillator.read(world.loop.now))
        self.disk = SimulatedDisk(world.random(f"disk of {name}"), world.disk_options(name))
        self.disk.on_blocking = partial(world.block, self)
        self.random = world.random(f"{name}, life 0")  # each start replaces it
        self.process = Process(name, self.oscillator)
        self.software: Software | None = None
        self.main: SimulatedTask[Any] | None = None
        self.exit_code: int | None = None  # of the last process; None if it was killed or is still running
        self.lives = 0
        self.stays_paused = (
            False  # whether its process is still paused when the machine wakes up, or a blocking call ends
        )

    def new_process(self) -> None:
        """Replace the dead process with one that runs."""
        self.process = Process(self.name, self.oscillator)
        self.stays_paused = False

    @property
    def asleep(self) -> bool:
        return self.oscillator.asleep_since is not None

    @property
    def running(self) -> bool:
        return self.main is not None


_FAULT_PROFILE = "weather"
"""The concern that draws the options of the network and the disks.  Another text would change the run of each seed."""


class World:
    """One simulation.  `run` may be called once.

    network, disk  their options; None draws them from the seed, separately for each host's disk
    event_budget   callbacks that may run
    trace_lines    how many of the last lines of the trace are kept; None keeps all
    loop_class     for a loop that can do more, or refuses in other words
    """

    def __init__(
        self,
        seed: int,
        *,
        network: NetworkOptions | None = None,
        disk: DiskOptions | None = None,
        event_budget: int = 20_000_000,
        trace_lines: int | None = 200,
        loop_class: type[SimulatedLoop] = SimulatedLoop,
    ) -> None:
        self.seed = seed
        self.loop = loop_class(self.random("executor"), event_budget=event_budget)
        self.loop.process_exited = self._exited
        self.trace = Trace(self.loop, trace_lines)
        options = network or NetworkOptions.drawn(self.random(_FAULT_PROFILE))
        self.network = Network(self.loop, self.random("network"), options, self.trace.note)
        self.hosts: dict[str, Host] = {}
        self.met: Met = {}

        # A kill may come just before a task's error is awaited, so it discards such errors, except for these.
        self.is_failed_check: Callable[[BaseException], object] = _has_assertion
        self._disk_options = disk
        self._expected: list[tuple[type[BaseException], str | None]] = []
        self._over = False

    def random(self, concern: str) -> Random:
        """Return a random generator for `concern`.  The same name gives the same sequence."""
        return Random(f"{self.seed}/{concern}")

    def draw[T](self, what: str, choices: Sequence[T]) -> T:
        """Return this seed's choice for one part of the run's configuration (its shape), such as "nodes".

        A repeated choice is drawn more often.
        """
        choice = self.random(f"shape: {what}").choice(choices)
        self.meet(what, choice, among=choices)
        return choice

    def meet(self, what: str, value: object, among: Iterable[object] = ()) -> None:
        """Record that this run has covered a shape or a fault.  `among` are the values that other runs may cover."""
        seen = self.met.setdefault(what, {})
        for each in among:
            seen.setdefault(str(each), False)
        seen[str(value)] = True

    def disk_options(self, name: str) -> DiskOptions:
        if self._disk_options is not None:
            return self._disk_options
        return DiskOptions.drawn(self.random(f"{_FAULT_PROFILE} of the disk of {name}"))

    def host(self, name: str) -> Host:
        """Return the host of that name, and create it if it is new."""
        if name not in self.hosts:
            self.hosts[name] = Host(self, name)
            self.network.hosts.add(name)
        return self.hosts[name]

    @property
    def errors(self) -> list[HostError]:
        """Exceptions that nobody handled and nobody expected, so far."""
        return [error for error in self.loop.errors if not self._is_expected(error)]

    def expect(self, kind: type[BaseException], host: str | None = None) -> None:
        """Allow unhandled exceptions of this kind (only on `host`, if given), so that they do not fail the run."""
        self._expected.append((kind, host))

    def note(self, event: str) -> None:
        """Add a line to the trace, and so to its hash."""
        self.trace.note(event)

    # Starting and stopping hosts

    def start(self, name: str, software: Software | None = None) -> Host:
        """Run `software` on a host; by default, what it ran before.  Raises RuntimeError if the host is running."""
        host = self.host(name)
        if host.running:
            raise RuntimeError(f"{name} is running already")
        host.software = software or host.software
        if host.software is None:
            raise RuntimeError(f"{name} was never given software")
        self.wake(name)
        self.network.power(name, on=True)
        if not host.process.alive:
            host.new_process()
        host.lives += 1
        host.exit_code = None
        host.random = self.random(f"{name}, life {host.lives}")
        self.note(f"start {name}")
        host.main = self.loop.create_task(self._main(host, host.software), name=name, context=host.process.context())
        return host

    async def _main(self, host: Host, software: Software) -> None:
        process = host.process
        try:
            await software(host)
        except Exception as error:
            if process.alive:  # a dead process may raise when `_close_quietly` closes its coroutine
                message = "the process ended with an exception"
                self.loop.errors.append(HostError(host.name, self.loop.now, message, error))
            self._leave(host, process, 1)
        except asyncio.CancelledError:
            self._leave(host, process, 1)
            raise
        else:
            self._leave(host, process, 0)

    def _exited(self, process: Process, leaving: SystemExit) -> None:
        code = leaving.code if isinstance(leaving.code, int) else int(leaving.code is not None)
        self._leave(self.host(process.host), process, code)

    def _leave(self, host: Host, process: Process, code: int) -> None:
        if host.process is process and process.alive:
            self.note(f"exit {host.name} {code}")
            host.exit_code = code
            self._end(host)

    def spawn[T](self, name: str, coroutine: Coroutine[Any, Any, T]) -> SimulatedTask[T]:
        """Start another task on a host, such as a client.  The task dies with the host's process."""
        host = self.host(name)
        if name in self.network.down:
            coroutine.close()
            raise RuntimeError(f"{name} has no power")
        if not host.process.alive:
            self.wake(name)
            host.new_process()
        return self.loop.create_task(coroutine, context=host.process.context())

    def kill(self, name: str) -> None:
        """Kill a process as SIGKILL does.  Nothing more runs, not even `finally`.  The kernel closes what was open."""
        self.note(f"kill {name}")
        self._end(self.host(name))

    def power_loss(self, name: str) -> None:
        """Cut a machine's power until it is started again."""
        self.note(f"power loss {name}")
        self._end(self.host(name), power_failed=True)

    def restart(self, name: str) -> Host:
        """Kill what still runs, and start the host's software again on the same disk."""
        if self.host(name).process.alive:
            self.kill(name)
        return self.start(name)

    def pause(self, name: str) -> None:
        """Pause a process as SIGSTOP does.  Connections stay open, bytes wait, and time goes on."""
        self.note(f"pause {name}")
        host = self.host(name)
        host.process.paused = host.stays_paused = True

    def resume(self, name: str) -> None:
        """Resume a process as SIGCONT does.  What became due during the pause happens at once."""
        self.note(f"resume {name}")
        host = self.host(name)
        host.stays_paused = False
        self._unpause(host)

    def _unpause(self, host: Host) -> None:
        host.process.paused = host.asleep or host.stays_paused or bool(host.process.waits)
        if host.process.alive and not host.process.paused:
            self.loop.release(host.process)

    # Clocks

    def suspend(self, name: str) -> None:
        """Put a machine to sleep, until `wake` or its next start."""
        host = self.host(name)
        if not host.asleep:
            self.note(f"suspend {name}")
            host.process.paused = True
            host.oscillator.suspend(self.loop.now)
            self.loop.reschedule(host.process)

    def wake(self, name: str, skipped_s: float = 0.0) -> None:
        """Wake a machine if it sleeps.  Its wall clock has counted the sleep, but its timers have not.

        skipped_s   the sleep counts as so much longer; a night in which all machines sleep need not be simulated
        """
        host = self.host(name)
        if host.asleep:
            self.note(f"wake {name}")
            host.clock.offset_ms += round(host.oscillator.wake(self.loop.now, skipped_s) * 1000)
            self.loop.reschedule(host.process)
            self._unpause(host)

    def set_clock(self, name: str, offset_ms: int) -> None:
        """Set a machine's wall clock so far ahead of the world's time.  0 makes it right, also after a drift."""
        self.note(f"set clock {name} {offset_ms}")
        host = self.host(name)
        now = self.loop.now if host.oscillator.asleep_since is None else host.oscillator.asleep_since
        host.clock.offset_ms = offset_ms + round((now - host.oscillator.read(now)) * 1000)

    def _running_offset_ms(self) -> int:
        host = self.hosts.get(running_host())
        return host.clock.offset_ms if host else 0

    def clock_rate(self, name: str, rate: float) -> None:
        """Let `rate` seconds pass on a machine in each second of the world.  Its wall clock drifts too."""
        self.note(f"clock rate {name} {rate}")
        self.host(name).oscillator.change(rate, self.loop.now)

    # Disks and signals

    def slow_disk(self, name: str, factor: float) -> None:
        """Make every later fsync of a machine take `factor` times as long."""
        self.note(f"slow disk {name} {factor}")
        self.host(name).disk.options.slowness = factor

    def stall_disk(self, name: str) -> None:
        """Let no fsync of a machine end until `resume_disk`."""
        self.note(f"stall disk {name}")
        self.host(name).disk.stall()

    def resume_disk(self, name: str) -> None:
        """End the stall of a machine's disk.  The fsyncs that were due meanwhile end at once."""
        self.note(f"resume disk {name}")
        if not self._over:  # a scenario's `finally` may run after the loop has stopped
            self.host(name).disk.end_stall(self.loop)

    def block(self, host: Host, seconds: float) -> None:
        """Make the code that has called a blocking fsync wait for so long, and then for the end of a stall.

        A thread delays only its own result.  A call on the event loop stops the process, from the end of this callback on.
        """
        wait = partial(_wait_for_disk, host.disk, seconds)
        process = host.process
        if self.loop.thread_waits is not None:
            self.loop.thread_waits.append(wait)
        elif RUNNING.get() is process:  # a checker that uses the disk does not stop the server
            process.paused = True
            process.waits.append(wait)
            if len(process.waits) == 1:
                self.loop.create_task(self._unblock(host, process), context=Context())

    async def _unblock(self, host: Host, process: Process) -> None:
        """Let a process go on when its blocking calls have ended, one after the other."""
        while process.waits:
            await process.waits[0]()
            process.waits.pop(0)
        if host.process is process:
            self._unpause(host)

    def signal(self, name: str, number: int) -> None:
        """Send a signal to the handler given to `loop.add_signal_handler`; a process without one ends, as is usual."""
        process = self.host(name).process
        handler = process.signal_handlers.get(int(number))
        self.note(f"signal {name} {signals.Signals(number).name}")
        if number == signals.SIGKILL or handler is None:
            self._end(self.host(name))
        else:
            callback, args, context = handler
            self.loop.call_soon(callback, *args, context=context)

    def _end(self, host: Host, *, power_failed: bool = False) -> None:
        process = host.process
        host.main = None
        if process.alive:
            process.alive = False
            self._keep_failed_checks(process)
            self.loop.forget(process)
            if power_failed:
                self.network.power(host.name, on=False)
            self.network.process_died(process, power_failed=power_failed)
            host.disk.crash()
        elif power_failed:
            self.network.power(host.name, on=False)
        if power_failed:
            host.disk.power_loss()

    def _keep_failed_checks(self, process: Process) -> None:
        tasks = [task for task in self.loop.tasks if task.process is process]
        for task in sorted(tasks, key=hash):
            error = _unretrieved(task)
            if error and self.is_failed_check(error):
                self.loop.errors.append(HostError(process.host, self.loop.now, UNRETRIEVED, error))

    # Running

    def run[T](self, scenario: Scenario[T] | None = None, *, until: float = 3600.0) -> T | None:
        """Run `scenario` to its end.  Without a scenario, run the hosts until virtual second `until`.

        Returns what the scenario returns.  Raises what it raises, HostFailure, Deadlock, OutOfEvents, or OutOfTime when
        virtual time passes `until`.
        """
        if self._over:
            raise RuntimeError("a world can be run only once")
        self.loop.end_time = until
        with hidden_machine(self.loop, self.random("machine"), self._running_offset_ms):
            try:
                result = self.loop.run_until_complete(self._run_scenario(scenario, until))
            except BaseException as error:
                self._close()
                for unhandled in self.errors:
                    error.add_note(f"also unhandled: {unhandled}")
                raise
            self._close()
        if self.errors:
            raise HostFailure(self.errors) from self.errors[0].exception
        return result

    async def _run_scenario[T](self, scenario: Scenario[T] | None, until: float) -> T | None:
        if scenario is not None:
            return await scenario(self)
        await asyncio.sleep(until - self.loop.time())
        return None

    def _close(self) -> None:
        """End all processes, collect the exceptions that nobody retrieved, and close the loop."""
        self._over = True
        self.note(f"end after {self.loop.events} callbacks")
        for task in sorted(self.loop.tasks, key=hash):
            self._report_unretrieved(task)
        gc.collect()  # futures with an exception that nobody retrieved say so when they are collected
        pending = self.loop.pending_tasks()
        for host in self.hosts.values():
            host.process.alive = False
            host.disk.crash()
        with warnings.catch_warnings():
            # A library's `finally` block may create a coroutine, which nothing runs any more.
            warnings.filterwarnings("ignore", "coroutine .* was never awaited")
            for task in pending:
                _close_quietly(task)
        self.loop.close()

    def _report_unretrieved(self, task: SimulatedTask[Any]) -> None:
        """Report a task's exception if nobody retrieved it.  A task that is still referenced would not report it."""
        if task.process is not None and not task.process.alive:
            return
        error = _unretrieved(task)
        if error:
            self.loop.call_exception_handler({"message": UNRETRIEVED, "exception": error, "task": task})

    def _is_expected(self, error: HostError) -> bool:
        return any(isinstance(error.exception, kind) and host in (None, error.host) for kind, host in self._expected)


async def _wait_for_disk(disk: SimulatedDisk, seconds: float) -> None:
    await asyncio.sleep(seconds)
    while disk.is_stalled:
        ended = asyncio.Event()
        disk.after_stall(ended.set)
        await ended.wait()


def _unretrieved(task: SimulatedTask[Any]) -> BaseException | None:
    """Retrieve and return the exception of a task, if nobody has retrieved it before."""
    return task.exception() if task.done() and getattr(task, "_log_traceback", False) else None


def _has_assertion(error: BaseException) -> bool:
    return BaseExceptionGroup("", [error]).subgroup(AssertionError) is not None


def _close_quietly(task: SimulatedTask[Any]) -> None:
    """Close a coroutine whose process is gone, quietly: its `finally` blocks find a loop that does nothing."""
    task._log_destroy_pending = False  # type: ignore[attr-defined]
    for _ in range(CLOSE_ATTEMPTS):
        with suppress(BaseException):
            coroutine = task.get_coro()
            if coroutine is not None:
                coroutine.close()
            return
