"""What all scenarios share: the violation of a guarantee, the report, the chaos test, and the steps of a run.

A scenario uses only the clock of the running event loop and the `Random` that it is given.  So the same scenario runs on
real processes (real.py) and on simulated hosts (simulated.py).
"""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from dataclasses import dataclass
from random import Random
from typing import Any, ClassVar, NamedTuple, Protocol, Self

from chaos.losses import Losses
from chaos.summary import Summary
from chaos.timeline import Moment
from chaos.violations import join_violations

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
Note = Callable[[str], None]
"""A function that is given the progress of a run, line by line."""
Action = Callable[[], Awaitable[None]]
LOST = (OSError, EOFError, TimeoutError)  # the errors of a lost connection; IncompleteReadError is an EOFError
DISK_FAULTS = ("disk_full", "append_error", "fsync_error")


class Violated(AssertionError):
    """A guarantee was violated; the text names it."""


class Layout(NamedTuple):
    """How `report_lines` lays a report out."""

    label_width: int = 24
    violation_prefix: str = "VIOLATION  "
    violations_max: int | None = None


class Report:
    """What happened in one run.  Each scenario adds its own numbers, as the fields of a dataclass.

    violations       the guarantees that were violated; it stays empty in a scenario that raises Violated at the first one
    faults_by_round  the faults on the timeline of a chaos test
    """

    LAYOUT: ClassVar[Layout] = Layout()
    violations: Sequence[str] = ()
    faults_by_round: Sequence[Sequence[Moment]] = ()

    def verify(self) -> Self:
        """Return the report itself.  Raises Violated if a guarantee was violated."""
        if self.violations:
            raise Violated(join_violations(self.violations))
        return self

    def losses(self) -> Losses | None:
        """Return what was examined, lost and duplicated.  Every chaos test reports that; a simulation need not."""
        return None

    def rows(self) -> dict[str, object]:
        """Return the figures of the JSON report, by their keys.  Programs rely on these keys."""
        return {}

    def summary(self) -> Summary:
        """Return the headline and the figures that a chaos test prints."""
        return Summary(self.losses() or Losses(0, 0, "requests"), more=self.rows())


def report_lines(report: Report) -> list[str]:
    """Return a whole report as text: all its figures, and then its violations."""
    width, prefix, most = report.LAYOUT
    figures = [f"{label:{width}}{value}" for label, value in report.rows().items()]
    return figures + [prefix + text for text in report.violations[:most]]


def counted(counts: dict[str, int]) -> str:
    """Return counts as a text for a report, such as "2 kill, 1 pause"."""
    return ", ".join(f"{count} {name}" for name, count in sorted(counts.items())) or "none"


@dataclass(frozen=True)
class ChaosTest:
    """A scenario against real processes: one row of `mini chaos list`.

    doc         what happens, then a colon, and then what must hold
    play        starts the processes and runs the scenario; it is called with the plan, an empty folder, a Random and a Note
    plan        the settings of the scenario: how much load, and which faults
    blind_spot  what these faults cannot show, and the simulation that can; a server's short test says it for all its tests
    bugs        the planted bugs that `--bug` offers, since this test catches them
    needs       what must be installed besides mini
    """

    name: str
    doc: str
    play: Callable[..., Coroutine[Any, Any, Report]]
    plan: Any
    blind_spot: str = ""
    bugs: tuple[str, ...] = ()
    needs: str = ""

    @property
    def options(self) -> list[str]:
        """The options of `mini chaos server` that this chaos test takes.  They are the keyword-only parameters of `play`."""
        return inspect.getfullargspec(self.play).kwonlyargs


class Server(Protocol):
    """What a nemesis can do to a single server.  `start` returns at once; the scenario waits until the server serves.

    kill, power_failure    return when the process is gone; a power failure also loses what was not durable
    pause, resume          the process is frozen, and its connections stay open
    cut, heal              every connection is reset, new ones too, while the process keeps running
    """

    async def connect(self) -> Streams: ...
    async def start(self) -> None: ...
    async def kill(self) -> None: ...
    async def pause(self) -> None: ...
    async def resume(self) -> None: ...
    async def cut(self) -> None: ...
    async def heal(self) -> None: ...
    async def power_failure(self) -> None: ...


class ServerWithDisk(Server, Protocol):
    """A server whose disk can fail while it runs.

    break_disk   disk_full: nothing more fits, perhaps after some bytes; append_error, fsync_error: some or all fail
    repair_disk  repairs the disk, and returns whether the server has exited during the fault
    """

    async def break_disk(self, fault: str) -> None: ...
    async def repair_disk(self) -> bool: ...


# The steps of a run


def quiet(text: str) -> None:
    """Discard a line of progress.  This is the Note of a run that nobody watches."""


def fork(random: Random) -> Random:
    """Return a new random generator.  Each actor gets its own, so an extra draw in one does not change the others."""
    return Random(random.getrandbits(64))


async def next_fault(
    random: Random, faults: Sequence[str], between_s: tuple[float, float], counts: dict[str, int]
) -> str:
    """Wait for a random time, and return a random one of `faults`.  It is counted in `counts`."""
    await asyncio.sleep(random.uniform(*between_s))
    fault = random.choice(faults)
    counts[fault] = counts.get(fault, 0) + 1
    return fault


async def for_a_while(begin: Action, end: Action, seconds: float) -> None:
    """Begin a fault, and end it after `seconds`."""
    await begin()
    await asyncio.sleep(seconds)
    await end()


async def wait_until(what: str, reached: Callable[[], bool], seconds: float, poll_s: float = 0.05) -> None:
    """Wait until `reached()` is true.  Raises Violated after `seconds`, with `what` in its text."""
    now = asyncio.get_running_loop().time
    deadline = now() + seconds
    while not reached():
        if now() > deadline:
            raise Violated(f"timed out after {seconds:g} s of waiting for {what}")
        await asyncio.sleep(poll_s)


async def cancel(tasks: Sequence[asyncio.Task[Any]]) -> list[Exception]:
    """Cancel tasks and wait until they have ended.  Return the exceptions of those that failed."""
    for task in tasks:
        task.cancel()
    return [each for each in await asyncio.gather(*tasks, return_exceptions=True) if isinstance(each, Exception)]
