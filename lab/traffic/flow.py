"""The traffic of one server: concurrent senders of orders (lanes), their statistics, and the check.

A lane repeats an order until it is acknowledged, as most applications do.  If only the acknowledgement was lost or late,
the server then stores the order twice.

failed    attempts that ended in an error or a timeout
outage    the time from the first attempt of an order that failed until the order's acknowledgement

A verdict holds only until a fault begins or ends.  Then it is withdrawn, and the flow reads back a few times by itself.
"""

import asyncio
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Any

from lab.traffic import verdict
from lab.traffic.client import Client, Limited, Row
from lab.traffic.faults import active_fault, state_of
from lab.traffic.ledger import Ledger
from lab.traffic.settings import Setting

RATE_SECONDS = 300
TICK_S = 0.5
SETTINGS_LANE = -1  # its outage is the time in which a setting cannot be changed
TIMER_ERROR_S = 0.001  # a timer may end this much too early


@dataclass(frozen=True)
class Workload:
    """How much traffic each server gets, and how long its clients wait."""

    rate: float = 10.0  # orders a second
    kept: int = 600  # the newest orders, which stay in the server
    kept_max: int = 6000  # the lanes wait when this many orders cannot be retired
    timeout_s: float = 1.0  # for one attempt; it grows with each timeout, so that an order passes a slow link too
    first_timeout_s: float = 4.0  # for the first attempt, which creates topics and queues
    retry_s: float = 0.2
    check_s: float = 6.0  # for reading everything back, or for removing it
    lanes: int = 0  # how many clients send at the same time; with 0, the server's client decides
    follow_ups_s: tuple[float, ...] = (1, 4, 8, 12, 20)  # the checks after a fault, whose losses may show late


class Flow:
    """The traffic that clients of one `kind` send to the server with these `nodes`.  Its first order is `first`.

    watched    returns the rows of all nodes whose faults matter, if these are more than `nodes`
    settings   the values that are not the defaults; they may be replaced while the flow does not run
    counts     the further figures that the clients count
    """

    def __init__(
        self,
        kind: type[Client],
        name: str,
        nodes: Callable[[], list[Row]],
        first: int,
        workload: Workload,
        watched: Callable[[], list[Row]] | None = None,
    ) -> None:
        self._kind = kind
        self.name = name
        self._nodes = nodes
        self._workload = workload
        self.settings: Mapping[str, str] = {}
        self.counts: Counter[str] = Counter()
        self._shared: dict[str, Any] = {}
        self._applied: set[Setting] = set()  # those that must be put back
        self._watched = watched or nodes
        self._state = state_of(self._watched())
        self._changes = 0
        self._is_withdrawn = False
        self._follow_ups: list[float] = []  # the times of the next checks
        self.ledger = Ledger(first)
        self._now = asyncio.get_running_loop().time
        self._acknowledged = self._failed = self._limited = 0
        self._rate: dict[int, list[int]] = {}  # for each second, the acknowledged and the failed attempts
        self._outages: dict[int, tuple[float, str]] = {}  # for each lane that fails now: since when, and why
        self.longest_outage_s = 0.0
        self._checked: dict[str, Any] | None = None
        self._reading = asyncio.Lock()
        self._check_is_due = asyncio.Event()

    def status(self) -> dict[str, Any]:
        """Return the figures as plain JSON data.  `doubled` and `lost` are None for a server that stores nothing."""
        self.notice_faults()
        since, error = min(self._outages.values(), default=(self._now(), ""))
        outage_s = self._now() - since if error else 0.0
        this_second = int(time.time())
        return {
            "acknowledged": self._acknowledged,
            "failed": self._failed,
            "limited": self._limited,
            "doubled": self.ledger.duplicated_count if self._kind.STORES else None,
            "lost": self.ledger.lost_count if self._kind.STORES else None,
            **({} if self.ledger.redelivered is None else {"redelivered": self.ledger.redelivered}),
            "outage_s": round(outage_s, 2),
            "longest_outage_s": round(max(self.longest_outage_s, outage_s), 2),
            "error": error,
            "rate": [[second, *counts] for second, counts in self._rate.items() if second < this_second],
            "lost_at": self.ledger.lost_at(since=this_second - RATE_SECONDS),
            "counts": dict(self.counts),
            "check": self._checked,
            "withdrawn": self._is_withdrawn,
        }

    def notice_faults(self) -> None:
        """Withdraw the verdict and plan the next checks, if a fault has begun or ended since the last call."""
        if (state := state_of(self._watched())) != self._state:
            self._state, self._changes = state, self._changes + 1
            self._is_withdrawn |= self._checked is not None
            self._checked = None
            self._follow_ups = [self._now() + delay_s for delay_s in self._workload.follow_ups_s]

    # Sending

    async def run(self) -> None:
        """Send, consume and check until this task is cancelled."""
        lanes = self._workload.lanes or self._kind(self.name, self._nodes, self.ledger, settings=self.settings).lanes()
        try:
            while why := await self._apply_settings():
                self._begin_outage(SETTINGS_LANE, self._now(), f"a setting cannot be changed: {why}")
                await asyncio.sleep(self._workload.retry_s)
            self._end_outage(SETTINGS_LANE)
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._consume())
                tasks.create_task(self._check_when_due())
                for lane in range(lanes):
                    tasks.create_task(self._run_lane(lane, lanes / self._workload.rate))
                while True:
                    self._counts_of_this_second()  # a second without any attempt is shown too
                    self.notice_faults()
                    if self._follow_ups and self._follow_ups[0] <= self._now():
                        del self._follow_ups[0]
                        self._check_is_due.set()
                    await asyncio.sleep(TICK_S)
        finally:
            self.ledger.pending.clear()
            for lane in list(self._outages):
                self._end_outage(lane)

    async def _run_lane(self, lane: int, interval_s: float) -> None:
        """Send an order every `interval_s`.  After a failure, send the same order again with a new client."""
        number = None
        timeout_s = self._workload.first_timeout_s
        while True:
            began = self._now()
            try:
                async with self.client(lane) as client:
                    async with asyncio.timeout(timeout_s):
                        await client.open()
                    while True:
                        if number is None:
                            await self._wait_for_turn(lane, interval_s)
                            number = await self._next_order(lane)
                        began = self._now()
                        async with asyncio.timeout(timeout_s):
                            await self._send(client, number)
                        self._end_outage(lane)
                        number, timeout_s = None, max(self._workload.timeout_s, 2 * (self._now() - began))
            except Exception as error:
                self._failed += 1
                if number is not None:
                    self.ledger.note("failed", number)
                self._counts_of_this_second()[1] += 1
                self._begin_outage(lane, began, reason(error))
                timeout_s += self._workload.timeout_s / 4 if isinstance(error, TimeoutError) else 0
                await asyncio.sleep(self._workload.retry_s)

    async def _wait_for_turn(self, lane: int, interval_s: float) -> None:
        """Sleep until a lane's next turn.  The turns are fixed, so the lanes never drift together."""
        since_last_s = (self._now() - lane / self._workload.rate) % interval_s
        await asyncio.sleep(interval_s - since_last_s + TIMER_ERROR_S)

    async def _next_order(self, lane: int) -> int:
        """Return the number of a new order, as soon as the ledger has room for it."""
        while self.ledger.next - self.ledger.floor >= self._workload.kept_max:
            self._begin_outage(lane, self._now(), "waits until its old orders can be read back")
            self._check_is_due.set()
            await asyncio.sleep(self._workload.check_s)
        if self.ledger.next % self._workload.kept == 0:
            self._check_is_due.set()
        return self.ledger.begin()

    async def _send(self, client: Client, number: int) -> None:
        try:
            await client.send(number)
        except Limited:
            self._limited += 1
        self.ledger.pending.remove(number)
        if client.STORES:
            self.ledger.acknowledged.add(number)
            self.ledger.seconds[number] = int(time.time())
        self.ledger.note("acknowledged", number)
        self._acknowledged += 1
        self._counts_of_this_second()[0] += 1

    async def _consume(self) -> None:
        """Run the server's consumer, if it has one.  Its failures are not counted."""
        while self._kind.consume is not Client.consume:
            with suppress(Exception):
                async with self.client() as client:
                    await client.open()
                    await client.consume()
            await asyncio.sleep(self._workload.timeout_s)

    @asynccontextmanager
    async def client(self, lane: int = 0) -> AsyncIterator[Client]:
        """Yield a new client that is not open yet, and close its connections afterwards."""
        client = self._kind(
            self.name, self._nodes, self.ledger, lane, settings=self.settings, counts=self.counts, shared=self._shared
        )
        async with client.opened:
            yield client

    # Counting

    def _counts_of_this_second(self) -> list[int]:
        if len(self._rate) > RATE_SECONDS:
            del self._rate[next(iter(self._rate))]
        return self._rate.setdefault(int(time.time()), [0, 0])

    def _begin_outage(self, lane: int, since: float, why: str) -> None:
        self._outages[lane] = self._outages.get(lane, (since,))[0], why

    def _end_outage(self, lane: int) -> None:
        if lane in self._outages:
            self.longest_outage_s = max(self.longest_outage_s, self._now() - self._outages.pop(lane)[0])
            self._check_is_due.set()

    # Reading back

    async def check(self) -> dict[str, Any]:
        """Read everything back, and return the result.  It is also kept for `status`."""
        self.notice_faults()
        changes = self._changes
        result = await self._read_back()
        if changes != self._changes:  # a fault came during the reading, and may have taken what was read before it
            result = await self._read_back()
        self._checked = result
        self._is_withdrawn = False
        return result

    async def _check_when_due(self) -> None:
        """Check after each fault or outage, to count its losses, and after every `kept` orders, to retire the old ones.

        Such a check reports every loss, and renews a verdict that is shown.  It brings back a withdrawn "ok" only
        after the fault, because a master that is isolated still has all the orders that it is going to lose.
        """
        while await self._check_is_due.wait():
            await asyncio.sleep(self._workload.retry_s)
            self._check_is_due.clear()
            changes = self._changes
            result = await self._read_back()
            is_current = changes == self._changes
            is_safe = self._is_withdrawn and result["verdict"] == "ok" and not active_fault(self._watched())
            if result["lost"] or (is_current and (self._checked or is_safe)):
                self._checked = result
                self._is_withdrawn = False

    async def _read_back(self) -> dict[str, Any]:
        """Read the orders from the server, enter the result in the ledger, and return it as plain JSON data."""
        async with self._reading:
            ledger = self.ledger
            why = "they are on nodes that have not handed them over yet"
            reading = ledger.reading()
            retired = self._acknowledged - len(reading.expected)
            backlog = max(1, len(reading.expected) / (2 * self._workload.kept))  # more orders than usual get more time
            try:
                async with asyncio.timeout(self._workload.check_s * backlog), self.client() as client:
                    if reading.expected:
                        await client.open()
                        await client.read_back(reading)
            except Exception as error:
                why = reason(error)
            ledger.enter(reading, self._workload.kept)
        self.notice_faults()
        if not self._kind.STORES:
            return {"time": time.time(), **verdict.of_stateless(self._acknowledged, self._failed)}
        return {"time": time.time(), **verdict.of_reading(reading, ledger, self._acknowledged, retired, why)}

    # Changing the server.  Each of these methods returns why it has failed, or an empty text.

    async def remove(self) -> str:
        """Delete the traffic's data in the server."""
        return await self._retry(lambda client: client.remove())

    async def restore_settings(self) -> str:
        """Restore the options that the settings have changed in the server."""

        async def restore(client: Client) -> None:
            for setting in list(self._applied):
                await client.apply(setting, setting.default)
                self._applied.discard(setting)

        return await self._retry(restore)

    async def _apply_settings(self) -> str:
        async def apply(client: Client) -> None:
            for setting in client.SETTINGS:
                if setting.name in self.settings:
                    self._applied.add(setting)  # even a call that fails may have changed some nodes
                    await client.apply(setting, self.settings[setting.name])

        return await self.restore_settings() or await self._retry(apply)

    async def _retry(self, job: Callable[[Client], Awaitable[None]]) -> str:
        """Do a job with a new client, and try that for a while."""
        why = reason(TimeoutError())
        with suppress(TimeoutError):
            async with asyncio.timeout(self._workload.check_s):
                while True:
                    try:
                        async with self.client() as client:
                            await job(client)
                        return ""
                    except ConnectionRefusedError as error:
                        return reason(error)
                    except Exception as error:
                        why = reason(error)
                        await asyncio.sleep(self._workload.retry_s)
        return why


def reason(error: Exception) -> str:
    """Return a few words that say why a request has failed."""
    if isinstance(error, TimeoutError):
        return "no answer in time"
    return (
        "the connection was closed" if isinstance(error, EOFError | ConnectionResetError) else str(error) or repr(error)
    )
