"""Holds one fault in the simulator, and records what the clients, the status and the logs show meanwhile.

    start    fault                                       heal
      |--------|------ SETTLE_S ------|----- COUNT_S -----|-- RECOVER_S --|

A fault is a list of words.  Their letters are the roles that a system gives to its hosts:

    A|B       the link is cut in both directions
    A>B       what A sends to B is lost
    A~B=0.8   the link takes 0.8 seconds longer in each direction
    A*3       each fsync of A takes three seconds
"""

import asyncio
import logging
import re
from collections import Counter
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import NamedTuple

from simulation.disk import DiskOptions
from simulation.network import NetworkOptions
from simulation.process import running_host
from simulation.world import World

WARM_UP_S = 3
SETTLE_S = 50
COUNT_S = 70
HOLD_S = SETTLE_S + COUNT_S
RECOVER_S = 30
OK = "ok"


class System:
    """A simulated cluster with its clients."""

    roles: dict[str, str]
    """The host of each letter.  `start` sets it."""
    decision: str
    """A pattern for the log lines that report a change of state."""
    failures = (OSError, EOFError)
    """The exceptions that are a client's outcome, and not an error of the test."""
    timeout_s = 12
    """An action that takes longer has the outcome "TimeoutError"."""
    rest_s = 2
    """The pause between two actions of a client."""

    async def start(self, world, arguments):
        """Start the cluster, and return the action of each client by name.  An action returns its error, if any."""
        raise NotImplementedError

    async def status(self):
        """Return, in one line, the facts that `mini SERVER status` would show."""
        raise NotImplementedError


@dataclass
class Row:
    """One fault, and what must be seen once the system has settled.

    fault    its words, which may be followed by flags for the servers
    status   a pattern for the whole status
    cause    a pattern for the log line that names the cause; None if the fault costs nothing but time
    errors   a pattern for the outcomes of each client that is not always served
    repeats  a pattern for the log lines that may recur, because they do so in the original
    """

    system: type[System]
    fault: str
    status: str
    cause: str | None = None
    errors: dict[str, str] = field(default_factory=dict)
    repeats: str | None = None
    seed: int = 1
    in_ci: bool = False

    @property
    def name(self):
        return f"{self.system.__name__} {self.fault or 'without a fault'}"


class Event(NamedTuple):
    """An outcome of a client, a status, or a log line.  `source` is the client's name, "status" or "log"."""

    time_s: float
    source: str
    text: str


async def until(condition):
    while not condition():  # noqa: ASYNC110  the servers have no event for it
        await asyncio.sleep(0.1)


def inject(world, roles, word):
    one, sign, other, number = re.fullmatch(r"([A-Z])([|>~*])([A-Z]?)=?([\d.]*)", word).groups()
    if sign == "*":
        world.host(roles[one]).disk.options = DiskOptions((float(number), float(number)), stall=0)
        return
    paths = [(roles[one], roles[other])]
    if sign != ">":
        paths.append((roles[other], roles[one]))
    for path in paths:
        if sign == "~":
            world.network.slow(*path, float(number))
        else:
            world.network.cut(*path)


def heal(world):
    world.network.heal()
    for path in list(world.network.slowness_s):
        world.network.slow(*path, 0)
    for host in world.hosts.values():
        host.disk.options = DiskOptions(stall=0)


def calm_world(seed):
    """Return a world that adds no faults of its own."""
    return World(seed, network=NetworkOptions(split=0).with_linux_timeouts(), disk=DiskOptions(stall=0))


@contextmanager
def logging_to(handler):
    root = logging.getLogger()
    level = root.level
    root.setLevel(logging.INFO)
    root.addHandler(handler)
    try:
        yield
    finally:
        root.removeHandler(handler)
        root.setLevel(level)


class Run(logging.Handler):
    """Plays a row when it is made.  The times of `events` count from the beginning of the fault."""

    def __init__(self, row):
        super().__init__()
        self.row = row
        self.system = row.system()
        self.world = calm_world(row.seed)
        self.events = []
        self.began_s = None
        with logging_to(self):
            self.world.run(self.play)

    async def play(self, world):
        words, dashes, flags = self.row.fault.partition("--")
        self.clients = await self.system.start(world, (dashes + flags).split())
        actions = {**self.clients, "status": self.system.status}
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(self.repeat(name, action)) for name, action in actions.items()]
            await asyncio.sleep(WARM_UP_S)
            self.began_s = world.loop.now
            for word in words.split():
                inject(world, self.system.roles, word)
            await asyncio.sleep(HOLD_S)
            heal(world)
            await until(lambda: not self.unrecovered() or world.loop.now > self.began_s + HOLD_S + RECOVER_S)
            for task in tasks:
                task.cancel()

    async def repeat(self, name, action):
        while True:
            try:
                async with asyncio.timeout(self.system.timeout_s):
                    self.note(name, await action() or OK)
            except self.system.failures as error:
                self.note(name, str(error) or type(error).__name__)
            await asyncio.sleep(self.system.rest_s)

    def emit(self, record):
        self.note("log", f"{running_host()}: {record.getMessage()}")

    def note(self, source, text):
        if self.began_s is not None:
            self.events.append(Event(self.world.loop.now - self.began_s, source, text))

    def texts(self, source, start_s=SETTLE_S, end_s=HOLD_S):
        return [event.text for event in self.events if event.source == source and start_s <= event.time_s < end_s]

    def unrecovered(self):
        """Return the clients whose last action since the heal was not served."""
        return [name for name in self.clients if self.texts(name, HOLD_S, float("inf"))[-1:] != [OK]]

    def may_repeat(self, line):
        return self.row.repeats is not None and re.search(self.row.repeats, line)

    def violations(self):
        """Return a sentence for each way in which this run breaks the contract."""
        return [*self.changes(), *self.unserved_clients(), *self.wrong_reports()]

    def changes(self):
        statuses = Counter(self.texts("status"))
        if len(statuses) != 1:
            yield f"The status changes: {dict(statuses)}"
        lines = [line for line in self.texts("log") if not self.may_repeat(line)]
        decisions = [line for line in lines if re.search(self.system.decision, line)]
        if decisions:
            yield f"The decisions go on: {len(decisions)}, such as {decisions[0]!r}"

    def unserved_clients(self):
        for name in self.clients:
            outcomes = Counter(self.texts(name))
            expected = self.row.errors.get(name, OK)
            if not outcomes or not all(re.fullmatch(expected, outcome) for outcome in outcomes):
                yield f"The client {name} gets {dict(outcomes)}, and not {expected!r}"
        for name in self.unrecovered():
            yield f"The client {name} does not recover"

    def wrong_reports(self):
        status = self.texts("status")[-1]
        if not re.fullmatch(self.row.status, status):
            yield f"The status is {status!r}, and not {self.row.status!r}"
        if self.row.cause is None:
            return
        causes = Counter(line for line in self.texts("log", start_s=0) if re.search(self.row.cause, line))
        if not causes:
            yield f"No log names the cause {self.row.cause!r}"
        late_lines = self.texts("log")
        for line, times in causes.items():
            is_repeated = times > 1 or line in late_lines
            if is_repeated and not self.may_repeat(line):
                yield f"A log repeats the cause: {line!r}"

    def timeline(self):
        """Return the log lines, and each change of the status or of a client's outcome."""
        lines = [str(self.system.roles)]
        last = {}
        for time_s, source, text in self.events:
            if source == "log" or text != last.get(source):
                lines.append(f"{time_s:7.2f} {source} {text}")
            last[source] = text
        return "\n".join(lines)
