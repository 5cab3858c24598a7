"""A clock that a test moves forward: `server.advance(hours=2)`.  This file has the test's side and the server's.

    test ── writes ──▶ the file `clock`: how far ahead, and the number of the question ◀── mapped by every node
         ── SIGURG ──▶ a node does all that is due ── writes its report ──▶ its file `caught-up`

All nodes map the same file, so they jump at the same instant, even those that are frozen.  A node that starts later finds
the file too.  It is in the launcher's private folder, and no socket leads to it.  SIGURG is used because a process that
has no handler for it yet ignores it.  serving/advancing.py says what a server does with the clock.
"""

import json
import math
import mmap
import os
import signal
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from datetime import timedelta
from pathlib import Path
from typing import Any

from mini_infra.testing.cluster import Cluster
from mini_infra.testing.server import Server, ServerError

AHEAD_MS, QUESTION = 0, 1
"""The two numbers in the file.  Each has 64 bits, which a processor writes in one step."""
FILE_BYTES = 16
AHEAD_MAX = timedelta(days=36525)
DEADLINE_S = 60.0
POLL_S = 0.0005
SIGNAL_AGAIN_S = 0.05
ROUNDS_MAX = 20
"""A step asks the nodes of a cluster at most this often, because their clients may never let them rest."""
MILLISECOND = timedelta(milliseconds=1)


class Advancing:
    """What a server or a cluster has whose clock a test can move."""

    real: bool

    def _timed_nodes(self) -> Sequence[Server]:
        """Return the servers that read the clock."""
        raise NotImplementedError

    def _move_clock(self, jump_ms: int) -> None:
        move_clock(self._timed_nodes(), jump_ms)

    @property
    def ahead(self) -> timedelta:
        """How far `advance` has moved the clock since the last `reset`."""
        with suppress(AttributeError, OSError, ServerError):  # it has not started, or is closed
            return memoryview(_file_of(self._timed_nodes()[0]).read_bytes()).cast("q")[AHEAD_MS] * MILLISECOND
        return timedelta()

    def advance(
        self,
        by: timedelta | None = None,
        /,
        *,
        days: float | None = None,
        hours: float | None = None,
        minutes: float | None = None,
        seconds: float | None = None,
        milliseconds: float | None = None,
    ) -> None:
        """Move the clock forward by the sum of the arguments, and return when all that became due has happened.

        Connections, heartbeats and elections do not notice.  A node that is dead or frozen catches up when it runs again.
        Raises TypeError or ValueError for a bad duration, ServerError, and unittest.SkipTest for a real engine.
        """
        units = {"days": days, "hours": hours, "minutes": minutes, "seconds": seconds, "milliseconds": milliseconds}
        jump = _duration(by, {unit: count for unit, count in units.items() if count is not None})
        if jump > AHEAD_MAX - self.ahead:
            raise ValueError("advance() moves a clock by 100 years at most")
        if self.real:
            from unittest import SkipTest

            raise SkipTest("the clock of a real engine cannot be advanced")
        self._move_clock(math.ceil(jump / MILLISECOND))


def _duration(by: object, units: dict[str, Any]) -> timedelta:
    """Return the sum of the arguments of `advance`.  Raises TypeError, ValueError."""
    if not (isinstance(by, timedelta) or (by is None and units)):
        raise TypeError("advance() needs a timedelta or a number with its unit, as in advance(seconds=90)")
    total = by or timedelta()
    if total < timedelta():
        raise ValueError(f"a clock goes only forward, but advance() got {by!r}")
    for unit, count in units.items():
        if isinstance(count, bool) or not isinstance(count, int | float):
            raise TypeError(f"advance() needs a number of {unit}, but got {count!r}")
        if not count >= 0:  # this is true for NaN too
            raise ValueError(f"a clock goes only forward, but advance() got {unit}={count!r}")
        try:
            total += timedelta(**{unit: count})
        except OverflowError:
            return timedelta.max
    return total


class ServerWithClock(Advancing, Server):
    """A server with `advance`.  For a node of a cluster, that moves the clock of the whole cluster."""

    _cluster: Advancing | None = None
    _has_missed_a_jump = False

    def _timed_nodes(self) -> Sequence[Server]:
        return self._cluster._timed_nodes() if self._cluster else [self]

    def _move_clock(self, jump_ms: int) -> None:
        if self._cluster:
            self._cluster._move_clock(jump_ms)
        else:
            super()._move_clock(jump_ms)

    def _clear(self) -> None:
        super()._clear()
        self._has_missed_a_jump = False
        if not self._cluster:  # one node does not set back the clock of its cluster
            _file_of(self).unlink(missing_ok=True)
            _file_of(self).write_bytes(bytes(FILE_BYTES))

    def restart(self) -> None:
        super().restart()
        self._catch_up()

    def resume(self) -> None:
        super().resume()
        self._catch_up()

    def _catch_up(self) -> None:
        """Do what became due while the server was dead or frozen.  A node may lack its peers, so nobody waits for it."""
        if self._has_missed_a_jump and (pid := self.pid):
            self._has_missed_a_jump = False
            if self._is_in_cluster:
                os.kill(pid, signal.SIGURG)
            else:
                move_clock([self], 0)


class ClusterWithClock[Node: ServerWithClock](Advancing, Cluster[Node]):
    """A cluster with `advance`, which moves the clocks of all nodes."""

    def reset(self) -> None:
        super().reset()
        for node in self.nodes:
            node._cluster = self

    def _timed_nodes(self) -> Sequence[Node]:
        return self._selected([])


# -- the test's side ------------------------------------------------------------------------------------------------------


def _file_of(node: Server) -> Path:
    """Return the clock of a node.  A launcher has one server or one cluster, so the file is in its top folder."""
    return node.folder.parent.with_name("clock")


def move_clock(nodes: Sequence[Server], jump_ms: int) -> None:
    """Move the clock of `nodes` in steps, each to the next moment at which one of them has work.  Raises ServerError."""
    awake = {node: pid for node in nodes if node._ask("is_awake") and (pid := node.pid)}
    for node in nodes:
        if isinstance(node, ServerWithClock) and node not in awake:
            node._has_missed_a_jump = True
    with (
        _file_of(nodes[0]).open("r+b") as file,
        mmap.mmap(file.fileno(), FILE_BYTES) as mapped,
        memoryview(mapped).cast("q") as numbers,
    ):
        end_ms = numbers[AHEAD_MS] + jump_ms
        due_in_ms = _settle(awake, numbers)
        while (left_ms := end_ms - numbers[AHEAD_MS]) > 0:
            numbers[AHEAD_MS] += min(left_ms, max(1, min(due_in_ms, default=left_ms)))
            due_in_ms = _settle(awake, numbers)


def _settle(awake: dict[Server, int], numbers: memoryview) -> list[int]:
    """Ask the nodes until none has given work to another, and return how long it is until their next timers."""
    before = None
    for _ in range(ROUNDS_MAX if len(awake) > 1 else 1):
        numbers[QUESTION] = question = time.monotonic_ns()
        for pid in awake.values():
            with suppress(ProcessLookupError):  # `_report_of` tells that
                os.kill(pid, signal.SIGURG)
        reports = [_report_of(node, question) for node in awake]
        if before == (progress := [report["progress"] for report in reports]):
            break
        before = progress
    return [report["due_in_ms"] for report in reports if report["due_in_ms"] is not None]


def _report_of(node: Server, question: int) -> dict[str, Any]:
    """Wait for a node's report on this question.  Raises ServerError if it refuses, ends, or takes too long."""
    began = signalled = time.monotonic()
    while True:
        with suppress(FileNotFoundError):
            report: dict[str, Any] = json.loads(node.folder.with_name("caught-up").read_bytes())
            if report["question"] == question:
                if report["refusal"]:
                    raise ServerError(f"{node.name}: {report['refusal']}")
                return report
        time.sleep(POLL_S)
        if (now := time.monotonic()) > signalled + SIGNAL_AGAIN_S:  # it may have been starting
            if not (pid := node.pid) or now > began + DEADLINE_S:
                fault = f"has not caught up with its clock after {DEADLINE_S:g} s" if pid else "has ended"
                raise ServerError("\n".join([f"{node.name} {fault}", *node.log.splitlines()[-10:]]))
            os.kill(pid, signal.SIGURG)
            signalled = now


# -- the server's side ----------------------------------------------------------------------------------------------------


class SharedClock:
    """The `Jumps` of serving/advancing.py, for the node whose files are in `folder`.  Raises FileNotFoundError."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        with folder.with_name("clock").open("rb") as file:
            self._numbers = memoryview(mmap.mmap(file.fileno(), FILE_BYTES, access=mmap.ACCESS_READ)).cast("q")
        self._task: Awaitable[None] | None = None

    def ahead_ms(self) -> int:
        return self._numbers[AHEAD_MS]

    def follow(self, catch_up: Callable[[], Awaitable[Any]]) -> None:
        import asyncio  # late, because every `mini` command imports this module

        async def report() -> None:
            question = self._numbers[QUESTION]
            try:
                fields = (await catch_up())._asdict()
            except Exception as error:
                fields = {"refusal": f"it has failed to catch up with its clock: {error!r}"}
            self._task = None
            aside = self._folder / "catching-up"
            aside.write_text(json.dumps({"question": question, **fields}))
            aside.replace(self._folder / "caught-up")
            if self._numbers[QUESTION] != question:
                on_signal()

        def on_signal() -> None:
            self._task = self._task or asyncio.ensure_future(report())

        asyncio.get_running_loop().add_signal_handler(signal.SIGURG, on_signal)


def clocks_in(folder: Path) -> list[SharedClock]:
    """Return the clock of the node whose files are in `folder`, or nothing if its kind of server has none."""
    return [SharedClock(folder)] if folder.with_name("clock").exists() else []
